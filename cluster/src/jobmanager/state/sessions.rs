//! The latest reports of all TaskManagers. They aren't recorded: a new leader receives them within a second.

use super::process_key::is_master;
use std::collections::{HashMap, HashSet, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::{
    HandoverSupport, JobLoad, ProcessEnd, ProcessOrder, ProcessReport, TaskManagerReport, is_crash,
};
use tidegate_engine::sync::Mutex;

/// The most that the time between two reports of a TaskManager adds to the silence of its masters: in a longer gap, the whole
/// machine may have been frozen or overloaded.
const MAX_COUNTED_GAP: Duration = Duration::from_millis(250);

/// The number of timeouts for which a lost TaskManager is kept, because its report has the ends of processes.
const RETENTION_TIMEOUTS: u32 = 20;

/// The number of deletions whose outcome is kept.
const MAX_DISPOSALS: usize = 100;

/// The reports of all TaskManagers.
pub(crate) struct Sessions {
    timeout: Duration,
    state: Mutex<State>,
}

/// The latest report of a TaskManager.
struct Session {
    seen: Instant,
    report: TaskManagerReport,
    /// The time without a report of each master that runs on the TaskManager, by its key.
    silent: HashMap<String, Duration>,
}

/// The latest report of a master.
struct Heartbeat {
    seen: Instant,
    /// The reason why its job needs attention.
    problem: Option<String>,
    support: Option<HandoverSupport>,
    load: Option<JobLoad>,
}

/// A master's support of handovers, according to its heartbeats.
pub(crate) enum MasterSupport {
    /// This JobManager has no heartbeat of the master.
    Unknown,
    /// The master's program was built before handovers existed.
    Unsupported,
    Supported(HandoverSupport),
}

#[derive(Default)]
struct State {
    taskmanagers: HashMap<String, Session>,
    /// The latest heartbeat of each master, by its key.
    masters: HashMap<String, Heartbeat>,
    /// Requested logs by process; `None` until the TaskManager has sent them.
    logs: HashMap<String, Option<String>>,
    /// Processes without a job, which print the plans of programs, with their TaskManager.
    errands: Vec<(String, ProcessOrder)>,
    /// The outcomes of deleted savepoints by request.
    disposals: VecDeque<(String, Result<(), String>)>,
}

impl State {
    /// Returns the processes of all TaskManagers.
    fn processes(&self) -> impl Iterator<Item = &ProcessReport> {
        self.taskmanagers.values().flat_map(|session| &session.report.processes)
    }

    /// Returns the time without a report of each master that a TaskManager reports as running.
    fn silences(&self, id: &str, report: &TaskManagerReport) -> HashMap<String, Duration> {
        let before = self.taskmanagers.get(id);
        let gap =
            before.map_or(Duration::ZERO, |before| before.seen.elapsed().min(MAX_COUNTED_GAP));
        let silence = |key: &String| {
            let before = before?;
            let has_reported = self.masters.get(key).is_some_and(|heard| heard.seen >= before.seen);
            if has_reported {
                return None;
            }
            Some(*before.silent.get(key)? + gap)
        };

        report
            .processes
            .iter()
            .filter(|process| process.end.is_none() && is_master(&process.key))
            .map(|process| (process.key.clone(), silence(&process.key).unwrap_or_default()))
            .collect()
    }
}

impl Sessions {
    pub fn new(timeout: Duration) -> Self {
        Sessions { timeout, state: Mutex::default() }
    }

    /// Returns the time without a report after which a TaskManager counts as lost.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Stores a report. Returns the processes whose logs are requested from this TaskManager.
    pub fn report(&self, id: &str, mut report: TaskManagerReport) -> Vec<String> {
        let mut state = self.state.lock();
        for (key, text) in report.logs.drain(..) {
            if let Some(wanted) = state.logs.get_mut(&key) {
                *wanted = Some(text);
            }
        }

        // Only the TaskManager that runs a process has its log. The key of a TaskManager's log is its id.
        let runs =
            |key: &String| key == id || report.processes.iter().any(|process| process.key == *key);
        let requested = state
            .logs
            .iter()
            .filter(|(key, text)| text.is_none() && runs(key))
            .map(|(key, _)| key.clone())
            .collect();

        let session = Session { seen: Instant::now(), silent: state.silences(id, &report), report };
        state.taskmanagers.insert(id.to_owned(), session);
        requested
    }

    /// Returns the TaskManagers that aren't lost, with the time since their last report.
    pub fn alive(&self) -> HashMap<String, (Duration, TaskManagerReport)> {
        let mut state = self.state.lock();
        let retention = RETENTION_TIMEOUTS * self.timeout;
        state.taskmanagers.retain(|_, session| session.seen.elapsed() < retention);

        state
            .taskmanagers
            .iter()
            .filter(|(_, session)| session.seen.elapsed() < self.timeout)
            .map(|(id, session)| (id.clone(), (session.seen.elapsed(), session.report.clone())))
            .collect()
    }

    /// Records the heartbeat of a master, with the reason why its job needs attention, its support of handovers, and the load.
    pub fn record_heartbeat(
        &self,
        master: String,
        problem: Option<String>,
        support: Option<HandoverSupport>,
        load: Option<JobLoad>,
    ) {
        let heartbeat = Heartbeat { seen: Instant::now(), problem, support, load };
        self.state.lock().masters.insert(master, heartbeat);
    }

    /// Returns the reason why the job of a master needs attention.
    pub fn problem_of(&self, master: &str) -> Option<String> {
        self.state.lock().masters.get(master)?.problem.clone()
    }

    /// Returns the load of a master's job, unless the master is silent.
    pub fn load_of(&self, master: &str) -> Option<JobLoad> {
        let state = self.state.lock();
        let heartbeat = state.masters.get(master)?;
        if heartbeat.seen.elapsed() < self.timeout { heartbeat.load.clone() } else { None }
    }

    /// Returns the ability of a master to hand its job over.
    pub fn support_of(&self, master: &str) -> MasterSupport {
        match self.state.lock().masters.get(master) {
            Some(Heartbeat { support: Some(support), .. }) => {
                MasterSupport::Supported(support.clone())
            }
            Some(_) => MasterSupport::Unsupported,
            None => MasterSupport::Unknown,
        }
    }

    /// Returns `true` if a master has sent a heartbeat within the timeout. It may run even if its TaskManager does not answer.
    pub fn has_heartbeat(&self, master: &str) -> bool {
        let mut state = self.state.lock();
        state.masters.retain(|_, heartbeat| heartbeat.seen.elapsed() < self.timeout);
        state.masters.contains_key(master)
    }

    /// Returns the time for which a master has not reported, while its TaskManager has reported that its process runs.
    pub fn silence_of(&self, taskmanager: &str, master: &str) -> Option<Duration> {
        let state = self.state.lock();
        let session = state.taskmanagers.get(taskmanager)?;
        session.silent.get(master).copied()
    }

    /// Returns the keys of all processes that have crashed.
    pub fn crashed(&self) -> HashSet<String> {
        let state = self.state.lock();
        state
            .processes()
            .filter(|process| process.end.as_ref().is_some_and(|end| is_crash(&end.status)))
            .map(|process| process.key.clone())
            .collect()
    }

    /// Returns the machine of a TaskManager, also of one that was lost a short time ago.
    pub fn host_of(&self, taskmanager: &str) -> Option<IpAddr> {
        let state = self.state.lock();
        let session = state.taskmanagers.get(taskmanager)?;
        Some(session.report.host)
    }

    /// Returns the end of a process, if a TaskManager has reported it.
    pub fn end_of(&self, key: &str) -> Option<ProcessEnd> {
        let state = self.state.lock();
        state.processes().find(|process| process.key == key)?.end.clone()
    }

    /// Returns the keys of all processes of a job.
    pub fn processes_of(&self, job: &str) -> Vec<String> {
        let state = self.state.lock();
        state
            .processes()
            .filter(|process| process.key.starts_with(job))
            .map(|process| process.key.clone())
            .collect()
    }

    /// Returns the processes of a TaskManager.
    pub fn processes_on(&self, taskmanager: &str) -> Vec<ProcessReport> {
        let state = self.state.lock();
        state
            .taskmanagers
            .get(taskmanager)
            .map(|session| session.report.processes.clone())
            .unwrap_or_default()
    }

    /// Orders a process without a job.
    pub fn add_errand(&self, taskmanager: &str, order: ProcessOrder) {
        self.state.lock().errands.push((taskmanager.to_owned(), order));
    }

    /// Removes a process without a job from the orders, which ends it.
    pub fn remove_errand(&self, key: &str) {
        self.state.lock().errands.retain(|(_, order)| order.key != key);
    }

    /// Returns the ordered processes without a job of a TaskManager.
    pub fn errands_of(&self, taskmanager: &str) -> Vec<ProcessOrder> {
        let state = self.state.lock();
        state
            .errands
            .iter()
            .filter(|(site, _)| site == taskmanager)
            .map(|(_, order)| order.clone())
            .collect()
    }

    /// Stores the outcome of a deletion.
    pub fn store_disposal(&self, order: &str, outcome: Result<(), String>) {
        let mut state = self.state.lock();
        state.disposals.push_back((order.to_owned(), outcome));
        if state.disposals.len() > MAX_DISPOSALS {
            state.disposals.pop_front();
        }
    }

    /// Returns the outcome of a deletion.
    pub fn disposal(&self, order: &str) -> Option<Result<(), String>> {
        let state = self.state.lock();
        state.disposals.iter().find(|(known, _)| known == order).map(|(_, outcome)| outcome.clone())
    }

    /// Returns `true` if a TaskManager that reports has the log of a process, or its own under its id.
    pub fn has_log(&self, key: &str) -> bool {
        let state = self.state.lock();
        state.taskmanagers.iter().any(|(id, session)| {
            let has_log =
                id == key || session.report.processes.iter().any(|process| process.key == key);
            has_log && session.seen.elapsed() < self.timeout
        })
    }

    /// Requests the log of a process.
    pub fn request_log(&self, key: &str) {
        self.state.lock().logs.insert(key.to_owned(), None);
    }

    /// Takes the log of a process, after its TaskManager has sent it.
    pub fn take_log(&self, key: &str) -> Option<String> {
        let mut state = self.state.lock();
        let text = state.logs.get(key)?.clone()?;
        state.logs.remove(key);
        Some(text)
    }
}

#[cfg(test)]
impl Sessions {
    /// Adds to the time without a report of all running masters.
    pub fn extend_silence(&self, by: Duration) {
        let mut state = self.state.lock();
        let sessions = state.taskmanagers.values_mut();
        for silent in sessions.flat_map(|session| session.silent.values_mut()) {
            *silent += by;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;
    use tidegate_actors::cluster_client::Usage;

    fn report(keys: &[&str]) -> TaskManagerReport {
        let process = |key: &&str| ProcessReport {
            key: (*key).to_owned(),
            end: None,
            log_bytes: 0,
            log_changed: 0,
        };
        TaskManagerReport {
            host: [127, 0, 0, 1].into(),
            pid: 1,
            slots: 1,
            usage: Usage::default(),
            folder: String::new(),
            instance: String::new(),
            is_stopping: false,
            processes: keys.iter().map(process).collect(),
            logs: Vec::new(),
            region: String::new(),
            copies: Vec::new(),
        }
    }

    #[test]
    fn a_master_is_silent_while_only_its_taskmanager_reports() {
        let sessions = Sessions::new(Duration::from_secs(2));
        let keys = ["job/1/master", "job/1/worker-0-1"];
        let silence = || sessions.silence_of("tm", keys[0]);
        assert_eq!(silence(), None, "nobody has seen its process");
        sessions.report("tm", report(&keys));
        assert_eq!(silence(), Some(Duration::ZERO));
        while silence() < Some(Duration::from_millis(20)) {
            thread::park_timeout(Duration::from_millis(1));
            sessions.report("tm", report(&keys));
        }
        assert_eq!(sessions.silence_of("tm", keys[1]), None, "workers report to it");
        sessions.record_heartbeat(keys[0].to_owned(), None, None, None);
        sessions.report("tm", report(&keys));
        assert_eq!(silence(), Some(Duration::ZERO));
        let began = Instant::now();
        while began.elapsed() < 2 * MAX_COUNTED_GAP {
            thread::park_timeout(MAX_COUNTED_GAP);
        }
        sessions.report("tm", report(&keys));
        assert_eq!(silence(), Some(MAX_COUNTED_GAP), "the whole machine was silent");
        sessions.report("tm", report(&[]));
        assert_eq!(silence(), None, "its process is gone");
    }
}
