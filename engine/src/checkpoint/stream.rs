//! Streams keyed state that is too large for memory into one file and back.
//!
//! A snapshot's entries come from the backing store, as they were at the barrier. The thread that
//! writes the file reads them, not the stream. When the file is restored, its sections stay in the
//! storage until a subtask asks for them.

use super::checksum::Checksum;
use super::error::CheckpointError;
use super::file::{self, Trailer};
use super::index::{DataIndex, GroupIndex, Section, StateIndex};
use super::keyed::KeyedSection;
use super::load::read_snapshot;
use super::metadata::SubtaskFile;
use super::sections::SectionReader;
use super::snapshot::{KeyGroupSnapshot, StateData, TaskStateSnapshot};
use super::storage::{CheckpointStorage, join};
use crate::error::{Error, Result};
use crate::sync::Mutex;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// The number of entries that are read at once.
pub(crate) const ENTRIES: usize = if cfg!(test) { 5 } else { 4096 };
/// The size in bytes up to which a file is read as a whole.
pub const READ_WHOLE: u64 = 32 << 20;

/// The bytes of a file that are in memory while it is verified. A bucket has 32 files verified at a time.
const VERIFIED_BYTES: u64 = if cfg!(test) { 100 } else { 512 << 10 };

/// Iterates over entries in the order of their key groups.
pub trait EntryStream: Send {
    /// Adds about `budget` entries. Returns `true` if there are no more.
    fn next(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool>;

    /// Visits some encoded keys instead, each with its key group. Returns `true` if there are no more.
    fn next_keys(&mut self, _visit: &mut dyn FnMut(u32, &[u8]) -> Result) -> Result<bool> {
        // Without its keys, nothing shows that they are still in their key groups.
        Err(Error::keys_moved())
    }
}

/// An empty section and the entries to fill it with.
type Unread = (KeyedSection, Box<dyn EntryStream>);

/// Keyed state whose entries are read while its file is written. Clones share the entries.
#[derive(Clone, Default)]
pub struct Streamed(Arc<Mutex<Option<Unread>>>);

impl Streamed {
    /// Creates a state from its entries. `empty` knows the number of key groups.
    pub fn new(empty: KeyedSection, entries: Box<dyn EntryStream>) -> Self {
        Streamed(Arc::new(Mutex::new(Some((empty, entries)))))
    }

    /// Takes the entries out. Fails if they have been taken before.
    pub fn take(&self) -> Result<Unread> {
        self.0.lock().take().ok_or_else(|| Error::internal("a state was read twice"))
    }

    /// Reads all entries into memory.
    pub fn gather(&self) -> Result<Vec<KeyGroupSnapshot>> {
        let (mut section, mut entries) = self.take()?;
        while !entries.next(&mut section, ENTRIES)? {}
        section.into_groups()
    }
}

impl fmt::Debug for Streamed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("entries")
    }
}

impl PartialEq for Streamed {
    fn eq(&self, other: &Self) -> bool {
        // The entries can be read only once, so they must not be read for a comparison.
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Streamed {}

/// Keyed state in sections of a stored file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredGroups {
    path: String,
    groups: Vec<GroupIndex>,
}

impl StoredGroups {
    /// Iterates over the sections. Each holds entries of one key group, and a key group may have
    /// several.
    pub fn groups(&self) -> impl Iterator<Item = StoredGroup<'_>> {
        let path = &self.path;
        self.groups.iter().map(move |index| StoredGroup { path, index })
    }

    /// Returns only the sections of these key groups.
    pub(super) fn within(&self, groups: &Range<u32>) -> Self {
        let within = self.groups.iter().filter(|index| groups.contains(&index.group));
        StoredGroups { path: self.path.clone(), groups: within.cloned().collect() }
    }

    /// Makes the path start at `folder` instead of the storage.
    pub(super) fn start_at(&mut self, folder: &str) {
        if let Some(inside) = self.path.strip_prefix(folder).and_then(|path| path.strip_prefix('/'))
        {
            self.path = inside.to_owned();
        }
    }

    /// Returns the size of all entries in bytes.
    pub fn bytes(&self) -> u64 {
        self.groups.iter().map(|group| group.section.length).sum()
    }
}

/// A section of a stored file, with entries of one key group.
#[derive(Clone, Copy, Debug)]
pub struct StoredGroup<'a> {
    pub(super) path: &'a str,
    /// The position and the key group of the section.
    pub index: &'a GroupIndex,
}

impl StoredGroup<'_> {
    /// Reads and verifies the entries.
    pub fn read(&self, storage: &dyn CheckpointStorage) -> Result<Vec<u8>, CheckpointError> {
        let sections = [self.index.section];
        Ok(SectionReader::new(storage, self.path, &sections).next()?.unwrap_or_default().to_vec())
    }
}

/// Reads a large file of a subtask. Verifies every byte, but leaves keyed state in the storage.
pub fn read_large(
    storage: &dyn CheckpointStorage,
    folder: &str,
    subtask: &SubtaskFile,
) -> Result<TaskStateSnapshot, CheckpointError> {
    verify_large(storage, folder, subtask)?;
    read_index(storage, folder, subtask)
}

/// Verifies every byte of a subtask's file, piece by piece.
pub(super) fn verify_large(
    storage: &dyn CheckpointStorage,
    folder: &str,
    subtask: &SubtaskFile,
) -> Result<(), CheckpointError> {
    let path = join(folder, &subtask.file.path);
    let (header, tail) = read_frame(storage, &path, subtask)?;

    let mut hash = Checksum::begin();
    hash.update(&header);
    let end = subtask.file.length - tail.len() as u64;
    for offset in (file::HEADER as u64..end).step_by(VERIFIED_BYTES as usize) {
        hash.update(&storage.read_range(&path, offset, VERIFIED_BYTES.min(end - offset))?);
    }
    hash.update(&tail[..tail.len() - file::END_BYTES]);

    if Checksum::end(&hash) != subtask.file.checksum {
        // The error of a section names the place of the damage.
        let sections = subtask.index.sections();
        let mut reader = SectionReader::new(storage, &path, &sections);
        while reader.next()?.is_some() {}

        let reason = "its parts are not those that were written";
        return Err(CheckpointError::damaged(&storage.location(&path), "the whole file", reason));
    }
    Ok(())
}

/// Verifies the parts of a subtask's file that lie outside of its sections.
pub(super) fn verify_frame(
    storage: &dyn CheckpointStorage,
    folder: &str,
    subtask: &SubtaskFile,
) -> Result<(), CheckpointError> {
    read_frame(storage, &join(folder, &subtask.file.path), subtask).map(drop)
}

/// Returns the bytes before and after the sections of a file. Fails unless they are those that the metadata describes.
fn read_frame(
    storage: &dyn CheckpointStorage,
    path: &str,
    subtask: &SubtaskFile,
) -> Result<(Vec<u8>, Vec<u8>), CheckpointError> {
    let location = storage.location(path);
    let damaged = |part: &str, reason: &str| Err(CheckpointError::damaged(&location, part, reason));

    let length = subtask.file.length;
    let Trailer { index, bytes: tail, checksum } = file::read_trailer(storage, path, length)?;
    if checksum != subtask.file.checksum || index != subtask.index {
        let reason = "it is intact and not the one that the metadata names: files were mixed up";
        return damaged("the whole file", reason);
    }

    // Bytes between two sections would not be verified.
    let end = index.sections().iter().try_fold(file::HEADER as u64, |end, section| {
        end.checked_add(section.length).filter(|_| section.offset == end)
    });
    if end.is_none() || end != length.checked_sub(tail.len() as u64) {
        return damaged("the index", "the index puts a section where it can't be");
    }

    let header = storage.read_range(path, 0, file::HEADER as u64)?;
    if !file::is_known_header(&header) {
        return damaged("the beginning", "it is not that of a file of state");
    }
    Ok((header, tail))
}

/// Reads the file of a subtask without its keyed state, and trusts the index in the metadata. Each section is verified when it
/// is read. An embedded file is read whole.
pub fn read_index(
    storage: &dyn CheckpointStorage,
    folder: &str,
    subtask: &SubtaskFile,
) -> Result<TaskStateSnapshot, CheckpointError> {
    read_index_except(storage, folder, subtask, |_, _| false)
}

/// Reads a file like [`read_index`], but leaves some states empty. `is_skipped` gets their operator's uid.
pub(super) fn read_index_except(
    storage: &dyn CheckpointStorage,
    folder: &str,
    subtask: &SubtaskFile,
    is_skipped: impl Fn(&str, &StateIndex) -> bool,
) -> Result<TaskStateSnapshot, CheckpointError> {
    if subtask.embedded.is_some() {
        return read_snapshot(storage, folder, subtask);
    }

    let path = join(folder, &subtask.file.path);
    let location = storage.location(&path);

    let sections: Vec<Section> = states_of(subtask)
        .filter(|(uid, state)| {
            !matches!(state.data, DataIndex::Groups(_)) && !is_skipped(uid, state)
        })
        .flat_map(|(_, state)| state.data.sections())
        .collect();
    let mut reader = SectionReader::new(storage, &path, &sections);

    subtask.index.clone().into_image(|uid, state| match &state.data {
        DataIndex::Groups(groups) => {
            Ok(StateData::Stored(StoredGroups { path: path.clone(), groups: groups.clone() }))
        }
        DataIndex::Elements { .. } if is_skipped(uid, state) => Ok(StateData::Elements(Vec::new())),
        DataIndex::Files { .. } if is_skipped(uid, state) => {
            Ok(StateData::Files(Default::default()))
        }
        // Each of these has one section.
        other => file::read_other(&location, reader.next()?.unwrap_or_default(), other),
    })
}

/// Iterates over the states in a subtask's file, each with the uid of its operator.
pub(super) fn states_of(subtask: &SubtaskFile) -> impl Iterator<Item = (&str, &StateIndex)> {
    let operators = subtask.index.operators.iter();
    operators.flat_map(|operator| operator.states.iter().map(|state| (&*operator.uid, state)))
}

#[cfg(test)]
mod tests;
