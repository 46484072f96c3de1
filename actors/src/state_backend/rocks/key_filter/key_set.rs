//! The keys of one filter, which the subtask and the thread of a rebuild may add together.

use super::bloom::Bloom;
use super::hash_lists::HashLists;
use crate::state_backend::rocks::layout::PREFETCH_KEYS;
use crate::state_backend::rocks::shards::Shards;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use tidegate_engine::sync::{Mutex, MutexGuard};

/// Divisor of a filter's memory for the buffers of its hash lists. Each list then has about 6,000 keys.
const LISTS_DIVISOR: u64 = 16;

pub(super) struct KeySet {
    pub bloom: Bloom,
    /// Its lock also orders the inserts into the Bloom filter.
    lists: Mutex<HashLists>,
    /// The memory of both.
    pub bytes: u64,
}

impl KeySet {
    /// Creates an empty set in about `bytes` bytes of memory.
    pub fn new(shards: &Shards, bytes: u64) -> Arc<Self> {
        static SETS: AtomicU64 = AtomicU64::new(0);
        let name = format!("key-hashes-{}", SETS.fetch_add(1, Relaxed));
        let path = shards.database.path().join(name);

        let lists = HashLists::new(path, bytes / LISTS_DIVISOR);
        let bloom = Bloom::new(bytes - bytes / LISTS_DIVISOR);
        Arc::new(KeySet { bytes: bloom.bytes() + lists.bytes(), bloom, lists: Mutex::new(lists) })
    }

    pub fn lists(&self) -> MutexGuard<'_, HashLists> {
        self.lists.lock()
    }

    /// Adds keys. Returns the number of those that have changed the Bloom filter.
    pub fn extend(&self, hashes: &[u64]) -> u64 {
        let mut added = 0;
        for hashes in hashes.chunks(PREFETCH_KEYS) {
            self.bloom.prefetch(hashes);
            let mut lists = self.lists();
            for hash in hashes {
                added += u64::from(self.bloom.insert(*hash));
                lists.insert(*hash);
            }
        }
        added
    }

    /// Adds all keys to `other`, and returns their approximate number. Returns `None` if some of them are lost.
    pub fn copy_to(&self, other: &KeySet, cancelled: &AtomicBool) -> Option<u64> {
        let count = self.lists().len();
        let mut keys = 0;
        for number in (0..count).take_while(|_| !cancelled.load(Relaxed)) {
            let hashes = Vec::from_iter(self.lists().hashes(number)?);
            keys += other.extend(&hashes);
        }
        Some(keys)
    }
}
