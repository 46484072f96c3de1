//! Caches blocks of the log's files while keys are read in ascending order, as by many timers for the same time.
//!
//! The changes of each write are appended in the order of key groups. So a block has many entries of the group that is being
//! read, and one system call fetches them all. Other reads would not come back to a block, and bypass the cache.

use super::streak::{MIN_STREAK, Streak};
use crate::state_backend::rocks::layout::group_of;
use std::collections::hash_map::{Entry, HashMap};
use std::hash::BuildHasherDefault;
use std::ops::Range;
use tidegate_engine::error::Result;
use tidegate_engine::hash::KeyHasher;

/// Distance between the starts of two blocks.
const BLOCK_BYTES: usize = 1024;
/// Size of the largest read that a block always contains. Blocks overlap by as much.
pub(super) const MAX_READ_BYTES: usize = 256;
const STORED_BYTES: usize = BLOCK_BYTES + MAX_READ_BYTES;

/// Blocks with entries of one key group; see the module.
#[derive(Default)]
pub(super) struct BlockCache {
    max_blocks: usize,
    /// The blocks by their position in the log.
    blocks: HashMap<u64, Box<[u8; STORED_BYTES]>, BuildHasherDefault<KeyHasher>>,
    streak: Streak,
}

impl BlockCache {
    pub fn new(max_bytes: u64) -> Self {
        BlockCache { max_blocks: max_bytes as usize / STORED_BYTES, ..BlockCache::default() }
    }

    pub fn bytes(&self) -> u64 {
        (self.blocks.len() * STORED_BYTES) as u64
    }

    /// Notes that the value of `key` was read from a file.
    pub fn count_read(&mut self, key: &[u8]) {
        let is_other_group = group_of(key) != group_of(&self.streak.last_key);
        self.streak.count(key);
        if is_other_group || self.streak.reads == 0 {
            self.blocks.clear();
        }
    }

    /// Returns at least [`MAX_READ_BYTES`] bytes from `position`, unless a block isn't worth reading. `read` fills a
    /// block from a position among the `written` ones, whose bytes never change.
    pub fn get(
        &mut self,
        position: u64,
        written: Range<u64>,
        read: impl FnOnce(u64, &mut [u8]) -> Result,
    ) -> Result<Option<&[u8]>> {
        let offset = position % BLOCK_BYTES as u64;
        let start = position - offset;
        let is_written = written.start <= start && start + STORED_BYTES as u64 <= written.end;
        if self.streak.reads < MIN_STREAK || !is_written {
            return Ok(None);
        }

        let is_full = self.blocks.len() >= self.max_blocks;
        let block = match self.blocks.entry(start) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(_) if is_full => return Ok(None),
            Entry::Vacant(entry) => {
                let mut block = Box::new([0; STORED_BYTES]);
                read(start, &mut *block)?;
                entry.insert(block)
            }
        };
        Ok(Some(&block[offset as usize..]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads entries of 32 bytes for these keys, each from its own position. Returns the number of system calls.
    fn calls(cache: &mut BlockCache, keys: impl Iterator<Item = u16>) -> usize {
        let mut calls = 0;
        for key in keys {
            let position = u64::from(key) * 37 % 1024 * 32;
            let read = |start: u64, block: &mut [u8]| {
                calls += 1;
                (block.iter_mut().zip(start..)).for_each(|(byte, at)| *byte = (at / 32) as u8);
                Ok(())
            };
            match cache.get(position, 0..1 << 20, read).expect("reads") {
                Some(bytes) => assert_eq!(bytes[..32], [(position / 32) as u8; 32]),
                None => calls += 1,
            }
            cache.count_read(&[[0; 2], key.to_be_bytes()].concat());
        }
        calls
    }

    #[test]
    fn ascending_reads_fetch_each_block_once_and_others_use_no_memory() {
        let mut cache = BlockCache::new(1 << 20);
        assert_eq!(calls(&mut cache, 0..1024), MIN_STREAK as usize + 32);
        assert_eq!(calls(&mut cache, (0..1000).rev()), 999);
        assert_eq!(cache.bytes(), 0);
    }

    #[test]
    fn a_full_cache_keeps_its_blocks() {
        let mut cache = BlockCache::new(16 * STORED_BYTES as u64);
        assert!((500..550).contains(&calls(&mut cache, 0..1024)));
        assert_eq!(cache.bytes(), 16 * STORED_BYTES as u64);
    }
}
