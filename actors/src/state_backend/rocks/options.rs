//! RocksDB's options for databases, column families and ingested files.

use super::layout::{SHARDS, shard_number};
use super::resources::SharedResources;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, DBCompactionStyle, DBCompressionType, LogLevel, Options,
};
use std::sync::Arc;

/// Write buffers of one column family, including those that wait to be flushed.
pub(super) const WRITE_BUFFERS: i32 = 4;
/// Sorted runs that trigger a compaction. A lookup checks the filter of each run.
const COMPACTION_TRIGGER: i32 = 8;
/// Compaction trigger of states with a filter in front. It spares most lookups, so more runs cost little.
const FILTERED_COMPACTION_TRIGGER: i32 = 16;
/// Sorted runs beyond the trigger that slow writes down, and that stop them.
const SLOWDOWN_BEYOND: i32 = 12;
const STOP_BEYOND: i32 = 28;
/// Replaces the trigger in these limits for states with a filter in front.
const NEVER_STALLED_RUNS: i32 = 1000;
/// Compaction trigger of shards. It is high, as [`Compactor`] compacts them after checkpoints. It differs between
/// shards, so that they are not all compacted for the same checkpoint.
const SHARD_COMPACTION_TRIGGER: u32 = 24;
const SHARD_TRIGGER_RANGE: u32 = 16;
/// Divisor of the write buffer's size for shards.
const SHARD_BUFFER_DIVISOR: u64 = 16;
/// RocksDB's smallest write buffer.
const SMALLEST_BUFFER: u64 = 64 << 10;
/// Fraction of a write buffer that is a Bloom filter. Most keys that the tables in front request are missing, and the
/// filter saves their search.
const BUFFER_FILTER: f64 = 0.05;
/// Number of allocations that fill a write buffer.
const BUFFER_BLOCKS: u64 = 64;
/// Partition size of a file's filter and index. As one block, the filter of a large file would be read again for each
/// lookup once it no longer fits into the cache.
const PARTITION_SIZE: usize = 16 << 10;
/// Largest block and partition of states with a filter in front. Their remaining lookups hardly ever find a block in the
/// cache, and would decompress 64 KiB for one entry.
const FILTERED_BLOCK_SIZE: usize = 4 << 10;
/// The smallest size at which RocksDB starts a new manifest. Each checkpoint has a copy of it, also one that only adds to a log.
const MANIFEST_SIZE: usize = 8 << 10;
/// Size at which RocksDB starts a new file for its own log. The previous one stays.
const LOG_SIZE: usize = 512 << 10;
/// The fewest background threads of RocksDB for all databases together.
const MIN_BACKGROUND_JOBS: u64 = 2;
/// The memory of the tables for which there is one such thread, up to one for each core.
const TABLE_BYTES_PER_JOB: u64 = 256 << 20;
/// Bytes that a compaction reads ahead in each of its files, of which it may have hundreds.
const COMPACTION_READ_BYTES: usize = 256 << 10;
/// The options for which the crate has no setter. A database closes without writing its buffers to files, which are deleted
/// next. It starts a new manifest once that has doubled, and records the checksum of each file there.
const FURTHER_OPTIONS: &str = "avoid_flush_during_shutdown=true;max_manifest_space_amp_pct=100;\
                               file_checksum_gen_factory=FileChecksumGenCrc32cFactory";

/// Returns the number of sorted runs at which RocksDB itself compacts a shard.
pub(super) fn shard_compaction_trigger(shard: u32) -> u32 {
    SHARD_COMPACTION_TRIGGER + shard % SHARD_TRIGGER_RANGE
}

impl SharedResources {
    /// Returns the options of a database, and of its column families without entries of the state.
    pub(super) fn database_options(&self) -> Options {
        self.options(self.settings.write_buffer_size, COMPACTION_TRIGGER, false)
    }

    /// Returns the options of a file to ingest.
    pub(super) fn file_options(&self) -> Options {
        let mut options = self.options(self.settings.write_buffer_size, COMPACTION_TRIGGER, true);
        // RocksDB writes such a file as if it were at the last level, but it replaces a flushed one.
        options.set_bottommost_compression_type(DBCompressionType::Lz4);
        options
    }

    /// Returns the options of a column family in the database of `state`.
    pub(super) fn family_options(&self, family: &str, state: &str, is_filtered: bool) -> Options {
        let whole = self.settings.write_buffer_size;
        let (buffer, trigger, siblings) = match shard_number(family, state) {
            None if family != state => return self.database_options(),
            None if is_filtered => (whole, FILTERED_COMPACTION_TRIGGER, 1),
            None => (whole, COMPACTION_TRIGGER, 1),
            Some(shard) => (
                (whole / SHARD_BUFFER_DIVISOR).max(SMALLEST_BUFFER),
                shard_compaction_trigger(shard) as i32,
                u64::from(SHARDS),
            ),
        };
        let mut options = self.options(buffer, trigger, is_filtered);

        // RocksDB allocates the filter of an empty buffer, and a whole block for the first entry. Both count towards the
        // limit of all buffers. Beyond the limit, each write starts a flush, so they must fit into this buffer's share.
        let limit = self.memory.buffers.get_buffer_size() as u64;
        let expected = buffer.min(limit / siblings / self.open_databases());
        options.set_memtable_prefix_bloom_ratio(BUFFER_FILTER * expected as f64 / buffer as f64);
        // RocksDB replaces 0 with a large default.
        options.set_arena_block_size((expected / BUFFER_BLOCKS).max(1) as usize);
        options
    }

    fn open_databases(&self) -> u64 {
        let clones = Arc::strong_count(&self.databases) - 1;
        clones.max(1) as u64
    }

    fn background_jobs(&self) -> i32 {
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
        let jobs = self.settings.table_memory / TABLE_BYTES_PER_JOB;
        jobs.min(cores).max(MIN_BACKGROUND_JOBS) as i32
    }

    fn options(&self, write_buffer: u64, compaction_trigger: i32, is_filtered: bool) -> Options {
        let mut options =
            Options::default().get_options_from_string(FURTHER_OPTIONS).unwrap_or_default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);

        options.set_write_buffer_size(write_buffer as usize);
        options.set_max_write_buffer_number(WRITE_BUFFERS);
        options.set_write_buffer_manager(&self.memory.buffers);

        // Ingestions slow down on their own. A stop would block a turn until a compaction of the whole state ends.
        let unstalled = if is_filtered { NEVER_STALLED_RUNS } else { compaction_trigger };
        options.set_level_zero_slowdown_writes_trigger(unstalled + SLOWDOWN_BEYOND);
        options.set_level_zero_stop_writes_trigger(unstalled + STOP_BEYOND);

        options.set_max_background_jobs(self.background_jobs());
        options.set_compaction_readahead_size(COMPACTION_READ_BYTES);
        // Universal compaction rewrites an entry two or three times in all, leveled compaction ten times per level.
        // The next checkpoint must upload everything that was rewritten.
        options.set_compaction_style(DBCompactionStyle::Universal);
        options.set_level_zero_file_num_compaction_trigger(compaction_trigger);
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_bottommost_compression_type(DBCompressionType::Zstd);

        // A turn that drops an iterator must not wait until obsolete files are deleted.
        options.set_avoid_unnecessary_blocking_io(true);
        options.set_max_manifest_file_size(MANIFEST_SIZE);
        options.set_memtable_whole_key_filtering(true);

        // Each checkpoint would add some kilobytes of news to RocksDB's own log.
        options.set_log_level(LogLevel::Warn);
        options.set_max_log_file_size(LOG_SIZE);
        options.set_keep_log_file_num(2);

        let mut blocks = BlockBasedOptions::default();
        let largest = if is_filtered { FILTERED_BLOCK_SIZE } else { usize::MAX };
        blocks.set_block_size(largest.min(self.settings.block_size as usize));
        blocks.set_block_cache(&self.memory.blocks);
        blocks.set_cache_index_and_filter_blocks(true);
        // Pinned blocks may exceed the cache, and most entries of a growing state are at level 0.
        blocks.set_pin_l0_filter_and_index_blocks_in_cache(!is_filtered);
        blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        blocks.set_partition_filters(true);
        blocks.set_metadata_block_size(largest.min(PARTITION_SIZE));
        blocks.set_pin_top_level_index_and_filter(true);
        blocks.set_bloom_filter(f64::from(self.settings.bloom_bits_per_key), false);
        options.set_block_based_table_factory(&blocks);

        options
    }
}
