//! Access to the backing store of one or more tables, with a write batch and the progress of a snapshot.
//!
//! A snapshot first writes back all changes from before its barrier. Newer changes wait until then. If they would change
//! the exported files, they also wait until these are complete. Newer deletions wait in a separate write batch.

use super::slots::{KeyLayout, split_group};
use crate::checkpoint::backing_store::{BackingStore, Export, MemoryReservation, Scan, WriteBatch};
use crate::checkpoint::codec::{decode, encode_into};
use crate::checkpoint::log::{ExportSchedule, StoreLog, import_with_log, scan_with_log};
use crate::checkpoint::stream::{ENTRIES, EntryStream};
use crate::checkpoint::{IncrementalSnapshot, Key, KeyedSection, RestoredFiles, StateValue};
use crate::error::Result;
use std::time::Instant;

/// Bytes beyond the limit from which eviction waits for an export or a busy store. A smaller limit replaces it.
const MAX_EXCESS_BYTES: u64 = 16 << 20;
/// Eighths of the memory limit at which eviction starts, so that it starts before the limit is reached.
const EVICTION_EIGHTHS: u64 = 7;
/// Write batches above this size in bytes are written even if memory is not short.
const WRITE_BATCH_BYTES: usize = 64 << 10;

/// Takes a step of a snapshot, or all steps if `budget` has no limit. Returns `true` once the snapshot is complete.
pub(crate) fn take_steps(budget: usize, mut step: impl FnMut() -> Result<bool>) -> Result<bool> {
    while !step()? {
        // A caller without a limit wants the complete snapshot now.
        if budget != usize::MAX {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The progress of a snapshot.
enum Snapshot {
    None,
    /// Changes from before the barrier are being written back.
    Flush,
    /// Entries are being copied from a view of the store.
    Copy(Box<dyn Scan>),
    /// The store is writing files for the checkpoint.
    Export(Box<dyn Export>),
    /// The files are complete.
    Exported(Box<IncrementalSnapshot>),
}

/// Converts entries of the store into entries of a checkpoint.
pub(crate) trait Transform: Send {
    /// Adds an entry to the section.
    fn put(&mut self, into: &mut KeyedSection, key: &[u8], value: &[u8]) -> Result;

    /// Returns the encoded key in what follows the key group of a stored one; `None` if the entry has none.
    fn key_in<'k>(&self, stored: &'k [u8]) -> Option<&'k [u8]> {
        Some(stored)
    }

    /// Adds entries that [`Transform::put`] has kept back.
    fn end(&mut self, _into: &mut KeyedSection) -> Result {
        Ok(())
    }
}

/// Streams all entries of a scan into a checkpoint.
pub(crate) struct ScanStream {
    pub scan: Box<dyn Scan>,
    pub transform: Box<dyn Transform>,
}

impl EntryStream for ScanStream {
    fn next(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        // Otherwise `next` returns immediately while no entries are ready, and the caller would spin.
        self.scan.wait()?;

        let ended =
            self.scan.next(budget, &mut |key, value| self.transform.put(into, key, value))?;

        // The next call may fill another section, so nothing may be kept back for it.
        self.transform.end(into)?;
        Ok(ended)
    }

    fn next_keys(&mut self, visit: &mut dyn FnMut(u32, &[u8]) -> Result) -> Result<bool> {
        self.scan.wait()?;
        self.scan.next(ENTRIES, &mut |stored, _| {
            let (group, rest) = split_group(stored);
            self.transform.key_in(rest).map_or(Ok(()), |key| visit(group, key))
        })
    }
}

/// The backing store of one or more tables; see the module.
pub(crate) struct WriteBackStore {
    backing: Box<dyn BackingStore>,
    pub reservation: MemoryReservation,
    pub max_parallelism: u32,
    /// The number of barriers so far, plus 1. Slots use 0 for "clean".
    pub epoch: u32,
    snapshot: Snapshot,
    /// The writes since the latest export, if checkpoints are too frequent to export each time.
    log: Option<StoreLog>,
    /// The next write batch.
    pub changes: WriteBatch,
    /// Deletions that must wait until the snapshot allows them.
    later: WriteBatch,
    key_bytes: Vec<u8>,
    value_bytes: Vec<u8>,
}

/// The result of a check of the memory limit.
pub(crate) enum EvictionNeed {
    /// Memory is not short.
    Enough,
    /// Memory is short, but the store would delay writes now.
    Stalled,
    /// Memory is short by this number of bytes.
    Over(u64),
}

impl WriteBackStore {
    pub fn new(
        backing: Box<dyn BackingStore>,
        claim: MemoryReservation,
        max_parallelism: u32,
    ) -> Self {
        WriteBackStore {
            backing,
            reservation: claim,
            max_parallelism,
            epoch: 1,
            snapshot: Snapshot::None,
            log: None,
            changes: WriteBatch::default(),
            later: WriteBatch::default(),
            key_bytes: Vec::new(),
            value_bytes: Vec::new(),
        }
    }

    /// Reads the value of `key` from a table with this layout. Returns it with its encoded length.
    pub fn get<K: Key, V: StateValue>(
        &mut self,
        layout: KeyLayout,
        key: &K,
    ) -> Result<Option<(V, usize)>> {
        self.key_bytes.clear();
        layout.encode_key(key, self.max_parallelism, &mut self.key_bytes)?;
        if !self.backing.get(&self.key_bytes, &mut self.value_bytes)? {
            return Ok(None);
        }

        Ok(Some((decode(&self.value_bytes)?, self.value_bytes.len())))
    }

    /// Reads the value of an encoded key.
    pub fn get_encoded(&mut self, key: &[u8]) -> Result<Option<&[u8]>> {
        let found = self.backing.get(key, &mut self.value_bytes)?;
        Ok(found.then_some(&self.value_bytes))
    }

    /// Adds a value to the write batch, or a deletion if `value` is `None`. Returns the value's encoded length.
    pub fn write_back<K: Key, V: StateValue>(
        &mut self,
        layout: KeyLayout,
        key: &K,
        value: Option<&V>,
    ) -> Result<Option<usize>> {
        let groups = self.max_parallelism;
        let Some(value) = value else {
            self.changes.delete(|bytes| layout.encode_key(key, groups, bytes))?;
            return Ok(None);
        };

        let mut length = None;
        self.changes.put(|bytes| {
            layout.encode_key(key, groups, bytes)?;
            let key_end = bytes.len();
            encode_into(value, bytes)?;
            length = Some(bytes.len() - key_end);
            Ok(key_end)
        })?;
        Ok(length)
    }

    /// Returns `true` while a snapshot is in progress.
    pub fn is_frozen(&self) -> bool {
        !matches!(self.snapshot, Snapshot::None)
    }

    /// Returns `true` while changes from before a barrier are being written back.
    pub fn is_flushing(&self) -> bool {
        matches!(self.snapshot, Snapshot::Flush)
    }

    /// Returns `true` while changes since the barrier must not be written.
    pub fn must_delay_writes(&self) -> bool {
        match &self.snapshot {
            Snapshot::Flush => true,
            Snapshot::Export(export) => !export.allows_writes(),
            _ => false,
        }
    }

    /// Returns the write batch for deletions since the last barrier.
    pub fn newest(&mut self) -> &mut WriteBatch {
        if self.must_delay_writes() { &mut self.later } else { &mut self.changes }
    }

    /// Writes the write batch.
    pub fn write_changes(&mut self) -> Result {
        if !self.changes.is_empty() {
            self.backing.write(&self.changes)?;
            if let Some(log) = &mut self.log
                && !log.record(&self.changes)?
            {
                self.log = None;
            }
            self.changes.clear();
        }
        Ok(())
    }

    /// Returns `true` if there are changes that are not written yet.
    pub fn has_changes(&self) -> bool {
        !(self.changes.is_empty() && self.later.is_empty())
    }

    /// Writes a large write batch, unless a snapshot forbids it or the store is busy.
    pub fn write_gathered(&mut self) -> Result {
        if self.changes.bytes() > WRITE_BATCH_BYTES && self.can_write() {
            self.write_changes()?;
        }
        Ok(())
    }

    /// Returns `true` if no snapshot forbids writes, and the store takes them immediately.
    pub fn can_write(&mut self) -> bool {
        !self.must_delay_writes() && self.backing.has_room()
    }

    /// Allows delayed deletions to be written. They go before all later changes.
    fn release(&mut self) {
        self.changes.append(&mut self.later);
    }

    /// Compares the used memory with the limit. Waits for an export if memory is far too short. Runs between turns.
    pub fn check_memory(&mut self) -> Result<EvictionNeed> {
        self.backing.maintain()?;

        let memory = self.reservation.memory();
        let over = memory.used().saturating_sub(memory.limit() / 8 * EVICTION_EIGHTHS);
        if over == 0 {
            return Ok(EvictionNeed::Enough);
        }

        // This far above the limit, eviction continues even if an export or a busy store makes it wait.
        if memory.used().saturating_sub(memory.limit()) >= memory.limit().min(MAX_EXCESS_BYTES) {
            if self.must_delay_writes() {
                self.end_export()?;
            }
        } else if !self.backing.has_room() {
            return Ok(EvictionNeed::Stalled);
        }
        Ok(EvictionNeed::Over(over))
    }

    /// Waits until an export is complete, if there is one.
    pub fn end_export(&mut self) -> Result {
        if let Snapshot::Export(export) = &mut self.snapshot
            && let Some(files) = export.poll(true)?
        {
            self.snapshot = Snapshot::Exported(Box::new(files));
            self.release();
        }
        Ok(())
    }

    /// Starts a snapshot. Changes from now on belong to the next epoch.
    pub fn start_snapshot(&mut self) {
        // At short intervals, the numbers run out within years.
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        self.snapshot = Snapshot::Flush;
    }

    /// Aborts the snapshot. Entries that were already written for it do no harm, since newer changes replace them.
    pub fn abort_snapshot(&mut self) {
        // In all other phases, no deletions are waiting.
        if self.must_delay_writes() {
            self.release();
        }
        self.snapshot = Snapshot::None;
    }

    /// Continues a snapshot whose changes from before the barrier are all in the write batch. Returns `true` if nothing
    /// is left to do, because the section has a log, or reads the entries as a stream through `transform`.
    pub fn finish_flush(
        &mut self,
        into: &mut KeyedSection,
        transform: impl FnOnce() -> Box<dyn Transform>,
    ) -> Result<bool> {
        self.write_changes()?;

        if into.shares_files()
            && let Some(files) = self.continue_log(into.export_schedule)?
        {
            into.put_files(files);
            self.snapshot = Snapshot::None;
            self.release();
            return Ok(true);
        }

        let export = if into.shares_files() { self.backing.export()? } else { None };
        if let Some(export) = export {
            if export.allows_writes() {
                self.release();
            }
            self.log = into.export_schedule.map(|next| StoreLog::begin(next, self.max_parallelism));
            self.snapshot = Snapshot::Export(export);
            return Ok(false);
        }

        let scan = self.backing.scan()?;
        let streams = into.streams();
        if streams {
            into.put_stream(Box::new(ScanStream { scan, transform: transform() }));
            self.snapshot = Snapshot::None;
        } else {
            self.snapshot = Snapshot::Copy(scan);
        }

        // The scan doesn't see later writes, so delayed deletions may go to the store now.
        self.release();
        Ok(streams)
    }

    /// Returns the state as an earlier export and the writes since then; `None` if the log has ended.
    fn continue_log(
        &mut self,
        schedule: Option<ExportSchedule>,
    ) -> Result<Option<IncrementalSnapshot>> {
        let Some((mut log, schedule)) = self.log.take().zip(schedule) else {
            return Ok(None);
        };
        let Some(mut files) = log.snapshot(schedule)? else {
            return Ok(None);
        };

        if log.needs_successor() {
            let Some(export) = self.backing.export_beside_writes()? else {
                return Ok(None);
            };
            log.begin_successor(export);
        }

        files.index.entries = self.backing.estimate();
        self.log = Some(log);
        Ok(Some(files))
    }

    /// Continues a snapshot after its flush, by about `budget` entries. They go through `transform`. Returns `true`
    /// once the snapshot is complete.
    pub fn write_snapshot(
        &mut self,
        into: &mut KeyedSection,
        budget: usize,
        transform: &mut dyn Transform,
    ) -> Result<bool> {
        match &mut self.snapshot {
            Snapshot::None | Snapshot::Flush => return Ok(false),
            // A caller without a limit wants the complete snapshot now.
            Snapshot::Export(_) if budget == usize::MAX => self.end_export()?,
            Snapshot::Export(export) => match export.poll(false)? {
                Some(files) => {
                    self.snapshot = Snapshot::Exported(Box::new(files));
                    self.release();
                }
                // Only the export's thread can make progress now, so the subtask stops asking in this turn.
                None => into.wait(true),
            },
            Snapshot::Exported(files) => {
                if let Some(log) = &mut self.log {
                    log.set_first_export(files);
                }
                into.put_files(std::mem::take(&mut **files));
                self.snapshot = Snapshot::None;
                return Ok(true);
            }
            Snapshot::Copy(scan) => {
                let ended = scan.next(budget, &mut |key, value| transform.put(into, key, value))?;
                transform.end(into)?;
                if ended {
                    self.snapshot = Snapshot::None;
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Starts a scan of all entries as they are now.
    pub fn scan(&mut self) -> Result<Box<dyn Scan>> {
        self.backing.scan()
    }

    /// Estimates the number of entries.
    pub fn estimate(&mut self) -> u64 {
        self.backing.estimate()
    }

    /// Visits the entries in a range of keys; see [`BackingStore::walk`].
    pub fn walk(
        &mut self,
        from: &[u8],
        until: &[u8],
        budget: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Result,
    ) -> Result<bool> {
        self.backing.walk(from, until, budget, visit)
    }

    /// Takes one step of a pass over all entries; see [`BackingStore::sweep`].
    pub fn sweep(
        &mut self,
        cursor: &[u8],
        budget: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Result,
    ) -> Result<Option<Vec<u8>>> {
        self.backing.sweep(cursor, budget, visit)
    }

    /// Streams the entries in a checkpoint's files through `transform`.
    pub fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
        transform: Box<dyn Transform>,
    ) -> Result<Box<dyn EntryStream>> {
        let scan = scan_with_log(&mut *self.backing, files, image)?;
        Ok(Box::new(ScanStream { scan, transform }))
    }

    /// Restores the entries from a checkpoint's files.
    pub fn import(&mut self, files: &RestoredFiles<'_>) -> Result {
        import_with_log(&mut *self.backing, files)
    }

    /// Prepares the store for reads of imported entries; see [`BackingStore::warm_up`].
    pub fn warm_up(&mut self, deadline: Instant) -> Result {
        self.backing.warm_up(deadline)
    }

    /// Makes the next export upload all its files.
    pub fn forget_uploads(&mut self) {
        // An upload in the background would now send all files, too.
        self.log = None;
        self.backing.forget_uploads();
    }
}
