//! Failover: detects masters that were killed, crashed, frozen, or lost with their machine, and decides what follows.

use super::{View, wait};
use crate::jobmanager::state::{Sessions, master_key, worker_key};
use crate::registry::{Command, JobRecord};
use std::fmt;
use std::net::IpAddr;
use std::ops::ControlFlow;
use std::time::Duration;
use tidegate_actors::cluster_client::{JobEnd, OrderAction, ProcessEnd, is_crash};
use tidegate_actors::journal::{JobStatus, shortened};
use tidegate_actors::remote::was_killed;
use tidegate_engine::checkpoint::restart::MAX_CRASHES;
use tidegate_engine::error::Error;

/// The shortest time in which a program must build its job and report.
pub(super) const MIN_START_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest such time, which programs that start slowly get after some runs.
const MAX_START_TIMEOUT: Duration = Duration::from_secs(3600);

/// A frozen master of a job without checkpoints is lost after this many timeouts. Until then it may resume, and another run
/// can't.
const TIMEOUTS_WITHOUT_CHECKPOINTS: u32 = 10;

/// Returns `true` if a master of the job is alive, as far as this JobManager knows.
pub(crate) fn has_live_master(sessions: &Sessions, id: &str, job: &JobRecord) -> bool {
    let key = master_key(id, job.run);
    let site = job.master.as_ref();
    let may_live =
        site.is_some_and(|site| sessions.report_of(site).is_some()) || sessions.has_heartbeat(&key);
    may_live && sessions.end_of(&key).is_none()
}

/// The reason why a master is considered lost. Its text follows the name of the process.
pub(super) enum Loss {
    /// Its TaskManager has reported the end of the process.
    Ended(ProcessEnd),
    /// Its process runs, and has not reported for this time.
    Frozen(Duration),
    /// Neither the master nor its TaskManager reports.
    Unreachable,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Loss::Ended(end) => write!(f, "ended with {}: {}", end.status, end.last_words),
            Loss::Frozen(silence) => write!(f, "has not answered for {} s", silence.as_secs()),
            Loss::Unreachable => f.write_str("is unreachable"),
        }
    }
}

impl View<'_> {
    pub(super) fn has_lost_master(&self, id: &str, job: &JobRecord) -> bool {
        self.find_loss(id, job).is_some()
    }

    /// Returns the reason why the job's master is considered lost; `None` if it isn't, or if the job has no run yet.
    pub(super) fn find_loss(&self, id: &str, job: &JobRecord) -> Option<Loss> {
        if job.run == 0 {
            return None;
        }

        let key = master_key(id, job.run);
        if let Some(end) = self.sessions.end_of(&key) {
            return Some(Loss::Ended(end));
        }
        if let Some(silence) = self.find_freeze(id, job) {
            return Some(Loss::Frozen(silence));
        }

        let site = job.master.as_ref();
        let is_silent =
            site.is_none_or(|site| self.is_lost(site)) && !self.sessions.has_heartbeat(&key);
        is_silent.then_some(Loss::Unreachable)
    }

    /// Describes the loss of a job's master for users. `None` if it isn't lost, or if another run was to replace it.
    pub(super) fn describe_loss(&self, id: &str, job: &JobRecord) -> Option<String> {
        let loss = self.find_loss(id, job)?;
        if job.is_replaced {
            return None;
        }

        let taskmanager = job.master.as_deref().unwrap_or_default();
        let machine = match self.host_of(taskmanager) {
            Some(host) => format!("TaskManager {taskmanager} at {host}"),
            None => format!("TaskManager {taskmanager}"),
        };
        Some(shortened(match loss {
            Loss::Unreachable => format!("{machine}, which ran the job's master, is unreachable"),
            loss => format!("the job's master on {machine} {loss}"),
        }))
    }

    /// Returns the machine of a TaskManager. A new leader knows those that were lost before only from the cluster state.
    fn host_of(&self, taskmanager: &str) -> Option<IpAddr> {
        let recorded = self.taskmanagers.get(taskmanager).map(|known| known.host);
        recorded.or_else(|| self.sessions.host_of(taskmanager))
    }

    /// Returns the silence of a frozen master: its process runs, and has not reported for too long.
    fn find_freeze(&self, id: &str, job: &JobRecord) -> Option<Duration> {
        // Some masters may not have reported to a new leader yet.
        if !self.has_all_reports {
            return None;
        }

        let site = job.master.as_ref()?;
        let silence = self.sessions.silence_of(site, &master_key(id, job.run))?;
        (silence > self.master_timeout(job)).then_some(silence)
    }

    /// Returns the silence after which a job's master is considered frozen.
    fn master_timeout(&self, job: &JobRecord) -> Duration {
        let timeout = self.sessions.timeout();
        if job.address.is_none() && job.attempt == 0 {
            // `main` may load a lot of data first, so each run gets as much time as all earlier ones together.
            let tried_ms = match job.times.get(&JobStatus::Initializing.to_string()) {
                Some(since) if job.run > 1 => job.began.saturating_sub(*since),
                _ => 0,
            };
            let tried = Duration::from_millis(tried_ms.try_into().unwrap_or(0));
            return tried.clamp(MIN_START_TIMEOUT, MAX_START_TIMEOUT).max(timeout);
        }

        if job.spec.checkpoints || job.attempt == 0 {
            timeout
        } else {
            TIMEOUTS_WITHOUT_CHECKPOINTS * timeout
        }
    }

    /// Records why a frozen master is replaced, because its own log doesn't show it.
    pub(super) fn explain_freeze(&self, id: &str, job: &JobRecord, commands: &mut Vec<Command>) {
        if let Some(silence) = self.find_freeze(id, job) {
            let silence = silence.as_secs();
            let reason =
                format!("its master has not answered for {silence} s; another one replaces it");
            wait(id, job, Some(reason), commands);
        }
    }

    /// Counts the crash of a worker. The cluster state keeps the count for the next masters.
    pub(super) fn count_crash(&self, id: &str, job: &JobRecord, commands: &mut Vec<Command>) {
        if self.crashed.is_empty() || !self.counts_crashes {
            return;
        }

        let lives = job.call.iter().flat_map(|call| &call.lives);
        let mut keys = lives.map(|(worker, life)| worker_key(id, job.run, *worker, *life));
        if !job.crashes.has(job.run, job.attempt) && keys.any(|key| self.crashed.contains(&key)) {
            commands.push(count_crash(id, job));
        }
    }

    /// Decides what follows the loss of a job's master, or the request to replace it. Continues if another run may start now.
    pub(super) fn handle_loss(
        &self,
        id: &str,
        job: &JobRecord,
        commands: &mut Vec<Command>,
    ) -> ControlFlow<()> {
        let loss = self.find_loss(id, job);
        let ended = match &loss {
            Some(Loss::Ended(end)) if !job.is_replaced => Some(end),
            _ => None,
        };
        let crashed = ended.filter(|end| self.counts_crashes && is_crash(&end.status));

        if let Some((status, error)) = find_final_status(job, loss.as_ref(), ended, crashed) {
            commands.push(Command::End {
                job: id.to_owned(),
                run: job.run,
                end: Box::new(JobEnd::without_result(status, error)),
                at: self.now,
            });
            return ControlFlow::Break(());
        }

        // Count the crash first: with the new count, the next pass decides whether the job fails.
        if crashed.is_some() && !job.crashes.has(job.run, job.attempt) {
            commands.push(count_crash(id, job));
            return ControlFlow::Break(());
        }

        if job.must_back_off(self.now) {
            let losses = job.quick_losses + 1;
            let last = ended.map_or_else(String::new, |ended| {
                format!(" (last with {}: {})", ended.status, ended.last_words)
            });
            let reason = format!(
                "its master was lost {losses} times soon after its start{last}; another one follows"
            );
            self.wait_for_master(id, job, reason, commands);
            return ControlFlow::Break(());
        }

        ControlFlow::Continue(())
    }
}

/// Returns the final status of a job that can't have another run, and the error if it has failed. `ended` is the end of its
/// master's process, and `crashed` too if that was a crash.
fn find_final_status(
    job: &JobRecord,
    loss: Option<&Loss>,
    ended: Option<&ProcessEnd>,
    crashed: Option<&ProcessEnd>,
) -> Option<(JobStatus, Option<Error>)> {
    let fail = |error| Some((JobStatus::Failed, Some(error)));

    // A program that never reported would end in the same way again, unless it was killed.
    let has_never_reported = job.earlier_attempts + job.attempt == 0 && job.address.is_none();
    if let Some(ProcessEnd { status, last_words: last, .. }) = ended
        && has_never_reported
        && !was_killed(status)
    {
        return fail(Error::external(format_args!(
            "the job's program ended with {status}: {last}"
        )));
    }

    // The lost master may have started to cancel the job.
    if job.orders.iter().any(|asked| asked.order.action == OrderAction::Cancel) {
        return Some((JobStatus::Canceled, None));
    }

    if !job.spec.checkpoints && job.attempt > 0 {
        let loss = loss.unwrap_or(&Loss::Unreachable);
        return fail(Error::external(format_args!(
            "the job's master {loss}, and the job takes no checkpoints from which another one could resume; give it \
             --checkpoint-dir"
        )));
    }

    if let Some(crashed) = crashed
        && job.crashes.has(job.run, job.attempt)
        && job.crashes.count >= MAX_CRASHES
    {
        return fail(crash_error(job, crashed));
    }
    None
}

fn count_crash(id: &str, job: &JobRecord) -> Command {
    Command::CountCrash { job: id.to_owned(), run: job.run, attempt: job.attempt }
}

/// Returns the error of a job whose processes crashed too often. The last one was its master, which ended like this.
fn crash_error(job: &JobRecord, ended: &ProcessEnd) -> Error {
    let count = job.crashes.count;
    let ProcessEnd { status, last_words: last, .. } = ended;
    let advice = match job.checkpoints.last() {
        Some(newest) if newest.id > 0 => {
            format!("fix the cause, and submit the job again with --restore {}", newest.location)
        }
        _ => "fix the cause, and submit the job again".to_owned(),
    };
    Error::crashed(format_args!(
        "the job's processes crashed {count} times without a new checkpoint, most recently its master with {status}; its last \
         output: {last}; {advice}"
    ))
}
