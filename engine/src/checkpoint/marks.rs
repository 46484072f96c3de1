//! Marks, by which a source tells operators and sinks that it reads a table again. They travel with the triggers of checkpoints.
//!
//! A subtask applies a mark at its next barrier, and those barriers are aligned. But a barrier may arrive before its trigger. So
//! a mark takes two rounds: when one checkpoint is complete, all subtasks know it, and the next one has its effect.

use super::barrier::CheckpointId;
use super::identity::SubtaskRef;
use serde::{Deserialize, Serialize};

/// A step of a *reading*, in which a source sends all rows of some tables. A step may be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Note the rows that arrive from now on.
    Begin,
    /// Commit the rows so far without delay.
    Flush,
    /// Delete the rows that haven't arrived since the beginning.
    Sweep,
    /// Forget the reading.
    Close,
}

/// A step, and those who must take it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The id of the reading.
    pub reading: u64,
    /// The step.
    pub step: Step,
    /// The uids of the operators and sinks.
    pub receivers: Vec<String>,
    /// The checkpoint of the previous mark. The sinks acknowledge no further one until they have committed its output.
    pub after: CheckpointId,
}

/// A mark that is in force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    mark: Mark,
    /// The first checkpoint of this round.
    since: CheckpointId,
    is_last: bool,
    sender: SubtaskRef,
}

/// The marks of a coordinator.
#[derive(Debug, Default)]
pub(super) struct Rounds(pub Vec<Round>);

impl Rounds {
    pub fn add(&mut self, sender: SubtaskRef, mark: Mark, next: CheckpointId) {
        self.0.push(Round { mark, since: next, is_last: false, sender });
    }

    /// Drops the marks of a subtask, whose successor will repeat them.
    pub fn forget(&mut self, sender: SubtaskRef) {
        self.0.retain(|round| round.sender != sender);
    }

    /// Ends the rounds of a complete checkpoint. Returns `true` if another one is needed.
    pub fn complete(&mut self, id: CheckpointId, next: CheckpointId) -> bool {
        self.0.retain(|round| !round.is_last || round.since > id);
        for round in self.0.iter_mut().filter(|round| round.since <= id) {
            round.since = next;
            round.is_last = true;
        }
        !self.0.is_empty()
    }
}

/// The marks of a subtask.
#[derive(Default)]
pub(crate) struct KnownMarks {
    /// The mark of its source that is under way, and a copy until the coordinator gets it.
    pub sent: Option<Mark>,
    pub outgoing: Option<Mark>,
    /// The first checkpoint that has the effect of that mark, once it has begun.
    pub effect: Option<CheckpointId>,
    rounds: Vec<Round>,
    trigger: CheckpointId,
}

impl KnownMarks {
    pub fn hear(&mut self, trigger: CheckpointId, rounds: &[Round]) {
        // An older trigger is sent again when its alignment times out.
        if trigger > self.trigger {
            self.trigger = trigger;
            rounds.clone_into(&mut self.rounds);
        }

        let own =
            rounds.iter().find(|round| round.is_last && self.sent.as_ref() == Some(&round.mark));
        self.effect = self.effect.or(own.map(|round| round.since));
    }

    /// Returns the marks that an operator or a sink must apply at a barrier.
    pub fn due(&self, barrier: CheckpointId, uid: &str) -> Vec<Mark> {
        let marks =
            self.rounds.iter().filter(|round| round.since <= barrier).map(|round| &round.mark);
        marks
            .filter(|mark| mark.receivers.iter().any(|receiver| receiver == uid))
            .cloned()
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_needs_a_checkpoint_that_begins_after_all_have_heard_it() {
        let id = CheckpointId;
        let mark = Mark { reading: 1, step: Step::Begin, receivers: Vec::new(), after: id(0) };
        let mut rounds = Rounds::default();
        rounds.add(SubtaskRef { task: 0, subtask: 0 }, mark, id(5));

        // Two checkpoints are under way at a time: 4 is too early for the first round, and 6 for the second.
        let needs_more = [4, 5, 6, 7].map(|done| rounds.complete(id(done), id(done + 2)));
        assert_eq!(needs_more, [true, true, true, false]);
    }
}
