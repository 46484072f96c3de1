//! The copy-on-write snapshot of a table.
//!
//! A cursor moves over the buckets and saves their entries. If a record changes a bucket that the cursor has not
//! reached, the bucket's entry is encoded first. So only entries for which a record and the cursor compete are copied,
//! and the snapshot shows the table as it was at the barrier.

use super::table::Table;
use crate::checkpoint::{EncodedEntries, KeyedSection};
use crate::error::{Error, Result};
use crate::hash::key_hash;
use std::hash::Hash;
use std::ops::Range;

/// Encodes an entry. The table itself knows no encoding.
pub(super) type Encode<K, V> = fn(&K, &V, &mut Vec<u8>) -> Result;

/// The effort for an entry of ordinary size, about a hundred bytes. A visit of a bucket is one unit of it.
const EFFORT_PER_ENTRY: usize = 16;
/// The effort for the smallest entries.
const MIN_ENTRY_EFFORT: usize = 4;
/// The number of bytes, in memory or encoded, that add one unit of effort. Large values must not make a step long.
const BYTES_PER_EFFORT: usize = 8;

/// The progress of a table's snapshot.
pub(super) struct TableSnapshot<K, V> {
    encode: Encode<K, V>,
    /// The bytes that each saved entry begins with.
    prefix: Vec<u8>,
    /// The buckets before this one are done.
    cursor: usize,
    /// The buckets after the cursor that are done.
    done: Marks,
    /// Entries that were encoded before the cursor reached them.
    early: EncodedEntries,
    error: Option<Error>,
}

impl<K, V> TableSnapshot<K, V> {
    pub fn new(entries: &Table<K, V>, encode: Encode<K, V>, prefix: Vec<u8>) -> Self {
        TableSnapshot {
            encode,
            prefix,
            cursor: 0,
            done: Marks::new(entries.num_buckets()),
            early: EncodedEntries::default(),
            error: None,
        }
    }

    /// Returns `true` if a bucket needs no more saving. There is no branch for the cursor: with many keys, the
    /// processor would mispredict it half of the time.
    #[inline]
    fn is_done(&self, bucket: usize) -> bool {
        (bucket < self.cursor) | self.done.contains(bucket)
    }

    /// Marks a bucket that was empty and has a new entry.
    pub fn filled(&mut self, bucket: usize) {
        if bucket >= self.cursor {
            self.done.insert(bucket);
        }
    }
}

impl<K: Hash, V> TableSnapshot<K, V> {
    /// Saves the entry of a bucket that is about to change.
    pub fn keep(&mut self, bucket: usize, entries: &Table<K, V>) {
        if self.is_done(bucket) {
            return;
        }

        self.done.insert(bucket);
        if let Some(entry) = entries.get_bucket(bucket) {
            self.encode_early(entry);
        }
    }

    fn encode_early(&mut self, (key, value): &(K, V)) {
        let encode = self.encode;
        let prefix = &self.prefix;
        let put = self.early.put(key_hash(key), |bytes| {
            bytes.extend_from_slice(prefix);
            encode(key, value, bytes)
        });
        if let Err(error) = put {
            // The record that changes this entry is not to blame, so the snapshot reports the error later.
            self.error.get_or_insert(error);
        }
    }

    /// Saves all remaining entries, because all are about to change.
    pub fn keep_all(&mut self, entries: &Table<K, V>) {
        for bucket in self.cursor..entries.num_buckets() {
            if !self.done.contains(bucket)
                && let Some(entry) = entries.get_bucket(bucket)
            {
                self.encode_early(entry);
            }
        }

        // Nothing is left to save, however large the table grows.
        self.cursor = usize::MAX;
        self.done = Marks::default();
    }

    /// Prepares for a move of all entries to so many other buckets. Returns a function to call with each old and new bucket.
    pub fn relocate(&mut self, buckets: usize) -> impl FnMut(usize, usize) {
        // Empty buckets count as done, so entries that come after the barrier are not saved.
        let done = std::mem::replace(&mut self.done, Marks::full(buckets));
        let cursor = self.cursor;
        if cursor < usize::MAX {
            self.cursor = 0;
        }

        move |old, new| {
            if old >= cursor && !done.contains(old) {
                self.done.remove(new);
            }
        }
    }

    /// Removes and returns the entries that were encoded early.
    pub fn take_early(&mut self) -> Result<EncodedEntries> {
        match self.error.take() {
            Some(error) => Err(error),
            None => Ok(std::mem::take(&mut self.early)),
        }
    }

    /// Saves about `budget` entries of ordinary size: more if they are small, fewer if they are large. Returns `true`
    /// once nothing is left. `encode` must do the same as the function given to [`TableSnapshot::new`], but can be
    /// inlined.
    pub fn save(
        &mut self,
        entries: &Table<K, V>,
        into: &mut KeyedSection,
        budget: usize,
        encode: impl Fn(&K, &V, &mut Vec<u8>) -> Result,
    ) -> Result<bool> {
        into.extend(&self.take_early()?);

        let end = entries.num_buckets();
        let mut effort = budget.saturating_mul(EFFORT_PER_ENTRY);
        let prefix = &self.prefix;
        while self.cursor < end && effort > 0 {
            // Each round takes the buckets that share one word of marks, with a bit for each entry to save.
            let word = self.cursor / 64 * 64..end.min(self.cursor / 64 * 64 + 64);
            let mut unsaved =
                occupied(entries, self.cursor..word.end) & !self.done.word_of(self.cursor);
            effort = effort.saturating_sub(word.end - self.cursor);
            self.cursor = word.end;

            while unsaved != 0 {
                let bucket = word.start + unsaved.trailing_zeros() as usize;
                unsaved &= unsaved - 1;
                let Some((key, value)) = entries.get_bucket(bucket) else {
                    continue;
                };

                let mut length = 0;
                into.put_with(key_hash(key), |bytes| {
                    let before = bytes.len();
                    if !prefix.is_empty() {
                        bytes.extend_from_slice(prefix);
                    }
                    encode(key, value, bytes)?;
                    length = bytes.len() - before;
                    Ok(())
                })?;

                let length = length.max(size_of::<(K, V)>());
                // The visit of the bucket has already cost 1.
                effort = effort.saturating_sub(MIN_ENTRY_EFFORT - 1 + length / BYTES_PER_EFFORT);
                if effort == 0 && unsaved != 0 {
                    // The cursor is already at the end of the word, but some of its entries are not saved.
                    self.cursor = bucket + 1;
                    break;
                }
            }
        }

        Ok(self.cursor >= end)
    }
}

/// Returns the occupied ones of up to 64 buckets as the bits of a word. The caller goes from bit to bit, without a
/// branch for each empty bucket that the processor would often mispredict.
#[inline]
fn occupied<K, V>(entries: &Table<K, V>, buckets: Range<usize>) -> u64 {
    buckets.fold(0, |word, bucket| {
        word | u64::from(entries.get_bucket(bucket).is_some()) << (bucket % 64)
    })
}

/// A set of buckets. Only chunks with marks take memory, so an empty set for a million buckets is cheap.
#[derive(Default)]
struct Marks {
    chunks: Vec<Option<Box<[u64; CHUNK / 64]>>>,
}

/// The number of buckets in a chunk.
const CHUNK: usize = 4096;

impl Marks {
    fn new(buckets: usize) -> Self {
        let mut chunks = Vec::new();
        chunks.resize_with(buckets.div_ceil(CHUNK), || None);
        Marks { chunks }
    }

    fn full(buckets: usize) -> Self {
        let mut chunks = Vec::new();
        chunks.resize_with(buckets.div_ceil(CHUNK), || Some(Box::new([u64::MAX; CHUNK / 64])));
        Marks { chunks }
    }

    fn contains(&self, bucket: usize) -> bool {
        self.word_of(bucket) & bit(bucket) != 0
    }

    /// Returns the marks of the 64 buckets that share a word with this one.
    fn word_of(&self, bucket: usize) -> u64 {
        match self.chunks.get(bucket / CHUNK) {
            Some(Some(words)) => words[bucket % CHUNK / 64],
            _ => 0,
        }
    }

    fn insert(&mut self, bucket: usize) {
        if let Some(chunk) = self.chunks.get_mut(bucket / CHUNK) {
            let words = chunk.get_or_insert_with(|| Box::new([0; CHUNK / 64]));
            words[bucket % CHUNK / 64] |= bit(bucket);
        }
    }

    fn remove(&mut self, bucket: usize) {
        if let Some(Some(words)) = self.chunks.get_mut(bucket / CHUNK) {
            words[bucket % CHUNK / 64] &= !bit(bucket);
        }
    }
}

fn bit(bucket: usize) -> u64 {
    1 << (bucket % 64)
}
