//! The distribution of a state's entries over column families: one while the state is small, and shards by key group
//! once it is large.
//!
//! RocksDB compacts the files of a column family with each other, and the next checkpoint must upload the result.
//! With one large family, some checkpoints would be much larger than others. Small shards are compacted one after the
//! other instead (see [`super::database::compaction`]).
//!
//! A large state is divided step by step, some entries with each write, like a hash table that grows without a pause.
//! Keys below a mark are in shards, the others still in the original family. The mark is stored with the entries, so
//! that a checkpoint taken meanwhile contains it.

use rocksdb::{DEFAULT_COLUMN_FAMILY_NAME, ReadOptions};
use std::ops::Range;
use std::sync::Arc;

/// Keys whose places in a filter or an index are loaded into the processor's cache together.
pub(super) const PREFETCH_KEYS: usize = 64;

/// The fewest shards of a divided state over all its subtasks, and the most into which one subtask divides its part.
pub(super) const SHARDS: u32 = 64;
/// Upper bound of all keys.
pub(super) const BEHIND_ALL: [u8; 2] = [0xff; 2];
/// The key groups below that bound.
pub(super) const ALL_GROUPS: Range<u32> = 0..0xffff;
/// Column family and key of the stored layout, in databases of divided states.
pub(super) const LAYOUT_FAMILY: &str = DEFAULT_COLUMN_FAMILY_NAME;
pub(super) const LAYOUT_KEY: &[u8] = b"divided";
/// Separates the name of the state from the number of the shard.
const SHARD_SEPARATOR: &str = "/part-";

/// Returns the first key of a key group.
pub(super) fn first_key(group: u32) -> [u8; 2] {
    (group as u16).to_be_bytes()
}

/// Returns the key group that a key begins with.
pub(super) fn group_of(key: &[u8]) -> u32 {
    let byte = |n: usize| key.get(n).copied().unwrap_or_default();
    u32::from(u16::from_be_bytes([byte(0), byte(1)]))
}

/// Returns the name of a shard's column family.
pub(super) fn shard_name(whole: &str, shard: u32) -> String {
    format!("{whole}{SHARD_SEPARATOR}{shard:02}")
}

/// Returns the number of a shard from the name of its column family; `None` for other families.
pub(super) fn shard_number(family: &str, whole: &str) -> Option<u32> {
    let shard = family.strip_prefix(whole)?.strip_prefix(SHARD_SEPARATOR)?;
    shard.parse().ok()
}

/// The column families that contain the entries of a state.
#[derive(Clone, Debug)]
pub(super) struct ShardLayout {
    /// Column family of the undivided state.
    pub whole: String,
    /// Number of key groups.
    pub groups: u32,
    shards: Arc<[String]>,
    /// Keys below the mark are in shards; `None` if the state is undivided.
    mark: Option<Vec<u8>>,
}

/// A range of keys in one family.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FamilyRange<'a> {
    pub family: &'a str,
    pub from: Vec<u8>,
    /// Exclusive upper bound.
    pub until: Vec<u8>,
    /// `true` if the range contains all entries of the family.
    pub complete: bool,
}

impl FamilyRange<'_> {
    /// Returns options that limit an iterator to this range.
    pub fn range(&self) -> ReadOptions {
        let mut range = ReadOptions::default();
        range.set_iterate_lower_bound(self.from.as_slice());
        range.set_iterate_upper_bound(self.until.as_slice());
        range
    }
}

impl ShardLayout {
    /// Creates the layout of an undivided state.
    pub fn new(whole: &str, groups: u32) -> Self {
        ShardLayout {
            whole: whole.to_owned(),
            groups: groups.max(1),
            shards: Arc::default(),
            mark: None,
        }
    }

    fn with_shards(mut self, count: u32) -> Self {
        self.shards = (0..count).map(|shard| shard_name(&self.whole, shard)).collect();
        self
    }

    /// Decodes a stored layout; returns `None` if it is invalid.
    pub fn decode(self, encoded: &[u8]) -> Option<Self> {
        let (count, mark) = encoded.split_first_chunk()?;
        let count = u32::from(u16::from_be_bytes(*count));
        if count == 0 {
            return None;
        }

        // The stored number counts, because it depends on the state.
        let mut layout = self.with_shards(count);
        layout.mark = Some(mark.to_vec());
        Some(layout)
    }

    /// Encodes the layout, to be stored with the entries.
    pub fn encode(&self) -> Vec<u8> {
        let count = self.shards.len() as u16;
        let mark = self.mark.as_deref().unwrap_or_default();
        [&count.to_be_bytes(), mark].concat()
    }

    /// Starts to divide the state, so that `occupied` key groups are in about `shards` shards. All entries still have to be
    /// moved.
    pub fn divide(&mut self, shards: u64, occupied: u32) {
        // The shards cover all key groups, because a restore may give the subtask others.
        let count = shards.min(SHARDS.into()) * u64::from(self.groups) / u64::from(occupied.max(1));
        let count = count.min(self.groups.into()) as u32;
        *self = self.clone().with_shards(count.max(SHARDS));
        self.mark = Some(Vec::new());
    }

    /// Returns `true` if the state has shards, even if entries still have to be moved.
    pub fn is_divided(&self) -> bool {
        self.mark.is_some()
    }

    /// Returns the first key that still has to be moved, or `None` if there is none.
    pub fn moving(&self) -> Option<&[u8]> {
        self.mark.as_deref().filter(|mark| *mark < BEHIND_ALL.as_slice())
    }

    /// Marks all keys before `key` as moved.
    pub fn moved_to(&mut self, key: &[u8]) {
        self.mark = Some(key.to_vec());
    }

    /// Returns the column family of a key's shard, for a state that is divided.
    pub fn shard_of(&self, key: &[u8]) -> &str {
        &self.shards[self.shard_index(key)]
    }

    fn shard_index(&self, key: &[u8]) -> usize {
        let shard = u64::from(group_of(key)) * self.shards.len() as u64 / u64::from(self.groups);
        (shard as usize).min(self.shards.len() - 1)
    }

    /// Returns the first key of a shard.
    fn begin(&self, shard: usize) -> [u8; 2] {
        let count = self.shards.len() as u64;
        if shard as u64 == count {
            return BEHIND_ALL;
        }
        // `shard_index` rounds down, so its inverse must round up.
        first_key((shard as u64 * u64::from(self.groups)).div_ceil(count) as u32)
    }

    /// Returns the column family that contains a key at present.
    pub fn family_of(&self, key: &[u8]) -> &str {
        match &self.mark {
            Some(mark) if key < mark.as_slice() => self.shard_of(key),
            _ => &self.whole,
        }
    }

    /// Returns the column families that contain a range of keys, in the order of the keys. An empty `until` means no
    /// upper bound.
    pub fn family_ranges(&self, from: &[u8], until: &[u8]) -> Vec<FamilyRange<'_>> {
        let mut pieces = Vec::new();
        let until = match until {
            [] => &BEHIND_ALL,
            until => until,
        };

        let mut add = |family, first: &[u8], end: &[u8]| {
            let (from, until) = (first.max(from), end.min(until));
            if from < until {
                pieces.push(FamilyRange {
                    family,
                    from: from.to_vec(),
                    until: until.to_vec(),
                    complete: (from, until) == (first, end),
                });
            }
        };

        // An undivided state has no shards and no mark: its original family contains all keys.
        let mark = self.mark.as_deref().unwrap_or_default();
        let reached = |key| if self.shards.is_empty() { 0 } else { self.shard_index(key) };
        let shards = self.shards.iter().enumerate().take(reached(until) + 1);
        for (shard, family) in shards.skip(reached(from)) {
            let end = self.begin(shard + 1);
            add(family, &self.begin(shard), end.as_slice().min(mark));
        }
        add(&self.whole, mark, &BEHIND_ALL);
        pieces
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn each_key_is_in_exactly_one_range_of_its_column_family(
            groups in 1u32..400,
            mark in proptest::option::of(proptest::collection::vec(any::<u8>(), 0..4)),
            range in any::<([u8; 3], [u8; 3])>(),
            keys in proptest::collection::vec((0u32..400, any::<u8>()), 1..50),
        ) {
            let mut layout = ShardLayout::new("uid/state", groups);
            if let Some(mark) = &mark {
                layout.divide(16, 20);
                layout.moved_to(&mark[..]);
                let again = ShardLayout::new("uid/state", groups).decode(&layout.encode());
                prop_assert_eq!(again.map(|again| again.mark), Some(Some(mark.clone())));
            }
            let pieces = layout.family_ranges(&range.0, &range.1);
            for pair in pieces.windows(2) {
                prop_assert!(pair[0].until <= pair[1].from);
            }
            for (group, rest) in keys {
                let group = (group % groups) as u16;
                let key = [group.to_be_bytes().as_slice(), &[rest]].concat();
                let holds = |p: &&FamilyRange<'_>| p.from <= key && key < p.until;
                let holding: Vec<_> = pieces.iter().filter(holds).map(|p| p.family).collect();
                let inside = range.0.as_slice() <= &key[..] && &key[..] < range.1.as_slice();
                let expected = inside.then(|| layout.family_of(&key));
                prop_assert_eq!(holding, Vec::from_iter(expected));
            }
        }
    }

    #[test]
    fn the_shards_together_contain_all_keys() {
        let mut layout = ShardLayout::new("uid/state", 128);
        assert_eq!(layout.family_ranges(&[], &[]).len(), 1);
        assert_eq!(layout.moving(), None);
        layout.divide(16, 128);
        assert_eq!(layout.moving(), Some([].as_slice()));
        layout.moved_to(&BEHIND_ALL);
        assert_eq!(layout.moving(), None);
        let pieces = layout.family_ranges(&[], &[]);
        assert_eq!(pieces.len(), SHARDS as usize);
        assert!(pieces.iter().all(|piece| piece.complete));
        assert_eq!(shard_number(pieces[7].family, "uid/state"), Some(7));
        assert_eq!(shard_number("uid/state", "uid/state"), None);
    }

    #[test]
    fn a_subtask_of_a_wide_job_gets_as_many_shards_as_its_size_needs() {
        let shards_of = |occupied: u32| {
            let mut layout = ShardLayout::new("uid/state", 1_024);
            layout.divide(16, occupied);
            layout.moved_to(&BEHIND_ALL);
            layout.family_ranges(&[], &first_key(occupied)).len()
        };
        // At parallelism 1, 4, 16 and 100. A key group is never divided.
        assert_eq!([1_024, 256, 64, 10].map(shards_of), [64, 16, 16, 10]);
    }

    #[test]
    fn an_invalid_stored_layout_is_refused() {
        for encoded in [&[][..], &[0], &[0, 0], &[0, 0, 1]] {
            let read = ShardLayout::new("uid/state", 8).decode(encoded);
            assert!(read.is_none(), "{encoded:?}");
        }
    }
}
