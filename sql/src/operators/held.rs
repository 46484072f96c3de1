//! Keeps what the first half of an update has caused, until its second half has had the time to undo that.
//!
//! An update that moves a row to another key becomes a deletion and an insertion, which may take different ways. Between them,
//! later steps see a state that the tables never had. Both halves come before the same aligned barrier, so the owner releases
//! everything there, and nothing needs to be saved.

use rustc_hash::FxHashMap;
use std::hash::Hash;
use tidegate::prelude::*;

/// Waiting is counted in ticks instead of time, so that it doesn't pass while the whole process stands still.
const TICK: Duration = Duration::from_millis(250);
/// The most entries that wait. A mass deletion has no second halves.
const MAX_ENTRIES: usize = 100_000;

/// The ticks for which an entry waits.
#[derive(Clone, Copy)]
pub struct Patience {
    /// After the last input.
    pub when_quiet: u32,
    /// While input keeps coming.
    pub at_most: u32,
}

/// Entries that wait, by their keys.
#[derive(Clone)]
pub struct Held<K, V> {
    patience: Patience,
    /// Each value with the tick in which it came.
    entries: FxHashMap<K, (u64, V)>,
    ticks: u64,
    quiet_ticks: u32,
    next_tick: Timestamp,
}

impl<K: Eq + Hash, V> Held<K, V> {
    pub fn new(patience: Patience) -> Self {
        Held {
            patience,
            entries: FxHashMap::default(),
            ticks: 0,
            quiet_ticks: 0,
            next_tick: Timestamp::MIN,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.entries.len() >= MAX_ENTRIES
    }

    /// Notes that the owner has received a row, so that more may be on their way.
    pub fn note_input(&mut self) {
        self.quiet_ticks = 0;
    }

    pub fn insert(&mut self, key: K, value: V) {
        self.entries.insert(key, (self.ticks, value));
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.entries.remove(key).map(|(_, value)| value)
    }

    pub fn next_tick(&self) -> Option<Timestamp> {
        (!self.is_empty()).then_some(self.next_tick)
    }

    /// Removes the entries that have waited long enough.
    pub fn tick(&mut self, now: Timestamp) -> Vec<V> {
        self.next_tick = now + TICK;
        self.ticks += 1;
        self.quiet_ticks += 1;
        if self.quiet_ticks > self.patience.when_quiet {
            return self.take_all();
        }

        let oldest_kept = self.ticks.saturating_sub(self.patience.at_most.into());
        let due = self.entries.extract_if(|_, (since, _)| *since < oldest_kept);
        due.map(|(_, (_, value))| value).collect()
    }

    pub fn take_all(&mut self) -> Vec<V> {
        self.entries.drain().map(|(_, (_, value))| value).collect()
    }
}
