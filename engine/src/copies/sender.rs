//! Sends the marks of a source, one after the other.

use crate::checkpoint::marks::{Mark, Step};
use crate::checkpoint::{CheckpointId, Participant};

/// The marks of one reader.
pub struct MarkSender {
    participant: Participant,
    previous_effect: CheckpointId,
}

impl MarkSender {
    pub(crate) fn new(participant: Participant) -> Self {
        MarkSender { participant, previous_effect: CheckpointId::default() }
    }

    /// Returns `true` while a mark is under way. No other one may be sent then.
    pub fn is_busy(&self) -> bool {
        self.participant.marks().sent.is_some()
    }

    /// Sends a mark. It follows the records that the source has emitted so far, and maybe some more.
    pub fn send(&mut self, reading: u64, step: Step, receivers: Vec<String>) {
        let mut marks = self.participant.marks();
        marks.sent = Some(Mark { reading, step, receivers, after: self.previous_effect });
        marks.outgoing = marks.sent.clone();
    }

    /// Reports a complete checkpoint. Returns `true` if all receivers have applied the mark in it.
    pub fn completed(&mut self, checkpoint: CheckpointId) -> bool {
        let mut marks = self.participant.marks();
        if marks.effect.take_if(|effect| *effect <= checkpoint).is_none() {
            return false;
        }
        self.previous_effect = checkpoint;
        marks.sent = None;
        true
    }
}
