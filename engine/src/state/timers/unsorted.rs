//! New timers that won't fire soon. They stay unsorted until they are evicted, which costs far less than a tree.

use super::encoded::EncodedTimer;
use crate::hash::key_hash;
use hashbrown::HashTable;

/// A set of timers, each with the number of its registration.
#[derive(Default)]
pub(super) struct UnsortedTimers {
    timers: Vec<(EncodedTimer, u64)>,
    /// The position of each timer in `timers`.
    positions: HashTable<u32>,
    /// A lower bound for all timers.
    earliest: Option<EncodedTimer>,
    /// The number of timers that were last evicted together. The next ones get as much room at once.
    expected: usize,
}

impl UnsortedTimers {
    pub fn len(&self) -> usize {
        self.timers.len()
    }

    pub fn contains(&self, timer: &EncodedTimer) -> bool {
        let is_timer = |position: &u32| self.timers[*position as usize].0 == *timer;
        self.positions.find(key_hash(timer), is_timer).is_some()
    }

    /// Adds a timer that is not in the set.
    pub fn insert(&mut self, timer: EncodedTimer, registration: u64) {
        if self.earliest.as_ref().is_none_or(|first| timer < *first) {
            self.earliest = Some(timer.clone());
        }
        if self.timers.capacity() == 0 {
            self.timers.reserve(self.expected);
            self.positions = HashTable::with_capacity(self.expected);
        }

        let hash = key_hash(&timer);
        let position = self.timers.len() as u32;
        self.timers.push((timer, registration));
        let rehash = |position: &u32| key_hash(&self.timers[*position as usize].0);
        self.positions.insert_unique(hash, position, rehash);
    }

    /// Removes a timer and returns it with its registration.
    pub fn remove(&mut self, timer: &EncodedTimer) -> Option<(EncodedTimer, u64)> {
        let is_timer = |position: &u32| self.timers[*position as usize].0 == *timer;
        let position = *self.positions.find(key_hash(timer), is_timer)?;
        Some(self.remove_at(position))
    }

    fn remove_at(&mut self, position: u32) -> (EncodedTimer, u64) {
        let removed = self.timers.swap_remove(position as usize);
        let hash = key_hash(&removed.0);
        if let Ok(entry) = self.positions.find_entry(hash, |other| *other == position) {
            entry.remove();
        }

        // `swap_remove` has moved the last timer into the gap.
        let last = self.timers.len() as u32;
        if let Some((moved, _)) = self.timers.get(position as usize)
            && let Some(entry) = self.positions.find_mut(key_hash(moved), |other| *other == last)
        {
            *entry = position;
        }
        removed
    }

    /// Removes and returns the timers before `bound`, or all if there is none.
    pub fn take_before(&mut self, bound: Option<&EncodedTimer>) -> Vec<(EncodedTimer, u64)> {
        let Some(bound) = bound else {
            let timers = std::mem::take(self).timers;
            self.expected = timers.len();
            return timers;
        };

        let mut taken = Vec::new();
        if self.earliest.as_ref().is_some_and(|first| first < bound) {
            // Backwards, because a removal moves the last timer.
            for position in (0..self.timers.len()).rev() {
                if self.timers[position].0 < *bound {
                    taken.push(self.remove_at(position as u32));
                }
            }
            self.earliest = self.timers.iter().map(|(timer, _)| timer).min().cloned();
        }
        taken
    }
}
