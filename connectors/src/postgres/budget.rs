//! Limits the rows that a subtask holds in memory until they are committed.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use tidegate_engine::build::OpenContext;
use tidegate_engine::waker::Waker;

/// The copies of each row on its way into a checkpoint and back.
const COPIES: u64 = 5;

/// The bounds of the limit, whatever the memory of the process is.
const MIN_BYTES: u64 = 1 << 20;
const MAX_BYTES: u64 = 256 << 20;

/// Tells a subtask that its thread holds too many rows. Clones share the flag.
#[derive(Clone)]
pub(super) struct RowBudget {
    max_bytes: usize,
    pub is_full: Arc<AtomicBool>,
    waker: Waker,
}

impl RowBudget {
    pub fn new(context: &OpenContext<'_>) -> Self {
        let max_bytes = (context.buffer_budget() / COPIES).clamp(MIN_BYTES, MAX_BYTES);
        RowBudget { max_bytes: max_bytes as usize, is_full: Arc::default(), waker: context.waker() }
    }

    /// Reports the bytes of all rows that are not committed.
    pub fn hold(&self, bytes: usize) {
        let is_full = bytes >= self.max_bytes;
        if self.is_full.load(Relaxed) != is_full {
            self.is_full.store(is_full, Relaxed);
            self.waker.wake();
        }
    }
}
