//! Reports a missing leader and lost JobManagers, and returns the leadership from a standby to a primary.
//!
//! Elections don't depend on this: Raft replaces a leader within a second.

use super::manager::Manager;
use super::member_status::{MemberStatus, statuses};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The shortest time between two transfers to a primary, which may fail again and again.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(300);

/// A condition, and the time since which it has been the same.
struct Streak {
    holds: bool,
    since: Instant,
    is_reported: bool,
}

impl Streak {
    fn new(holds: bool) -> Self {
        Streak {
            holds,
            since: Instant::now(),
            is_reported: false,
        }
    }

    /// Records the condition. Returns `true` once, when it has been false for `timeout`.
    fn update(&mut self, holds: bool, timeout: Duration) -> bool {
        if holds != self.holds {
            *self = Streak::new(holds);
        }
        !holds && self.since.elapsed() >= timeout && !std::mem::replace(&mut self.is_reported, true)
    }
}

/// Checks the JobManagers for as long as this process runs.
pub(super) async fn run(manager: Arc<Manager>) {
    let settings = manager.settings.availability;
    let (alarm_delay, timeout) = (settings.leader_alarm_delay, settings.instance_timeout);
    let mut has_leader = Streak::new(true);
    let mut answers = HashMap::<u64, Streak>::new();
    let mut transferred = None::<Instant>;
    loop {
        tokio::time::sleep(settings.heartbeat_interval).await;
        let leadership = manager.replica.leadership();
        if has_leader.update(leadership.leader > 0, alarm_delay) {
            tracing::error!(
                "no JobManager has led for {alarm_delay:?}; `tidegate members` shows which of them answer"
            );
        }
        if !leadership.leads {
            answers.clear();
            continue;
        }
        for member in statuses(&manager).await {
            let MemberStatus { id, url, alive, .. } = &member;
            let streak = answers.entry(*id).or_insert_with(|| Streak::new(*alive));
            if streak.update(*alive, timeout) {
                tracing::error!(
                    "JobManager {id} at {url} is lost: it has not answered for {timeout:?}"
                );
            }
            let is_preferred = settings.is_standby
                && !member.standby
                && member.can_lead()
                && streak.since.elapsed() >= timeout;
            if is_preferred && transferred.is_none_or(|at| at.elapsed() > TRANSFER_INTERVAL) {
                tracing::info!(
                    "transferring the leadership to JobManager {id}, because this one is a standby"
                );
                manager.replica.transfer(*id);
                transferred = Some(Instant::now());
            }
        }
    }
}
