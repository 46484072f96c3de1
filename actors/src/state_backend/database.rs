//! The RocksDB database of one state. Keys are ordered by key group. They are in one column family, or in several
//! once the state is large (see [`super::layout`]).
//!
//! Each state has its own database, so that its files contain no other state: a barrier reaches the operators of a chain at
//! different times. Databases share only memory.
//!
//! A database is not durable. Recovery reads checkpoints, so there is no write-ahead log and no sync, and the folder
//! is deleted with the database. Flushes and compactions run on RocksDB's own threads. Callers check
//! [`Database::is_stalling`] before they write, so they never wait for these threads.

use super::backend::Backend;
use super::compaction::Compactor;
use super::disk_space;
use super::layout::{RECORD, SHARDS, ShardLayout, shard_number};
use super::memory::BackendMemory;
use super::process_folder::ProcessFolder;
use crate::system::open_files::raise_file_limit;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BoundColumnFamily, ColumnFamilyDescriptor,
    DBCompactionStyle, DBCompressionType, DBWithThreadMode, MultiThreaded, Options,
};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use tidegate_engine::checkpoint::UploadedFiles;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::location::without_file_scheme;
use tidegate_engine::state::RocksDbSettings;

pub(super) type Db = DBWithThreadMode<MultiThreaded>;

/// Write buffers of one column family, including those that wait to be flushed.
const WRITE_BUFFERS: i32 = 4;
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
/// Size at which RocksDB starts a new manifest: each checkpoint contains a copy of it.
const MANIFEST_SIZE: usize = 256 << 10;
/// Background threads of RocksDB for all databases together.
const BACKGROUND_JOBS: i32 = 2;
/// Bytes that a compaction reads ahead in each of its files, of which it may have hundreds.
const COMPACTION_READ_BYTES: usize = 256 << 10;
/// Closes a database without writing its buffers to files, which are deleted next. The crate has no setter for it.
const NO_FLUSH_AT_SHUTDOWN: &str = "avoid_flush_during_shutdown=true";

/// Returns the number of sorted runs at which RocksDB itself compacts a shard.
pub(super) fn shard_compaction_trigger(shard: u32) -> u32 {
    SHARD_COMPACTION_TRIGGER + shard % SHARD_TRIGGER_RANGE
}

/// Settings and memory that databases of a process share.
pub(super) struct Common {
    pub settings: RocksDbSettings,
    pub memory: BackendMemory,
    /// Created with the first database, in `state_dir`.
    folder: Mutex<Option<ProcessFolder>>,
    /// Counts the open databases: each has a clone.
    databases: Arc<()>,
}

static IN_USE: Mutex<Vec<Weak<Common>>> = Mutex::new(Vec::new());

impl Common {
    /// Returns the memory that all jobs of this process with the same settings share as one budget.
    pub fn shared(settings: RocksDbSettings) -> Arc<Self> {
        let mut all = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|common| common.strong_count() > 0);
        let mut used = all.iter().filter_map(Weak::upgrade);
        if let Some(common) = used.find(|common| common.settings == settings) {
            return common;
        }
        let common = Arc::new(Common::new(settings));
        all.push(Arc::downgrade(&common));
        common
    }

    fn new(settings: RocksDbSettings) -> Self {
        Common {
            memory: BackendMemory::new(&settings),
            settings,
            folder: Mutex::default(),
            databases: Arc::default(),
        }
    }

    /// Returns the folder of this process. The first call creates it.
    pub(super) fn folder(&self) -> Result<PathBuf> {
        let mut folder = self.folder.lock().unwrap_or_else(PoisonError::into_inner);
        if folder.is_none() {
            raise_file_limit();
            let state_dir = &without_file_scheme(&self.settings.state_dir);
            let created = ProcessFolder::create(state_dir);
            *folder = Some(created.map_err(|e| failed("create the folder", state_dir, e))?);
        }
        let path = folder.as_ref().map(|folder| folder.path().to_owned());
        path.ok_or_else(|| Error::internal("state without a folder"))
    }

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
    fn family_options(&self, family: &str, state: &str, is_filtered: bool) -> Options {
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

    fn options(&self, write_buffer: u64, compaction_trigger: i32, is_filtered: bool) -> Options {
        let defaults = Options::default().get_options_from_string(NO_FLUSH_AT_SHUTDOWN);
        let mut options = defaults.unwrap_or_default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        options.set_write_buffer_size(write_buffer as usize);
        options.set_max_write_buffer_number(WRITE_BUFFERS);
        options.set_write_buffer_manager(&self.memory.buffers);
        // Ingestions slow down on their own. A stop would block a turn until a compaction of the whole state ends.
        let unstalled = if is_filtered { NEVER_STALLED_RUNS } else { compaction_trigger };
        options.set_level_zero_slowdown_writes_trigger(unstalled + SLOWDOWN_BEYOND);
        options.set_level_zero_stop_writes_trigger(unstalled + STOP_BEYOND);
        options.set_max_background_jobs(BACKGROUND_JOBS);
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
        options.set_keep_log_file_num(1);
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

/// An open database. Deletes its folder when dropped.
pub struct Database {
    pub(super) db: Db,
    path: PathBuf,
    pub(super) options: Options,
    /// Name of the state, and of the column family of an undivided state.
    state: String,
    families: Mutex<BTreeSet<String>>,
    /// `true` if a state log or a queue is in front of the database.
    is_filtered: AtomicBool,
    /// Compacts shards after checkpoints.
    pub(super) compactor: Compactor,
    /// Files that are part of a complete checkpoint.
    pub(super) uploaded_files: UploadedFiles,
    /// Size of the state log in front of the database, and the number of keys that only the log has.
    pub(super) log_bytes: AtomicU64,
    pub(super) log_keys: AtomicU64,
    /// Number of the ingested file that fails, counted from now; 0 for none.
    #[cfg(test)]
    pub(super) failing_file: AtomicU64,
    /// Keeps the parent folder.
    pub(super) backend: Arc<Backend>,
    /// Counts this database in [`Common`].
    _open: Arc<()>,
}

pub(super) fn failed(action: &str, path: &Path, error: impl std::fmt::Display) -> Error {
    let (path, error) = (path.display(), error.to_string());
    let advice = if error.contains("No space left on device") {
        "; make room on that disk, or name a folder on another one with --state-dir"
    } else {
        ""
    };
    Error::internal(format_args!("state in {path}: can't {action}: {error}{advice}"))
}

impl Database {
    /// Opens the database of a state. `path` is a folder that is empty or holds imported files.
    pub(super) fn open(
        backend: Arc<Backend>,
        path: PathBuf,
        state: &str,
        is_filtered: bool,
    ) -> Result<Arc<Self>> {
        fs::create_dir_all(&path).map_err(|error| failed("create the folder", &path, error))?;
        let common = &backend.common;
        let open = common.databases.clone();
        let mut options = common.database_options();
        if common.settings.statistics {
            options.enable_statistics();
        }
        let configured = common.settings.column_families.iter().cloned();
        let mut families: BTreeSet<String> = configured.collect();
        // RocksDB opens a database only if all its column families are named.
        if path.join("CURRENT").exists() {
            let existing = Db::list_cf(&options, &path);
            families.extend(existing.map_err(|error| failed("read the families", &path, error))?);
        }
        families.extend([RECORD.0.to_owned(), state.to_owned()]);
        let options_of = |name: &str| common.family_options(name, state, is_filtered);
        let descriptors = families.iter();
        let descriptors = descriptors.map(|n| ColumnFamilyDescriptor::new(n, options_of(n)));
        let db = Db::open_cf_descriptors(&options, &path, descriptors);
        let db = db.map_err(|error| failed("open the database", &path, error))?;
        let database = Arc::new(Database {
            db,
            path,
            options,
            state: state.to_owned(),
            families: Mutex::new(families),
            is_filtered: AtomicBool::new(is_filtered),
            compactor: Compactor::default(),
            uploaded_files: UploadedFiles::default(),
            log_bytes: AtomicU64::new(0),
            log_keys: AtomicU64::new(0),
            #[cfg(test)]
            failing_file: AtomicU64::new(0),
            backend: backend.clone(),
            _open: open,
        });
        backend.opened(&database);
        Ok(database)
    }

    /// Returns the database's folder.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the free bytes on the disk of the database.
    pub(super) fn free_disk_bytes(&self) -> Result<u64> {
        let state_dir = ProcessFolder::state_dir_of(&self.path);
        disk_space::free_bytes(state_dir)
            .map_err(|error| failed("measure the disk", &self.path, error))
    }

    /// Returns the name of the state.
    pub(super) fn state(&self) -> &str {
        &self.state
    }

    /// Returns `true` if a state log or a queue is in front of the database.
    pub(super) fn is_filtered(&self) -> bool {
        self.is_filtered.load(Relaxed)
    }

    /// Prepares an empty database for a state log or a queue in front of it.
    pub(super) fn set_filtered(&self) -> Result {
        self.is_filtered.store(true, Relaxed);
        // The first write creates the column family again, with other options.
        self.drop_family(&self.state)
    }

    /// Returns the stored shard layout of a state with `groups` key groups.
    pub(super) fn layout(&self, groups: u32) -> Result<ShardLayout> {
        let layout = ShardLayout::new(&self.state, groups);
        read_layout(&self.db, layout).map_err(|error| failed("read", &self.path, error))
    }

    /// Returns a column family if it exists.
    pub(super) fn family_to_read(&self, name: &str) -> Option<Arc<BoundColumnFamily<'_>>> {
        self.db.cf_handle(name)
    }

    /// Returns a column family, and creates it if necessary.
    pub(super) fn family_to_write(&self, name: &str) -> Result<Arc<BoundColumnFamily<'_>>> {
        if let Some(family) = self.db.cf_handle(name) {
            return Ok(family);
        }
        // A background job may need the same column family at the same time.
        let mut families = self.families();
        if !families.contains(name) {
            let common = &self.backend.common;
            let options = common.family_options(name, &self.state, self.is_filtered());
            let created = self.db.create_cf(name, &options);
            created.map_err(|error| failed("create a family", &self.path, error))?;
            families.insert(name.to_owned());
        }
        let family = self.db.cf_handle(name);
        family.ok_or_else(|| failed("find", &self.path, name))
    }

    /// Drops a column family with all its entries.
    pub(super) fn drop_family(&self, name: &str) -> Result {
        self.families().remove(name);
        let dropped = self.db.drop_cf(name);
        dropped.map_err(|error| failed("drop a family", &self.path, error))
    }

    fn families(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.families.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a numeric property of a column family, or 0 if it is unknown.
    pub(super) fn property_of(&self, family: &str, name: &str) -> u64 {
        let family = self.db.cf_handle(family);
        let value = family.map(|family| self.db.property_int_value_cf(&family, name));
        value.and_then(|value| value.ok().flatten()).unwrap_or(0)
    }

    /// Returns the largest value of a property among all column families.
    fn largest_property(&self, name: &str) -> u64 {
        let families = self.families();
        let values = families.iter().map(|family| self.property_of(family, name));
        values.max().unwrap_or(0)
    }

    /// Returns the sum of a property over all column families.
    pub fn property(&self, name: &str) -> u64 {
        let families = self.families();
        let values = families.iter().map(|family| self.property_of(family, name));
        values.sum()
    }

    /// Returns the highest number of level-0 files in a column family. Each of them is a sorted run.
    pub(super) fn level_zero_files(&self) -> u64 {
        self.largest_property("rocksdb.num-files-at-level0")
    }

    /// Returns `true` if RocksDB slows down or stops writes, or is about to.
    pub(super) fn is_stalling(&self) -> bool {
        // These two properties have the same value for all column families.
        self.property_of(RECORD.0, "rocksdb.is-write-stopped") > 0
            || self.property_of(RECORD.0, "rocksdb.actual-delayed-write-rate") > 0
            // RocksDB slows writes down once all write buffers of a family but one are full.
            || self.largest_property("rocksdb.num-immutable-mem-table") + 2 > WRITE_BUFFERS as u64
    }
}

/// Returns the stored shard layout, or `undivided` if none is stored.
pub(super) fn read_layout(db: &Db, undivided: ShardLayout) -> Result<ShardLayout, String> {
    let Some(family) = db.cf_handle(RECORD.0) else {
        return Ok(undivided);
    };
    match db.get_cf(&family, RECORD.1).map_err(String::from)? {
        None => Ok(undivided),
        Some(record) => {
            let recorded = undivided.recorded(&record);
            recorded.ok_or_else(|| "its stored shard layout is damaged".to_owned())
        }
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        self.db.cancel_all_background_work(false);
        // If this fails, the folder is deleted as an orphan later.
        drop(fs::remove_dir_all(&self.path));
    }
}
