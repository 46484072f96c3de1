//! Removes JobManagers from the cluster.
//!
//! A majority of the old members must store the removal, and the leaving member may be needed for that. So it leaves the
//! Raft group first and the cluster state afterwards: a member that the cluster state doesn't list has to exit.

use super::member_status::{MemberStatus, statuses, transfer_leadership};
use crate::jobmanager::forward;
use crate::jobmanager::http::{Answer, Failure};
use crate::jobmanager::state::Cluster;
use crate::raft::{Group, MemberChange, Unconfirmed};
use crate::registry::Command;
use std::time::{Duration, Instant};

/// The longest wait for a majority to agree to a removal.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest wait for the list of members from another JobManager.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The time between two checks of the group.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The outcome of a removal.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Removal {
    Done,
    /// The member may leave, but it is this leader, so its successor has to remove it.
    NeedsSuccessor,
}

/// Removes a JobManager. A repeated request has no second effect. Two removals at the same time could remove the majority.
pub(super) async fn remove(cluster: &Cluster, id: u64) -> Result<Removal, Failure> {
    let members = cluster.replica.read(|state| state.members.clone());
    if !members.contains_key(&id) {
        let has_left = id > 0 && cluster.replica.read(|state| state.has_left(id));
        return if has_left {
            Ok(Removal::Done)
        } else {
            Err(Failure::Missing(format!(
                "JobManager {id} not found; `tidegate members` lists them all"
            )))
        };
    }
    if members.len() == 1 {
        let reason = "the last JobManager can't leave; `tidegate cluster stop` stops a cluster";
        return Err(Failure::Invalid(reason.to_owned()));
    }
    let known = statuses(cluster).await;
    if let Some(reason) = refusal(&known, &cluster.replica.group(), id) {
        return Err(Failure::Invalid(reason));
    }

    tracing::debug!(member = id, "removing a JobManager");
    if id == cluster.replica.id() {
        return Ok(Removal::NeedsSuccessor);
    }

    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    while cluster.replica.group().contains(id) {
        if !cluster.replica.leadership().leads {
            return Err(Unconfirmed::NotLeader.into());
        }
        if Instant::now() > deadline {
            return Err(Failure::Late(format!(
                "could not remove JobManager {id}: too few JobManagers have agreed within {} s; `tidegate members` shows \
                 which of them answer",
                REMOVAL_TIMEOUT.as_secs()
            )));
        }
        cluster.replica.change_member(MemberChange::Leave(id));
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    cluster.change(Command::Leave { id }).await?;
    Ok(Removal::Done)
}

/// Returns the reason why a JobManager can't leave: without it, or already now, no majority answers.
fn refusal(members: &[MemberStatus], group: &Group, id: u64) -> Option<String> {
    let answers = |voter: &&u64| members.iter().any(|m| m.id == **voter && m.alive);
    let all = group.voters.len();
    let alive = group.voters.iter().filter(answers).count();
    if 2 * alive <= all {
        return Some(format!(
            "could not remove JobManager {id}: a majority of all {all} must agree, and {alive} answer; start the others first"
        ));
    }

    let others = group.voters.iter().filter(|voter| **voter != id);
    let all = others.clone().count();
    let alive = others.filter(answers).count();
    (2 * alive <= all).then(|| {
        format!(
            "without JobManager {id}, only {alive} of {all} would answer, and they decide by majority; start another one first, \
             or remove one that does not answer"
        )
    })
}

/// Transfers the leadership, and lets the new leader remove this JobManager.
pub(super) async fn leave_as_leader(cluster: &Cluster) -> Answer {
    let path = format!("/tidegate/v1/members/{}", cluster.replica.id());
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    while Instant::now() < deadline {
        if cluster.replica.leadership().leads {
            transfer_leadership(cluster).await;
        } else if let Some(answer) =
            forward::request_leader(cluster, reqwest::Method::DELETE, &path).await
        {
            return Ok(answer);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    let reason = "could not remove the leader: no other JobManager takes the lead; `tidegate members` shows which of them answer";
    Err(Failure::Late(reason.to_owned()))
}

/// Returns `true` if another JobManager no longer lists this one. A removed member receives no messages, so it has to ask.
pub(super) async fn was_removed(cluster: &Cluster) -> bool {
    let me = cluster.replica.id();
    for url in cluster.other_urls() {
        let url = format!("{url}/tidegate/v1/members");
        if let Ok(members) = cluster.fetch::<Vec<MemberStatus>>(url, REQUEST_TIMEOUT).await {
            return members.iter().all(|member| member.id != me);
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the removal of a member of a group, in which only some answer.
    fn check(all: u64, alive: &[u64], id: u64) -> Option<String> {
        let status =
            |id| MemberStatus { id, alive: alive.contains(&id), ..MemberStatus::default() };
        let members: Vec<MemberStatus> = (1..=all).map(status).collect();
        let group = Group { voters: (1..=all).collect(), ..Group::default() };
        refusal(&members, &group, id)
    }

    #[test]
    fn a_member_leaves_only_if_majorities_answer_before_and_afterwards() {
        for (all, alive, id) in [
            (2, &[1, 2][..], 2),
            (3, &[1, 2], 3),
            (3, &[1, 2, 3], 1),
            (4, &[1, 2, 3], 3),
            (4, &[1, 2, 3], 4),
            (5, &[1, 2, 3], 4),
        ] {
            assert_eq!(check(all, alive, id), None, "{all}, {alive:?}, {id}");
        }
        for (all, alive, id, words) in [
            (2, &[1][..], 2, "a majority of all 2 must agree, and 1 answer"),
            (4, &[1, 2], 4, "a majority of all 4 must agree, and 2 answer"),
            (3, &[1, 2], 2, "only 1 of 2 would answer"),
            (5, &[1, 2, 3], 3, "only 2 of 4 would answer"),
        ] {
            let reason = check(all, alive, id).expect("it is refused");
            assert!(reason.contains(words), "{reason}");
        }
    }
}
