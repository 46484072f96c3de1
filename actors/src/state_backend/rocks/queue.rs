//! The store of timers and deadlines. Large batches become sorted files, and a filter answers most reads.
//!
//! A batch stays in memory until a background job has ingested it, and reads see it there. Small batches and deletions
//! go through RocksDB's write buffers. They wait for the job if they touch its keys.

use super::ingest::ingest;
use super::jobs::Jobs;
use super::key_filter::{KeyFilter, hash_of};
use super::shards::Shards;
use super::shards::growth::Written;
use super::sorted_run::{Change, SortedRun};
use std::ops::ControlFlow;
use std::sync::Arc;
use tidegate_engine::checkpoint::backing_store::{WriteBatch, WriteOp};
use tidegate_engine::error::Result;

/// Entries from which a batch becomes a file. Smaller files would cost more in compactions than they save.
const MIN_FILE_ENTRIES: u64 = 16_384;
/// Files like the first one for which the first filter has room.
const EXPECTED_FILES: u64 = 8;
/// Approximate memory of an entry in a write buffer. A batch that would fill the buffer becomes a file, too.
const BUFFERED_ENTRY_BYTES: u64 = 64;

/// The entries of a queue; see the module.
pub(super) struct QueueStore {
    shards: Arc<Shards>,
    filter: KeyFilter,
    /// The batch that a job is ingesting.
    pending: Option<Arc<SortedRun>>,
    /// `true` if no write may overtake the running jobs.
    is_sealed: bool,
    /// `true` if no write may move entries to shards while jobs run.
    is_layout_frozen: bool,
}

impl QueueStore {
    /// Creates the store. `is_restored` is `true` if RocksDB already has entries.
    pub fn new(shards: Arc<Shards>, is_restored: bool) -> Self {
        QueueStore {
            filter: KeyFilter::new(shards.clone(), is_restored),
            shards,
            pending: None,
            is_sealed: false,
            is_layout_frozen: false,
        }
    }

    pub fn get(&mut self, key: &[u8], into: &mut Vec<u8>) -> Result<bool> {
        let hash = hash_of(key);
        into.clear();
        if !self.filter.may_contain(hash) {
            return Ok(false);
        }

        if let Some(Change::Put(value)) = self.pending.as_ref().and_then(|run| run.find(key)) {
            into.extend_from_slice(value);
            return Ok(true);
        }
        self.filter.look_up(hash, key, into)
    }

    /// Estimates the number of entries.
    pub fn estimate(&self) -> u64 {
        self.shards.estimate() + self.pending.as_ref().map_or(0, |run| run.len() as u64)
    }

    /// Makes later writes wait for all jobs, including the one that starts next.
    pub fn seal(&mut self) {
        self.is_sealed = true;
    }

    /// Keeps the layout of the shards until all jobs have ended, including the one that starts next.
    pub fn freeze_layout(&mut self) {
        self.is_layout_frozen = true;
    }

    /// Frees a batch that is ingested, and keeps the filter up to date.
    pub fn maintain(&mut self, jobs: &mut Jobs) -> Result {
        self.filter.finish_rebuild()?;
        if !jobs.is_busy()? {
            self.pending = None;
            self.is_sealed = false;
            self.is_layout_frozen = false;
            // Not earlier: the new filter would miss the keys of the pending batch.
            self.filter.rebuild_if_needed()?;
        }
        Ok(())
    }

    pub fn write(&mut self, changes: &WriteBatch, jobs: &mut Jobs) -> Result {
        let buffer = self.shards.database.backend.resources.settings.write_buffer_size;
        let is_file = changes.len() as u64 >= MIN_FILE_ENTRIES.min(buffer / BUFFERED_ENTRY_BYTES)
            && changes.iter().all(|op| matches!(op, WriteOp::Put(..)));
        if is_file || self.is_sealed || changes.iter().any(|op| self.touches_pending(op)) {
            jobs.wait()?;
        }
        self.maintain(jobs)?;

        let hashes = changes.iter().filter_map(|change| match change {
            WriteOp::Put(key, _) => Some(hash_of(key)),
            _ => None,
        });
        if is_file {
            self.filter.prepare_for(EXPECTED_FILES * changes.len() as u64);
        }
        self.filter.extend(&Vec::from_iter(hashes));

        // The layout must not change during an ingestion.
        if self.pending.is_none() && !self.is_layout_frozen {
            self.shards.divide_if_large(changes.bytes());
        }
        if is_file {
            return self.start_ingestion(changes, jobs);
        }

        if !self.is_layout_frozen {
            self.shards.move_entries(changes.bytes())?;
        }
        self.shards.write(changes)?;
        let written = self.count(changes);
        self.shards.growth.count_written(&self.shards, written);
        Ok(())
    }

    /// Counts a batch that has gone through the write buffers. No key is put twice into a queue.
    fn count(&mut self, changes: &WriteBatch) -> Written {
        let mut written = Written::default();
        for change in changes.iter() {
            written.entries += 1;
            match change {
                WriteOp::Put(..) => written.added += 1,
                WriteOp::Delete(_) => written.removed += 1,
                WriteOp::DeleteRange(..) => {
                    self.shards.growth.count_range_deletion();
                    self.filter.count_removed(u64::MAX);
                }
            }
        }

        self.filter.count_removed(written.removed);
        written
    }

    fn touches_pending(&self, change: WriteOp<'_>) -> bool {
        self.pending.as_ref().is_some_and(|run| match change {
            WriteOp::Put(key, _) | WriteOp::Delete(key) => run.find(key).is_some(),
            WriteOp::DeleteRange(from, until) => {
                until.is_empty() || run.position(from) < run.position(until)
            }
        })
    }

    fn start_ingestion(&mut self, changes: &WriteBatch, jobs: &mut Jobs) -> Result {
        let mut run = SortedRun::with_capacity(changes.len(), changes.bytes());
        for change in changes.iter() {
            if let WriteOp::Put(key, value) = change {
                run.push(key, Change::Put(value));
            }
        }
        run.sort();

        let shards = self.shards.clone();
        let run = Arc::new(run);
        self.pending = Some(run.clone());
        // The job moves entries to the shards, which a write at the same time would miss.
        self.is_sealed = shards.layout().moving().is_some();

        let work = move || {
            let mut written = ingest(&shards, run.bytes(), |files| files.add(&run))?;
            written.added = written.entries;
            shards.growth.count_written(&shards, written);
            Ok(())
        };
        jobs.start(self.shards.database.path(), work, || {})
    }

    /// Visits up to `budget` entries of a range in order. Returns `true` when no more entries are left.
    pub fn walk(
        &self,
        from: &[u8],
        until: &[u8],
        budget: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Result,
    ) -> Result<bool> {
        let Some(run) = &self.pending else {
            return self.shards.walk(from, until, budget, visit);
        };

        let end = match until {
            [] => run.len(),
            until => run.position(until),
        };
        let mut pending = run.iter(run.position(from)..end).peekable();
        let mut left = budget;
        let mut emit = |key: &[u8], change: Change<'_>| match (left, change) {
            (1.., Change::Put(value)) => {
                left -= 1;
                visit(key, value).map(ControlFlow::Continue)
            }
            _ => Ok(ControlFlow::Break(())),
        };

        let has_ended = self.shards.visit_range(from, until, 0, &mut |key, value| {
            while let Some((earlier, change)) = pending.next_if(|(next, _)| *next <= key) {
                let flow = emit(earlier, change)?;
                // The pending entry is the newer one, or RocksDB has just ingested it.
                if flow.is_break() || earlier == key {
                    return Ok(flow);
                }
            }
            emit(key, Change::Put(value))
        })?;

        if has_ended {
            for (key, change) in pending {
                if emit(key, change)?.is_break() {
                    return Ok(false);
                }
            }
        }
        Ok(has_ended)
    }
}
