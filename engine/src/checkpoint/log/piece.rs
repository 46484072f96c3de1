//! A piece of a log: the changes of one state that one checkpoint has saved, sorted by key group.
//!
//! ```text
//! length of the index    4 bytes
//! checksum               8 bytes, of the file's path, the piece's offset and the index
//! index                  a PieceGroup for each key group that has changed
//! for each of those      its removed keys, and then its entries
//! ```
//!
//! Numbers are little-endian. Pieces follow each other without gaps. An intact piece in the wrong place has a wrong checksum.

use crate::checkpoint::checksum::Checksum;
use crate::checkpoint::chunked_buffer::ChunkedBuffer;
use crate::checkpoint::codec::encode;
use crate::checkpoint::keyed::{EncodedEntries, KeyedSection};
use crate::checkpoint::progress;
use crate::checkpoint::snapshot::KeyGroupSnapshot;
use crate::error::Result;
use serde::{Deserialize, Serialize};

pub(super) const HEADER_BYTES: u64 = 12;

/// The room with which a key group begins. Most have one or two entries in a piece, and would grow five times for them.
const FIRST_GROUP_BYTES: usize = 256;

/// The size up to which key groups are copied together. A step of the checksum and a write for each would cost more.
const SMALL_GROUP_BYTES: usize = 1024;

/// One key group in the index of a piece.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct PieceGroup {
    pub group: u32,
    pub removed_bytes: u64,
    pub entry_bytes: u64,
    pub checksum: Checksum,
}

pub(super) fn index_checksum(path: &str, offset: u64, index: &[u8]) -> Checksum {
    Checksum::of(&[path.as_bytes(), &offset.to_le_bytes(), index].concat())
}

/// An amount of a log. A removed key counts as an entry.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Amount {
    pub entries: u64,
    pub bytes: u64,
}

impl std::ops::Add for Amount {
    type Output = Amount;

    fn add(self, other: Amount) -> Amount {
        Amount { entries: self.entries + other.entries, bytes: self.bytes + other.bytes }
    }
}

/// Collects the content of a piece, step by step.
#[derive(Debug)]
pub struct PieceBuilder {
    removed: KeyedSection,
    entries: KeyedSection,
    pub(super) amount: Amount,
    /// The amount up to which the sweep fills the piece; `None` until all changes are in it.
    pub(super) quota: Option<Amount>,
    /// The entries that the present step may still visit.
    pub(super) budget: usize,
}

impl PieceBuilder {
    /// Starts a piece with the entries of a section.
    pub(super) fn new(entries: KeyedSection) -> Self {
        let amount = Amount { entries: entries.entries(), bytes: entries.bytes() as u64 };
        PieceBuilder { removed: entries.fresh(), entries, amount, quota: None, budget: 0 }
    }

    pub(super) fn is_full(&self) -> bool {
        let Amount { entries, bytes } = self.amount;
        self.quota.is_some_and(|quota| entries >= quota.entries && bytes >= quota.bytes)
    }

    /// Counts the visit of one entry. Returns `false` if the step must end before it.
    pub(crate) fn spend_budget(&mut self) -> bool {
        if self.budget == 0 || self.is_full() {
            return false;
        }
        self.budget -= 1;
        true
    }

    /// Adds an entry whose key has this hash. `encode` appends its bytes.
    pub(crate) fn put(&mut self, hash: u64, encode: &dyn Fn(&mut Vec<u8>) -> Result) -> Result {
        self.entries.put_with(hash, |bytes| {
            let before = bytes.len();
            bytes.reserve(FIRST_GROUP_BYTES.saturating_sub(before));
            encode(bytes)?;
            self.amount = self.amount + Amount { entries: 1, bytes: (bytes.len() - before) as u64 };
            Ok(())
        })
    }

    /// Adds entries that were encoded before.
    pub(crate) fn extend(&mut self, entries: &EncodedEntries) {
        self.count(entries);
        self.entries.extend(entries);
    }

    /// Adds removed keys. A restore removes them before it loads the entries of the same piece.
    pub(crate) fn extend_removed(&mut self, keys: &EncodedEntries) {
        self.count(keys);
        self.removed.extend(keys);
    }

    fn count(&mut self, entries: &EncodedEntries) {
        for (_, entry) in entries.iter() {
            self.amount = self.amount + Amount { entries: 1, bytes: entry.len() as u64 };
        }
    }

    /// Puts the entries that `fill` adds into a window's slice.
    pub(crate) fn in_slice<R>(
        &mut self,
        number: i64,
        fill: impl FnOnce(&mut Self) -> Result<R>,
    ) -> Result<R> {
        let others = std::mem::replace(&mut self.entries, self.removed.fresh());
        let result = fill(self)?;
        let slice = std::mem::replace(&mut self.entries, others);

        // The first window that has not fired moves on with each checkpoint, so the manifest has it instead.
        self.entries.append_section(&(number, 0i64), slice)?;
        Ok(result)
    }

    pub(super) fn finish(self) -> Result<PieceContent> {
        let removed = self.removed.into_groups()?;
        let entries = self.entries.into_groups()?;
        Ok(PieceContent { removed, entries, ..PieceContent::default() })
    }
}

/// The bytes of a piece, until they are stored.
#[derive(Default)]
pub(super) struct PieceContent {
    /// The content by key group, until the piece has its place.
    removed: Vec<KeyGroupSnapshot>,
    entries: Vec<KeyGroupSnapshot>,
    /// The stored form from then on.
    header: Vec<u8>,
    body: Vec<ChunkedBuffer>,
}

impl PieceContent {
    /// Returns the first and the last key group; `None` for an empty piece.
    pub fn group_span(&self) -> Option<(u32, u32)> {
        let groups = self.removed.iter().chain(&self.entries).map(|content| content.group);
        groups.clone().min().zip(groups.max())
    }

    /// Creates the stored form for a piece at this offset of this file.
    pub fn place(&mut self, path: &str, offset: u64) {
        let index = encode(&self.fill_body()).expect("it has only numbers");

        self.header.extend((index.len() as u32).to_le_bytes());
        self.header.extend(index_checksum(path, offset, &index).0.to_le_bytes());
        self.header.extend(index);
    }

    /// Moves all key groups to the body, and returns their index.
    fn fill_body(&mut self) -> Vec<PieceGroup> {
        let mut index = Vec::with_capacity(self.entries.len());
        let mut lists = [&mut self.removed, &mut self.entries]
            .map(|groups| std::mem::take(groups).into_iter().peekable());
        let mut small_groups = Vec::new();

        while let Some(group) = lists.iter_mut().filter_map(|list| Some(list.peek()?.group)).min() {
            let parts = lists.each_mut().map(|list| {
                list.next_if(|next| next.group == group).map(|next| next.bytes).unwrap_or_default()
            });
            let [removed_bytes, entry_bytes] = parts.each_ref().map(|part| part.len() as u64);
            let chunks = parts.iter().flat_map(ChunkedBuffer::iter);

            let checksum = if removed_bytes + entry_bytes <= SMALL_GROUP_BYTES as u64 {
                let start = small_groups.len();
                chunks.for_each(|chunk| small_groups.extend_from_slice(chunk));
                Checksum::of(&small_groups[start..])
            } else {
                let mut hash = Checksum::begin();
                chunks.for_each(|chunk| hash.update(chunk));
                progress::step_done();

                self.body.push(std::mem::take(&mut small_groups).into());
                self.body.extend(parts);
                Checksum::end(&hash)
            };
            index.push(PieceGroup { group, removed_bytes, entry_bytes, checksum });
        }

        self.body.push(small_groups.into());
        index
    }

    pub fn chunks(&self) -> impl Iterator<Item = &[u8]> {
        [self.header.as_slice()].into_iter().chain(self.body.iter().flat_map(ChunkedBuffer::iter))
    }
}
