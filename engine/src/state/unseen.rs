//! The keys of a table's copy that a [reading](crate::copies) has not brought again.

use super::BackedTable;
use crate::checkpoint::marks::{Mark, Step};
use crate::checkpoint::{CheckpointedState, Key, StateValue, StateVisitor, progress};
use crate::error::Result;
use crate::hash::key_hash;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const KEYS: &str = "unseen keys";
const PHASE: &str = "reading of a table";

/// The work between two turns, or between two checks of the memory.
const STEP_KEYS: usize = 1024;
const STEP_BUCKETS: usize = 64 * STEP_KEYS;
const STEP_INTERVAL: Duration = Duration::from_millis(1);

/// Subtasks differ if some have finished, or have not heard a mark yet. After a restore, the greatest phase is right for all.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Phase {
    Idle,
    Deleting,
    /// The reading was given up, so the keys mean nothing.
    Forgetting,
    Reading(u64),
}

/// The unseen keys of one operator.
pub struct Unseen<K> {
    /// `false` if the operator gets no marks. It has no such state then.
    pub is_needed: bool,
    phase: Phase,
    keys: BackedTable<K, ()>,
    /// The place of the present pass over the keys: in memory, and then in the backing store.
    bucket: usize,
    cursor: Vec<u8>,
    next_step: Timestamp,
}

impl<K> Default for Unseen<K> {
    fn default() -> Self {
        Unseen {
            is_needed: false,
            phase: Phase::Idle,
            keys: BackedTable::default(),
            bucket: 0,
            cursor: Vec::new(),
            next_step: Timestamp::MIN,
        }
    }
}

impl<K: Key> Unseen<K> {
    /// Notes the key of a change.
    #[inline(always)]
    pub fn see(&mut self, hash: u64, key: &K) -> Result {
        if self.phase != Phase::Idle {
            self.keys.remove(hash, key)?;
        }
        Ok(())
    }

    /// Applies a mark for the operator's `rows`.
    pub fn mark<V: StateValue>(&mut self, mark: &Mark, rows: &mut BackedTable<K, V>) -> Result {
        let reading = Phase::Reading(mark.reading);
        match mark.step {
            Step::Begin if self.phase != reading => {
                self.phase = reading;
                self.add_all(rows)?;
            }
            Step::Sweep if self.phase == reading => self.phase = Phase::Deleting,
            Step::Close if matches!(self.phase, Phase::Reading(_)) => {
                self.phase = Phase::Forgetting
            }
            _ => {}
        }
        Ok(())
    }

    fn add_all<V: StateValue>(&mut self, rows: &mut BackedTable<K, V>) -> Result {
        let mut added = 0;
        rows.each(|key, _| {
            progress::entry_moved();
            added += 1;
            if added % STEP_KEYS == 0 {
                self.keys.enforce_memory_limit()?;
            }
            self.keys.set(key_hash(key), key.clone(), ())
        })
    }

    /// Returns the time at which [`Unseen::take_stale`] is due.
    pub fn next_timer(&self) -> Option<Timestamp> {
        matches!(self.phase, Phase::Deleting | Phase::Forgetting).then_some(self.next_step)
    }

    /// Returns some keys whose rows the operator must delete now.
    pub fn take_stale(&mut self, now: Timestamp) -> Result<Vec<K>> {
        self.next_step = now + STEP_INTERVAL;
        let found = self.continue_pass()?;
        for key in &found {
            self.keys.remove(key_hash(key), key)?;
        }
        Ok(if self.phase == Phase::Deleting { found } else { Vec::new() })
    }

    fn continue_pass(&mut self) -> Result<Vec<K>> {
        let mut found = Vec::new();
        let end = self.keys.buckets().min(self.bucket + STEP_BUCKETS);
        while self.bucket < end && found.len() < STEP_KEYS {
            found.extend(self.keys.bucket(self.bucket).map(|(key, ())| key.clone()));
            self.bucket += 1;
        }
        if self.bucket < self.keys.buckets() || !found.is_empty() {
            return Ok(found);
        }

        let rest = self.keys.walk(&self.cursor, STEP_KEYS, &mut |key, ()| found.push(key))?;
        match rest {
            Some(cursor) => self.cursor = cursor,
            None if found.is_empty() => self.end_pass()?,
            None => {}
        }
        Ok(found)
    }

    /// A pass misses the keys that move meanwhile, so another one follows until none is left.
    fn end_pass(&mut self) -> Result {
        self.bucket = 0;
        self.cursor.clear();

        let mut next = Phase::Idle;
        self.keys.each(|_, ()| {
            next = self.phase;
            Ok(())
        })?;
        self.phase = next;
        Ok(())
    }

    /// Saves or loads the keys.
    pub fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        if !self.is_needed || state.answers_query() {
            state.skip(&[KEYS, PHASE]);
            return Ok(());
        }
        state.value(PHASE, &mut self.phase, Ord::max)?;
        state.keyed(KEYS, &mut self.keys)
    }
}
