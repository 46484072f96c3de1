//! The stored forms of the cluster state and its changes, in snapshots and in entries of the Raft log.

use super::log::LogError;
use crate::registry::{ClusterState, Command};
use crate::version;
use raft::eraftpb::{Entry, Snapshot};
use serde::{Deserialize, Serialize};

/// A command in the Raft log, with the number under which its proposer waits for the result.
#[derive(Serialize, Deserialize)]
pub(super) struct Proposal {
    pub number: u64,
    pub command: Command,
}

impl Proposal {
    /// Reads the proposal of an entry.
    pub fn read(entry: &Entry) -> Result<Self, LogError> {
        serde_json::from_slice(entry.get_data())
            .map_err(|error| LogError::Damaged(format!("entry {}: {error}", entry.index)))
    }
}

/// Returns the snapshot with which all first members start.
pub(super) fn first_snapshot(state: &ClusterState) -> Snapshot {
    let mut snapshot = Snapshot::default();
    if state.members.is_empty() {
        return snapshot;
    }

    let data = serde_json::to_vec(state).expect("a record has only strings and numbers as keys");
    snapshot.set_data(data.into());

    let metadata = snapshot.mut_metadata();
    // With index 0, a new group would look like a member that has lost its disk.
    metadata.index = 1;
    metadata.term = 1;
    let voters = state.members.keys().copied().collect();
    metadata.mut_conf_state().set_voters(voters);
    snapshot
}

/// Reads the cluster state of a snapshot.
pub(super) fn read_cluster_state(snapshot: &Snapshot) -> Result<ClusterState, LogError> {
    if snapshot.get_data().is_empty() {
        return Ok(ClusterState::default());
    }

    // A newer cluster state may have other fields, so its version is checked before they are read.
    let version: StateVersion = serde_json::from_slice(snapshot.get_data()).unwrap_or_default();
    check_version(version.version)?;
    serde_json::from_slice(snapshot.get_data())
        .map_err(|error| LogError::Damaged(format!("could not read its snapshot: {error}")))
}

/// The only field that the cluster state has in all versions.
#[derive(Default, Deserialize)]
struct StateVersion {
    #[serde(default)]
    version: u32,
}

/// Fails if this program is too old for a cluster state of this version.
pub(super) fn check_version(found: u32) -> Result<(), LogError> {
    let known = version::supported();
    if found <= known { Ok(()) } else { Err(LogError::Newer { found, known }) }
}
