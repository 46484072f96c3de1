//! Names that identify operators and states in checkpoints.

use super::snapshot::{OperatorSnapshot, StateSnapshot};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The name of the state that holds the splits of a source.
pub const SPLITS: &str = "splits";
/// The name of the state that holds the ids of a source's inputs.
pub(crate) const INPUT_IDS: &str = "input ids";
/// The name of the state that only a drained source has.
pub(crate) const DRAINED: &str = "drained";
/// The end of the name under which the time to live of a state is saved.
pub(crate) const TIME_TO_LIVE: &str = " (time to live)";

/// The identity of an operator's subtask in checkpoints.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The operator's stable id.
    pub uid: String,
    /// The index of this subtask.
    pub me: u32,
    /// The number of subtasks.
    pub parallelism: u32,
    /// The number of key groups.
    pub max_parallelism: u32,
}

impl Identity {
    /// Creates the operator's snapshot from its states in this subtask.
    pub fn image(
        &self,
        name: &str,
        watermark: Timestamp,
        states: Vec<StateSnapshot>,
    ) -> OperatorSnapshot {
        OperatorSnapshot {
            uid: self.uid.clone(),
            name: name.to_owned(),
            max_parallelism: self.max_parallelism,
            parallelism: self.parallelism,
            watermark,
            states,
        }
    }
}

/// A subtask of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SubtaskRef {
    /// The task that the subtask belongs to.
    pub task: u32,
    /// The index of the subtask in its task.
    pub subtask: u32,
}

impl fmt::Display for SubtaskRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "task {}, subtask {}", self.task, self.subtask)
    }
}
