//! Removal of expired records, key by key in the order in which they expire.

use super::IntervalJoin;
use crate::checkpoint::{CheckpointedState, Key, StateValue};
use crate::error::Result;
use crate::hash::key_hash;
use crate::state::Timer;
use crate::time::Timestamp;

/// Keys that are loaded from the backing store between two checks of the memory limit.
const KEYS_PER_MEMORY_CHECK: u32 = 256;

impl<K: Key, A: StateValue, B: StateValue, F> IntervalJoin<K, A, B, F> {
    /// Removes the expired records of all keys that are due.
    pub(super) fn sweep(&mut self) -> Result {
        if self.spilled_sweeps.spills() {
            return self.sweep_spilled();
        }

        let step = self.interval.step();
        while let Some(entry) = self.sweeps.first_entry() {
            if entry.key().saturating_mul(step) > self.forwarded_watermark.0 {
                return Ok(());
            }
            // A key that keeps records returns in a step after the watermark, so the outer loop ends.
            for (hash, key) in entry.remove() {
                self.sweep_key(hash, key)?;
            }
        }
        Ok(())
    }

    /// Does the same as [`Self::sweep`] if the keys are in the backing store.
    #[cold]
    fn sweep_spilled(&mut self) -> Result {
        // Expiry times are rounded up to whole steps, so the last step may end after the end of time.
        let due = match self.forwarded_watermark {
            Timestamp::MAX => i64::MAX,
            watermark => watermark.0.div_euclid(self.interval.step()),
        };

        let mut swept = 0u32;
        while let Some(Timer { hash, key, .. }) = self.spilled_sweeps.pop(due)? {
            self.sweep_key(hash, key)?;
            swept += 1;
            if swept.is_multiple_of(KEYS_PER_MEMORY_CHECK) {
                // Many keys may be due together, and each of them was loaded into memory.
                self.sides.enforce_memory_limit()?;
                self.spilled_sweeps.enforce_memory_limit()?;
            }
        }
        Ok(())
    }

    /// Removes the expired records of a key and schedules its next visit.
    fn sweep_key(&mut self, hash: u64, key: K) -> Result {
        let Some(sides) = self.sides.get_mut(hash, &key)? else {
            return Ok(());
        };

        self.tails.lines(&key, sides)?.prune(&self.interval, self.forwarded_watermark)?;
        match sides.expires(&self.interval) {
            Some(at) => self.sweep_at(self.interval.step_of(at), hash, key),
            None => self.sides.remove(hash, &key).map(drop),
        }
    }

    /// Schedules a key for a step.
    pub(super) fn sweep_at(&mut self, step: i64, hash: u64, key: K) -> Result {
        if self.spilled_sweeps.spills() {
            return self.spilled_sweeps.push(step, hash, &key);
        }
        self.sweeps.entry(step).or_default().push((hash, key));
        Ok(())
    }

    /// Rebuilds the schedule from the records.
    pub(super) fn rebuild_sweeps(&mut self) -> Result {
        let interval = self.interval;
        let sweeps = &mut self.sweeps;
        let spilled = &mut self.spilled_sweeps;

        self.sides.each(|key, sides| {
            let Some(at) = sides.expires(&interval) else {
                return Ok(());
            };

            let step = interval.step_of(at);
            let hash = key_hash(key);
            if spilled.spills() {
                spilled.push(step, hash, key)?;
                return spilled.enforce_memory_limit();
            }
            sweeps.entry(step).or_default().push((hash, key.clone()));
            Ok(())
        })
    }
}
