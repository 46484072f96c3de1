//! Lets a test decide how far a job reads, whatever the speed of the machine is.

use crate::stage::Poll;
use crate::sync::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Interval at which a source checks whether it may read again.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// Limits the records that all sources of a job read together. It is closed at first. Clones share it.
#[derive(Clone, Default)]
pub struct SourceGate(Arc<Mutex<Counts>>);

#[derive(Default)]
struct Counts {
    limit: u64,
    read: u64,
    /// The budgets of the polls that are running.
    reserved: u64,
}

impl SourceGate {
    /// Lets the sources read until they have read this many records in all.
    pub fn open_until(&self, records: u64) {
        self.0.lock().limit = records;
    }

    /// Returns the number of records that were read.
    pub fn records(&self) -> u64 {
        self.0.lock().read
    }

    /// Reserves the part of a poll's budget that the limit allows, if any.
    #[cold]
    pub(super) fn reserve(&self, budget: usize) -> Option<usize> {
        let mut counts = self.0.lock();
        let left = counts.limit.saturating_sub(counts.read + counts.reserved);
        // Other subtasks should get some of it, too.
        let share = left.div_ceil(8).min(budget as u64);
        counts.reserved += share;
        (share > 0).then_some(share as usize)
    }

    /// Replaces a reservation by what the poll has read.
    #[cold]
    pub(super) fn settle(&self, reserved: usize, found: Poll) {
        let mut counts = self.0.lock();
        counts.reserved -= reserved as u64;
        if let Poll::Read(records) = found {
            counts.read += records as u64;
        }
    }
}
