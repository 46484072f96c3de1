//! Changes the voters of Raft to the members in the cluster state, one at a time, so that a majority always remains.

use super::leaving::was_removed;
use super::member_status::transfer_leadership;
use crate::jobmanager::state::manager::JobManager;
use crate::raft::{Group, MemberChange};
use crate::registry::{ClusterState, Command, Member};
use crate::version;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The time between two comparisons of the members.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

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
}

/// Reconciles the voters with the cluster state for as long as this process runs.
pub(crate) async fn run(manager: Arc<JobManager>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        // During a removal, the member is in the cluster state and not in the group, and would be added again.
        let Ok(_guard) = manager.membership.try_lock() else {
            continue;
        };
        if !manager.replica.leadership().leads {
            // These versions may be outdated when this JobManager leads again.
            manager.versions.lock().clear();
            if was_removed(&manager).await {
                manager.removed.notify_one();
            }
            continue;
        }

        let group = manager.replica.group();
        let me = manager.replica.id();
        let next = manager
            .replica
            .read(|state| next_step(&state.members, &excluded_members(state), &group, me));
        if let Some(step) = &next {
            tracing::debug!(?step, "changing the members");
        }

        match next {
            Some(Step::Change(change)) => manager.replica.change_member(change),
            Some(Step::TransferLeadership) => {
                transfer_leadership(&manager).await;
            }
            Some(Step::Forget(id)) => {
                let _ = manager.replica.propose(Command::Leave { id }).await;
            }
            None => {
                if let Some(version) = next_version(&manager) {
                    let upgrade = Command::Upgrade { version };
                    let _ = manager.replica.propose(upgrade).await;
                }
            }
        }
    }
}

/// Returns the next version of the cluster state, if all members support it.
fn next_version(manager: &JobManager) -> Option<u32> {
    let known = manager.versions.lock();
    let version_of = |id| {
        if id == manager.replica.id() {
            Some(version::supported())
        } else {
            known.get(&id).copied()
        }
    };

    manager.replica.read(|state| {
        let members = state.members.keys().copied();
        version::next(state.version, members, version_of)
    })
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
                Step::TransferLeadership => panic!("1 stays"),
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
