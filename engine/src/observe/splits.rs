//! The event time of each split of a source, and their backlog, for readers outside of its subtask.

use crate::sync::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};

/// The event time of one split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitSnapshot {
    /// The split's name, such as a partition or a file; its number if the source gave it none.
    pub name: String,
    /// Its watermark in milliseconds; `None` before the first record.
    pub watermark: Option<i64>,
    /// `true` while others don't wait for it, because it has had no records for a while.
    pub idle: bool,
    /// Processing time of its latest record, in milliseconds.
    pub active: Option<i64>,
}

/// The open splits of one subtask. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct SplitBoard(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    splits: Mutex<Vec<SplitSnapshot>>,
    /// One more than the pending records; 0 if their number is unknown.
    pending: AtomicU64,
    /// The number of partitions; 0 if there are none, or if the input has none.
    partitions: AtomicU32,
    is_held: AtomicBool,
}

impl SplitBoard {
    /// Returns the open splits.
    pub fn snapshot(&self) -> Vec<SplitSnapshot> {
        self.0.splits.lock().clone()
    }

    /// Replaces the splits.
    pub fn show(&self, splits: Vec<SplitSnapshot>) {
        *self.0.splits.lock() = splits;
    }

    /// Returns the records of these splits that are not read yet; `None` if the source doesn't know them.
    pub fn pending(&self) -> Option<u64> {
        self.0.pending.load(Relaxed).checked_sub(1)
    }

    /// Sets the records that are not read yet.
    pub fn set_pending(&self, pending: Option<u64>) {
        let stored = pending.map_or(0, |pending| pending.saturating_add(1));
        self.0.pending.store(stored, Relaxed);
    }

    /// Returns the result of `SourceReader::partition_count`.
    pub fn partitions(&self) -> u32 {
        self.0.partitions.load(Relaxed)
    }

    /// Sets the number of partitions.
    pub fn set_partitions(&self, partitions: u32) {
        self.0.partitions.store(partitions, Relaxed);
    }

    /// Returns `true` while watermark alignment pauses the subtask, or one of its splits.
    pub fn is_held(&self) -> bool {
        self.0.is_held.load(Relaxed)
    }

    /// Sets whether watermark alignment pauses any input.
    pub fn set_held(&self, is_held: bool) {
        self.0.is_held.store(is_held, Relaxed);
    }

    /// Removes all splits.
    pub fn clear(&self) {
        self.set_pending(None);
        self.set_partitions(0);
        self.set_held(false);
        self.0.splits.lock().clear();
    }
}
