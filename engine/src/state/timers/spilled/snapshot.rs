//! Snapshots of spilled timers, and restores.

use super::{SpilledTimers, write_back};
use crate::checkpoint::codec::encode;
use crate::checkpoint::stream::EntryStream;
use crate::checkpoint::{IncrementalSnapshot, KeyedSection, RestoredFiles};
use crate::error::Result;
use crate::state::cache::{Transform, split_group, split_number, take_steps};
use crate::state::timers::encoded::EncodedTimer;
use crate::time::Timestamp;
use std::ops::Bound;

/// The budget that it takes to write back one timer.
const WRITE_COST: usize = 8;
/// Timers that need no write and together cost 1 of the budget.
const VISITS_PER_COST: usize = 4;

impl SpilledTimers {
    /// Starts a snapshot. Afterwards the store lacks only new timers before the horizon.
    pub fn start_snapshot(&mut self) -> Result {
        // Releases the deletions that an unfinished snapshot delays.
        self.store.abort_snapshot();
        self.write_deletions()?;
        self.evict_far()?;

        self.store.start_snapshot();
        self.flushed = None;
        Ok(())
    }

    /// Aborts the snapshot.
    pub fn abort_snapshot(&mut self) {
        self.store.abort_snapshot();
    }

    /// Continues the snapshot. Returns `true` once it is complete.
    pub fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        take_steps(budget, || {
            if !self.store.is_flushing() {
                return self.store.write_snapshot(into, budget, &mut TimerFormat);
            }
            Ok(self.flush(budget)? && self.store.finish_flush(into, || Box::new(TimerFormat))?)
        })
    }

    /// Writes back timers that were set before the barrier. Returns `true` once all are written.
    fn flush(&mut self, budget: usize) -> Result<bool> {
        let mut writes_left = (budget / WRITE_COST).max(1);
        let mut visits_left = budget.saturating_mul(VISITS_PER_COST);
        let from = match self.flushed.take() {
            // This timer may have fired since. The range doesn't need it to exist.
            Some(last) => Bound::Excluded(last),
            None => Bound::Unbounded,
        };

        let mut rest = self.near.range_mut((from, Bound::Unbounded)).peekable();
        while let Some((timer, entry)) = rest.next() {
            if entry.dirty != 0 && entry.dirty != self.store.epoch {
                write_back(&mut self.store, timer, entry.registration)?;
                entry.dirty = 0;
                entry.stored = true;
                writes_left -= 1;
            }

            visits_left = visits_left.saturating_sub(1);
            // After the last timer, `flushed` must stay empty: the caller treats that as the end.
            if (writes_left == 0 || visits_left == 0) && rest.peek().is_some() {
                self.flushed = Some(timer.clone());
                break;
            }
        }

        self.store.write_changes()?;
        Ok(self.flushed.is_none())
    }

    /// Restores timers from a checkpoint's files.
    pub fn load_files(&mut self, files: &RestoredFiles<'_>) -> Result {
        self.store.import(files)?;
        self.spilled_count = files.images.iter().map(|image| image.index.entries).sum();
        self.registered = self.spilled_count;
        // No timer is in memory yet.
        self.horizon = Some(EncodedTimer::new(i64::MIN, 0, &[]));
        files.groups.clone().for_each(|group| self.groups.insert(group));
        Ok(())
    }

    /// Streams the timers in a checkpoint's files, in the format of timers in memory.
    pub fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn EntryStream>> {
        self.store.read_files(files, image, Box::new(TimerFormat))
    }
}

/// Writes timers in the format that [`Timers`](crate::state::Timers) uses: time, registration, key.
pub(crate) struct TimerFormat;

impl Transform for TimerFormat {
    fn key_in<'k>(&self, stored: &'k [u8]) -> Option<&'k [u8]> {
        split_number(stored).map(|(_, key)| key)
    }

    fn put(&mut self, into: &mut KeyedSection, key: &[u8], number: &[u8]) -> Result {
        let (group, rest) = split_group(key);
        if let Some((at, key)) = split_number(rest) {
            into.put_encoded(group, &[&encode(&Timestamp(at))?, number, key]);
        }
        Ok(())
    }
}
