//! The graceful shutdown of a TaskManager, after which its jobs resume on others without delay.

use super::process::Process;
use super::{Event, POLL_INTERVAL, TaskManager};
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::CallError;

/// The longest wait until a JobManager has received the end of all processes. The grace period of containers, from SIGTERM to
/// SIGKILL, is 10 s or more.
const REPORT_TIMEOUT: Duration = Duration::from_secs(4);

/// The longest such wait of a TaskManager without processes. No job waits for its report.
const IDLE_REPORT_TIMEOUT: Duration = Duration::from_millis(500);

/// The longest wait for jobs to move. The pods and containers that a cluster creates have a grace period of 120 s.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(100);

/// The time without an answer of a JobManager after which jobs are not expected to move.
const DRAIN_SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

impl TaskManager {
    /// Handles SIGTERM. The cluster replaces a TaskManager that it has started, so its jobs keep running until then.
    pub(super) fn start_draining(&mut self) {
        if self.settings.instance.is_empty() {
            self.must_exit = true;
        } else if self.draining_since.is_none() {
            tracing::info!("this TaskManager stops as soon as its jobs have moved");
            self.draining_since = Some(Instant::now());
        }
    }

    /// Returns `true` if the wait after SIGTERM is over.
    pub(super) fn has_drained(&self) -> bool {
        self.draining_since.is_some_and(|since| {
            let is_idle = self.processes.values().all(|process| process.pid().is_none());
            let is_alone =
                self.alone_since.is_some_and(|since| since.elapsed() > DRAIN_SILENCE_TIMEOUT);
            is_idle || is_alone || since.elapsed() > DRAIN_TIMEOUT
        })
    }

    /// Ends all processes, and waits until a JobManager has received the report of that. A second signal ends the wait.
    pub(super) fn leave(&mut self, events: &Receiver<Event>) {
        self.is_leaving = true;
        let running = self.processes.values().filter_map(Process::pid).count();
        tracing::info!(running, "this TaskManager stops: its jobs resume on others");
        let timeout = match running {
            0 => IDLE_REPORT_TIMEOUT,
            _ => REPORT_TIMEOUT,
        };

        // A master that loses its workers would start another attempt, so the masters end first.
        for has_subtasks in [false, true] {
            for process in self.processes.values_mut() {
                if process.share.worker.is_some() == has_subtasks {
                    process.end_because("its TaskManager was stopped");
                }
            }
        }

        let began = Instant::now();
        while began.elapsed() < timeout {
            self.check();
            if self.has_left() {
                return;
            }

            match events.recv_timeout(POLL_INTERVAL) {
                Ok(Event::Answered(answer)) => {
                    let is_last = self.reporter.last().is_some_and(|report| report.slots == 0);
                    let is_lost = matches!(answer, Err(CallError::Unreachable { .. }));
                    self.receive(answer);
                    // All JobManagers have stopped, as after `tidegate cluster stop`.
                    if is_last && is_lost {
                        break;
                    }
                }
                Ok(Event::Terminated | Event::Interrupted) => return,
                Err(_) => {}
            }
        }

        if running > 0 {
            tracing::warn!(
                "no JobManager has answered: the jobs resume once it considers this TaskManager lost"
            );
        }
    }

    /// Returns `true` if a JobManager has received the report that all processes have ended.
    fn has_left(&self) -> bool {
        self.reporter.is_confirmed()
            && self.reporter.last().is_some_and(|report| {
                report.slots == 0 && report.processes.iter().all(|process| process.end.is_some())
            })
    }
}
