//! Receives the reports of one worker, and finds out why its connection was lost.

use super::{PROCESS_POLL_INTERVAL, Receivers};
use crate::monitoring::ranges::SubtaskRanges;
use crate::network::frame::Link;
use crate::network::protocol::{ToMaster, decode_control};
use crate::protocol::{CheckpointEvent, ExitStatus, Exited, FailJob, Opened};
use crate::remote::connection::Frames;
use crate::remote::process::WorkerProcess;
use crate::system::exit::is_crash;
use futures_util::StreamExt;
use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::Event;
use tidegate_engine::error::{Error, ErrorKind, Result};
use tidegate_engine::job::Job;
use tokio::time::{sleep, timeout};

/// The time in which a lost process closes all of its connections.
const CLOSING_TIMEOUT: Duration = Duration::from_millis(100);

/// The longest wait for the exit status of a child whose connection was closed.
const CHILD_EXIT_TIMEOUT: Duration = Duration::from_millis(100);

/// The longest wait for the exit status of a process in the cluster.
const CLUSTER_EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest wait for the last output of a process that has ended.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(200);

/// The delay of a timeout that shows that the master itself was suspended.
const MIN_SUSPENDED_TIME: Duration = Duration::from_millis(100);

/// The time without a report after which the worker of a lost TaskManager is lost, too.
const LOST_MACHINE_TIMEOUT: Duration = Duration::from_secs(2);

/// The connection of one worker.
pub(super) struct WorkerConnection {
    pub worker: u32,
    pub job: Arc<Job>,
    pub ranges: SubtaskRanges,
    pub link: Link,
    pub process: Rc<RefCell<WorkerProcess>>,
    pub lost: Rc<OnceCell<Error>>,
    pub current: Rc<RefCell<Option<Receivers>>>,
}

impl WorkerConnection {
    /// Handles reports until the worker is lost: its connection is closed, or it has sent no report for `report_timeout`.
    pub async fn run(self, mut frames: Frames, report_timeout: Duration) {
        let mut is_closed = false;
        let reason = loop {
            let began = Instant::now();
            let next = tokio::select! {
                biased;
                next = timeout(report_timeout, frames.next()) => next,
                () = self.wait_for_lost_machine() => break Error::killed("it is unreachable, and so is its TaskManager"),
            };
            match next {
                Ok(Some(Ok(frame))) => {
                    if let Err(error) = decode_control(&frame).and_then(|m| self.handle(m)) {
                        break error;
                    }
                }
                Ok(end) => {
                    is_closed = true;
                    break Error::killed(match end {
                        Some(Err(error)) => format!("its connection broke: {error}"),
                        _ => "its connection was closed".to_owned(),
                    });
                }
                // The master was suspended, and the reports that arrived meanwhile still have to be read.
                Err(_) if began.elapsed() > report_timeout + MIN_SUSPENDED_TIME => {}
                Err(_) => {
                    break Error::killed(format_args!(
                        "it has not answered for {report_timeout:?}"
                    ));
                }
            }
        };

        // `replace_stuck` has killed this worker on purpose.
        if self.lost.get().is_some() {
            return;
        }

        self.log_loss(&reason);
        self.process.borrow().set_connected(false);

        // While this worker counts as closing, `fail_attempt` holds back external errors: this loss may be their cause.
        self.count_closing(1);
        let error = self.find_cause(reason, is_closed).await;
        self.count_closing(-1);

        let error = self.lost.get_or_init(|| error);
        let mut current = self.current.borrow_mut();
        let Some(current) = &mut *current else { return };
        tracing::warn!("{error}");
        current.fail_worker(self.worker, &self.ranges, error);
    }

    /// Waits until the cluster has lost the TaskManager of this silent worker. If both are silent, their machine is
    /// probably down, so the master doesn't wait for the full timeout.
    async fn wait_for_lost_machine(&self) {
        sleep(LOST_MACHINE_TIMEOUT).await;
        while !self.process.borrow().is_unreachable() {
            sleep(PROCESS_POLL_INTERVAL).await;
        }
    }

    fn log_loss(&self, reason: &Error) {
        let job = &self.job.name;
        let worker = self.worker;
        // All workers disconnect after the last attempt.
        if let Some(Receivers { attempt, .. }) = &*self.current.borrow() {
            tracing::debug!(job, attempt, worker, %reason, "a worker is considered lost");
        }
    }

    fn count_closing(&self, change: i32) {
        if let Some(current) = &mut *self.current.borrow_mut() {
            current.closing = current.closing.saturating_add_signed(change);
        }
    }

    /// Kills a lost worker. Returns an error with its exit status, or with `reason` if the status does not explain the
    /// loss.
    async fn find_cause(&self, reason: Error, is_closed: bool) -> Error {
        let exit_status = || self.process.borrow_mut().exit_status();
        let is_in_cluster = self.process.borrow().is_in_cluster();
        if is_closed {
            // The connection closes before the process has an exit status, which a cluster also has to report first.
            let longest = if is_in_cluster { CLUSTER_EXIT_TIMEOUT } else { CHILD_EXIT_TIMEOUT };
            wait_for(longest, || exit_status().is_some()).await;
        }

        let last_status = exit_status();
        // The status of a hung process would only show that it is killed below.
        let status = if is_closed { last_status } else { None };
        self.process.borrow_mut().kill();

        let name = self.process.borrow().name();
        let Some(status) = status else {
            let advice = if is_in_cluster && is_closed {
                "; its TaskManager has not reported the end of its process, and may be lost, too"
            } else {
                ""
            };
            return reason.within(format_args!("{name} was replaced: "), advice);
        };

        let text = format!("{name} ended: {status}");
        let error = if is_crash(&status) { Error::crashed(text) } else { Error::killed(text) };
        // The wait is limited, because a process that the worker has started may keep its output open forever.
        let has_printed = || self.process.borrow().has_printed();
        wait_for(OUTPUT_TIMEOUT, has_printed).await;
        let output =
            if has_printed() { self.process.borrow_mut().last_words() } else { String::new() };

        if !output.is_empty() {
            error.within("", format_args!("; its last output: {output}"))
        } else if error.is_crash() && !is_in_cluster {
            // The master has printed the output of its child.
            error.within("", "; its last output is above")
        } else {
            error
        }
    }

    /// Fails an attempt because of an error in a worker. If another worker is lost at the same time, that is the root
    /// cause: the others only lose their connections to it.
    fn fail_attempt(&self, current: &Receivers, error: Error) {
        let error = self.name_worker(error);
        let supervisor = current.supervisor.clone();
        let attempt = current.attempt;
        if error.kind() != ErrorKind::External {
            return supervisor.do_send(FailJob(error));
        }

        let current = self.current.clone();
        actix_rt::spawn(async move {
            sleep(CLOSING_TIMEOUT).await;
            let is_closing = || {
                current
                    .borrow()
                    .as_ref()
                    .is_some_and(|current| current.attempt == attempt && current.closing > 0)
            };
            while is_closing() {
                sleep(PROCESS_POLL_INTERVAL).await;
            }

            // The supervisor ignores all but the first failure.
            supervisor.do_send(FailJob(error));
        });
    }

    fn handle(&self, message: ToMaster) -> Result {
        let mut current = self.current.borrow_mut();
        let Some(current) = &mut *current else {
            return Ok(());
        };

        match message {
            ToMaster::Opened { attempt } if current.attempts.contains(&attempt) => {
                current.supervisor.do_send(Opened);
            }
            ToMaster::Exited { attempt, task, subtask, status }
                if current.attempts.get(task as usize) == Some(&attempt) =>
            {
                current.alive.remove(&(task, subtask));
                let status = match status {
                    ExitStatus::Failed(error) => ExitStatus::Failed(self.name_worker(error)),
                    status => status,
                };
                current.supervisor.do_send(Exited { task, subtask, status });
            }
            ToMaster::Checkpoint { attempt, event } if current.attempts.contains(&attempt) => {
                let event: Event<_> = serde_json::from_str(&event).map_err(Error::internal)?;
                if let Some(coordinator) = &current.coordinator {
                    coordinator.do_send(CheckpointEvent(event));
                }
            }
            ToMaster::Failed { attempt, error }
                if attempt == current.attempt || current.attempts.contains(&attempt) =>
            {
                self.fail_attempt(current, error);
            }
            ToMaster::Report(report) if report.attempt == current.attempt => {
                self.publish(report, current);
            }
            ToMaster::Metrics(samples) => {
                current.telemetry.workers.set_metrics(self.worker, samples);
            }
            ToMaster::State { id, answer } => current.telemetry.live.state().complete(id, answer),
            ToMaster::FlameGraph(answer) => {
                current.telemetry.workers.set_flame_graph(self.worker, answer);
            }
            // These messages are about an earlier attempt.
            _ => {}
        }
        Ok(())
    }

    fn name_worker(&self, error: Error) -> Error {
        error.within("", format_args!("; in worker {}", self.worker))
    }
}

/// Waits until `holds` returns `true`, but not longer than `longest`.
async fn wait_for(longest: Duration, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + longest;
    while !holds() && Instant::now() < deadline {
        sleep(PROCESS_POLL_INTERVAL).await;
    }
}
