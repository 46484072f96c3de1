//! Writes a subtask's snapshot into one file.
//!
//! Each chunk is encoded, checksummed and handed to the storage while it is in the processor's
//! caches. The storage writes it while the next one is encoded.

use super::checksum::{Checksum, Running};
use super::codec;
use super::error::CheckpointError;
use super::file::{END, FORMAT, MAGIC, WITHOUT_SHARED};
use super::index::{DataIndex, GroupIndex, Section, SubtaskIndex};
use super::metadata::{FileRef, SubtaskFile};
use super::progress;
use super::snapshot::{KeyGroupSnapshot, StateData, TaskStateSnapshot};
use super::storage::{CheckpointStorage, Put, join};
use super::stream::{ENTRIES, Streamed};
use crate::error::Error;

/// The size in bytes at which the entries of a key group begin a new section.
const SECTION: usize = if cfg!(test) { 64 } else { 4 << 20 };

/// Writes a subtask's file into the folder of a checkpoint or savepoint. Streamed state needs
/// memory for one section only.
pub fn write_snapshot_to(
    storage: &dyn CheckpointStorage,
    folder: &str,
    image: &TaskStateSnapshot,
) -> Result<SubtaskFile, CheckpointError> {
    let name = storage.fresh_name();
    let path = join(folder, &name);
    let location = storage.location(&path);

    let mut written = None;
    storage.write_unpublished(&path, &mut |put| {
        written = Some(encode_snapshot(&location, image, put)?);
        Ok(())
    })?;
    let Some((length, checksum, index)) = written else {
        return Err(defect(&location, &Error::internal("nothing was written")));
    };

    Ok(SubtaskFile {
        file: FileRef { path: name, length, checksum },
        index,
        positions: image.positions.clone(),
        embedded: None,
    })
}

/// Hands the bytes of a subtask's file to `put`. Returns its length, its checksum and its index.
pub(super) fn encode_snapshot(
    location: &str,
    image: &TaskStateSnapshot,
    put: &mut Put<'_>,
) -> Result<(u64, Checksum, SubtaskIndex), CheckpointError> {
    Writer { location, put, length: 0, hash: Checksum::begin() }.write_snapshot(image)
}

fn defect(location: &str, error: &Error) -> CheckpointError {
    CheckpointError::Failed {
        action: "encode",
        path: location.to_owned(),
        reason: error.to_string(),
        advice: "this is a defect of Tidegate, please report it",
    }
}

struct Writer<'a, 'b> {
    /// The name of the file in errors.
    location: &'a str,
    put: &'a mut Put<'b>,
    length: u64,
    hash: Running,
}

impl Writer<'_, '_> {
    fn write_snapshot(
        &mut self,
        image: &TaskStateSnapshot,
    ) -> Result<(u64, Checksum, SubtaskIndex), CheckpointError> {
        self.put(&MAGIC)?;
        self.put(&format_of(image).to_le_bytes())?;

        // The closure can't fail: it keeps the first error and writes nothing more.
        let mut result = Ok(());
        let index = SubtaskIndex::of(image, |data| {
            let written = match result {
                Ok(()) => self.write_state(data),
                Err(_) => Ok(DataIndex::Groups(Vec::new())),
            };
            written.unwrap_or_else(|error| {
                result = Err(error);
                DataIndex::Groups(Vec::new())
            })
        });
        result?;

        let encoded = codec::encode(&index).map_err(|error| defect(self.location, &error))?;
        let section = self.put(&encoded)?;
        self.put(&section.length.to_le_bytes())?;
        self.put(&section.checksum.0.to_le_bytes())?;

        let checksum = Checksum::end(&self.hash);
        self.put(&checksum.0.to_le_bytes())?;
        self.put(&END)?;
        Ok((self.length, checksum, index))
    }

    fn put(&mut self, bytes: &[u8]) -> Result<Section, CheckpointError> {
        self.put_chunks([bytes])
    }

    fn put_chunks<'p>(
        &mut self,
        chunks: impl IntoIterator<Item = &'p [u8]>,
    ) -> Result<Section, CheckpointError> {
        let offset = self.length;
        let mut checksum = Checksum::begin();
        for chunk in chunks {
            checksum.update(chunk);
            self.hash.update(chunk);
            self.length += chunk.len() as u64;
            (self.put)(chunk)?;
            progress::step_done();
        }

        Ok(Section { offset, length: self.length - offset, checksum: Checksum::end(&checksum) })
    }

    fn write_state(&mut self, data: &StateData) -> Result<DataIndex, CheckpointError> {
        Ok(match data {
            StateData::Groups(groups) => {
                let mut index = Vec::with_capacity(groups.len());
                self.write_groups(groups, &mut index)?;
                DataIndex::Groups(index)
            }
            StateData::Streamed(streamed) => DataIndex::Groups(self.write_streamed(streamed)?),
            StateData::Elements(elements) => DataIndex::Elements {
                count: elements.len() as u64,
                section: self.put(&element_bytes(elements))?,
            },
            StateData::Files(files) => {
                DataIndex::Files { index: files.index.clone(), section: self.put(&files.manifest)? }
            }
            // Only restored snapshots contain this, and they are never written.
            StateData::Stored(_) => DataIndex::Groups(Vec::new()),
        })
    }

    fn write_groups(
        &mut self,
        groups: &[KeyGroupSnapshot],
        index: &mut Vec<GroupIndex>,
    ) -> Result<(), CheckpointError> {
        for group in groups {
            index.push(GroupIndex {
                group: group.group,
                entries: group.entries,
                section: self.put_chunks(group.bytes.iter())?,
            });
        }
        Ok(())
    }

    /// Reads a streamed state and writes it section by section.
    fn write_streamed(&mut self, streamed: &Streamed) -> Result<Vec<GroupIndex>, CheckpointError> {
        let location = self.location;
        let failed = |error: Error| CheckpointError::Failed {
            action: "read the state for",
            path: location.to_owned(),
            reason: error.to_string(),
            advice: "look at the disk of the state's folder",
        };

        let mut index = Vec::new();
        let (empty, mut entries) = streamed.take().map_err(failed)?;
        let mut ended = false;
        while !ended {
            let mut section = empty.fresh();
            // Small steps share a section, because each section adds an entry to the index in memory.
            while !ended && section.bytes() < SECTION {
                ended = entries.next(&mut section, ENTRIES).map_err(failed)?;
            }

            let groups = section.into_groups().map_err(failed)?;
            self.write_groups(&groups, &mut index)?;
        }
        Ok(index)
    }
}

fn format_of(image: &TaskStateSnapshot) -> u32 {
    let mut states = image.operators.iter().flat_map(|operator| &operator.states);
    // The older format is enough without shared files, and older versions can read it.
    if states.any(|state| matches!(state.data, StateData::Files(_))) {
        FORMAT
    } else {
        WITHOUT_SHARED
    }
}

fn element_bytes(elements: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for element in elements {
        bytes.extend((element.len() as u64).to_le_bytes());
        bytes.extend(element);
    }
    bytes
}
