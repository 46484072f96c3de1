//! Changes in memory that are sorted by key, with the last change of each key.

use std::ops::Range;

/// The change of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change<'a> {
    Put(&'a [u8]),
    Delete,
    /// Deletes a key that RocksDB doesn't have, so nothing has to be written.
    Cancel,
}

/// Lengths of a value that stand for other changes. A value has at most 2 GiB.
const DELETE_MARK: u32 = u32::MAX;
const CANCEL_MARK: u32 = u32::MAX - 1;
const REPLACED_MARK: u32 = u32::MAX - 2;
/// Bytes of keys that are sorted as numbers, at most.
const MAX_DEPTH: usize = 64;

#[derive(Clone, Copy)]
struct Entry {
    /// The first bytes of the key, which decide most comparisons.
    prefix: u64,
    start: usize,
    key_length: u32,
    value_length: u32,
}

impl Entry {
    fn key<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.start..][..self.key_length as usize]
    }
}

fn prefix_of(key: &[u8]) -> u64 {
    if let Some(first) = key.first_chunk() {
        return u64::from_be_bytes(*first);
    }
    let mut first = [0; 8];
    first[..key.len()].copy_from_slice(key);
    u64::from_be_bytes(first)
}

/// Sorts entries whose keys agree in their first `depth` bytes, and whose prefixes are the bytes after these. Marks the
/// older changes of a key as replaced.
fn sort_from(entries: &mut [Entry], bytes: &[u8], depth: usize) {
    entries.sort_unstable_by_key(|entry| entry.prefix);

    let depth = depth + size_of::<u64>();
    for tied in entries.chunk_by_mut(|a, b| a.prefix == b.prefix) {
        let continues = |entry: &Entry| entry.key_length as usize > depth;
        // Many keys may begin alike, such as timers for one time. Further prefixes spare most accesses to the keys.
        if tied.len() > 8 && depth < MAX_DEPTH && tied.iter().all(continues) {
            let prefix = tied[0].prefix;
            for entry in &mut *tied {
                entry.prefix = prefix_of(&entry.key(bytes)[depth..]);
            }
            sort_from(tied, bytes, depth);
            tied.iter_mut().for_each(|entry| entry.prefix = prefix);
            continue;
        }

        tied.sort_unstable_by_key(|entry| (entry.key(bytes), entry.start));
        for n in 1..tied.len() {
            if tied[n - 1].key(bytes) == tied[n].key(bytes) {
                tied[n - 1].value_length = REPLACED_MARK;
            }
        }
    }
}

/// A list of changes. It can be searched once it is sorted.
#[derive(Default)]
pub(super) struct SortedRun {
    bytes: Vec<u8>,
    entries: Vec<Entry>,
}

impl SortedRun {
    /// The memory of a change without its key and its value.
    pub const ENTRY_BYTES: usize = size_of::<Entry>();

    /// Creates an empty run with room for `count` changes, whose keys and values have `bytes` bytes.
    pub fn with_capacity(count: usize, bytes: usize) -> Self {
        SortedRun { bytes: Vec::with_capacity(bytes), entries: Vec::with_capacity(count) }
    }

    pub fn push(&mut self, key: &[u8], change: Change<'_>) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        let value_length = match change {
            Change::Put(value) => {
                self.bytes.extend_from_slice(value);
                value.len() as u32
            }
            Change::Delete => DELETE_MARK,
            Change::Cancel => CANCEL_MARK,
        };

        self.entries.push(Entry {
            prefix: prefix_of(key),
            start,
            key_length: key.len() as u32,
            value_length,
        });
    }

    /// Sorts the changes, and keeps the last one of each key.
    pub fn sort(&mut self) {
        sort_from(&mut self.entries, &self.bytes, 0);
        self.entries.retain(|entry| entry.value_length != REPLACED_MARK);
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the size of all keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub fn clear(&mut self) {
        self.bytes.clear();
        self.entries.clear();
    }

    /// Returns the change with this number.
    pub fn entry(&self, number: usize) -> Option<(&[u8], Change<'_>)> {
        let entry = self.entries.get(number)?;
        let (key, rest) = self.bytes[entry.start..].split_at(entry.key_length as usize);
        let change = match entry.value_length {
            DELETE_MARK => Change::Delete,
            CANCEL_MARK => Change::Cancel,
            length => Change::Put(&rest[..length as usize]),
        };
        Some((key, change))
    }

    /// Iterates over the changes with these numbers.
    pub fn iter(&self, numbers: Range<usize>) -> impl Iterator<Item = (&[u8], Change<'_>)> {
        numbers.map_while(|number| self.entry(number))
    }

    /// Loads some keys into the processor's cache. These loads overlap, unlike those of an iteration.
    pub fn prefetch(&self, numbers: Range<usize>) {
        let bytes = self.entries[numbers].iter().filter_map(|entry| self.bytes.get(entry.start));
        std::hint::black_box(bytes.fold(0, |all, byte| all | byte));
    }

    /// Returns the number of keys before `key`.
    pub fn position(&self, key: &[u8]) -> usize {
        let prefix = prefix_of(key);
        self.entries.partition_point(|entry| {
            entry.prefix < prefix || (entry.prefix == prefix && entry.key(&self.bytes) < key)
        })
    }

    /// Returns the change of a key.
    pub fn find(&self, key: &[u8]) -> Option<Change<'_>> {
        let (found, change) = self.entry(self.position(key))?;
        (found == key).then_some(change)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn a_run_has_the_last_change_of_each_key_in_order(
            resources in 1usize..30,
            ends in prop::collection::vec(prop::collection::vec(0u8..2, 0..4), 0..60),
        ) {
            let (mut run, mut model) = (SortedRun::default(), BTreeMap::new());
            for (end, value) in ends.iter().zip(0u8..) {
                let key = [&vec![0; resources], &end[..]].concat();
                run.push(&key, Change::Put(&[value]));
                model.insert(key, [value]);
            }
            run.sort();
            let expected = model.iter().map(|(key, value)| (&key[..], Change::Put(value)));
            prop_assert!(run.iter(0..run.len()).eq(expected.clone()));
            for (key, change) in expected {
                prop_assert_eq!(run.find(key), Some(change));
            }
        }
    }
}
