//! The entries of one state in RocksDB: reads and writes find the column family of each key.
//!
//! The subtask and its background jobs share this. While entries move to shards, only one of them may write at a time.

pub(crate) mod growth;

use super::batch::Batch;
use super::database::Database;
use super::error::failed;
use super::layout::{BEHIND_ALL, ShardLayout, first_key, group_of};
use growth::Growth;
use parking_lot::{RwLock, RwLockReadGuard};
use rocksdb::{ErrorKind, ReadOptions, WriteOptions};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use tidegate_engine::checkpoint::backing_store::{WriteBatch, WriteOp};
use tidegate_engine::error::Result;

/// Size at which a state is divided into shards, in write buffers.
const DIVIDED_AT_BUFFERS: u64 = 16;
/// Checks of a state's size for each write buffer that is filled.
const SIZE_CHECKS_PER_BUFFER: u64 = 4;
/// Bytes that move to shards for each byte written, while a state is being divided.
const MOVED_PER_WRITTEN: usize = 2;
/// Bytes that move to shards with one write batch.
const MOVE_BATCH_BYTES: usize = 1 << 20;

/// Returns the options of all writes. Recovery reads checkpoints, so they need no write-ahead log.
pub(super) fn write_options() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

/// A database with its shard layout.
pub(super) struct Shards {
    pub database: Arc<Database>,
    pub growth: Growth,
    /// Readers hold the lock, so that no column family is dropped before they have its handle.
    layout: RwLock<ShardLayout>,
    /// Bounds for the first and the last key group with entries.
    groups: [AtomicU32; 2],
    /// Bytes written since the last check of the state's size.
    unchecked: AtomicU64,
    write: WriteOptions,
    read: ReadOptions,
}

impl Shards {
    /// Wraps a database that has no entries outside `groups`.
    pub fn new(database: Arc<Database>, layout: ShardLayout, groups: Range<u32>) -> Arc<Self> {
        Arc::new(Shards {
            database,
            growth: Growth::default(),
            layout: RwLock::new(layout),
            groups: [groups.start, groups.end.saturating_sub(1)].map(AtomicU32::new),
            unchecked: AtomicU64::new(0),
            write: write_options(),
            read: ReadOptions::default(),
        })
    }

    pub fn layout(&self) -> RwLockReadGuard<'_, ShardLayout> {
        self.layout.read()
    }

    fn set_layout(&self, layout: ShardLayout) {
        *self.layout.write() = layout;
    }

    /// Returns bounds for the first and the last key group with entries.
    pub fn groups(&self) -> (u32, u32) {
        (self.groups[0].load(Relaxed), self.groups[1].load(Relaxed))
    }

    /// Estimates the number of entries.
    pub fn estimate(&self) -> u64 {
        self.database.property("rocksdb.estimate-num-keys")
    }

    /// Replaces the content of `into` with the value of `key`. Returns `false` if the key has no value.
    pub fn get(&self, key: &[u8], into: &mut Vec<u8>) -> Result<bool> {
        let database = &self.database;
        let layout = self.layout();
        into.clear();
        let Some(family) = database.family_to_read(layout.family_of(key)) else {
            return Ok(false);
        };

        self.growth.count_read();
        let found = database
            .db
            .get_pinned_cf_opt(&family, key, &self.read)
            .map_err(|error| failed("read", database.path(), error))?;
        into.extend_from_slice(found.as_deref().unwrap_or_default());
        Ok(found.is_some())
    }

    /// Writes changes into RocksDB's write buffers.
    pub fn write(&self, changes: &WriteBatch) -> Result {
        let layout = self.layout();
        let mut batch = Batch::new(&self.database);

        // RocksDB inserts a key faster if it is close to the previous one. The stable sort keeps the order of changes
        // to one key. A range deletion depends on the order of all changes, so such a batch stays unsorted.
        let mut changes: Vec<_> = changes.iter().collect();
        let is_range = |change: &WriteOp<'_>| matches!(change, WriteOp::DeleteRange(..));
        if !changes.iter().any(is_range) {
            changes.sort_by_key(|change| match change {
                WriteOp::Put(key, _) | WriteOp::Delete(key) | WriteOp::DeleteRange(key, _) => *key,
            });
        }

        let (mut first, mut last) = self.groups();
        for change in changes {
            match change {
                WriteOp::Put(key, value) => {
                    first = first.min(group_of(key));
                    last = last.max(group_of(key));
                    batch.put(layout.family_of(key), key, value)?;
                }
                WriteOp::Delete(key) => batch.delete(layout.family_of(key), key)?,
                WriteOp::DeleteRange(from, to) => batch.delete_range(&layout, from, to),
            }
        }

        self.groups[0].store(first, Relaxed);
        self.groups[1].store(last, Relaxed);
        batch.write(&self.write)
    }

    /// Visits up to `budget` entries of a range in order. Returns `true` when no more entries are left.
    pub fn walk(
        &self,
        from: &[u8],
        until: &[u8],
        budget: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Result,
    ) -> Result<bool> {
        let mut left = budget;
        self.visit_range(from, until, 0, &mut |key, value| {
            let Some(fewer) = left.checked_sub(1) else {
                return Ok(ControlFlow::Break(()));
            };
            left = fewer;
            visit(key, value).map(ControlFlow::Continue)
        })
    }

    /// Visits the entries of a range in order, until `visit` breaks. It also stops after `max_skipped` deleted entries
    /// in a row, unless that is 0. Returns `true` if it has reached the end.
    pub fn visit_range(
        &self,
        from: &[u8],
        until: &[u8],
        max_skipped: u64,
        visit: &mut impl FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>>,
    ) -> Result<bool> {
        let database = &self.database;
        let layout = self.layout();

        for piece in layout.family_ranges(from, until) {
            let Some(family) = database.family_to_read(piece.family) else {
                continue;
            };

            self.growth.count_read();
            let mut range = piece.range();
            range.set_max_skippable_internal_keys(max_skipped);
            let mut entries = database.db.raw_iterator_cf_opt(&family, range);
            entries.seek_to_first();
            while let Some((key, value)) = entries.item() {
                if visit(key, value)?.is_break() {
                    return Ok(false);
                }
                entries.next();
            }

            match entries.status() {
                Err(error) if max_skipped > 0 && error.kind() == ErrorKind::Incomplete => {
                    return Ok(false);
                }
                status => status.map_err(|error| failed("read", database.path(), error))?,
            }
        }
        Ok(true)
    }

    /// Starts to divide the state if it is large. Called before `bytes` bytes are written.
    pub fn divide_if_large(&self, bytes: usize) {
        let unchecked = self.unchecked.fetch_add(bytes as u64, Relaxed) + bytes as u64;
        let buffer = self.database.backend.resources.settings.write_buffer_size;
        if unchecked < buffer / SIZE_CHECKS_PER_BUFFER || self.layout().is_divided() {
            return;
        }

        self.unchecked.store(0, Relaxed);
        let mut layout = self.layout().clone();
        let size = self.database.property_of(&layout.whole, "rocksdb.live-sst-files-size");
        if size >= DIVIDED_AT_BUFFERS.saturating_mul(buffer) {
            // Each shard begins with the size of a write buffer.
            layout.divide(size / buffer, self.occupied_groups(&layout.whole));
            self.set_layout(layout);
        }
    }

    /// Returns the number of key groups from the first to the last one in the files of a column family.
    fn occupied_groups(&self, family: &str) -> u32 {
        let mut files = self.database.db.live_files().unwrap_or_default();
        files.retain(|file| file.column_family_name == family);

        let (lowest, highest) = self.groups();
        let first = files.iter().filter_map(|file| file.start_key.as_deref().map(group_of)).min();
        let last = files.iter().filter_map(|file| file.end_key.as_deref().map(group_of)).max();
        let last = last.unwrap_or(highest).min(highest);
        last.saturating_sub(first.unwrap_or(lowest).max(lowest)) + 1
    }

    /// Moves more entries to the shards if the state is being divided. Called before `written` bytes are written.
    pub fn move_entries(&self, written: usize) -> Result {
        let mut left = MOVED_PER_WRITTEN * written;
        while left > 0 && self.layout().moving().is_some() {
            let bytes = left.min(MOVE_BATCH_BYTES);
            self.move_batch(bytes)?;
            left -= bytes;
        }
        Ok(())
    }

    /// Moves about `bytes` bytes of entries to the shards.
    fn move_batch(&self, bytes: usize) -> Result {
        let database = &self.database;
        let layout = self.layout().clone();
        let Some(from) = layout.moving() else {
            return Ok(());
        };

        let mut batch = Batch::new(database);
        let mut next_key = BEHIND_ALL.to_vec();
        if let Some(whole) = database.family_to_read(&layout.whole) {
            let mut entries = database.db.raw_iterator_cf(&whole);
            entries.seek(from);
            while let Some((key, value)) = entries.item() {
                if batch.bytes() >= bytes {
                    next_key = key.to_vec();
                    break;
                }
                // The original may stay: reads below the mark use the shards, and its family is dropped later.
                batch.put(layout.shard_of(key), key, value)?;
                entries.next();
            }
            entries.status().map_err(|error| failed("read", database.path(), error))?;
        }

        // In the same batch as the entries: a checkpoint must never see one without the other.
        let mut moved = layout.clone();
        moved.moved_to(&next_key);
        batch.put_layout(&moved)?;
        batch.write(&self.write)?;

        let is_complete = moved.moving().is_none();
        self.set_layout(moved);
        if is_complete {
            database.drop_family(&layout.whole)?;
        }
        Ok(())
    }
}

/// Takes a snapshot and calls `begun`. Then visits its entries of these key groups in order, as long as `visit` returns `true`.
pub(super) fn visit_snapshot(
    shards: &Shards,
    groups: Range<u32>,
    begun: impl FnOnce(),
    visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
) -> Result {
    let database = &shards.database;
    let locked = shards.layout();
    let layout = locked.clone();
    // An open handle keeps a column family readable, even if it is dropped during the scan.
    let families: Vec<_> = layout
        .family_ranges(&first_key(groups.start), &first_key(groups.end))
        .into_iter()
        .filter_map(|piece| Some((database.family_to_read(piece.family)?, piece)))
        .collect();
    let snapshot = database.db.snapshot();
    drop(locked);
    begun();

    for (family, piece) in families {
        let mut range = piece.range();
        // Each block is read once, and would only replace blocks that lookups need.
        range.fill_cache(false);
        let mut entries = snapshot.raw_iterator_cf_opt(&family, range);
        entries.seek_to_first();
        while let Some((key, value)) = entries.item() {
            if !visit(key, value) {
                return Ok(());
            }
            entries.next();
        }
        entries.status().map_err(|error| failed("read", database.path(), error))?;
    }
    Ok(())
}
