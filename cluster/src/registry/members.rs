//! The JobManagers of a cluster, and the commands that add and remove them.

use super::ClusterState;
use serde::{Deserialize, Serialize};

/// The latest leaders that the cluster state keeps.
const MAX_LEADERS: usize = 20;

/// A JobManager.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The URL at which all other processes reach it.
    pub url: String,
    /// The region of its machine.
    #[serde(default)]
    pub region: String,
}

impl Member {
    /// Returns host and port.
    pub fn address(&self) -> &str {
        self.url.split("://").last().unwrap_or_default()
    }
}

/// The start of a JobManager's leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderChange {
    /// The number of the leader.
    pub member: u64,
    /// Its term.
    pub term: u64,
    /// Time of the change, in milliseconds since 1970.
    pub at: i64,
}

impl ClusterState {
    /// Adds a leader. It repeats the command if it gets no answer.
    pub(super) fn add_leader(&mut self, change: LeaderChange) {
        if self.leaders.iter().all(|known| known.term < change.term) {
            self.leaders.push(change);
            let surplus = self.leaders.len().saturating_sub(MAX_LEADERS);
            self.leaders.drain(..surplus);
        }
    }

    pub(super) fn add_member(&mut self, member: Member) {
        // `last_member` is 0 in a cluster state that was written before the field existed.
        let highest = self.members.keys().last().copied().unwrap_or(0);
        self.last_member = self.last_member.max(highest) + 1;
        self.members.insert(self.last_member, member);
    }

    pub(super) fn remove_member(&mut self, id: u64) {
        self.members.remove(&id);
    }

    /// Returns `true` if a JobManager with this number was a member and has left.
    pub fn has_left(&self, id: u64) -> bool {
        id <= self.last_member && !self.members.contains_key(&id)
    }
}
