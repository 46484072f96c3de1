//! The master's side: starts workers, starts attempts in them, and replaces lost ones.

mod receivers;
mod reports;
mod startup;
mod worker_connection;

use super::connection::{Frames, Greeting};
use super::process::WorkerProcess;
use super::settings::WorkerSettings;
use crate::checkpoints::checkpointing::Restored;
use crate::monitoring::ranges::SubtaskRanges;
use crate::network::frame::{Link, RemoteSubtask};
use crate::network::protocol::{
    AttemptOrder, Hello, RegionOrder, ToWorker, WorkerState, encode_control,
};
use crate::protocol::FailJob;
use crate::subtask::addresses::Mailbox;
use std::cell::{Cell, OnceCell, RefCell};
use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_engine::build::Begun;
use tidegate_engine::checkpoint::Rehearsal;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::graph::TaskId;
use tidegate_engine::job::Job;
use tokio::time::sleep;
use worker_connection::WorkerConnection;

pub(crate) use receivers::Receivers;

/// The time in which workers must start their program and build the job.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The time in which workers must exit after the end of the job.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The time between two checks of a process.
const PROCESS_POLL_INTERVAL: Duration = Duration::from_millis(5);

impl Greeting for Hello {
    const READ_BUFFER_BYTES: usize = 8 << 10;
    // It contains the job's graph.
    const MAX_BYTES: usize = 16 << 20;

    fn token(&self) -> &str {
        &self.token
    }
}

/// The workers of a job.
pub(crate) struct Workers {
    job: Arc<Job>,
    settings: WorkerSettings,
    ranges: SubtaskRanges,
    token: String,
    /// The time in which a process must build the job.
    pub(super) start_timeout: Duration,
    /// The workers by number; `None` until they are connected.
    connected: RefCell<Vec<Option<ConnectedWorker>>>,
    /// The receivers of the latest attempt. Without them, the loss of a worker fails nothing.
    current: Rc<RefCell<Option<Receivers>>>,
    /// The number of the latest rehearsal.
    rehearsal: Cell<u32>,
}

/// A worker that has built the job.
struct ConnectedWorker {
    link: Link,
    /// The address at which other workers reach it.
    data: SocketAddr,
    process: Rc<RefCell<WorkerProcess>>,
    /// The reason for the loss of the worker. A lost worker is replaced before the next attempt.
    lost: Rc<OnceCell<Error>>,
}

/// The number and the initial state of an attempt.
pub(crate) struct AttemptPlan {
    pub number: u32,
    pub restored: Option<Restored>,
    pub begun: Begun,
    /// `None` if the subtasks work for real.
    pub rehearsal: Option<Rehearsal>,
}

impl Workers {
    /// Prepares the workers of a job. [`Workers::ready`] starts them.
    pub fn new(job: Arc<Job>, settings: WorkerSettings) -> Result<Self> {
        let widest = job.tasks.iter().map(|task| task.parallelism).max().unwrap_or(1);
        if settings.slots.is_none() && settings.count > widest {
            return Err(Error::user(format_args!(
                "{} workers are more than the {widest} subtasks of the job's widest operator; give at most --workers {widest}, \
                 or more --parallelism",
                settings.count
            )));
        }

        let random = || RandomState::new().hash_one(Instant::now());
        Ok(Workers {
            job,
            ranges: settings.ranges(widest),
            token: format!("{:016x}{:016x}", random(), random()),
            start_timeout: START_TIMEOUT,
            connected: RefCell::new((0..settings.count).map(|_| None).collect()),
            settings,
            current: Rc::default(),
            rehearsal: Cell::new(u32::MAX),
        })
    }

    /// Adds a worker that has built the job, and watches its connection.
    fn add(&self, hello: &Hello, mut process: WorkerProcess, link: Link, frames: Frames) {
        let job = &self.job.name;
        let worker = hello.worker;
        tracing::debug!(job, worker, address = %hello.data, "a worker has connected");
        process.set_connected(true);
        process.set_machine(hello.data.ip());

        let process = Rc::new(RefCell::new(process));
        let lost = Rc::new(OnceCell::new());
        let connection = WorkerConnection {
            worker,
            job: self.job.clone(),
            ranges: self.ranges.clone(),
            link: link.clone(),
            process: process.clone(),
            lost: lost.clone(),
            current: self.current.clone(),
        };
        actix_rt::spawn(connection.run(frames, self.settings.timeout));

        self.connected.borrow_mut()[worker as usize] =
            Some(ConnectedWorker { link, data: hello.data, process, lost });
    }

    /// Returns a number for the next rehearsal. Rehearsals don't count as attempts, and workers only need to tell them from all
    /// others.
    pub fn number_rehearsal(&self) -> u32 {
        self.rehearsal.set(self.rehearsal.get() - 1);
        self.rehearsal.get()
    }

    /// Starts an attempt. Returns the addresses of its subtasks.
    pub fn begin(
        &self,
        plan: AttemptPlan,
        mut receivers: Receivers,
    ) -> Vec<(TaskId, Vec<Mailbox>)> {
        let connected = self.connected.borrow();
        self.send_to_all(&connected, &plan, &receivers, |restored| {
            ToWorker::StartAttempt(Box::new(AttemptOrder {
                number: plan.number,
                workers: connected.iter().flatten().map(|worker| worker.data).collect(),
                restored,
                begun: plan.begun.clone(),
                checkpoints: receivers.coordinator.is_some(),
                shows_records: receivers.telemetry.stats.probes.shows_records(),
                rehearsal: plan.rehearsal,
            }))
        });

        let tasks = self
            .job
            .task_ids()
            .map(|task| {
                let subtasks = self.addresses_of(task, plan.number, &connected, &mut receivers);
                (task, subtasks)
            })
            .collect();

        self.report_lost(&connected, &mut receivers);
        *self.current.borrow_mut() = Some(receivers);
        tasks
    }

    /// Starts an attempt of some tasks, whose subtasks have ended. Returns the addresses of the new ones.
    pub fn restart(&self, tasks: &[TaskId], plan: AttemptPlan) -> Vec<(TaskId, Vec<Mailbox>)> {
        let connected = self.connected.borrow();
        let mut current = self.current.borrow_mut();
        let Some(receivers) = &mut *current else {
            return Vec::new();
        };

        let number = plan.number;
        self.send_to_all(&connected, &plan, receivers, |restored| {
            let begun = plan.begun.clone();
            ToWorker::RestartRegion(Box::new(RegionOrder {
                number,
                tasks: tasks.to_vec(),
                restored,
                begun,
            }))
        });

        let restarted = tasks
            .iter()
            .map(|task| {
                receivers.attempts[task.0 as usize] = number;
                let subtasks = self.addresses_of(*task, number, &connected, receivers);
                (*task, subtasks)
            })
            .collect();

        self.report_lost(&connected, receivers);
        restarted
    }

    /// Sends each worker an `order` with its share of the state. Fails the attempt if one can't be encoded.
    fn send_to_all(
        &self,
        connected: &[Option<ConnectedWorker>],
        plan: &AttemptPlan,
        receivers: &Receivers,
        order: impl Fn(Option<WorkerState>) -> ToWorker,
    ) {
        for (number, worker) in (0..).zip(connected) {
            let Some(worker) = worker else {
                continue;
            };

            let state_of = |restored| WorkerState::new(&self.job, restored, &self.ranges, number);
            match encode_control(&order(plan.restored.as_ref().map(state_of))) {
                Ok(frame) => worker.link.send(frame),
                Err(error) => return receivers.supervisor.do_send(FailJob(error)),
            }
        }
    }

    /// Returns the addresses of the new subtasks of a task.
    fn addresses_of(
        &self,
        task: TaskId,
        attempt: u32,
        connected: &[Option<ConnectedWorker>],
        receivers: &mut Receivers,
    ) -> Vec<Mailbox> {
        let parallelism = self.job.tasks[task.0 as usize].parallelism;
        (0..parallelism)
            .map(|number| {
                receivers.alive.insert((task.0, number));
                let worker = connected[self.ranges.worker_of(number) as usize].as_ref();
                Mailbox::There(RemoteSubtask {
                    link: worker.expect("all workers are ready").link.clone(),
                    attempt,
                    task,
                    number,
                })
            })
            .collect()
    }

    /// Reports workers that were lost while they had no subtask that could fail.
    fn report_lost(&self, connected: &[Option<ConnectedWorker>], receivers: &mut Receivers) {
        for (number, worker) in connected.iter().enumerate() {
            if let Some(error) = worker.as_ref().and_then(|worker| worker.lost.get()) {
                receivers.fail_worker(number as u32, &self.ranges, error);
            }
        }
    }

    /// Kills the workers whose subtasks have not ended, because blocked user code still holds their threads. The next
    /// attempt gets new processes.
    pub fn replace_stuck(&self) {
        // Without receivers, the end of a killed worker fails no attempt.
        let current = self.current.borrow_mut().take();
        let alive = current.map(|current| current.alive).unwrap_or_default();

        for (_, subtask) in alive {
            let number = self.ranges.worker_of(subtask);
            if let Some(worker) = self.connected.borrow_mut()[number as usize].take() {
                let job = &self.job.name;
                tracing::debug!(job, worker = number, "killing a worker with blocked code");
                // A cluster needs time to kill it, and its end must not fail the next attempt.
                let _ = worker.lost.set(Error::user("its user code did not return"));
                worker.process.borrow_mut().kill();
            }
        }
    }

    /// Ends the workers, and waits until all of their output has been printed.
    pub async fn end(&self) {
        // Workers exit one after the other. Without receivers, a closed connection is not a failure.
        *self.current.borrow_mut() = None;
        let workers: Vec<_> = self.connected.borrow_mut().drain(..).flatten().collect();
        if let Ok(frame) = encode_control(&ToWorker::Exit) {
            workers.iter().for_each(|worker| worker.link.send(frame.clone()));
        }

        let deadline = Instant::now() + EXIT_TIMEOUT;
        for worker in &workers {
            let has_ended = || worker.process.borrow_mut().exit_status().is_some();
            let has_printed = || worker.process.borrow().has_printed();
            while Instant::now() < deadline && !(has_ended() && has_printed()) {
                sleep(PROCESS_POLL_INTERVAL).await;
            }
        }
    }
}
