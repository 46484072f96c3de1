//! Checkpoints that have only the changes of some tables, and name the files of an earlier checkpoint for the rest.

use super::barrier::CheckpointId;
use super::error::CheckpointError;
use super::handover::changed_state;
use super::metadata::{CheckpointMetadata, SubtaskFile};
use super::snapshot::TaskStateSnapshot;
use super::storage::{CheckpointStorage, checkpoint_folder, join};
use super::stream::read_index;
use serde::{Deserialize, Serialize};

/// The parts of an earlier checkpoint that a checkpoint with changes needs. Their files outlive that checkpoint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BaseCheckpoint {
    /// The number of the earlier checkpoint.
    pub id: CheckpointId,
    /// The files of the subtasks that have saved changes.
    pub subtasks: Vec<SubtaskFile>,
}

impl BaseCheckpoint {
    /// Returns the parts of `base` that these subtasks need; `None` if all have saved their whole state.
    pub fn of(base: &CheckpointMetadata, subtasks: &[SubtaskFile]) -> Option<Self> {
        let with_changes = subtasks.iter().filter(|subtask| {
            let mut states = subtask.index.operators.iter().flat_map(|o| &o.states);
            states.any(|state| changed_state(&state.name).is_some())
        });
        let needed = with_changes.filter_map(|subtask| find(&base.subtasks, subtask));
        let subtasks: Vec<SubtaskFile> = needed.cloned().collect();
        (!subtasks.is_empty()).then_some(BaseCheckpoint {
            id: base.id,
            subtasks,
        })
    }

    /// Returns the folder of the files, in the job's storage.
    pub fn folder(&self) -> String {
        checkpoint_folder(self.id)
    }

    /// Returns the paths of the subtasks' files in the job's storage.
    pub fn paths(&self) -> impl Iterator<Item = String> {
        let files = self.subtasks.iter();
        files.map(|subtask| join(&self.folder(), &subtask.file.path))
    }

    /// Adds the states whose changes are in the snapshot of a subtask. Their entries stay in the storage.
    pub(super) fn complete(
        &self,
        storage: &dyn CheckpointStorage,
        subtask: &SubtaskFile,
        image: &mut TaskStateSnapshot,
    ) -> Result<(), CheckpointError> {
        let base = find(&self.subtasks, subtask);
        let base = base.map(|file| read_index(storage, &self.folder(), file));
        let mut earlier = base.transpose()?.map_or(Vec::new(), |base| base.operators);
        for operator in &mut image.operators {
            let changed = operator.states.iter();
            let changed = changed.filter_map(|state| changed_state(&state.name));
            for name in changed.map(str::to_owned).collect::<Vec<_>>() {
                let same = earlier.iter_mut().find(|same| same.uid == operator.uid);
                let state =
                    same.and_then(|same| same.states.extract_if(.., |s| s.name == name).next());
                operator.states.push(state.ok_or_else(|| {
                    let reason = format!("operator '{}' has no state '{name}' in it", operator.uid);
                    CheckpointError::damaged(&storage.location(&self.folder()), "the base", reason)
                })?);
            }
        }
        Ok(())
    }
}

/// Returns the file that the same subtask has written for another checkpoint.
fn find<'a>(files: &'a [SubtaskFile], subtask: &SubtaskFile) -> Option<&'a SubtaskFile> {
    let number = |file: &SubtaskFile| (file.index.task, file.index.subtask);
    files.iter().find(|file| number(file) == number(subtask))
}
