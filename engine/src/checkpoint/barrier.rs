//! Barriers, which divide a stream into the records that a checkpoint covers and the rest.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The number of a checkpoint. It is greater than that of every earlier complete checkpoint of the job, across all
/// attempts and restarts.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize,
)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CheckpointId(pub u64);

impl CheckpointId {
    /// Returns the next number.
    pub fn next(self) -> Self {
        CheckpointId(self.0 + 1)
    }
}

impl fmt::Display for CheckpointId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The reason for a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BarrierKind {
    /// A checkpoint that the job takes for its own recovery.
    Checkpoint,
    /// A savepoint that a user requested and owns. The job keeps running.
    Savepoint,
    /// The savepoint that ends the job. Sources read no further.
    Stop,
}

/// The alignment of a barrier: it may overtake in-flight records or not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlignmentType {
    /// Never overtakes records.
    #[default]
    Aligned,
    /// Aligned at first. Becomes unaligned if the alignment times out.
    AlignedWithTimeout,
    /// Overtakes in-flight records, which become part of the checkpoint.
    Unaligned,
}

/// A checkpoint barrier, which travels through the job with the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Barrier {
    /// The checkpoint that the barrier belongs to.
    pub id: CheckpointId,
    /// The reason for the checkpoint.
    pub kind: BarrierKind,
    /// The alignment type. It is never stored: it only matters while the barrier travels.
    #[serde(skip)]
    pub alignment: AlignmentType,
}

impl Barrier {
    /// Creates the aligned barrier of an ordinary checkpoint.
    pub fn checkpoint(id: u64) -> Self {
        Barrier {
            id: CheckpointId(id),
            kind: BarrierKind::Checkpoint,
            alignment: AlignmentType::Aligned,
        }
    }

    /// Returns the unaligned barrier of the same checkpoint.
    pub fn to_unaligned(self) -> Self {
        Barrier { alignment: AlignmentType::Unaligned, ..self }
    }

    /// Returns `true` if the barrier overtakes in-flight records.
    pub fn is_unaligned(&self) -> bool {
        self.alignment == AlignmentType::Unaligned
    }
}

/// The guarantee for state and sinks after a recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum CheckpointMode {
    /// Each record counts once: a channel that delivered its barrier waits for the other channels.
    #[default]
    ExactlyOnce,
    /// No channel waits. After a recovery, records may count twice.
    AtLeastOnce,
}

/// The outcome of a checkpoint, sent to every stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Notice {
    /// The checkpoint and all earlier ones are complete, so the output that they cover may become visible.
    Completed {
        /// The checkpoint.
        id: CheckpointId,
        /// `true` if the job ends with this checkpoint.
        last: bool,
    },
    /// The checkpoint will never be complete, nor will earlier ones that lack snapshots. Their barriers must not
    /// block any channel.
    Aborted {
        /// The checkpoint.
        id: CheckpointId,
    },
}
