//! Checkpoints that have only the changes of some tables, and name the files of earlier checkpoints for the rest.

use super::barrier::CheckpointId;
use super::error::CheckpointError;
use super::handover::{change_names, changed_state, earlier, is_change};
use super::index::StateIndex;
use super::metadata::{CheckpointMetadata, SubtaskFile};
use super::snapshot::{OperatorSnapshot, StateKind, StateSnapshot, TaskStateSnapshot};
use super::storage::{CheckpointStorage, checkpoint_folder};
use super::stream::{read_index_except, states_of};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;

/// The parts of earlier checkpoints that a checkpoint with changes needs. Their files outlive those checkpoints.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BaseCheckpoint {
    /// The number of the checkpoint since which the changes were tracked.
    pub id: CheckpointId,
    /// The files of the subtasks that have saved changes. If that checkpoint has only changes, too, the files of its
    /// own base follow.
    pub subtasks: Vec<SubtaskFile>,
}

impl BaseCheckpoint {
    /// Returns the parts of `base` that these subtasks need; `None` if all have saved their whole state.
    pub fn of(base: &CheckpointMetadata, subtasks: &[SubtaskFile]) -> Option<Self> {
        let with_changes = subtasks.iter().filter(|subtask| {
            let mut states = subtask.index.operators.iter().flat_map(|operator| &operator.states);
            states.any(|state| changed_state(&state.name).is_some())
        });
        let needed: HashSet<_> = with_changes.map(subtask_key).collect();

        let subtasks: Vec<SubtaskFile> = base
            .all_subtasks()
            .filter(|file| needed.contains(&subtask_key(file)))
            .cloned()
            .collect();
        (!subtasks.is_empty()).then_some(BaseCheckpoint { id: base.id, subtasks })
    }

    /// Returns the folder of the checkpoint [`BaseCheckpoint::id`], in the job's storage.
    pub fn folder(&self) -> String {
        checkpoint_folder(self.id)
    }

    /// Iterates over the subtasks' files, each with its folder in the job's storage.
    pub fn files(&self) -> impl Iterator<Item = (String, &SubtaskFile)> {
        self.subtasks.iter().map(|file| (checkpoint_folder(file.index.barrier.id), file))
    }

    /// Returns the paths of the subtasks' files that are in the job's storage.
    pub fn paths(&self) -> impl Iterator<Item = String> {
        self.files().filter_map(|(folder, subtask)| subtask.path_in(&folder))
    }

    /// Returns `true` if the base has only changes, too.
    pub(super) fn has_base(&self) -> bool {
        self.subtasks.iter().any(|file| file.index.barrier.id != self.id)
    }

    /// Adds the states whose changes are in the snapshot of a subtask, and their earlier changes. Entries stay in the
    /// storage, unless they are embedded.
    pub(crate) fn complete(
        &self,
        storage: &dyn CheckpointStorage,
        subtask: &SubtaskFile,
        image: &mut TaskStateSnapshot,
    ) -> Result<(), CheckpointError> {
        // States without keys are saved whole each time, and may be large.
        let is_skipped = |uid: &str, state: &StateIndex| {
            state.kind != StateKind::Keyed
                && !is_change(&state.name)
                && !has_changes(subtask, uid, &state.name)
        };
        let mut bases = self
            .files()
            .filter(|(_, file)| subtask_key(file) == subtask_key(subtask))
            .map(|(folder, file)| {
                Ok(read_index_except(storage, &folder, file, is_skipped)?.operators)
            })
            .collect::<Result<Vec<_>, CheckpointError>>()?;

        for operator in &mut image.operators {
            let changed: Vec<_> = operator
                .states
                .iter()
                .filter_map(|state| changed_state(&state.name))
                .map(str::to_owned)
                .collect();
            for name in changed {
                if !add_earlier(operator, &name, &mut bases) {
                    let reason = format!("operator '{}' has no state '{name}' in it", operator.uid);
                    let location = storage.location(&self.folder());
                    return Err(CheckpointError::damaged(&location, "the base", reason));
                }
            }
        }
        Ok(())
    }
}

/// Returns `true` if a subtask has saved only the changes of a state.
fn has_changes(subtask: &SubtaskFile, uid: &str, name: &str) -> bool {
    states_of(subtask)
        .any(|(owner, state)| owner == uid && changed_state(&state.name) == Some(name))
}

/// Moves the changes of a state from `bases` to `operator`, newest first, and then the whole state. Returns `false` if a
/// part is missing.
fn add_earlier(
    operator: &mut OperatorSnapshot,
    name: &str,
    bases: &mut [Vec<OperatorSnapshot>],
) -> bool {
    let mut layer = name.to_owned();
    for base in bases {
        let Some(same) = base.iter_mut().find(|same| same.uid == operator.uid) else {
            return false;
        };

        let mut take = |name: &str| same.states.extract_if(.., |state| state.name == name).next();
        if let Some(whole) = take(name) {
            operator.states.push(whole);
            return true;
        }

        layer = earlier(&layer);
        for (saved, name) in change_names(name).into_iter().zip(change_names(&layer)) {
            let Some(changes) = take(&saved) else {
                return false;
            };
            operator.states.push(StateSnapshot { name, ..changes });
        }
    }
    false
}

/// Returns the numbers that the files of one subtask have in all checkpoints.
fn subtask_key(file: &SubtaskFile) -> (u32, u32) {
    (file.index.task, file.index.subtask)
}
