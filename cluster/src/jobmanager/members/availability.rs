//! Reports a missing leader and lost JobManagers, and returns the leadership to the active region, and from a standby to
//! a primary.
//!
//! Elections don't depend on this: Raft replaces a leader within a second.

use super::member_status::{MemberStatus, leader_rank, statuses};
use crate::jobmanager::state::manager::JobManager;
use crate::regions::RegionSettings;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_actors::dns;

/// The shortest time between two transfers to a primary, which may fail again and again.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(300);

/// The attempts to transfer the leadership to another region in that time. Raft gives each up after one election timeout.
const MAX_DISTANT_ATTEMPTS: u32 = 3;

/// A condition, and the time since which it has been the same.
struct Streak {
    holds: bool,
    since: Instant,
    is_reported: bool,
}

impl Streak {
    fn new(holds: bool) -> Self {
        Streak { holds, since: Instant::now(), is_reported: false }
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
pub(crate) async fn run(manager: Arc<JobManager>) {
    let settings = manager.settings.availability;
    let alarm_delay = settings.leader_alarm_delay;
    let timeout = settings.instance_timeout;
    let mut has_leader = Streak::new(true);
    let mut answers = HashMap::<u64, Streak>::new();
    let mut transfers = Transfers::default();

    loop {
        tokio::time::sleep(settings.heartbeat_interval).await;
        // Followers don't talk to each other until an election.
        dns::prefetch(&manager.urls());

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

        let members = statuses(&manager).await;
        note_differences(&manager, &members);
        let lagging = manager.replica.group().lagging;
        let my_rank = leader_rank(&manager, &manager.settings.region, settings.is_standby);
        let mut successors = Vec::new();
        for member in members {
            let MemberStatus { id, url, alive, .. } = &member;
            let streak = answers.entry(*id).or_insert_with(|| Streak::new(*alive));
            if streak.update(*alive, timeout) {
                tracing::error!(
                    "JobManager {id} at {url} is lost: it has not answered for {timeout:?}"
                );
            }

            let rank = leader_rank(&manager, &member.region, member.standby);
            let is_stable = streak.since.elapsed() >= timeout && !lagging.contains(id);
            if rank < my_rank && member.can_lead() && is_stable {
                successors.push((rank, *id));
            }
        }

        let Some((rank, id)) = successors.into_iter().min() else {
            continue;
        };
        let (attempts, reason) = if rank.is_far == my_rank.is_far {
            (1, "this one is a standby")
        } else {
            (MAX_DISTANT_ATTEMPTS, "it is in the active region")
        };
        if transfers.admit(leadership.term, attempts) {
            tracing::info!("transferring the leadership to JobManager {id}, because {reason}");
            manager.replica.transfer(id);
        }
    }
}

/// The start of this JobManager's latest transfer of the leadership, its term then, and the attempts since.
#[derive(Default)]
struct Transfers(Option<(Instant, u64, u32)>);

impl Transfers {
    /// Returns `true` if an attempt may start now, and counts it. One in the same term repeats a transfer that has failed.
    fn admit(&mut self, term: u64, max_attempts: u32) -> bool {
        match &mut self.0 {
            Some((began, known, attempts)) if began.elapsed() <= TRANSFER_INTERVAL => {
                *attempts = attempts.saturating_add(1);
                *known == term && *attempts <= max_attempts
            }
            latest => {
                *latest = Some((Instant::now(), term, 1));
                true
            }
        }
    }
}

/// Notes the members whose settings for regions differ from this leader's, for the status.
fn note_differences(manager: &JobManager, members: &[MemberStatus]) {
    let hash = manager.settings.regions.as_ref().map(RegionSettings::hash);
    let differing = members
        .iter()
        .filter(|member| member.alive && member.regions_hash != hash)
        .map(|member| member.id)
        .collect();
    manager.view_regions(|_, lead| lead.differing_members = differing);
}
