//! The index of a subtask's file. The end of the file and the metadata both hold it, so that tools can describe a
//! checkpoint without reading all of it.

use super::barrier::Barrier;
use super::checksum::Checksum;
use super::incremental::{FilesIndex, SharedFile};
use super::participant::Timing;
use super::snapshot::{OperatorSnapshot, StateData, StateKind, StateSnapshot, TaskStateSnapshot};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// A section of a file, verified as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(u64, u64, Checksum)", into = "(u64, u64, Checksum)")]
pub struct Section {
    /// The offset from the beginning of the file.
    pub offset: u64,
    /// The length in bytes.
    pub length: u64,
    /// The checksum of the section.
    pub checksum: Checksum,
}

impl From<(u64, u64, Checksum)> for Section {
    fn from((offset, length, checksum): (u64, u64, Checksum)) -> Self {
        Section { offset, length, checksum }
    }
}

impl From<Section> for (u64, u64, Checksum) {
    fn from(section: Section) -> Self {
        (section.offset, section.length, section.checksum)
    }
}

/// The index of one key group of a keyed state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(u32, u64, Section)", into = "(u32, u64, Section)")]
pub struct GroupIndex {
    /// The number of the key group.
    pub group: u32,
    /// The number of entries.
    pub entries: u64,
    /// The section with the entries.
    pub section: Section,
}

impl From<(u32, u64, Section)> for GroupIndex {
    fn from((group, entries, section): (u32, u64, Section)) -> Self {
        GroupIndex { group, entries, section }
    }
}

impl From<GroupIndex> for (u32, u64, Section) {
    fn from(index: GroupIndex) -> Self {
        (index.group, index.entries, index.section)
    }
}

/// The index of a state's content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataIndex {
    /// Keyed state, with one section for each key group.
    Groups(Vec<GroupIndex>),
    /// State that is not keyed, with all elements in one section.
    Elements {
        /// The number of elements.
        count: u64,
        /// The section with the elements.
        section: Section,
    },
    /// Keyed state in shared files.
    Files {
        /// The description of the files.
        index: FilesIndex,
        /// The section with their manifest.
        section: Section,
    },
}

impl DataIndex {
    /// Returns the sections, in the order of the file.
    pub fn sections(&self) -> Vec<Section> {
        match self {
            DataIndex::Groups(groups) => groups.iter().map(|group| group.section).collect(),
            DataIndex::Elements { section, .. } | DataIndex::Files { section, .. } => {
                vec![*section]
            }
        }
    }

    /// Returns the number of entries or elements.
    pub fn entries(&self) -> u64 {
        match self {
            DataIndex::Groups(groups) => groups.iter().map(|group| group.entries).sum(),
            DataIndex::Elements { count, .. } => *count,
            DataIndex::Files { index, .. } => index.entries,
        }
    }

    /// Returns the size in bytes, shared files included.
    pub fn bytes(&self) -> u64 {
        let in_sections: u64 = self.sections().iter().map(|section| section.length).sum();
        let in_files: u64 = self.shared().iter().map(|file| file.file.length).sum();
        in_sections + in_files
    }

    /// Returns the shared files that hold the state.
    pub fn shared(&self) -> &[SharedFile] {
        match self {
            DataIndex::Files { index, .. } => &index.files,
            _ => &[],
        }
    }
}

/// The index of a state in a subtask's file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateIndex {
    /// The name of the state in its operator.
    pub name: String,
    /// The kind of state, which decides how it is repartitioned.
    pub kind: StateKind,
    /// The type of the keys; empty if there are none.
    pub key_type: String,
    /// The type of the values.
    pub value_type: String,
    /// The index of the content.
    pub data: DataIndex,
}

/// The index of an operator in a subtask's file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorIndex {
    /// The operator's stable id.
    pub uid: String,
    /// The operator's name at that time.
    pub name: String,
    /// The number of key groups.
    pub max_parallelism: u32,
    /// The number of subtasks at that time.
    pub parallelism: u32,
    /// The operator's watermark.
    pub watermark: Timestamp,
    /// The operator's states.
    pub states: Vec<StateIndex>,
}

/// The index of a subtask's file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SubtaskIndex {
    /// The barrier of the checkpoint.
    pub barrier: Barrier,
    /// The number of the task.
    pub task: u32,
    /// The number of the subtask.
    pub subtask: u32,
    /// The delays that the checkpoint caused in the subtask.
    #[serde(with = "as_stored")]
    pub timing: Timing,
    /// The operators that have state.
    pub operators: Vec<OperatorIndex>,
}

/// Stores only the durations of `Timing`: the size of in-flight data follows from the states.
mod as_stored {
    use super::Timing;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    struct Stored {
        start_delay: i64,
        alignment: i64,
        sync_micros: u64,
        save: i64,
    }

    pub fn serialize<S: Serializer>(timing: &Timing, to: S) -> Result<S::Ok, S::Error> {
        // The file holds no field names, so another field would make old files unreadable.
        let Timing { start_delay, alignment, sync_micros, save, .. } = *timing;
        Stored { start_delay, alignment, sync_micros, save }.serialize(to)
    }

    pub fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Timing, D::Error> {
        let stored = Stored::deserialize(from)?;
        Ok(Timing {
            start_delay: stored.start_delay,
            alignment: stored.alignment,
            sync_micros: stored.sync_micros,
            save: stored.save,
            ..Timing::default()
        })
    }
}

impl SubtaskIndex {
    /// Creates the index of a snapshot. `locate` returns the index of each state's content.
    pub(super) fn of<'a>(
        image: &'a TaskStateSnapshot,
        mut locate: impl FnMut(&'a StateData) -> DataIndex,
    ) -> SubtaskIndex {
        let operators = image.operators.iter().map(|operator| OperatorIndex {
            uid: operator.uid.clone(),
            name: operator.name.clone(),
            max_parallelism: operator.max_parallelism,
            parallelism: operator.parallelism,
            watermark: operator.watermark,
            states: operator
                .states
                .iter()
                .map(|state| StateIndex {
                    name: state.name.clone(),
                    kind: state.kind,
                    key_type: state.key_type.clone(),
                    value_type: state.value_type.clone(),
                    data: locate(&state.data),
                })
                .collect(),
        });

        SubtaskIndex {
            barrier: image.barrier,
            task: image.task,
            subtask: image.subtask,
            timing: image.timing,
            operators: operators.collect(),
        }
    }

    /// Restores the snapshot that this index describes. `read` returns the content of each state.
    pub(super) fn into_image<E>(
        self,
        mut read: impl FnMut(&str, &StateIndex) -> Result<StateData, E>,
    ) -> Result<TaskStateSnapshot, E> {
        let mut operators = Vec::new();
        for operator in self.operators {
            let mut states = Vec::new();
            for state in operator.states {
                let data = read(&operator.uid, &state)?;
                states.push(StateSnapshot {
                    name: state.name,
                    kind: state.kind,
                    key_type: state.key_type,
                    value_type: state.value_type,
                    data,
                });
            }

            operators.push(OperatorSnapshot {
                uid: operator.uid,
                name: operator.name,
                max_parallelism: operator.max_parallelism,
                parallelism: operator.parallelism,
                watermark: operator.watermark,
                states,
            });
        }

        Ok(TaskStateSnapshot {
            barrier: self.barrier,
            task: self.task,
            subtask: self.subtask,
            operators,
            timing: self.timing,
            // Only the metadata stores positions.
            positions: Vec::new(),
        })
    }

    /// Returns the shared files of all states.
    pub fn shared(&self) -> impl Iterator<Item = &SharedFile> {
        self.operators
            .iter()
            .flat_map(|operator| &operator.states)
            .flat_map(|state| state.data.shared())
    }

    /// Returns all sections, in the order of the file.
    pub fn sections(&self) -> Vec<Section> {
        self.operators
            .iter()
            .flat_map(|operator| &operator.states)
            .flat_map(|state| state.data.sections())
            .collect()
    }
}
