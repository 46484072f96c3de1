//! The key groups of restored state.

use super::RestoredOperator;
use crate::checkpoint::error::{CheckpointError, older};
use crate::checkpoint::incremental::IncrementalSnapshot;
use crate::checkpoint::log::{GroupChanges, LogManifest, replay};
use crate::checkpoint::progress;
use crate::checkpoint::sections::SectionReader;
use crate::checkpoint::snapshot::KeyGroupSnapshot;
use crate::checkpoint::storage::CheckpointStorage;
use crate::checkpoint::stream::StoredGroup;
use crate::error::{Error, Result};

/// The entries of a key group, in memory or in a file. [`RestoredOperator::read_groups`] has their bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RestoredGroup<'a> {
    Here(&'a KeyGroupSnapshot),
    Stored(StoredGroup<'a>),
}

impl<'a> RestoredGroup<'a> {
    fn stored(&self) -> Option<StoredGroup<'a>> {
        match self {
            RestoredGroup::Here(_) => None,
            RestoredGroup::Stored(stored) => Some(*stored),
        }
    }

    /// Returns the number of entries. It is limited by the bytes, so that a wrong index can't exhaust the memory.
    pub fn entries(&self) -> u64 {
        match self {
            RestoredGroup::Here(image) => image.entries.min(image.bytes.len() as u64),
            RestoredGroup::Stored(stored) => stored.index.entries.min(stored.index.section.length),
        }
    }
}

impl RestoredOperator<'_> {
    /// Calls `visit` with the number and the entries of each key group, in their order.
    pub(crate) fn read_groups(
        &self,
        groups: &[RestoredGroup<'_>],
        visit: &mut dyn FnMut(u32, &[u8]) -> Result,
    ) -> Result {
        let is_same_file = |one: &RestoredGroup<'_>, next: &RestoredGroup<'_>| {
            one.stored().zip(next.stored()).is_some_and(|(one, next)| one.path == next.path)
        };

        for together in groups.chunk_by(is_same_file) {
            match together[0] {
                RestoredGroup::Here(image) => visit(image.group, &image.bytes.joined())?,
                RestoredGroup::Stored(first) => self.read_stored(first.path, together, visit)?,
            }
        }
        Ok(())
    }

    /// Reads key groups that are all in the file at `path`.
    fn read_stored(
        &self,
        path: &str,
        groups: &[RestoredGroup<'_>],
        visit: &mut dyn FnMut(u32, &[u8]) -> Result,
    ) -> Result {
        let stored = groups.iter().filter_map(RestoredGroup::stored);
        let sections: Vec<_> = stored.clone().map(|group| group.index.section).collect();

        let mut reader = SectionReader::new(self.storage()?, path, &sections);
        for group in stored {
            let bytes = reader.next().map_err(|error| self.unreadable(error))?;
            let bytes = bytes.unwrap_or_default();
            progress::fetched(bytes.len());
            visit(group.index.group, bytes)?;
        }
        Ok(())
    }

    /// Calls `visit` with the changes in a log that may concern this subtask, oldest first.
    pub(crate) fn read_log(
        &self,
        log: &IncrementalSnapshot,
        visit: &mut dyn FnMut(GroupChanges<'_>) -> Result,
    ) -> Result {
        let manifest = LogManifest::of(log)?;
        let unreadable = |error| self.unreadable(error);

        replay(self.storage()?, &log.index, &self.groups_to_read(), &unreadable, &mut |changes| {
            visit(GroupChanges { entries: &manifest.bring_up_to_date(changes.entries)?, ..changes })
        })
    }

    /// Estimates the entries of a logged state in the key groups that this subtask reads.
    pub(crate) fn entries_in_log(&self, log: &IncrementalSnapshot) -> u64 {
        let (first, last) = log.index.groups.unwrap_or_default();
        let wanted = self.groups_to_read().filter(|group| (first..=last).contains(group)).count();

        // The bytes keep a wrong index from exhausting the memory.
        let entries = log.index.entries.min(log.index.bytes());
        entries.div_ceil(u64::from(last.abs_diff(first)) + 1) * wanted as u64
    }

    fn storage(&self) -> Result<&dyn CheckpointStorage> {
        let origin =
            self.origin.ok_or_else(|| Error::internal("restored state without its storage"))?;
        Ok(&*origin.storage)
    }

    fn unreadable(&self, error: CheckpointError) -> Error {
        match error {
            CheckpointError::Damaged { .. } if !self.older.is_empty() => {
                Error::user(format_args!("{error}. {}", older(self.older, &error)))
            }
            error => Error::user(error),
        }
    }
}
