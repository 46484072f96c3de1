//! Reports a missing leader and lost JobManagers, and returns the leadership to the active region, and from a standby to
//! a primary.
//!
//! Elections don't depend on this: Raft replaces a leader within a second.

use super::member_status::{MemberStatus, leader_rank, statuses};
use crate::actor::{Mailbox, Round, Rounds, start_rounds};
use crate::jobmanager::region_monitor::{Note, RegionMonitor};
use crate::jobmanager::state::Cluster;
use crate::regions::RegionSettings;
use actix::{ActorFutureExt, WrapFuture};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tidegate_actors::dns;
use tokio::time::Instant;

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

/// The actor that checks the JobManagers.
pub(crate) struct Availability {
    cluster: Arc<Cluster>,
    monitor: Mailbox<RegionMonitor>,
    has_leader: Streak,
    /// The time since which each member answers, or is silent.
    answers: HashMap<u64, Streak>,
    transfers: Transfers,
}

start_rounds!(Availability);

impl Rounds for Availability {
    fn round(&mut self) -> Round<Self> {
        let cluster = self.cluster.clone();
        let pause = Some(cluster.settings.availability.heartbeat_interval);
        // Followers don't talk to each other until an election.
        dns::prefetch(&cluster.urls());

        let leadership = cluster.replica.leadership();
        let alarm_delay = cluster.settings.availability.leader_alarm_delay;
        if self.has_leader.update(leadership.leader > 0, alarm_delay) {
            tracing::error!(
                "no JobManager has led for {alarm_delay:?}; `tidegate members` shows which of them answer"
            );
        }
        if !leadership.leads {
            self.answers.clear();
            return Self::pause(pause);
        }

        let members = async move { statuses(&cluster).await }.into_actor(self);
        Box::pin(members.map(move |members, actor, _| {
            actor.note_differences(&members);
            actor.note_answers(&members);
            actor.return_leadership(&members, leadership.term);
            pause
        }))
    }
}

impl Availability {
    pub fn new(cluster: Arc<Cluster>, monitor: Mailbox<RegionMonitor>) -> Self {
        Availability {
            cluster,
            monitor,
            has_leader: Streak::new(true),
            answers: HashMap::new(),
            transfers: Transfers::default(),
        }
    }

    /// Notes the members whose settings for regions differ from this leader's, for the status.
    fn note_differences(&self, members: &[MemberStatus]) {
        let hash = self.cluster.settings.regions.as_ref().map(RegionSettings::hash);
        let differing = members.iter().filter(|member| member.alive && member.regions_hash != hash);
        let _ = self.monitor.tell(Note::Differing(differing.map(|member| member.id).collect()));
    }

    fn note_answers(&mut self, members: &[MemberStatus]) {
        let timeout = self.cluster.settings.availability.instance_timeout;
        for MemberStatus { id, url, alive, .. } in members {
            let streak = self.answers.entry(*id).or_insert_with(|| Streak::new(*alive));
            if streak.update(*alive, timeout) {
                tracing::error!(
                    "JobManager {id} at {url} is lost: it has not answered for {timeout:?}"
                );
            }
        }
    }

    /// Transfers the leadership to a member of a better rank, if one has answered for long enough.
    fn return_leadership(&mut self, members: &[MemberStatus], term: u64) {
        let cluster = &self.cluster;
        let settings = cluster.settings.availability;
        let lagging = cluster.replica.group().lagging;
        let is_stable = |id: &u64| {
            self.answers[id].since.elapsed() >= settings.instance_timeout && !lagging.contains(id)
        };

        let my_rank = leader_rank(cluster, &cluster.settings.region, settings.is_standby);
        let best = members
            .iter()
            .filter(|member| member.can_lead() && is_stable(&member.id))
            .map(|member| (leader_rank(cluster, &member.region, member.standby), member.id))
            .min();
        let Some((rank, id)) = best.filter(|(rank, _)| *rank < my_rank) else {
            return;
        };

        let (attempts, reason) = if rank.is_far == my_rank.is_far {
            (1, "this one is a standby")
        } else {
            (MAX_DISTANT_ATTEMPTS, "it is in the active region")
        };
        if self.transfers.admit(term, attempts) {
            tracing::info!("transferring the leadership to JobManager {id}, because {reason}");
            cluster.replica.transfer(id);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actor::tests::with_clock;
    use crate::captured_log::capture;
    use crate::jobmanager::tests::{Setup, member_at};
    use crate::registry::Command;
    use std::net::TcpListener;
    use tokio::time::sleep;
    use tracing::Level;

    fn errors_of(test: impl Future<Output = ()>) -> Vec<String> {
        capture(Level::ERROR, || with_clock(test))
    }

    #[test]
    fn a_missing_leader_is_reported_once_after_the_delay() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let without_majority = async |seconds| {
            let mut setup = Setup::new();
            setup.others.push(member_at(&silent));
            let _running = setup.start();
            sleep(Duration::from_secs(seconds)).await;
        };

        assert_eq!(errors_of(without_majority(29)), [""; 0]);
        let errors = errors_of(without_majority(70));
        assert!(
            matches!(&errors[..], [one] if one.contains("no JobManager has led for 30s")),
            "{errors:?}"
        );
    }

    #[test]
    fn a_silent_member_is_reported_once_after_the_timeout() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let with_silent_member = async |seconds| {
            let leader = Setup::new().lead().await;
            let join = Command::Join { member: member_at(&silent) };
            leader.parts.cluster.change(join).await.unwrap();
            sleep(Duration::from_secs(seconds)).await;
        };

        assert_eq!(errors_of(with_silent_member(59)), [""; 0]);
        let errors = errors_of(with_silent_member(140));
        assert!(matches!(&errors[..], [one] if one.contains("JobManager 2 at")), "{errors:?}");
    }
}
