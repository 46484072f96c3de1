//! Reads cold keys ahead when they are requested in ascending order, as by many timers for the same time.
//!
//! An iterator costs a tenth of a lookup for each key, but far more to start. So reading ahead starts small, grows while
//! its entries are used, and waits longer after each attempt that was of no use.

use super::streak::{MIN_STREAK, Streak};
use crate::state_backend::rocks::layout::{first_key, group_of};
use crate::state_backend::rocks::shards::Shards;
use crate::state_backend::rocks::sorted_run::{Change, SortedRun};
use std::ops::ControlFlow;
use tidegate_engine::error::Result;

/// Reading ahead starts after a streak of ascending reads. Each useless attempt doubles that streak, up to this number.
const MAX_STREAK: u32 = 1 << 14;
/// Entries that are read at a time.
const MIN_ENTRIES: usize = 64;
const MAX_ENTRIES: usize = 16_384;
const MAX_BYTES: usize = 512 << 10;
/// Entries that may be read for each one that is used.
const READ_PER_USED: usize = 16;
/// Deleted entries in a row at which reading ahead stops.
const MAX_SKIPPED: u64 = 1024;

/// A copy of a range of RocksDB's entries.
#[derive(Default)]
pub(super) struct ReadAhead {
    /// All entries that RocksDB had between the first and the last of them.
    entries: SortedRun,
    /// The position up to which the log was ingested before they were read.
    ingested: u64,
    /// The number of the entry that is probably requested next.
    next: usize,
    used: usize,
    streak: Streak,
    required_streak: u32,
}

impl ReadAhead {
    /// Drops the copy if it may be older than a log entry before `start`, since the log no longer overrides the copy.
    pub fn invalidate_before(&mut self, start: u64) {
        if start > self.ingested && self.entries.len() > 0 {
            self.entries = SortedRun::default();
            self.used = 0;
        }
    }

    /// Returns `true` if `key` follows the last one that was read from the copy.
    pub fn is_next(&self, key: &[u8]) -> bool {
        self.entries.entry(self.next).is_some_and(|(next, _)| next == key)
    }

    /// Reads the value of a key if the copy has it, or should have it. Returns `None` if a lookup is cheaper. The log is
    /// ingested up to `ingested`.
    pub fn get(
        &mut self,
        shards: &Shards,
        ingested: u64,
        key: &[u8],
        into: &mut Vec<u8>,
    ) -> Result<Option<bool>> {
        if let Some(found) = self.find(key, into) {
            return Ok(Some(found));
        }

        self.streak.count(key);
        if self.streak.reads < self.required_streak.max(MIN_STREAK) {
            return Ok(None);
        }

        let read = self.entries.len();
        let used = std::mem::take(&mut self.used);
        self.entries.clear();
        if used * READ_PER_USED < read {
            self.back_off();
            return Ok(None);
        }
        if read > 0 {
            self.required_streak = 0;
        }

        self.ingested = ingested;
        self.fill(shards, key, (4 * read).clamp(MIN_ENTRIES, MAX_ENTRIES))?;
        if self.entries.len() < 2 {
            self.back_off();
        }
        Ok(self.find(key, into))
    }

    fn back_off(&mut self) {
        self.required_streak = (2 * self.required_streak.max(MIN_STREAK)).min(MAX_STREAK);
        self.streak.reads = 0;
    }

    /// Reads up to `count` entries of the key group of `from`.
    fn fill(&mut self, shards: &Shards, from: &[u8], count: usize) -> Result {
        let entries = &mut self.entries;
        let until = first_key(group_of(from) + 1);
        self.next = 0;

        shards.visit_range(from, &until, MAX_SKIPPED, &mut |key, value| {
            if entries.len() == count || entries.bytes() + value.len() > MAX_BYTES {
                return Ok(ControlFlow::Break(()));
            }
            entries.push(key, Change::Put(value));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(())
    }

    /// Returns `None` if the copy doesn't cover `key`.
    fn find(&mut self, key: &[u8], into: &mut Vec<u8>) -> Option<bool> {
        let entries = &self.entries;
        let number = match entries.entry(self.next) {
            Some((next, _)) if next == key => self.next,
            _ => entries.position(key),
        };

        match entries.entry(number)? {
            (found, Change::Put(value)) if found == key => {
                value.clone_into(into);
                self.next = number + 1;
                self.used += 1;
                Some(true)
            }
            _ => (number > 0).then_some(false),
        }
    }
}
