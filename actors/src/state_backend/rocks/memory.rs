//! Divides the memory that the backends of a process use beside the tables. All of it follows from the tables' limit.
//!
//! Indexes, filters and RocksDB's cache share one pool: five eighths of the limit, and an allowance. Use beyond the
//! allowance counts towards the limit, so that the tables make room for it.

use parking_lot::Condvar;
use rocksdb::{Cache, WriteBufferManager};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tidegate_engine::checkpoint::backing_store::{MemoryReservation, StateMemory};
use tidegate_engine::state::RocksDbSettings;
use tidegate_engine::sync::Mutex;

/// Bytes of the pool that don't count towards the limit.
const ALLOWANCE_BYTES: u64 = 40 << 20;
/// Eighths of the tables' limit that the pool has beside the allowance.
const POOL_EIGHTHS: u64 = 5;
/// Eighths of the pool that indexes and filters may use. RocksDB's cache may always use the last one.
const LOOKUP_EIGHTHS: u64 = 7;
/// Sixths of the memory for indexes and filters that filters may use. Indexes without room would make each ingestion tiny.
const FILTER_SIXTHS: u64 = 5;
/// Bytes in which one thread sorts entries of a state log.
pub(super) const SORT_BYTES: u64 = 12 << 20;

/// The total size of all indexes, or of all filters.
#[derive(Default)]
struct Usage {
    bytes: AtomicU64,
    /// The number of those that use any memory.
    users: AtomicU64,
}

/// The memory of one index or filter, released on drop.
pub(super) struct MemoryShare {
    usage: Arc<Usage>,
    bytes: u64,
}

impl MemoryShare {
    pub fn set(&mut self, bytes: u64) {
        if bytes != self.bytes {
            // Adding the wrapped difference also subtracts.
            let users = u64::from(bytes > 0).wrapping_sub(u64::from(self.bytes > 0));
            self.usage.users.fetch_add(users, Relaxed);
            let added = bytes.wrapping_sub(self.bytes);
            self.usage.bytes.fetch_add(added, Relaxed);
            self.bytes = bytes;
        }
    }

    /// Returns an equal share of `total` bytes, and the bytes that all other users leave of them.
    fn equal_and_free(&self, total: u64) -> (u64, u64) {
        let users = self.usage.users.load(Relaxed) + u64::from(self.bytes == 0);
        let others = self.usage.bytes.load(Relaxed).saturating_sub(self.bytes);
        (total / users.max(1), total.saturating_sub(others))
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The memory of all backends with the same settings; see the module.
pub(super) struct BackendMemory {
    /// The limit of the tables.
    pub tables: StateMemory,
    pub blocks: Cache,
    pub buffers: WriteBufferManager,
    allowance: u64,
    max_cache: u64,
    indexes: Arc<Usage>,
    filters: Arc<Usage>,
    /// The part of the pool that counts towards the limit.
    reservation: Mutex<MemoryReservation>,
    /// Bytes that are free for sorting, and the signal that there are more.
    sorting: (Mutex<u64>, Condvar),
}

impl BackendMemory {
    pub fn new(settings: &RocksDbSettings) -> Self {
        let limit = settings.table_memory;
        let max_cache = settings.cache_size;
        // A cache that was set beyond its default comes on top of the limit.
        let allowance = if max_cache > RocksDbSettings::default().cache_size {
            max_cache
        } else {
            ALLOWANCE_BYTES
        };
        let max_cache = max_cache.min(allowance.saturating_add(limit / 2));

        let size = max_cache as usize;
        // Not the LRU cache: it has 64 shards, and never keeps a block that is larger than one of them. Files of
        // older checkpoints have their filter in one large block.
        let blocks = Cache::new_hyper_clock_cache(size, 0);
        // Write buffers are charged to the cache and may take half of it. Writers must not stall here; they check
        // `is_stalling` before they write.
        let buffers = WriteBufferManager::new_write_buffer_manager_with_cache(
            size / 2,
            false,
            blocks.clone(),
        );

        let tables = StateMemory::new(limit);
        BackendMemory {
            reservation: Mutex::new(tables.claim()),
            tables,
            blocks,
            buffers,
            allowance,
            max_cache,
            indexes: Arc::default(),
            filters: Arc::default(),
            sorting: (Mutex::new(SORT_BYTES.max(limit / 8)), Condvar::new()),
        }
    }

    fn pool(&self) -> u64 {
        self.allowance.saturating_add(self.tables.limit() / 8 * POOL_EIGHTHS)
    }

    /// Returns the bytes that indexes and filters may use together.
    fn lookup_limit(&self) -> u64 {
        (self.pool() / 8 * LOOKUP_EIGHTHS).min(self.tables.limit().saturating_mul(2))
    }

    /// Returns the bytes of all indexes and filters.
    pub fn lookup_bytes(&self) -> u64 {
        self.indexes.bytes.load(Relaxed) + self.filters.bytes.load(Relaxed)
    }

    pub fn index_share(&self) -> MemoryShare {
        MemoryShare { usage: self.indexes.clone(), bytes: 0 }
    }

    pub fn filter_share(&self) -> MemoryShare {
        MemoryShare { usage: self.filters.clone(), bytes: 0 }
    }

    /// Returns the bytes that an index may use. Filters go first, as they need less memory per key. They exceed their
    /// limit during a rebuild, but an index without room would make each ingestion tiny.
    pub fn index_limit(&self, share: &MemoryShare) -> u64 {
        let filters = self.filters.bytes.load(Relaxed).min(self.filters_limit());
        let (equal, free) = share.equal_and_free(self.lookup_limit().saturating_sub(filters));
        equal.max(free)
    }

    /// Returns the bytes that all filters may use together.
    pub fn filters_limit(&self) -> u64 {
        self.lookup_limit() / 6 * FILTER_SIXTHS
    }

    /// Returns `true` if the indexes have made room for all filters, as far as they can.
    pub fn has_room_for_filters(&self) -> bool {
        let filters = self.filters.bytes.load(Relaxed).min(self.filters_limit());
        self.indexes.bytes.load(Relaxed) + filters <= self.lookup_limit() / 8 * 9
    }

    /// Returns the bytes that a new filter may use. It can't shrink later, so it leaves room for others.
    pub fn filter_limit(&self, share: &MemoryShare) -> u64 {
        let (equal, free) = share.equal_and_free(self.filters_limit());
        equal.max(free / 2)
    }

    /// Adapts the cache to the indexes and filters, and counts the pool towards the limit.
    pub fn rebalance(&self) {
        let Some(mut reservation) = self.reservation.try_lock() else {
            return;
        };

        let pool = self.pool();
        let lookups = self.lookup_bytes();
        // The cache gives way early, because it frees blocks only when it takes new ones.
        let free = pool.saturating_sub(3 * lookups.next_multiple_of(1 << 20));
        let size = free.max(pool / 8).min(self.max_cache) as usize;
        if size / 2 != self.buffers.get_buffer_size() {
            self.blocks.clone().set_capacity(size);
            self.buffers.set_buffer_size(size / 2);
        }

        let used = pool.min(lookups + self.blocks.get_usage() as u64);
        reservation.set(used.saturating_sub(self.allowance));
    }

    /// Calls `sort` once `bytes` bytes are free for it. More than [`SORT_BYTES`] are not reserved.
    pub fn with_sort_memory<T>(&self, bytes: u64, sort: impl FnOnce() -> T) -> T {
        let (free, freed) = &self.sorting;
        let bytes = bytes.min(SORT_BYTES);

        let mut free = free.lock();
        freed.wait_while(&mut free, |free| *free < bytes);
        *free -= bytes;
        drop(free);

        let _taken = SortMemory(self, bytes);
        sort()
    }
}

/// Bytes for sorting, which are released on drop.
struct SortMemory<'a>(&'a BackendMemory, u64);

impl Drop for SortMemory<'_> {
    fn drop(&mut self) {
        let (free, freed) = &self.0.sorting;
        *free.lock() += self.1;
        freed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn memory(table_memory: u64, cache_size: u64) -> BackendMemory {
        BackendMemory::new(&RocksDbSettings {
            table_memory,
            cache_size,
            ..RocksDbSettings::default()
        })
    }

    fn cache_size(memory: &BackendMemory) -> u64 {
        memory.rebalance();
        2 * memory.buffers.get_buffer_size() as u64
    }

    #[test]
    fn the_cache_and_the_tables_make_room_for_an_index() {
        let memory = memory(64 * MIB, 256 * MIB);
        assert_eq!(cache_size(&memory), ALLOWANCE_BYTES + 32 * MIB);
        assert_eq!(memory.tables.used(), 0);
        let mut index = memory.index_share();
        let limit = memory.index_limit(&index);
        index.set(limit);
        assert_eq!(cache_size(&memory) + limit, ALLOWANCE_BYTES + 40 * MIB);
        assert_eq!(memory.tables.used() / MIB, (limit - ALLOWANCE_BYTES) / MIB);
        // A second index halves the limit of the first one as it grows.
        let mut second = memory.index_share();
        second.set(memory.index_limit(&second));
        assert_eq!(memory.index_limit(&index), limit / 2);
        drop((index, second));
        assert_eq!(cache_size(&memory), ALLOWANCE_BYTES + 32 * MIB);
        assert_eq!(memory.tables.used(), 0);
    }

    #[test]
    fn a_chosen_size_of_the_cache_is_kept() {
        for size in [2 * MIB, 1024 * MIB] {
            assert_eq!(cache_size(&memory(64 * MIB, size)), size);
        }
    }
}
