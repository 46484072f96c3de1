//! Keeps the state log and its index small, and finds all current values for the expiry scan.
//!
//! Cleaning removes the oldest entries step by step. When less than half of the log is live, it copies their current
//! values to the end. When the index or the log is too large, it drops them instead, and their keys become cold.

use super::StateLog;
use super::entry::{Entry, Stored};
use super::file::LogReader;
use super::index::{BYTES_PER_KEY, MAX_SPAN_BYTES};
use crate::state_backend::rocks::jobs::Jobs;
use crate::state_backend::rocks::key_filter::hash_of;
use crate::state_backend::rocks::layout::PREFETCH_KEYS;
use std::sync::atomic::Ordering::Relaxed;
use tidegate_engine::error::{Error, Result};

/// Keys that an index may have however short memory is. Fewer would make each ingestion too small.
const MIN_INDEX_KEYS: u64 = if cfg!(test) { 2048 } else { 16_384 };
/// Files that a log may keep open.
const MAX_SEGMENTS: u64 = 512;
/// Bytes that a step of cleaning may remove: a fixed number, and some for each byte that was appended.
const STEP_BYTES: u64 = 64 << 10;
const CLEANED_PER_APPENDED: u64 = 3;
/// Backlogs of full size that may wait for their ingestion before writes wait, too.
const MAX_BACKLOGS: u64 = 3;

/// First byte of the cursor of a sweep. Two positions follow the first kind, and a key follows the second.
const IN_LOG: u8 = 0;
const IN_ROCKSDB: u8 = 1;

/// The sizes that a log should not exceed.
struct Limits {
    keys: u64,
    log_bytes: u64,
    /// Size of the entries at which their ingestion starts.
    backlog_bytes: u64,
}

impl StateLog {
    fn limits(&self) -> Limits {
        let resources = &self.shards.database.backend.resources;
        let keys = resources.memory.index_limit(&self.share) / BYTES_PER_KEY;
        let log_bytes = (MAX_SEGMENTS * self.file.segment_bytes()).min(MAX_SPAN_BYTES / 4 * 3);
        // Each ingestion adds a file to each shard, so a divided state collects more.
        let buffers = 1 + u64::from(self.shards.layout().is_divided());
        let backlog_bytes = resources.settings.write_buffer_size.saturating_mul(buffers);

        Limits {
            keys: keys.max(MIN_INDEX_KEYS),
            log_bytes,
            backlog_bytes: backlog_bytes.min(log_bytes / 4),
        }
    }

    fn bytes(&self) -> u64 {
        self.file.end() - self.file.start()
    }

    /// Returns `true` if keys must become cold.
    fn is_too_large(&self, limits: &Limits) -> bool {
        self.index.len() > limits.keys || self.bytes() > limits.log_bytes
    }

    /// Returns `true` if copies of cold values would leave too little room for changes.
    pub(super) fn is_nearly_full(&self) -> bool {
        let limits = self.limits();
        self.index.len() > limits.keys / 8 * 7 || self.bytes() > limits.log_bytes / 2
    }

    /// Returns `true` if more entries wait than one ingestion takes.
    pub(super) fn has_long_backlog(&self) -> bool {
        self.file.end() - self.ingested() >= (MAX_BACKLOGS - 1) * self.limits().backlog_bytes
    }

    pub(super) fn has_much_garbage(&self) -> bool {
        self.bytes() > 2 * self.live_bytes + self.file.segment_bytes()
    }

    fn is_far_too_large(&self, limits: &Limits) -> bool {
        self.index.len() > limits.keys / 8 * 9 || self.bytes() > limits.log_bytes / 8 * 9
    }

    /// Returns `true` if ingestions keep up with the changes, so that a write doesn't wait for them.
    pub fn has_room(&self) -> bool {
        let limits = self.limits();
        let ingested = self.ingested();
        let can_clean = self.file.start() < ingested;
        self.file.end() - ingested < MAX_BACKLOGS * limits.backlog_bytes
            && (can_clean || !self.is_far_too_large(&limits))
    }

    /// Writes the tail, takes a step of the warm-up or of cleaning, and starts an ingestion, each if it is due.
    pub fn maintain(&mut self, jobs: &mut Jobs) -> Result {
        self.continue_warm_up(jobs)?;
        let is_busy = jobs.is_busy()?;
        let limits = self.limits();

        self.cold_keys.finish_rebuild()?;
        if !self.warm_up.is_running() {
            self.cold_keys.rebuild_if_needed()?;
        }

        let appended = self.file.end() - self.cleaned_at;
        let budget = STEP_BYTES + CLEANED_PER_APPENDED * appended;
        // Old entries may be much larger than new ones, so that this budget drops too few keys.
        let urgency = if self.is_far_too_large(&limits) { 16 } else { 1 };
        if !self.warm_up.is_running() {
            self.clean(&limits, urgency * budget)?;
        }
        self.cleaned_at = self.file.end();
        self.file.flush_if_full()?;

        // Only ingested keys can become cold, so the ingestion must start before they have to.
        let is_due = self.file.end() - self.sealed >= limits.backlog_bytes
            || (self.index.len() > limits.keys / 4 * 3 && self.unsealed_entries > limits.keys / 2)
            || (self.is_too_large(&limits) && self.file.start() == self.ingested());
        // While the disk is full, the tail keeps the entries as long as it can.
        if is_due && !is_busy && self.file.flush().is_ok() {
            self.start_ingestion(jobs)?;
        }

        self.count_memory();
        let database = &self.shards.database;
        database.log_bytes.store(self.bytes(), Relaxed);
        database.log_keys.store(self.unsealed_keys, Relaxed);
        Ok(())
    }

    /// Reports the memory of the index and of the cached blocks.
    pub(super) fn count_memory(&mut self) {
        self.share.set(self.index.bytes() + self.file.blocks.bytes());
    }

    /// Removes about `budget` bytes of the oldest entries, as far as that is necessary and they are ingested.
    fn clean(&mut self, limits: &Limits, budget: u64) -> Result {
        let (start, end) = (self.file.start(), self.ingested());
        // One reader is some entries ahead, to prefetch their places in the index.
        let mut ahead = LogReader::new(start..end);
        let mut reader = LogReader::new(start..end);
        let mut hashes = Vec::new();

        while reader.position < end.min(start + budget) {
            let must_drop = self.is_too_large(limits);
            if !must_drop && !self.has_much_garbage() {
                break;
            }

            hashes.clear();
            while hashes.len() < PREFETCH_KEYS
                && ahead.position < start + budget
                && let Some((header, bytes)) = ahead.next_unchecked(&self.file.segments)?
            {
                hashes.push(hash_of(header.unchecked_key(bytes)));
            }
            self.remove_oldest(&mut reader, &hashes, must_drop)?;
        }
        Ok(())
    }

    /// Removes the oldest entries, whose keys have these `hashes`. Current values are copied unless `must_drop` is set.
    fn remove_oldest(&mut self, reader: &mut LogReader, hashes: &[u64], must_drop: bool) -> Result {
        self.index.prefetch(hashes);
        if must_drop {
            self.cold_keys.prepare_for(self.index.len() / 2);
        }

        let mut cold = Vec::with_capacity(hashes.len());
        let removed = self.remove_entries(reader, hashes, must_drop.then_some(&mut cold));
        // Even after an error, as the index no longer has these keys.
        self.cold_keys.extend(&cold);
        removed
    }

    /// Removes one entry for each hash. With a list for `cold` keys, current values are dropped instead of copied.
    fn remove_entries(
        &mut self,
        reader: &mut LogReader,
        hashes: &[u64],
        mut cold: Option<&mut Vec<u64>>,
    ) -> Result {
        for &hash in hashes {
            let Some((entry, positions)) = reader.next(&self.file.segments)? else {
                break;
            };

            if entry.value.is_none() {
                self.index.replace(hash, positions.start, None);
            } else if let Some(cold) = &mut cold {
                if self.index.replace(hash, positions.start, None) {
                    cold.push(hash);
                    self.live_bytes -= positions.end - positions.start;
                }
            } else if self.index.contains(hash, positions.start) {
                let copy = self.file.append(&Entry { stored: Stored::Same, ..entry });
                self.index.replace(hash, positions.start, Some(copy.start));
                self.entries += 1;
                self.unsealed_entries += 1;
            }

            self.entries -= 1;
            self.file.truncate(positions.end);
            self.read_ahead.invalidate_before(positions.end);
        }
        Ok(())
    }

    /// Estimates the entries that a sweep reads, in the log and in RocksDB.
    pub fn estimate(&self) -> u64 {
        if self.cold_keys.is_empty() { self.entries } else { self.entries + self.shards.estimate() }
    }

    /// Takes one step of a pass over all current values: first those in the log, then the cold ones.
    pub fn sweep(
        &mut self,
        cursor: &[u8],
        budget: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Result,
    ) -> Result<Option<Vec<u8>>> {
        let (position, end) = match cursor.split_first() {
            None => {
                // On a full disk, a later pass visits the tail.
                drop(self.file.flush());
                (0, self.file.written())
            }
            Some((&IN_ROCKSDB, from)) => return self.sweep_cold(from, budget, visit),
            Some((_, positions)) => match positions.as_chunks() {
                ([position, end], []) => (u64::from_be_bytes(*position), u64::from_be_bytes(*end)),
                _ => return Err(Error::internal("invalid cursor of a state log")),
            },
        };

        let mut reader = LogReader::new(position.max(self.file.start())..end);
        for _ in 0..budget {
            let Some((entry, positions)) = reader.next(&self.file.segments)? else {
                return Ok((!self.cold_keys.is_empty()).then(|| vec![IN_ROCKSDB]));
            };
            if let Some(value) = entry.value
                && self.index.contains(hash_of(entry.key), positions.start)
            {
                visit(entry.key, value)?;
            }
        }

        Ok(Some([&[IN_LOG][..], &reader.position.to_be_bytes(), &end.to_be_bytes()].concat()))
    }

    fn sweep_cold(
        &mut self,
        from: &[u8],
        budget: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Result,
    ) -> Result<Option<Vec<u8>>> {
        let shards = self.shards.clone();
        let mut last = Vec::new();
        let has_ended = shards.walk(from, &[], budget, &mut |key, value| {
            key.clone_into(&mut last);
            match self.locate(hash_of(key), key)? {
                Some(_) => Ok(()),
                None => visit(key, value),
            }
        })?;

        // A zero makes the smallest key after the last one.
        Ok((!has_ended).then(|| [&[IN_ROCKSDB][..], &last, &[0]].concat()))
    }
}
