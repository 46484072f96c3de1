//! The partitions of the open bundle, and the limits at which it is full.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// Bounds the local disk and the time of a recovery, unless a single file may be larger.
const MAX_BUNDLE_BYTES: u64 = 512 << 20;
/// Each partition of text has an encoder in memory.
const MAX_PARTITIONS: usize = 10_000;
/// Each checkpoint lists all segments.
const MAX_SEGMENTS: u64 = 10_000;
/// The committer has the index of all pieces in memory.
const MAX_PIECES: u64 = 2_000_000;
/// For upserts, it also has all keys in memory. Each takes some bytes besides its own.
const MAX_KEY_BYTES: usize = 64 << 20;
const KEY_OVERHEAD: usize = 56;

/// The limits of one file. The first file that reaches one closes its bundle.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub bytes: u64,
    pub records: u64,
    pub every: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Limits { bytes: 128 << 20, records: u64::MAX, every: Duration::from_secs(600) }
    }
}

struct Partition {
    name: Arc<str>,
    bytes: u64,
    records: u64,
}

/// Numbers the partitions of a bundle, and counts their sizes.
#[derive(Default)]
pub struct Partitions {
    pub(super) limits: Limits,
    numbers: HashMap<Arc<str>, usize>,
    all: Vec<Partition>,
    /// The result of the last search. Records of a partition often follow each other.
    latest: usize,
    bytes: u64,
    segments: u64,
    pieces: u64,
    key_bytes: usize,
    pub(super) is_full: bool,
}

impl Partitions {
    pub(super) fn new(limits: Limits) -> Self {
        Partitions { limits, ..Partitions::default() }
    }

    /// Returns the number of a partition. A new one gets the next number.
    #[inline]
    pub(crate) fn find(&mut self, name: &str) -> usize {
        // Sinks without partitions use the empty name, and need no comparison.
        if self.all.get(self.latest).is_none_or(|latest| !name.is_empty() && *latest.name != *name)
        {
            self.latest =
                self.numbers.get(name).copied().unwrap_or_else(|| self.insert(name.into()));
        }
        self.latest
    }

    fn insert(&mut self, name: Arc<str>) -> usize {
        let number = self.all.len();
        self.numbers.insert(name.clone(), number);
        self.all.push(Partition { name, bytes: 0, records: 0 });
        self.is_full |= self.all.len() >= MAX_PARTITIONS;
        number
    }

    pub(crate) fn name(&self, partition: usize) -> Arc<str> {
        self.all[partition].name.clone()
    }

    /// Counts records, and the bytes that they add to their file.
    #[inline]
    pub(crate) fn grow(&mut self, partition: usize, records: u64, bytes: u64) {
        let file = &mut self.all[partition];
        file.records += records;
        file.bytes += bytes;
        self.bytes += bytes;

        self.is_full |= file.records >= self.limits.records
            || file.bytes >= self.limits.bytes
            || self.bytes >= MAX_BUNDLE_BYTES.max(self.limits.bytes);
    }

    /// Counts the keys of upserts, which have these bytes together.
    pub(crate) fn add_keys(&mut self, keys: usize, bytes: usize) {
        self.key_bytes += keys * KEY_OVERHEAD + bytes;
        self.is_full |= self.key_bytes >= MAX_KEY_BYTES;
    }

    /// Counts a segment with rows of this many partitions.
    pub(crate) fn add_segment(&mut self, partitions: usize) {
        self.segments += 1;
        self.pieces += partitions as u64;
        self.is_full |= self.segments >= MAX_SEGMENTS || self.pieces >= MAX_PIECES;
    }
}
