//! Tests lookups in a state whose filters are larger than the block cache.

use super::{GROUPS, temporary};
use crate::state_backend::StateCoordinator;
use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
use tidegate_engine::checkpoint::backing_store::{BackingStoreFactory, WriteBatch};
use tidegate_engine::state::RocksDbSettings;

/// With [`BITS_PER_KEY`], the filter of these keys takes 1.2 MB.
const KEYS: u32 = 150_000;
const BITS_PER_KEY: u32 = 64;
const CACHE_SIZE: u64 = 1 << 20;

const LOOKUPS: u32 = 500;
/// Most bytes that a lookup may read: one partition of a filter, and one of the index above it.
const AT_MOST: u64 = 40 << 10;

#[test]
fn a_lookup_reads_one_partition_of_a_filter_that_is_larger_than_the_cache() {
    let folder = temporary();
    let state = StateCoordinator::new(RocksDbSettings {
        state_dir: folder.path().to_owned(),
        write_buffer_size: 1 << 20,
        cache_size: CACHE_SIZE,
        bloom_bits_per_key: BITS_PER_KEY,
        ..RocksDbSettings::default()
    });
    let (_, spill) = state.create("tm-001", "job-123");
    let mut backing = spill.open("uid", "values", GROUPS).expect("opens");
    for first in 0..10 {
        let mut changes = WriteBatch::default();
        for n in (first..KEYS).step_by(10) {
            let put = changes.put(|bytes| {
                bytes.extend((2 * n).to_be_bytes());
                Ok(bytes.len())
            });
            put.expect("encodes");
        }
        backing.write(&changes).expect("writes");
    }
    let mut value = Vec::new();
    let found = backing.get(&0u32.to_be_bytes(), &mut value);
    assert_eq!(found, Ok(true), "all is written");
    let database = &spill.backend.databases()[0];
    let family = database.family_to_read(database.state());
    let family = family.expect("was written to");
    database.db.flush_cf(&family).expect("flushes");
    let all = None::<&[u8]>;
    database.db.compact_range_cf(&family, all, all);
    assert_eq!(database.db.live_files().expect("lists").len(), 1);

    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut counts = PerfContext::default();
    counts.reset();
    for n in 0..LOOKUPS {
        // Keys that follow each other are in different partitions.
        let missing = 2 * (n * 7919 % KEYS) + 1;
        let found = backing.get(&missing.to_be_bytes(), &mut value);
        assert_eq!(found, Ok(false), "{missing}");
    }
    let each = counts.metric(PerfMetric::BlockReadByte) / u64::from(LOOKUPS);
    set_perf_stats(PerfStatsLevel::Disable);
    assert!(each <= AT_MOST, "{each} bytes for each lookup");
}
