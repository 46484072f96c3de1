//! The latest reports of all TaskManagers. They aren't recorded: a new leader receives them within a second.

use super::process_key::is_master;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tidegate_actors::cluster_client::{
    HandoverSupport, JobLoad, ProcessEnd, ProcessReport, TaskManagerReport, is_crash,
};
use tokio::time::Instant;

/// The most that the time between two reports of a TaskManager adds to the silence of its masters: in a longer gap, the whole
/// machine may have been frozen or overloaded.
const MAX_COUNTED_GAP: Duration = Duration::from_millis(250);

/// The number of timeouts for which a report is kept, because it has the ends of processes, or the problem of a job.
const RETENTION_TIMEOUTS: u32 = 20;

/// The reports of all TaskManagers and masters at one moment. The scheduler owns them, and gives others a clone, which shares
/// their memory.
#[derive(Clone)]
pub(crate) struct Sessions {
    timeout: Duration,
    now: Instant,
    taskmanagers: Arc<HashMap<String, Session>>,
    /// The latest heartbeat of each master, by its key.
    masters: Arc<HashMap<String, Arc<Heartbeat>>>,
}

/// The TaskManagers that report, with the time since their last report.
pub(crate) type Alive<'a> = HashMap<&'a String, (Duration, &'a TaskManagerReport)>;

/// The latest report of a TaskManager.
#[derive(Clone)]
struct Session {
    seen: Instant,
    report: Arc<TaskManagerReport>,
    /// The time without a report of each master that runs on the TaskManager, by its key.
    silent: HashMap<String, Duration>,
}

/// The latest report of a master.
pub(crate) struct Heartbeat {
    /// The time at which it has arrived.
    pub seen: Instant,
    /// The reason why its job needs attention.
    pub problem: Option<String>,
    pub support: Option<HandoverSupport>,
    pub load: Option<JobLoad>,
    /// `true` while a large checkpoint advances.
    pub is_saving: bool,
}

/// A master's support of handovers, according to its heartbeats.
pub(crate) enum MasterSupport {
    /// This JobManager has no heartbeat of the master.
    Unknown,
    /// The master's program was built before handovers existed.
    Unsupported,
    Supported(HandoverSupport),
}

impl Sessions {
    pub fn new(timeout: Duration) -> Self {
        let now = Instant::now();
        Sessions { timeout, now, taskmanagers: Arc::default(), masters: Arc::default() }
    }

    /// Returns the time without a report after which a TaskManager counts as lost.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Moves on to a later moment, and drops the reports that are too old by then.
    pub fn advance_to(&mut self, now: Instant) {
        self.now = now;

        // Changing a map copies it while another clone shares it, so look first.
        let retention = RETENTION_TIMEOUTS * self.timeout;
        let is_kept = |session: &Session| now - session.seen < retention;
        if !self.taskmanagers.values().all(is_kept) {
            Arc::make_mut(&mut self.taskmanagers).retain(|_, session| is_kept(session));
        }
        let is_kept = |heartbeat: &Arc<Heartbeat>| now - heartbeat.seen < retention;
        if !self.masters.values().all(is_kept) {
            Arc::make_mut(&mut self.masters).retain(|_, heartbeat| is_kept(heartbeat));
        }
    }

    /// Stores a report, which has arrived at the time `seen`.
    pub fn report(&mut self, id: String, report: TaskManagerReport, seen: Instant) {
        let silent = self.silences(&id, &report, seen);
        let session = Session { seen, report: Arc::new(report), silent };
        Arc::make_mut(&mut self.taskmanagers).insert(id, session);
    }

    /// Returns the time without a report of each master that a TaskManager reports as running.
    fn silences(
        &self,
        id: &str,
        report: &TaskManagerReport,
        seen: Instant,
    ) -> HashMap<String, Duration> {
        let silence = |key: &String| {
            let before = self.taskmanagers.get(id)?;
            if self.masters.get(key).is_some_and(|heard| heard.seen >= before.seen) {
                return None;
            }
            Some(*before.silent.get(key)? + (seen - before.seen).min(MAX_COUNTED_GAP))
        };

        report
            .processes
            .iter()
            .filter(|process| process.end.is_none() && is_master(&process.key))
            .map(|process| (process.key.clone(), silence(&process.key).unwrap_or_default()))
            .collect()
    }

    /// Stores the heartbeat of a master.
    pub fn record_heartbeat(&mut self, master: String, heartbeat: Heartbeat) {
        Arc::make_mut(&mut self.masters).insert(master, Arc::new(heartbeat));
    }

    /// Returns the TaskManagers that aren't lost.
    pub fn alive(&self) -> Alive<'_> {
        self.taskmanagers
            .iter()
            .map(|(id, session)| (id, (self.now - session.seen, &*session.report)))
            .filter(|(_, (silence, _))| *silence < self.timeout)
            .collect()
    }

    /// Returns the report of a TaskManager, unless it is lost.
    pub fn report_of(&self, taskmanager: &str) -> Option<&TaskManagerReport> {
        let session = self.taskmanagers.get(taskmanager)?;
        (self.now - session.seen < self.timeout).then_some(&session.report)
    }

    /// Returns the reason why the job of a master needs attention.
    pub fn problem_of(&self, master: &str) -> Option<String> {
        self.masters.get(master)?.problem.clone()
    }

    /// Returns the load of a master's job, unless the master is silent.
    pub fn load_of(&self, master: &str) -> Option<JobLoad> {
        self.masters.get(master).filter(|_| self.has_heartbeat(master))?.load.clone()
    }

    /// Returns `true` if a master's latest heartbeat says that a large checkpoint advances.
    pub fn is_saving(&self, master: &str) -> bool {
        self.masters.get(master).is_some_and(|heartbeat| heartbeat.is_saving)
    }

    /// Returns the ability of a master to hand its job over.
    pub fn support_of(&self, master: &str) -> MasterSupport {
        match self.masters.get(master).map(|heartbeat| heartbeat.support.clone()) {
            Some(Some(support)) => MasterSupport::Supported(support),
            Some(None) => MasterSupport::Unsupported,
            None => MasterSupport::Unknown,
        }
    }

    /// Returns `true` if a master has sent a heartbeat within the timeout. It may run even if its TaskManager does not answer.
    pub fn has_heartbeat(&self, master: &str) -> bool {
        self.masters.get(master).is_some_and(|heartbeat| self.now - heartbeat.seen < self.timeout)
    }

    /// Returns the time for which a master has not reported, while its TaskManager has reported that its process runs.
    pub fn silence_of(&self, taskmanager: &str, master: &str) -> Option<Duration> {
        self.taskmanagers.get(taskmanager)?.silent.get(master).copied()
    }

    /// Returns the machine of a TaskManager, also of one that was lost a short time ago.
    pub fn host_of(&self, taskmanager: &str) -> Option<IpAddr> {
        Some(self.taskmanagers.get(taskmanager)?.report.host)
    }

    /// Returns the processes of all TaskManagers.
    fn processes(&self) -> impl Iterator<Item = &ProcessReport> {
        self.taskmanagers.values().flat_map(|session| &session.report.processes)
    }

    /// Returns the keys of all processes that have crashed.
    pub fn crashed(&self) -> HashSet<String> {
        self.processes()
            .filter(|process| process.end.as_ref().is_some_and(|end| is_crash(&end.status)))
            .map(|process| process.key.clone())
            .collect()
    }

    /// Returns the end of a process, if a TaskManager has reported it.
    pub fn end_of(&self, key: &str) -> Option<ProcessEnd> {
        self.processes().find(|process| process.key == key)?.end.clone()
    }

    /// Returns the keys of all processes of a job.
    pub fn processes_of(&self, job: &str) -> Vec<String> {
        self.processes()
            .filter(|process| process.key.starts_with(job))
            .map(|process| process.key.clone())
            .collect()
    }

    /// Returns the processes of a TaskManager.
    pub fn processes_on(&self, taskmanager: &str) -> &[ProcessReport] {
        self.taskmanagers.get(taskmanager).map_or(&[], |session| &session.report.processes)
    }
}

#[cfg(test)]
impl Sessions {
    /// Adds to the time without a report of all running masters.
    pub fn extend_silence(&mut self, by: Duration) {
        let sessions = Arc::make_mut(&mut self.taskmanagers).values_mut();
        for silent in sessions.flat_map(|session| session.silent.values_mut()) {
            *silent += by;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actor::tests::ms;
    use crate::jobmanager::tests::{heartbeat, report};

    #[test]
    fn a_master_is_silent_while_only_its_taskmanager_reports() {
        let mut sessions = Sessions::new(Duration::from_secs(2));
        let keys = ["job/1/master", "job/1/worker-0-1"];
        let began = Instant::now();
        let silence_after = |sessions: &mut Sessions, keys: &[&str], at: u64| {
            sessions.report("tm".to_owned(), report(keys), began + ms(at));
            sessions.silence_of("tm", "job/1/master")
        };

        assert_eq!(sessions.silence_of("tm", keys[0]), None, "nobody has seen its process");
        assert_eq!(silence_after(&mut sessions, &keys, 0), Some(ms(0)));
        assert_eq!(silence_after(&mut sessions, &keys, 20), Some(ms(20)));
        assert_eq!(sessions.silence_of("tm", keys[1]), None, "workers report to it");

        sessions.record_heartbeat(keys[0].to_owned(), heartbeat(began + ms(25)));
        assert_eq!(silence_after(&mut sessions, &keys, 30), Some(ms(0)));

        let silence = silence_after(&mut sessions, &keys, 1000);
        assert_eq!(silence, Some(MAX_COUNTED_GAP), "the whole machine was silent");
        assert_eq!(silence_after(&mut sessions, &[], 1010), None, "its process is gone");
    }

    #[test]
    fn the_problem_of_a_silent_master_is_still_known() {
        let mut sessions = Sessions::new(ms(2000));
        let began = Instant::now();
        let problem = Some("checkpoints fail".to_owned());
        let heard = Heartbeat { problem: problem.clone(), ..heartbeat(began) };
        sessions.record_heartbeat("master".to_owned(), heard);

        sessions.advance_to(began + ms(2000));
        assert_eq!(
            (sessions.has_heartbeat("master"), sessions.problem_of("master")),
            (false, problem)
        );
        sessions.advance_to(began + RETENTION_TIMEOUTS * ms(2000));
        assert_eq!(sessions.problem_of("master"), None);
    }
}
