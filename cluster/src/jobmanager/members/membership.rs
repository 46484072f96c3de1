//! Changes the voters of Raft to the members in the cluster state, one at a time, so that a majority always remains.

use super::leaving::{Removal, remove, was_removed};
use super::member_status::transfer_leadership;
use crate::actor::{Busy, Mailbox, News, Round, Rounds, messages, start_rounds};
use crate::jobmanager::http::Failure;
use crate::jobmanager::state::Cluster;
use crate::raft::{Group, MemberChange, Unconfirmed};
use crate::registry::{ClusterState, Command, Member};
use crate::version;
use actix::{ActorFutureExt, WrapFuture};
use futures_util::future::select;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// The time between two steps.
const STEP_INTERVAL: Duration = Duration::from_millis(50);

/// The most requests for a removal that wait for an earlier one.
const MAX_REMOVALS: usize = 100;

/// The voters that the exclusion of a region leaves at least. Fewer would survive no loss, not even after its return.
const MIN_VOTERS: usize = 3;

/// The next change towards the members in the cluster state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Change(MemberChange),
    /// Removes a member from the cluster state, because its JobManager has joined again under a new number.
    Forget(u64),
    /// Transfers the leadership, because this JobManager is leaving.
    TransferLeadership,
    /// Raises the version of the cluster state, because all members support it.
    Upgrade(u32),
}

/// The actor that changes the members. Each of its rounds is one change, so no two of them overlap.
pub(crate) struct Membership {
    cluster: Arc<Cluster>,
    removed: Arc<Notify>,
    /// Notified when a message needs a round.
    asked: Arc<Notify>,
    /// The latest version of the cluster state that each other member supports, from its Raft messages.
    versions: HashMap<u64, u32>,
    removals: VecDeque<Remove>,
}

/// A member supports this version of the cluster state.
pub(crate) struct Supports {
    pub member: u64,
    pub version: u32,
}

/// A request to remove a member.
pub(crate) struct Remove(u64, oneshot::Sender<Result<Removal, Failure>>);

messages!(Membership {
    Supports => note_version,
    Remove => queue_removal,
});

impl Mailbox<Membership> {
    /// Removes a member, after the change that is in progress.
    pub(super) async fn remove(&self, member: u64) -> Result<Removal, Failure> {
        let (reply, outcome) = oneshot::channel();
        self.tell(Remove(member, reply))?;
        outcome.await.map_err(|_| Unconfirmed::NotLeader)?
    }
}

impl Membership {
    /// Creates the actor. `removed` is notified if the cluster has removed this JobManager.
    pub fn new(cluster: Arc<Cluster>, removed: Arc<Notify>) -> Self {
        let (asked, versions, removals) = Default::default();
        Membership { cluster, removed, asked, versions, removals }
    }

    fn note_version(&mut self, Supports { member, version }: Supports) {
        if self.versions.insert(member, version) != Some(version) {
            self.asked.notify_one();
        }
    }

    fn queue_removal(&mut self, removal: Remove) {
        if self.removals.len() >= MAX_REMOVALS {
            let _ = removal.1.send(Err(Busy::of::<Self>().into()));
            return;
        }
        self.removals.push_back(removal);
        self.asked.notify_one();
    }

    /// Returns the step that the leader takes next.
    fn next_step(&self) -> Option<Step> {
        let replica = &self.cluster.replica;
        let me = replica.id();
        let group = replica.group();
        let version_of = |id| {
            if id == me { Some(version::supported()) } else { self.versions.get(&id).copied() }
        };

        replica.read(|state| {
            let members = state.members.keys().copied();
            next_step(&state.members, &excluded_members(state), &group, me)
                .or_else(|| version::next(state.version, members, version_of).map(Step::Upgrade))
        })
    }

    /// Returns a round that does this work, and is followed by another one.
    fn work(&self, work: impl Future<Output = ()> + 'static) -> Round<Self> {
        Box::pin(work.into_actor(self).map(|(), _, _| Some(STEP_INTERVAL)))
    }
}

start_rounds!(Membership);

impl Rounds for Membership {
    fn news(&self) -> News {
        let (changed, asked) = (self.cluster.replica.news(STEP_INTERVAL), self.asked.clone());
        Box::pin(async move { drop(select(changed, pin!(asked.notified())).await) })
    }

    fn round(&mut self) -> Round<Self> {
        let cluster = self.cluster.clone();

        // During a removal, the member is in the cluster state and not in the group, and a step would add it again.
        if let Some(Remove(member, reply)) = self.removals.pop_front() {
            return self.work(async move { drop(reply.send(remove(&cluster, member).await)) });
        }

        if cluster.replica.leadership().leads {
            return match self.next_step() {
                Some(step) => self.work(take_step(cluster, step)),
                None => Self::pause(None),
            };
        }

        // These versions may be outdated when this JobManager leads again.
        self.versions.clear();

        // A joining member knows no group at first.
        let group = cluster.replica.group();
        if group.voters.is_empty() || group.contains(cluster.replica.id()) {
            return Self::pause(None);
        }
        let removed = self.removed.clone();
        self.work(async move {
            if was_removed(&cluster).await {
                removed.notify_one();
            }
        })
    }
}

/// Takes a step. If it fails, the next round finds it again.
async fn take_step(cluster: Arc<Cluster>, step: Step) {
    tracing::debug!(?step, "changing the members");
    match step {
        Step::Change(change) => cluster.replica.change_member(change),
        Step::TransferLeadership => drop(transfer_leadership(&cluster).await),
        Step::Forget(id) => drop(cluster.change(Command::Leave { id }).await),
        Step::Upgrade(version) => drop(cluster.change(Command::Upgrade { version }).await),
    }
}

/// Returns the members in excluded regions.
fn excluded_members(state: &ClusterState) -> Vec<u64> {
    state
        .members
        .iter()
        .filter(|(_, member)| state.regions.is_excluded(&member.region))
        .map(|(id, _)| *id)
        .collect()
}

/// Returns the next step, until the group has exactly the members in the cluster state. The `excluded` ones don't vote.
fn next_step(
    members: &BTreeMap<u64, Member>,
    excluded: &[u64],
    group: &Group,
    me: u64,
) -> Option<Step> {
    let known = |id: &u64| group.voters.contains(id) || group.learners.contains_key(id);
    // A new leader does not know its group yet.
    if group.voters.is_empty() {
        return None;
    }

    // New members are learners first: a voter without the cluster state only makes a majority harder to reach.
    if let Some(new) = members.keys().find(|id| !known(id)) {
        return Some(Step::Change(MemberChange::Listen(*new)));
    }

    let ready = group
        .learners
        .iter()
        .find(|(id, ready)| **ready && members.contains_key(id) && !excluded.contains(id));
    if let Some((ready, _)) = ready {
        return Some(Step::Change(MemberChange::Vote(*ready)));
    }

    // Voters of an excluded region become learners, so that the remaining voters survive one more loss.
    if let Some(silent) = excluded.iter().find(|id| **id != me && group.voters.contains(id))
        && group.voters.len() > MIN_VOTERS
    {
        return Some(Step::Change(MemberChange::Listen(*silent)));
    }

    // A JobManager that lost its disk has joined again with a new number and its old address.
    let replaced = members.iter().find(|(id, member)| {
        members
            .range(*id + 1..)
            .filter(|(_, newer)| newer.address() == member.address())
            .any(|(newer, _)| group.voters.contains(newer))
    });
    if let Some((replaced, _)) = replaced {
        return Some(Step::Forget(*replaced));
    }

    let gone =
        *group.voters.iter().chain(group.learners.keys()).find(|id| !members.contains_key(id))?;
    Some(if gone == me {
        Step::TransferLeadership
    } else {
        Step::Change(MemberChange::Leave(gone))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actor::tests::{ms, with_clock};
    use crate::jobmanager::tests::{Setup, member_at};
    use std::net::TcpListener;

    #[test]
    fn a_member_that_joins_becomes_a_learner_and_leaves_on_request() {
        with_clock(async {
            let leader = Setup::new().lead().await;
            let (cluster, membership) = (&leader.parts.cluster, &leader.parts.membership);
            let silent = TcpListener::bind("127.0.0.1:0").unwrap();

            cluster.change(Command::Join { member: member_at(&silent) }).await.unwrap();
            tokio::time::sleep(2 * STEP_INTERVAL).await;
            assert_eq!(cluster.replica.group().learners, [(2, false)].into());

            let (first, second) = tokio::join!(membership.remove(2), membership.remove(2));
            assert_eq!((first, second), (Ok(Removal::Done), Ok(Removal::Done)));
            tokio::time::sleep(ms(1000)).await;
            assert!(cluster.is_former_member(2));

            let last = membership.remove(1).await.unwrap_err().to_string();
            assert!(last.starts_with("the last JobManager can't leave"), "{last}");
        });
    }

    fn member(url: &str) -> Member {
        Member { url: url.to_owned(), region: String::new() }
    }

    #[test]
    fn a_new_member_is_a_learner_first_and_replaces_its_old_number() {
        let mut members = BTreeMap::from([(1, member("a")), (2, member("b")), (3, member("b"))]);
        let mut group = Group::default();
        group.voters.extend([1, 2]);
        let mut steps = Vec::new();
        while let Some(step) = next_step(&members, &[], &group, 1) {
            steps.push(step);
            match step {
                Step::Change(MemberChange::Listen(id)) => drop(group.learners.insert(id, true)),
                Step::Change(MemberChange::Vote(id)) => {
                    group.learners.remove(&id);
                    group.voters.insert(id);
                }
                Step::Change(MemberChange::Leave(id)) => drop(group.voters.remove(&id)),
                Step::Forget(id) => drop(members.remove(&id)),
                Step::TransferLeadership | Step::Upgrade(_) => panic!("1 stays"),
            }
        }
        let expected = [
            Step::Change(MemberChange::Listen(3)),
            Step::Change(MemberChange::Vote(3)),
            Step::Forget(2),
            Step::Change(MemberChange::Leave(2)),
        ];
        assert_eq!(steps, expected);
    }

    #[test]
    fn excluded_members_stop_voting_while_three_voters_stay_and_vote_again_after_their_return() {
        let members = (1..=5).map(|id| (id, member(&id.to_string()))).collect();
        let mut group = Group::default();
        group.voters.extend(1..=5);
        let mut reconcile = |excluded: &[u64]| {
            while let Some(Step::Change(change)) = next_step(&members, excluded, &group, 3) {
                match change {
                    MemberChange::Listen(id) => {
                        group.voters.remove(&id);
                        group.learners.insert(id, true);
                    }
                    MemberChange::Vote(id) => {
                        group.learners.remove(&id);
                        group.voters.insert(id);
                    }
                    MemberChange::Leave(id) => panic!("{id} is a member"),
                }
            }
            group.voters.iter().copied().collect::<Vec<_>>()
        };
        assert_eq!(reconcile(&[1, 2]), [3, 4, 5]);
        assert_eq!(reconcile(&[1, 2, 5]), [3, 4, 5]);
        assert_eq!(reconcile(&[]), [1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_leader_that_leaves_transfers_the_leadership() {
        let members = BTreeMap::from([(2, member("b"))]);
        let mut group = Group::default();
        group.voters.extend([1, 2]);
        assert_eq!(next_step(&members, &[], &group, 1), Some(Step::TransferLeadership));
        let leave = Step::Change(MemberChange::Leave(1));
        assert_eq!(next_step(&members, &[], &group, 2), Some(leave));
    }
}
