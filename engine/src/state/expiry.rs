//! Finds the expired elements of a state in small steps, in memory and in the backing store.

use super::BackedTable;
use super::entry::StateEntry;
use super::ttl::Lifetime;
use crate::checkpoint::Key;
use crate::error::Result;
use crate::time::Timestamp;
use std::ops::Range;
use std::time::Duration;

/// Buckets, and slots in them, that one step visits.
const SWEPT_AT_ONCE: usize = 1024;

/// The shortest pause between two steps.
const SWEEP_INTERVAL: Duration = Duration::from_millis(1);

/// Keys, each with those slots of its entry in which something has expired.
type Expired<K> = Vec<(K, Range<usize>)>;

/// The progress of an expiry scan.
pub(super) struct ExpiryScan {
    bucket: usize,
    /// The slot in the bucket's entry.
    slot: usize,
    /// The position among the spilled entries. It is empty before each pass.
    cursor: Vec<u8>,
    /// The time of the last step.
    last: Timestamp,
    /// The estimated number of spilled entries when the current pass over them began.
    spilled: u64,
}

impl Default for ExpiryScan {
    fn default() -> Self {
        // The first step is due immediately.
        ExpiryScan { bucket: 0, slot: 0, cursor: Vec::new(), last: Timestamp::MIN, spilled: 0 }
    }
}

impl ExpiryScan {
    /// Returns the time of the next step. One pass takes about the time to live, however large the table is.
    pub fn next_step<K: Key, C: StateEntry>(
        &self,
        entries: &BackedTable<K, C>,
        life: &C::Life,
    ) -> Option<Timestamp> {
        let after = life.after()?;
        if entries.len() == 0 && !entries.has_spilled() {
            return None;
        }
        // The pace below counts keys, so a large entry must not wait for it.
        if self.slot > 0 {
            return Some(self.last + SWEEP_INTERVAL);
        }

        // Each step visits memory and the store, so the larger of the two sets the pace.
        let entries = (entries.buckets() as u64).max(self.spilled);
        let steps = u32::try_from(entries / SWEPT_AT_ONCE as u64 + 1).unwrap_or(u32::MAX);
        Some(self.last + (after / steps).max(SWEEP_INTERVAL))
    }

    /// Takes a step, if one is due. The caller removes what it finds.
    pub fn step<K: Key, C: StateEntry>(
        &mut self,
        entries: &mut BackedTable<K, C>,
        life: &C::Life,
        now: Timestamp,
    ) -> Result<Expired<K>> {
        if self.next_step(entries, life).is_none_or(|due| due > now) {
            return Ok(Vec::new());
        }

        // The number must not fall during a pass, or the scan would slow down while it removes entries.
        let at_least = if self.cursor.is_empty() { 0 } else { self.spilled };
        self.spilled = entries.estimate().max(at_least);
        self.last = now;

        let mut expired = self.scan_memory(entries, life);
        if entries.has_spilled() {
            let next = entries.walk(&self.cursor, SWEPT_AT_ONCE, &mut |key, entry| {
                let slots = 0..entry.slots(life);
                if entry.has_expired(life, slots.clone()) {
                    expired.push((key, slots));
                }
            })?;
            self.cursor = next.unwrap_or_default();
        }
        Ok(expired)
    }

    fn scan_memory<K: Key, C: StateEntry>(
        &mut self,
        entries: &BackedTable<K, C>,
        life: &C::Life,
    ) -> Expired<K> {
        let mut expired = Vec::new();
        let mut left = SWEPT_AT_ONCE;

        while left > 0 {
            if self.bucket >= entries.buckets() {
                (self.bucket, self.slot) = (0, 0);
                break;
            }

            let found = entries.bucket(self.bucket);
            let slots = found.map_or(0, |(_, entry)| entry.slots(life));
            let checked = self.slot..slots.min(self.slot + left);
            if let Some((key, entry)) = found
                && entry.has_expired(life, checked.clone())
            {
                expired.push((key.clone(), checked.clone()));
            }

            // A bucket costs at least one visit, even if it is empty, or its entry has shrunk.
            left -= checked.len().clamp(1, left);
            if checked.end >= slots {
                (self.bucket, self.slot) = (self.bucket + 1, 0);
            } else {
                self.slot = checked.end;
            }
        }
        expired
    }
}
