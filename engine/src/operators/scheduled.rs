//! Keyed state whose entries are visited when event time reaches them.
//!
//! Each entry that is due at some time has a timer for that time or an earlier one. Timers are never deleted, because a
//! visit that comes too early finds nothing to do.

use crate::checkpoint::marks::Mark;
use crate::checkpoint::{Key, StateValue, StateVisitor};
use crate::error::{Error, Result};
use crate::operator::Progress;
use crate::stage::{Collector, EmitBudget};
use crate::state::{BackedTable, KeyTable, Timer, TimerQueue, Unseen};
use crate::time::Timestamp;

/// Visits may load entries into memory, whose limit is enforced only between turns.
const MAX_VISITS_PER_TURN: usize = 4096;

const TIMERS: &str = "timers";

/// The state of one key.
pub trait Entry: StateValue + Default {
    /// The operator's setting on which [`Entry::due`] depends.
    type Setting: Copy;

    /// Returns the watermark at which it needs a visit.
    fn due(&self, setting: Self::Setting) -> Option<Timestamp>;

    /// Returns `true` if it can be removed.
    fn is_empty(&self) -> bool;
}

/// The entries of one operator, with their timers.
pub struct Scheduled<K, V: Entry> {
    entries: BackedTable<K, V>,
    timers: TimerQueue<K>,
    /// The argument of [`Entry::due`].
    pub setting: V::Setting,
    /// The time up to which entries are due.
    pub watermark: Timestamp,
}

impl<K: Key, V: Entry> Scheduled<K, V> {
    /// Creates the state without entries.
    pub fn new(setting: V::Setting) -> Self {
        Scheduled {
            entries: BackedTable::default(),
            timers: TimerQueue::default(),
            setting,
            watermark: Timestamp::MIN,
        }
    }

    /// Returns the entry of a key.
    #[inline]
    pub fn get(&mut self, hash: u64, key: &K) -> Result<Option<&V>> {
        self.entries.get(hash, key)
    }

    /// Returns the number of entries, or 0 if they can spill.
    #[inline]
    pub fn count_in_memory(&self) -> usize {
        self.entries.in_memory().map_or(0, KeyTable::len)
    }

    /// Returns the entry that probably has this hash, and doesn't read it. That allows a prefetch.
    #[inline]
    pub fn guess(&self, hash: u64) -> Option<&(K, V)> {
        self.entries.in_memory()?.guess(hash)
    }

    /// Applies a mark for these entries.
    pub fn mark(&mut self, mark: &Mark, unseen: &mut Unseen<K>) -> Result {
        unseen.mark(mark, &mut self.entries)
    }

    /// Changes the entry of a key, which is empty at first.
    #[inline]
    pub fn change<R>(&mut self, hash: u64, key: &K, change: impl FnOnce(&mut V) -> R) -> Result<R> {
        let entry = match self.entries.get_mut(hash, key)? {
            Some(entry) => entry,
            None => self.entries.insert_new(hash, key.clone(), V::default())?,
        };
        let due_before = entry.due(self.setting);
        let result = change(entry);

        if entry.is_empty() {
            self.entries.remove(hash, key)?;
        } else if let Some(due) = entry.due(self.setting)
            && due_before.is_none_or(|before| due < before)
        {
            self.timers.register(due, hash, key)?;
        }
        Ok(result)
    }

    /// Visits the entries that are due. A visit must finish its entry's work, unless the budget stops it.
    pub fn visit_due<O, C: Collector<O>>(
        &mut self,
        out: &mut C,
        mut visit: impl FnMut(&K, &mut V, &mut EmitBudget, &mut C) -> Result,
    ) -> Result<Progress> {
        let mut budget = EmitBudget::default();
        for _ in 0..MAX_VISITS_PER_TURN {
            if !budget.renew(out) {
                break;
            }
            let Some(due) = self.pop_due()? else {
                return Ok(Progress::Forward);
            };
            self.visit(&due, |entry| visit(&due.key, entry, &mut budget, out))?;
        }
        Ok(Progress::Suspended)
    }

    /// Removes the earliest timer that is due. The caller must [visit](Scheduled::visit) its entry.
    #[inline]
    pub(super) fn pop_due(&mut self) -> Result<Option<Timer<K>>> {
        self.timers.pop_due(self.watermark)
    }

    /// Visits the entry of a timer, and sets its next one.
    #[inline]
    pub(super) fn visit(&mut self, due: &Timer<K>, visit: impl FnOnce(&mut V) -> Result) -> Result {
        let Some(entry) = self.entries.get_mut(due.hash, &due.key)? else {
            return Ok(());
        };

        visit(entry)?;
        if entry.is_empty() {
            self.entries.remove(due.hash, &due.key)?;
        } else if let Some(next) = entry.due(self.setting) {
            self.timers.register(next, due.hash, &due.key)?;
        }
        Ok(())
    }

    /// Saves or loads the entries under `name`, and their timers.
    pub fn state(&mut self, name: &str, state: &mut StateVisitor<'_>) -> Result {
        self.named_state(name, TIMERS, state)
    }

    /// Does the same, and converts entries that an earlier version has saved with the type `Old`.
    pub(super) fn state_or_earlier<Old: StateValue>(
        &mut self,
        name: &str,
        upgrade: fn(Old) -> V,
        state: &mut StateVisitor<'_>,
    ) -> Result {
        self.entries.state_or_earlier(name, upgrade, state)?;
        state.keyed(TIMERS, &mut self.timers)
    }

    /// Saves or loads them beside the states of a user, which may have any plain name.
    pub(super) fn named_state(
        &mut self,
        entries: &str,
        timers: &str,
        state: &mut StateVisitor<'_>,
    ) -> Result {
        state.keyed(entries, &mut self.entries)?;
        state.keyed(timers, &mut self.timers)
    }
}

/// Fails for a record without event time.
#[inline(always)]
pub(super) fn require_event_time(at: Timestamp) -> Result {
    if at == Timestamp::MIN {
        return Err(Error::user(
            "a record has no event time; assign timestamps with .watermarks(...)",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
