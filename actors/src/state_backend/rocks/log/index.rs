//! The hash index of the state log: the position of the newest entry of each key, without the key.
//!
//! A bucket has one word: 32 bits of the hash and 32 bits of the position. So the index grows without reading the log, and
//! few lookups read the entry of another key. Its 64 partitions grow one at a time, so that no turn waits long.

use super::entry::ALIGNMENT;

const PARTITIONS: usize = 64;
/// Distance between the oldest and the newest entry from which their positions can't be told apart: 32 GiB.
pub(super) const MAX_SPAN_BYTES: u64 = ALIGNMENT << 32;
/// Memory per key of a large index, at most.
pub(super) const BYTES_PER_KEY: u64 = 10;

/// Buckets with linear probing. Words that follow each other are ordered by their hash, so a search for a missing key
/// ends early. An empty bucket is 0.
#[derive(Default)]
struct Partition {
    /// Some more than `homes`, for words that are pushed beyond the last home. The last one is empty.
    buckets: Vec<u64>,
    /// The number of buckets at which a search can start.
    homes: usize,
    len: usize,
}

/// Returns the bits of a hash that a bucket stores. They are never 0.
fn tag_of(hash: u64) -> u64 {
    (hash >> 32).max(1)
}

fn word_of(hash: u64, position: u64) -> u64 {
    tag_of(hash) << 32 | u64::from((position / ALIGNMENT) as u32)
}

impl Partition {
    fn home(&self, tag: u64) -> usize {
        ((tag * self.homes as u64) >> 32) as usize
    }

    /// Returns the first bucket with this tag, or the one in which it belongs.
    fn seek(&self, tag: u64) -> usize {
        let home = self.home(tag);
        let is_before = |word: &&u64| **word != 0 && **word >> 32 < tag;
        home + self.buckets[home..].iter().take_while(is_before).count()
    }

    fn find(&self, word: u64) -> Option<usize> {
        let first = self.seek(word >> 32);
        let mut same_tag =
            self.buckets[first..].iter().take_while(|other| **other >> 32 == word >> 32);
        Some(first + same_tag.position(|other| *other == word)?)
    }

    fn insert(&mut self, mut word: u64) {
        if self.len >= self.homes / 10 * 9 {
            self.resize();
        }

        // Later words move by one bucket, up to the next empty one.
        let first = self.seek(word >> 32);
        for bucket in &mut self.buckets[first..] {
            word = std::mem::replace(bucket, word);
            if word == 0 {
                break;
            }
        }

        self.len += 1;
        self.end_with_empty_bucket();
    }

    fn end_with_empty_bucket(&mut self) {
        if self.buckets.last() != Some(&0) {
            self.buckets.reserve_exact(16);
            self.buckets.resize(self.buckets.len() + 16, 0);
        }
    }

    fn remove(&mut self, mut bucket: usize) {
        // Later words move towards their homes.
        while let next @ 1.. = self.buckets[bucket + 1]
            && self.home(next >> 32) <= bucket
        {
            self.buckets[bucket] = next;
            bucket += 1;
        }
        self.buckets[bucket] = 0;
        self.len -= 1;

        if self.len * 3 < self.homes * 2 && self.homes > 2 * homes_for(0) {
            self.resize();
        }
    }

    fn resize(&mut self) {
        self.homes = homes_for(self.len);
        let old = std::mem::replace(&mut self.buckets, vec![0; self.homes + 16]);

        let mut free = 0;
        for word in old.into_iter().filter(|word| *word != 0) {
            free = free.max(self.home(word >> 32));
            self.buckets[free] = word;
            free += 1;
            self.end_with_empty_bucket();
        }
    }
}

/// Returns the size of a partition that leaves room for more keys.
fn homes_for(len: usize) -> usize {
    len + len / 4 + 20
}

/// The index; see the module.
pub(super) struct Index {
    partitions: [Partition; PARTITIONS],
    len: u64,
}

impl Default for Index {
    fn default() -> Self {
        Index { partitions: std::array::from_fn(|_| Partition::default()), len: 0 }
    }
}

impl Index {
    pub fn len(&self) -> u64 {
        self.len
    }

    pub fn bytes(&self) -> u64 {
        let buckets = self.partitions.iter().map(|partition| partition.buckets.capacity());
        (buckets.sum::<usize>() * size_of::<u64>()) as u64
    }

    /// Loads the buckets of some keys into the processor's cache. These loads overlap, unlike those of single searches.
    pub fn prefetch(&self, hashes: &[u64]) {
        let mut all = 0;
        for hash in hashes {
            let partition = &self.partitions[*hash as usize % PARTITIONS];
            let home = partition.home(tag_of(*hash));
            // A search often continues in the next cache line.
            if let Some([first, .., last]) = partition.buckets.get(home..home + 8) {
                all |= first | last;
            }
        }
        std::hint::black_box(all);
    }

    /// Returns the position of the `nth` entry whose key may have this hash. No entry is older than `start`.
    pub fn candidate(&self, hash: u64, nth: usize, start: u64) -> Option<u64> {
        let partition = &self.partitions[hash as usize % PARTITIONS];
        let tag = tag_of(hash);
        let word = *partition.buckets.get(partition.seek(tag) + nth)?;
        let distance = (word as u32).wrapping_sub((start / ALIGNMENT) as u32);
        (word >> 32 == tag).then_some(start + u64::from(distance) * ALIGNMENT)
    }

    /// Returns `true` if the entry at `position` is the newest one of its key.
    pub fn contains(&self, hash: u64, position: u64) -> bool {
        let partition = &self.partitions[hash as usize % PARTITIONS];
        partition.find(word_of(hash, position)).is_some()
    }

    /// Adds a key that is not in the index.
    pub fn insert(&mut self, hash: u64, position: u64) {
        self.partitions[hash as usize % PARTITIONS].insert(word_of(hash, position));
        self.len += 1;
    }

    /// Moves a key from the entry at `old` to the one at `new`, or removes it. Returns `false` if it isn't at `old`.
    pub fn replace(&mut self, hash: u64, old: u64, new: Option<u64>) -> bool {
        let partition = &mut self.partitions[hash as usize % PARTITIONS];
        let Some(bucket) = partition.find(word_of(hash, old)) else {
            return false;
        };

        match new {
            Some(new) => partition.buckets[bucket] = word_of(hash, new),
            None => {
                partition.remove(bucket);
                self.len -= 1;
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;
    use tidegate_engine::hash::key_hash;

    proptest! {
        #[test]
        fn the_index_finds_all_positions_of_a_hash(
            // One partition, with many equal tags and with those at both ends.
            tags in prop::collection::vec(prop_oneof![0u32..3, any::<u32>(), Just(u32::MAX)], 1..40),
            ops in prop::collection::vec((0u8..5, any::<usize>()), 0..400),
            start in prop_oneof![Just(0), Just(3 * MAX_SPAN_BYTES - 800)],
        ) {
            let (mut index, mut model) = (Index::default(), Vec::new());
            let hash = |n: usize| u64::from(tags[n % tags.len()].max(1)) << 32;
            for ((op, n), position) in ops.into_iter().zip((start..).step_by(8)) {
                if op < 3 || model.is_empty() {
                    index.insert(hash(n), position);
                    model.push((hash(n), position));
                    continue;
                }
                let (hash, old) = model.swap_remove(n % model.len());
                let new = (op == 3).then_some(position);
                prop_assert!(index.replace(hash, old, new) && !index.contains(hash, old));
                model.extend(new.map(|new| (hash, new)));
            }
            prop_assert_eq!(index.len(), model.len() as u64);
            for hash in (0..tags.len()).map(hash) {
                let found: BTreeSet<u64> = (0..).map_while(|n| index.candidate(hash, n, start)).collect();
                let expected = model.iter().filter(|entry| entry.0 == hash).map(|entry| entry.1);
                prop_assert_eq!(found, expected.collect());
            }
        }
    }

    #[test]
    fn the_memory_of_the_index_follows_its_keys() {
        let (mut index, keys) = (Index::default(), 100_000);
        (0..keys).for_each(|n| index.insert(key_hash(&n), n * ALIGNMENT));
        assert!(index.bytes() < keys * BYTES_PER_KEY * 21 / 20);
        assert!((0..keys).all(|n| index.replace(key_hash(&n), n * ALIGNMENT, None)));
        assert!(index.bytes() < 32 << 10, "{}", index.bytes());
    }
}
