//! Starts and ends the attempts of a worker's subtasks.

use super::Worker;
use super::peer_reader::PeerReader;
use super::peers::{Peer, PeerHello};
use super::reporter::Reporter;
use crate::checkpoints::checkpointing::restore_job;
use crate::monitoring::job_stats::show_records;
use crate::network::frame::{Link, RemoteSubtask};
use crate::network::protocol::{AttemptOrder, RegionOrder, WorkerState};
use crate::remote::connection::Acceptor;
use crate::subtask::addresses::{Mailbox, Reports, SubtaskAddresses};
use crate::subtask::{Shared, SubtaskActor};
use crate::system::blocking::blocking;
use actix::prelude::*;
use std::sync::Arc;
use tidegate_engine::checkpoint::{Rehearsal, RestoredJob};
use tidegate_engine::error::Result;
use tidegate_engine::flow::StageControl;
use tidegate_engine::graph::TaskId;
use tokio::task::JoinHandle;

/// The current attempt. A pipelined region that restarts alone uses it again.
pub(super) struct RunningAttempt {
    pub shared: Shared,
    /// The connections to all workers, by number.
    links: Vec<Link>,
    /// The tasks that read from these connections.
    readers: Vec<JoinHandle<()>>,
}

impl RunningAttempt {
    fn close_connections(&self) {
        self.readers.iter().for_each(JoinHandle::abort);
        self.links.iter().for_each(Link::abort);
    }
}

impl Worker {
    /// Connects to the other workers and starts the subtasks of an attempt.
    pub(super) async fn start_attempt(
        &self,
        order: AttemptOrder,
        master: &Link,
        peers: &mut Acceptor<PeerHello>,
    ) -> Result {
        if let Some(previous) = self.running.borrow_mut().take() {
            previous.close_connections();
        }
        self.attempt.set(order.number);
        self.stats.reset();
        self.stats.alignment.distribute();
        if order.shows_records {
            show_records(&self.job, &self.stats, order.workers.len() as u32);
        }

        // The settings are those of a machine, whose workers share them.
        let workers = order.workers_on_machine_of(self.assignment.worker);
        self.arbiters.get_or_init(|| self.start_threads(workers));
        let own_memory = self.own_memory.get_or_init(|| self.divide_memory(workers));
        let backend = own_memory.state_backend(&self.job.settings.state);
        self.state.start(&backend)?;
        self.memory.borrow_mut().state = self.state.coordinator().map(|s| s.memory().clone());

        // Peers come first: they wait only for seconds, and a large checkpoint takes longer to read.
        let peers = self.connect_to_peers(&order, peers).await?;
        let restored = self.restore(order.restored.clone(), order.rehearsal).await?;

        let links: Vec<Link> = peers.iter().map(|peer| peer.link.clone()).collect();
        let all: Vec<TaskId> = self.job.task_ids().collect();
        let shared = Shared {
            job: self.job.clone(),
            stats: self.stats.clone(),
            clock: self.settings.clock.clone(),
            directory: SubtaskAddresses::default(),
            reports: self.start_reporter(order.number, &all, order.checkpoints, master),
            // The counters of a rehearsal would add to those of the job.
            metrics: if order.rehearsal.is_some() {
                Default::default()
            } else {
                self.metrics.clone()
            },
            stages: StageControl::default(),
            memory: self.memory.borrow().budget.clone(),
            process: own_memory.process,
            network: own_memory.network.clone(),
            began: self.began,
            restored,
            begun: Arc::new(order.begun),
            state: self.state.coordinator().cloned(),
            source_rate: self.settings.source_rate,
            rehearsal: order.rehearsal,
        };

        *self.attempts.borrow_mut() = vec![order.number; all.len()];
        // The reporter runs on this thread, so the master gets no report before all subtasks have an address.
        let subtasks = self.start_subtasks(&all, order.number, &shared, &links);
        shared.directory.set(subtasks);
        let readers = self.start_readers(peers, order.number, &shared, master);
        *self.running.borrow_mut() = Some(RunningAttempt { shared, links, readers });
        Ok(())
    }

    /// Starts tasks that deliver the frames of other workers to the subtasks of this one.
    fn start_readers(
        &self,
        peers: Vec<Peer>,
        attempt: u32,
        shared: &Shared,
        master: &Link,
    ) -> Vec<JoinHandle<()>> {
        peers
            .into_iter()
            .enumerate()
            .filter_map(|(worker, peer)| Some((worker, peer.frames?, peer.link)))
            .map(|(worker, frames, link)| {
                let reader = PeerReader {
                    job: self.job.clone(),
                    subtasks: shared.directory.clone(),
                    network: shared.network.clone(),
                    link,
                    attempts: self.attempts.clone(),
                    master: master.clone(),
                    attempt,
                    worker: worker as u32,
                };
                actix_rt::spawn(reader.run(frames))
            })
            .collect()
    }

    /// Starts the subtasks of a pipelined region again, after they have ended in all workers.
    pub(super) async fn restart_pipelined_region(
        &self,
        order: RegionOrder,
        master: &Link,
    ) -> Result {
        let restored = self.restore(order.restored, None).await?;
        let running = self.running.borrow();
        let Some(RunningAttempt { shared, links, .. }) = &*running else {
            return Ok(());
        };

        let tasks = &order.tasks;
        self.job.reset_stats(tasks, &self.stats);
        let checkpoints = shared.reports.checkpoint.is_some();
        let shared = Shared {
            reports: self.start_reporter(order.number, tasks, checkpoints, master),
            restored,
            begun: Arc::new(order.begun),
            ..shared.clone()
        };

        for TaskId(task) in tasks {
            self.attempts.borrow_mut()[*task as usize] = order.number;
        }
        let subtasks = self.start_subtasks(tasks, order.number, &shared, links);
        shared.directory.set(subtasks);
        Ok(())
    }

    /// Starts an actor that sends the reports of this worker's subtasks of some tasks to the master.
    fn start_reporter(
        &self,
        attempt: u32,
        tasks: &[TaskId],
        checkpoints: bool,
        master: &Link,
    ) -> Reports {
        let subtasks = tasks.iter().map(|TaskId(task)| {
            let all = 0..self.job.tasks[*task as usize].parallelism;
            all.filter(|subtask| self.assignment.has_subtask(*subtask)).count()
        });
        let reporter = Reporter {
            attempt,
            master: master.clone(),
            report: self.reports_of(self.attempt.get()),
            metrics: self.metrics.clone(),
            alive: subtasks.sum(),
        }
        .start();

        Reports {
            opened: reporter.clone().recipient(),
            exited: reporter.clone().recipient(),
            checkpoint: checkpoints.then(|| reporter.recipient()),
        }
    }

    /// Starts this worker's subtasks of some tasks. Returns the addresses of all subtasks of these tasks.
    fn start_subtasks(
        &self,
        tasks: &[TaskId],
        attempt: u32,
        shared: &Shared,
        links: &[Link],
    ) -> Vec<(TaskId, Vec<Mailbox>)> {
        let arbiters = self.arbiters.get().map_or(&[][..], Vec::as_slice);
        let start = |task: TaskId, number: u32| {
            if !self.assignment.has_subtask(number) {
                let worker = self.assignment.ranges.worker_of(number);
                return Mailbox::There(RemoteSubtask {
                    link: links[worker as usize].clone(),
                    attempt,
                    task,
                    number,
                });
            }

            let shared = shared.clone();
            let arbiter = &arbiters[number as usize % arbiters.len()];
            Mailbox::Here(SubtaskActor::start_in_arbiter(&arbiter.handle(), move |_| {
                SubtaskActor::new(shared, task, number)
            }))
        };

        tasks
            .iter()
            .map(|&task| {
                let subtasks = 0..self.job.tasks[task.0 as usize].parallelism;
                (task, subtasks.map(|number| start(task, number)).collect())
            })
            .collect()
    }

    /// Reads the checkpoint from which an attempt resumes, if there is one.
    async fn restore(
        &self,
        state: Option<WorkerState>,
        rehearsal: Option<Rehearsal>,
    ) -> Result<Option<Arc<RestoredJob>>> {
        let Some(state) = state else {
            return Ok(None);
        };

        let storage = self.storages.borrow_mut().open(&state.from.storage)?;
        blocking(move || {
            let mut job = state.load(&*storage)?;
            if rehearsal.is_some() {
                job = job.without_in_flight_records();
            }
            Ok(Some(Arc::new(restore_job(job, storage, &state.from))))
        })
        .await
    }
}
