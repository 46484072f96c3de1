//! Fixes a start position that depends on the moment, such as the end of a topic. Each attempt would find another one, so
//! the source reads nothing until a checkpoint has stored the position of this attempt.

use super::settings::StartingOffsets;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::CheckpointId;

/// The progress of a subtask's start position into a checkpoint.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    /// The brokers have not told it yet.
    Unknown,
    /// It is in no checkpoint yet.
    Found,
    /// This checkpoint and all later ones have it.
    Saved(CheckpointId),
    /// Any later attempt has the same one.
    Fixed,
}

impl Start {
    pub fn new(starting: &StartingOffsets, context: &OpenContext<'_>) -> Self {
        let can_move =
            !matches!(starting, StartingOffsets::Earliest | StartingOffsets::Explicit(_));
        if can_move && context.checkpointed() && !context.is_rehearsal() {
            Start::Unknown
        } else {
            Start::Fixed
        }
    }

    pub fn find(&mut self) {
        if *self == Start::Unknown {
            *self = Start::Found;
        }
    }

    pub fn save(&mut self, checkpoint: CheckpointId) {
        if *self == Start::Found {
            *self = Start::Saved(checkpoint);
        }
    }

    pub fn complete(&mut self, checkpoint: CheckpointId) {
        if matches!(*self, Start::Saved(first) if first <= checkpoint) {
            *self = Start::Fixed;
        }
    }

    pub fn needs_checkpoint(self) -> bool {
        matches!(self, Start::Found | Start::Saved(_))
    }
}
