//! Snapshots of states, operators and subtasks, before they are written to files.

use super::barrier::Barrier;
use super::chunked_buffer::ChunkedBuffer;
use super::incremental::IncrementalSnapshot;
use super::stream::{StoredGroups, Streamed};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Decides how restored state is distributed over the subtasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StateKind {
    /// By key group: each subtask gets the groups that it owns.
    Keyed,
    /// Round robin: each element goes to one subtask.
    List,
    /// Each subtask gets the elements of all subtasks.
    Union,
    /// Each subtask gets the elements of one subtask, as all saved the same.
    Broadcast,
}

/// The entries of one key group of a keyed state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyGroupSnapshot {
    /// The key group.
    pub group: u32,
    /// The number of entries.
    pub entries: u64,
    /// The entries, each encoded by [`super::codec`], one after the other.
    pub bytes: ChunkedBuffer,
}

/// The content of a state in one subtask.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StateData {
    /// Keyed state in memory: its non-empty key groups, in order.
    Groups(Vec<KeyGroupSnapshot>),
    /// The elements of a state without keys.
    Elements(Vec<Vec<u8>>),
    /// Spilled keyed state: the files of its backing store.
    Files(IncrementalSnapshot),
    /// Keyed state that is still in a large checkpoint file.
    Stored(StoredGroups),
    /// Spilled keyed state for a savepoint: its entries are read while the file is written.
    // It must be last: serde would decode the variants after a skipped one with other numbers.
    #[serde(skip)]
    Streamed(Streamed),
}

impl StateData {
    /// Returns the size in bytes.
    pub fn bytes(&self) -> u64 {
        match self {
            StateData::Groups(groups) => groups.iter().map(|g| g.bytes.len() as u64).sum(),
            StateData::Elements(elements) => elements.iter().map(|e| e.len() as u64).sum(),
            StateData::Files(files) => files.index.bytes(),
            // The size is unknown until the entries are written.
            StateData::Streamed(_) => 0,
            StateData::Stored(stored) => stored.bytes(),
        }
    }
}

/// One state of an operator in one subtask.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateSnapshot {
    /// The state's name in its operator.
    pub name: String,
    /// The distribution of restored state.
    pub kind: StateKind,
    /// The type of the keys; empty for a state without keys.
    pub key_type: String,
    /// The type of the values.
    pub value_type: String,
    /// The content of the state.
    pub data: StateData,
}

/// The operator name under which the channel state of an edge is saved.
pub const IN_FLIGHT: &str = "in flight";

/// The state of one operator in one subtask.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorSnapshot {
    /// The operator's stable id.
    pub uid: String,
    /// The operator's name when the snapshot was taken.
    pub name: String,
    /// The number of key groups.
    pub max_parallelism: u32,
    /// The number of subtasks.
    pub parallelism: u32,
    /// The highest watermark that the operator had received.
    pub watermark: Timestamp,
    /// The states of the operator.
    pub states: Vec<StateSnapshot>,
}

/// Everything that one subtask adds to a checkpoint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TaskStateSnapshot {
    /// The barrier that triggered the snapshot.
    pub barrier: Barrier,
    /// The task of the subtask.
    pub task: u32,
    /// The index of the subtask in its task.
    pub subtask: u32,
    /// The subtask's operators that have state.
    pub operators: Vec<OperatorSnapshot>,
    /// The cost of the checkpoint for the subtask's stream.
    pub timing: super::Timing,
    /// The read position in each split of the subtask's source, as text. Only the metadata stores
    /// them.
    pub positions: Vec<String>,
}
