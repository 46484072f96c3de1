//! Limits the rows of a subtask that are not committed: to its memory, and to what the table takes in good time.

use crate::kit::buffered_writer::RecordLimit;
use std::collections::VecDeque;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::waker::Waker;

/// The copies of each row on its way into a checkpoint and back.
const COPIES: u64 = 5;

/// The bounds of the limit, whatever the memory of the process is.
const MIN_BYTES: u64 = 1 << 20;
const MAX_BYTES: u64 = 256 << 20;

/// The most records before a commit has shown the pace of the table, and the fewest afterwards.
const FIRST_RECORDS: u64 = 1000;
const MIN_RECORDS: u64 = 16;

/// The commits that fit into the timeout of a checkpoint. It waits for one commit and one trial, and for the records before its
/// barrier.
const COMMITS_PER_TIMEOUT: u32 = 6;

/// Tells a subtask how many records its thread takes. Clones share the limit.
#[derive(Clone)]
pub(super) struct RowBudget {
    max_bytes: usize,
    /// The time that a commit should take at most.
    commit_time: Duration,
    /// The most records that are not committed.
    max_records: u64,
    held_bytes: usize,
    written: u64,
    committed: u64,
    /// The records up to the end of each epoch that waits for its commit, by the number of the epoch.
    prepared: VecDeque<(u64, u64)>,
    pub limit: RecordLimit,
    waker: Waker,
}

impl RowBudget {
    /// Returns `None` if no checkpoint could make room.
    pub fn new(context: &OpenContext<'_>) -> Option<Self> {
        let max_bytes = (context.buffer_budget() / COPIES).clamp(MIN_BYTES, MAX_BYTES);
        Some(RowBudget {
            max_bytes: max_bytes as usize,
            commit_time: context.checkpoint_settings()?.timeout / COMMITS_PER_TIMEOUT,
            max_records: FIRST_RECORDS,
            held_bytes: 0,
            written: 0,
            committed: 0,
            prepared: VecDeque::new(),
            limit: RecordLimit::new(FIRST_RECORDS),
            waker: context.waker(),
        })
    }

    /// Counts a record whose rows have this size.
    pub fn add(&mut self, bytes: usize) {
        self.written += 1;
        self.held_bytes += bytes;
        self.publish();
    }

    pub fn prepare(&mut self, epoch: u64) {
        self.prepared.push_back((epoch, self.written));
    }

    /// Releases the records of an epoch, and learns the pace of the table from the time that its commit took.
    pub fn release(&mut self, epoch: u64, bytes: usize, took: Duration) {
        let before = self.committed;
        while let Some((_, end)) = self.prepared.pop_front_if(|(number, _)| *number <= epoch) {
            self.committed = end;
        }
        self.held_bytes = self.held_bytes.saturating_sub(bytes);

        // The time of a few records is mostly that of the transaction, so a quick commit never lowers the limit.
        let fitting =
            ((self.committed - before) as f64 * self.commit_time.div_duration_f64(took)) as u64;
        let least = if took <= self.commit_time { self.max_records } else { MIN_RECORDS };
        let is_telling = self.committed - before >= FIRST_RECORDS;
        self.max_records = fitting.max(if is_telling { MIN_RECORDS } else { least });
        self.publish();
    }

    fn publish(&self) {
        let has_memory = self.held_bytes < self.max_bytes;
        let limit = if has_memory { self.committed.saturating_add(self.max_records) } else { 0 };
        if self.limit.set(limit) {
            self.waker.wake();
        }
    }
}
