//! A key group of restored state.

use crate::checkpoint::snapshot::KeyGroupSnapshot;
use crate::checkpoint::stream::StoredGroup;

/// The entries of a key group, in memory or in a file. [`super::RestoredOperator::read`] returns their bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RestoredGroup<'a> {
    Here(&'a KeyGroupSnapshot),
    Stored(StoredGroup<'a>),
}

impl RestoredGroup<'_> {
    /// Returns the number of entries. It is limited by the bytes, so that a wrong index can't exhaust the memory.
    pub fn entries(&self) -> u64 {
        match self {
            RestoredGroup::Here(image) => image.entries.min(image.bytes.len() as u64),
            RestoredGroup::Stored(stored) => stored.index.entries.min(stored.index.section.length),
        }
    }
}
