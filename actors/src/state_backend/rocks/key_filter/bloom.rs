//! A Bloom filter that has all bits of a key in one cache line. One thread may read it while another fills it.

use super::range_of;
use allocator_api2::vec::Vec as VecIn;
use std::hint::black_box;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tidegate_engine::hash::key_hash;
use tidegate_engine::memory::HugePages;

/// Bits that each key sets.
const PROBES: u32 = 5;
const BLOCK_BYTES: u64 = size_of::<Block>() as u64;

/// The bits of some keys, within one cache line.
#[derive(Default)]
#[repr(align(64))]
struct Block([AtomicU64; 8]);

pub(super) struct Bloom(VecIn<Block, HugePages>);

impl Bloom {
    pub fn new(bytes: u64) -> Self {
        let count = (bytes / BLOCK_BYTES).clamp(1, u64::from(u32::MAX)) as usize;
        let mut blocks = VecIn::with_capacity_in(count, HugePages);
        blocks.resize_with(count, Block::default);
        Bloom(blocks)
    }

    pub fn bytes(&self) -> u64 {
        self.0.len() as u64 * BLOCK_BYTES
    }

    fn block(&self, hash: u64) -> &Block {
        &self.0[range_of(hash, self.0.len())]
    }

    /// Loads the blocks of some keys into the processor's cache. These loads overlap, unlike those of single inserts.
    pub fn prefetch(&self, hashes: &[u64]) {
        let words = hashes.iter().map(|hash| self.block(*hash).0[0].load(Relaxed));
        black_box(words.fold(0, |all, word| all | word));
    }

    /// Returns the words of a key, each with its bit.
    fn words(&self, hash: u64) -> impl Iterator<Item = (&AtomicU64, u64)> {
        let block = self.block(hash);
        let bits = key_hash(&hash);

        // A probe takes nine bits: three select the word, and six the bit in it.
        (0..PROBES)
            .map(move |n| bits >> (9 * n))
            .map(move |probe| (&block.0[probe as usize >> 6 & 7], 1 << (probe & 63)))
    }

    pub fn contains(&self, hash: u64) -> bool {
        // Without a branch for each word, which the processor could not predict.
        let missing = self.words(hash).map(|(word, bit)| bit & !word.load(Relaxed));
        missing.fold(0, |all, bit| all | bit) == 0
    }

    /// Adds a key while no other thread does. Returns `true` if that has changed the filter.
    pub fn insert(&self, hash: u64) -> bool {
        let mut added = 0;
        for (word, mask) in self.words(hash) {
            let before = word.load(Relaxed);
            word.store(before | mask, Relaxed);
            added |= mask & !before;
        }
        added != 0
    }
}

#[cfg(test)]
mod tests {
    use super::super::{BITS_PER_KEY, hash_of};
    use super::*;

    #[test]
    fn a_full_filter_has_all_its_keys_and_few_others() {
        let keys = 20_000u64;
        let bloom = Bloom::new(keys * BITS_PER_KEY / 8);
        let hash = |n: u64| hash_of(&n.to_be_bytes());
        (0..keys).for_each(|n| _ = bloom.insert(hash(n)));
        assert!((0..keys).all(|n| bloom.contains(hash(n))));
        let passed = (keys..2 * keys).filter(|n| bloom.contains(hash(*n)));
        assert!(passed.count() < keys as usize / 50);
    }
}
