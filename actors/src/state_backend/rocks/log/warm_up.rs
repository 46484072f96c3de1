//! Copies the entries of a restored state into the log, so that their keys are no longer cold.
//!
//! A thread reads a snapshot of RocksDB, and the subtask appends the entries whose keys aren't in the index. These are
//! current as long as no entry leaves the log, so cleaning waits meanwhile. A state that doesn't fit is copied in part.

use super::StateLog;
use super::entry::{Entry, Stored};
use crate::state_backend::rocks::jobs::Jobs;
use crate::state_backend::rocks::key_filter::{KeyFilter, hash_of};
use crate::state_backend::rocks::layout::PREFETCH_KEYS;
use crate::state_backend::rocks::scan::ThreadScan;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tidegate_engine::checkpoint::backing_store::{WriteBatch, WriteOp};
use tidegate_engine::error::Result;

/// Entries for each lookup in RocksDB at which the warm-up starts. A lookup costs as much as copying about 30 entries,
/// so a job that hardly reads its old keys never pays for a copy.
const ENTRIES_PER_LOOKUP: u64 = 128;
/// Lookups that even the smallest state needs before its warm-up starts.
const MIN_LOOKUPS: u64 = if cfg!(test) { 100 } else { 4096 };
/// Entries that are copied for each read. The job keeps a third of the time, and a load doesn't wait for the copy.
const ENTRIES_PER_READ: i64 = 64;
/// Chunks of the scan that one turn copies at most.
const CHUNKS_PER_TURN: usize = 16;

/// The progress of a warm-up.
pub(super) enum WarmUp {
    /// It starts after this number of lookups that find a cold key.
    Due(u64),
    Running {
        scan: ThreadScan,
        /// The end of the log at which the copy stops, so that it takes at most half of the free disk.
        max_end: u64,
        /// The entries that reads have paid for, less those that were copied.
        credit: i64,
    },
    /// It has ended, or the state was not restored.
    Ended,
}

impl WarmUp {
    /// Returns the progress after a restore of about this number of entries.
    pub fn after_restore(entries: u64) -> Self {
        WarmUp::Due(MIN_LOOKUPS.max(entries / ENTRIES_PER_LOOKUP))
    }

    pub fn count_lookup(&mut self) {
        if let WarmUp::Due(lookups) = self {
            *lookups = lookups.saturating_sub(1);
        }
    }

    pub fn count_read(&mut self) {
        if let WarmUp::Running { credit, .. } = self {
            *credit += ENTRIES_PER_READ;
        }
    }

    pub fn is_running(&self) -> bool {
        matches!(self, WarmUp::Running { .. })
    }
}

impl StateLog {
    /// Copies entries until all are in the log, or until `deadline`. Later turns copy the rest.
    pub fn warm_up(&mut self, jobs: &mut Jobs, deadline: Instant) -> Result {
        if matches!(self.warm_up, WarmUp::Due(_)) {
            self.start_warm_up()?;
        }
        while self.warm_up.is_running() && Instant::now() < deadline {
            self.copy_chunk(jobs, true)?;
        }

        // The first checkpoint shouldn't have to ingest the changes that were loaded.
        if self.sealed < self.file.end() {
            self.start_ingestion(jobs)?;
        }
        self.maintain(jobs)
    }

    /// Starts the warm-up if it is due, and copies the entries that its thread has read.
    pub(super) fn continue_warm_up(&mut self, jobs: &mut Jobs) -> Result {
        if matches!(self.warm_up, WarmUp::Due(0)) {
            self.start_warm_up()?;
        }

        for _ in 0..CHUNKS_PER_TURN {
            let WarmUp::Running { credit, .. } = self.warm_up else {
                break;
            };
            // Cleaning waits for the warm-up, even if nothing is read.
            let is_due = credit > 0 || self.has_much_garbage() || self.is_nearly_full();
            if !(is_due && self.copy_chunk(jobs, false)?) {
                break;
            }
        }
        Ok(())
    }

    fn start_warm_up(&mut self) -> Result {
        // A rebuild of the filter reads the same files, and a complete warm-up leaves no cold keys to filter.
        self.cold_keys.cancel_rebuild();
        self.warm_up = WarmUp::Running {
            max_end: self.file.end() + self.shards.database.free_disk_bytes()? / 2,
            scan: ThreadScan::begin(&self.shards)?,
            credit: 0,
        };
        Ok(())
    }

    /// Copies the next entries of the scan. Returns `true` if there were any.
    fn copy_chunk(&mut self, jobs: &mut Jobs, wait: bool) -> Result<bool> {
        let is_full = self.is_nearly_full();
        let is_behind = self.has_long_backlog();
        let WarmUp::Running { scan, max_end, credit } = &mut self.warm_up else {
            return Ok(false);
        };
        if is_full || self.file.end() >= *max_end {
            self.warm_up = WarmUp::Ended;
            return Ok(false);
        }
        // Copies lengthen the backlog, which must keep room for changes.
        if is_behind && !wait {
            return Ok(false);
        }

        let Some(chunk) = scan.take_chunk(wait)? else {
            // The scan is complete, so no key is cold any more.
            self.warm_up = WarmUp::Ended;
            self.cold_keys = KeyFilter::new(self.shards.clone(), false);
            return Ok(false);
        };
        // Copies in advance leave no debt beyond their last chunk.
        if !chunk.is_empty() {
            *credit = (*credit).max(0) - chunk.len() as i64;
        }

        let has_backlog = jobs.is_busy()? || self.ingested() < self.file.end();
        self.append_cold(&chunk)?;
        self.count_memory();

        // RocksDB has these entries, so no ingestion needs to read them.
        if !has_backlog && self.file.flush().is_ok() {
            self.sealed = self.file.end();
            self.unsealed_entries = 0;
            self.ingested.store(self.sealed, Ordering::Release);
        }
        self.file.flush_if_full()?;
        Ok(!chunk.is_empty())
    }

    /// Appends the entries whose keys aren't in the index.
    fn append_cold(&mut self, chunk: &WriteBatch) -> Result {
        let entries = chunk.iter().filter_map(|entry| match entry {
            WriteOp::Put(key, value) => Some((key, value)),
            _ => None,
        });

        let mut hashes = Vec::with_capacity(PREFETCH_KEYS);
        for entries in Vec::from_iter(entries).chunks(PREFETCH_KEYS) {
            hashes.extend(entries.iter().map(|(key, _)| hash_of(key)));
            self.index.prefetch(&hashes);
            for ((key, value), hash) in entries.iter().zip(hashes.drain(..)) {
                if self.locate(hash, key)?.is_none() {
                    let copy = Entry { key, value: Some(*value), stored: Stored::Same };
                    self.append(hash, None, &copy)?;
                }
            }
        }
        Ok(())
    }
}
