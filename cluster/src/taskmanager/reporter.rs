//! Sends a TaskManager's reports on a separate thread, so a slow JobManager doesn't delay the supervision of processes.

use super::{Event, REPORT_INTERVAL};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Instant;
use tidegate_actors::cluster_client::{JobManagers, TaskManagerReport};

/// The handle of the thread that sends reports. At most one report is unanswered.
pub(super) struct Reporter {
    reports: Sender<TaskManagerReport>,
    /// The last report without its logs, and its time.
    last: Option<(Instant, TaskManagerReport)>,
    state: State,
}

/// The state of the last report.
#[derive(PartialEq)]
enum State {
    Sent,
    Confirmed,
    /// No JobManager has answered, or no report was sent yet.
    Lost,
}

impl Reporter {
    /// Starts the thread, which sends answers to `events`.
    pub fn start(id: &str, managers: Arc<JobManagers>, events: Sender<Event>) -> io::Result<Self> {
        let path = format!("/tidegate/v1/internal/taskmanagers/{id}");
        let (sender, reports) = channel::<TaskManagerReport>();
        let send = move || {
            for report in reports {
                let answer = managers.report(&path, &report);
                if events.send(Event::Answered(answer)).is_err() {
                    return;
                }
            }
        };

        thread::Builder::new().name("tidegate-reports".into()).spawn(send)?;
        Ok(Reporter { reports: sender, last: None, state: State::Lost })
    }

    /// Returns `true` if the last report was answered or lost.
    pub fn is_ready(&self) -> bool {
        self.state != State::Sent
    }

    /// Sends a report with these logs, unless it equals the last one and [`REPORT_INTERVAL`] has not passed.
    pub fn send(&mut self, mut report: TaskManagerReport, logs: &mut Vec<(String, String)>) {
        // A changed report is sent immediately: a master may wait for the end of a worker, to replace it.
        let repeats = |(at, last): &(Instant, TaskManagerReport)| {
            at.elapsed() < REPORT_INTERVAL && *last == report
        };
        if logs.is_empty() && self.last.as_ref().is_some_and(repeats) {
            return;
        }

        self.last = Some((Instant::now(), report.clone()));
        report.logs = std::mem::take(logs);
        // This fails only if the thread has panicked.
        let is_sent = self.reports.send(report).is_ok();
        self.state = if is_sent { State::Sent } else { State::Lost };
    }

    /// Records that the last report was answered, or lost.
    pub fn receive(&mut self, is_confirmed: bool) {
        self.state = if is_confirmed { State::Confirmed } else { State::Lost };
    }

    /// Returns the last report.
    pub fn last(&self) -> Option<&TaskManagerReport> {
        self.last.as_ref().map(|(_, report)| report)
    }

    /// Returns `true` if a JobManager has received the last report.
    pub fn is_confirmed(&self) -> bool {
        self.state == State::Confirmed
    }
}
