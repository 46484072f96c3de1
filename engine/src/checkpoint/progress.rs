//! Reports that a load, a spill or an upload advances. Each may take any time, and must not be taken for an endless loop of
//! user code, or for a checkpoint that hangs.
//!
//! The loops that move entries lie deep inside tables and stores, so they find the listener through their thread.

use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Is called after some progress.
pub type Listener = Arc<dyn Fn(Evidence) + Send + Sync>;

/// The evidence for progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Evidence {
    /// Entries or bytes have moved.
    Seen,
    /// A request to a storage is under way, whose client doesn't tell how far it is.
    Presumed,
}

/// Entries between two calls of the listener, which reads a clock.
const ENTRIES_PER_CALL: u32 = 16;

/// Fetched bytes between two lines in the log.
const BYTES_PER_LINE: u64 = 250_000_000;

/// The keyed state that this process has fetched in all of its restores.
static FETCHED_BYTES: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static LISTENER: RefCell<Option<Listener>> = const { RefCell::new(None) };
    static ENTRIES: Cell<u32> = const { Cell::new(0) };
}

/// Passes this thread's progress to a listener until it is dropped. At other times, an endless loop may move entries too.
pub struct Listening(Option<Listener>);

impl Listening {
    /// Replaces the listener of this thread.
    pub fn start(listener: Option<Listener>) -> Self {
        Listening(LISTENER.replace(listener))
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        LISTENER.set(self.0.take());
    }
}

/// Returns the listener of this thread, for work that other threads do for it, or that is left for later.
pub fn listener() -> Option<Listener> {
    LISTENER.with_borrow(Clone::clone)
}

/// Reports that one entry was read or written.
#[inline]
pub fn entry_moved() {
    let entries = ENTRIES.get().wrapping_add(1);
    ENTRIES.set(entries);
    if entries.is_multiple_of(ENTRIES_PER_CALL) {
        step_done();
    }
}

/// Reports a larger step, such as the download of a file.
pub fn step_done() {
    report(Evidence::Seen);
}

/// Reports that a restore has fetched a piece of keyed state. That may go on for minutes, so the log shows how far it is.
pub fn fetched(bytes: usize) {
    let before = FETCHED_BYTES.fetch_add(bytes as u64, Relaxed);
    let total = before + bytes as u64;
    if total / BYTES_PER_LINE > before / BYTES_PER_LINE {
        tracing::info!("this process has fetched {} MB of saved state so far", total / 1_000_000);
    }
    step_done();
}

/// Reports that a request is still under way.
pub fn still_waiting() {
    report(Evidence::Presumed);
}

fn report(evidence: Evidence) {
    // A table may be freed while its thread ends.
    let _ = LISTENER.try_with(|listener| {
        if let Some(listener) = &*listener.borrow() {
            listener(evidence);
        }
    });
}
