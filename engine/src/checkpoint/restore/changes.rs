//! The parts of a restore that belong to a handover: changes since a base, and checks that report all problems.

use super::{RestoredGroup, RestoredOperator};
use crate::checkpoint::barrier::CheckpointId;
use crate::checkpoint::handover::{NO_VALUE, change_names};
use crate::checkpoint::participant::Participant;
use crate::error::Result;

impl<'a> RestoredOperator<'a> {
    /// Sets the subtask that loads the state. It may only rehearse, or have tables that were loaded in advance.
    pub fn loaded_by(mut self, participant: &Participant) -> Self {
        self.participant = participant.clone();
        self
    }

    pub(in crate::checkpoint) fn uid(&self) -> &str {
        &self.uid
    }

    /// Returns the key groups with the changed entries of a state, and those with its removed keys.
    pub(in crate::checkpoint) fn changes(
        &mut self,
        name: &str,
        (key, value): (&str, &str),
    ) -> Result<[Vec<RestoredGroup<'a>>; 2]> {
        if self.base.is_none() {
            return Ok(Default::default());
        }

        let [changed, removed] = change_names(name);
        let had_entries = self.has_loaded_entries;
        let groups =
            [self.groups(&changed, (key, value))?, self.groups(&removed, (key, NO_VALUE))?];
        // The operator's other states are as new as the changes, so nothing has to be derived from them.
        self.has_loaded_entries = had_entries;
        Ok(groups)
    }

    /// Returns `true` if a subtask has saved changes under this name.
    pub(in crate::checkpoint) fn has_changes(&self, name: &str) -> bool {
        let [changed, _] = change_names(name);
        !self.states(&changed).is_empty()
    }

    /// Returns `true` if each old subtask has saved a state with this name.
    pub(in crate::checkpoint) fn is_saved_by_all(&self, name: &str) -> bool {
        self.states(name).len() == self.images.len()
    }

    /// Returns the base of a state, if all subtasks have saved only its changes.
    pub(in crate::checkpoint) fn base_of(&self, name: &str) -> Option<CheckpointId> {
        let [changed, _] = change_names(name);
        let subtasks = self.states(&changed).len();
        if subtasks > 0 && subtasks == self.states(name).len() { self.base } else { None }
    }

    /// Passes an error on, unless the subtask only checks its state: it then reports all errors together.
    pub(in crate::checkpoint) fn collect_problem(&self, result: Result) -> Result {
        self.participant.collect_problem(result)
    }
}
