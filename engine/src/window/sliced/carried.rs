//! Carries large sets of values from one window to the next, if windows overlap.
//!
//! Merging the sets of all slices would touch each value once for each of its windows. Here it is added once and taken out once.
//! All of this follows from the slices, so checkpoints leave it out, and a key may be dropped between any two windows.

use crate::aggregator::{Aggregator, ValueSets};
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use crate::hash::key_hash;
use crate::window::slices::{SliceLayout, Slices};
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

/// Fewer values are merged about as quickly.
const MIN_VALUES: usize = 16;

/// Beside the memory limit, a subtask carries one value or slice for so many bytes of it.
const LIMIT_PER_ITEM: u64 = 512;

/// The part of a key's next window that is merged already.
struct Total<Acc> {
    slices: Range<i64>,
    sets: Acc,
    /// The other aggregates of each slice. They can't be taken out, but are small.
    rests: BTreeMap<i64, Acc>,
}

impl<Acc: StateValue> Total<Acc> {
    fn new(first_slice: i64, sets: Acc) -> Self {
        Total { slices: first_slice..first_slice, sets, rests: BTreeMap::new() }
    }

    fn add<T>(&mut self, aggregator: &impl Aggregator<T, Acc = Acc>, slice: i64, acc: &Acc) {
        let Some(sets) = aggregator.value_sets() else { return };
        sets.add_values(&mut self.sets, acc, 1);
        let rest = self.rests.entry(slice).or_insert_with(|| aggregator.create());
        aggregator.merge(rest, &sets.without_values(acc));
    }

    fn add_until<K: Key, T>(
        &mut self,
        end: i64,
        key: &K,
        slices: &mut Slices<K, Acc>,
        aggregator: &impl Aggregator<T, Acc = Acc>,
    ) -> Result {
        while let Some(slice) = slices.first_from(self.slices.end).filter(|slice| *slice < end) {
            slices.each_of_key(slice..slice + 1, key_hash(key), key, |acc| {
                self.add(aggregator, slice, acc)
            })?;
            self.slices.end = slice + 1;
        }
        self.slices.end = end;
        Ok(())
    }

    fn remove_before<K: Key>(
        &mut self,
        start: i64,
        key: &K,
        slices: &mut Slices<K, Acc>,
        sets: &dyn ValueSets<Acc>,
    ) -> Result {
        let leaving = self.slices.start..start;
        self.slices.start = start;
        self.rests = self.rests.split_off(&start);
        slices.each_of_key(leaving, key_hash(key), key, |acc| {
            sets.add_values(&mut self.sets, acc, -1)
        })
    }
}

/// The keys of one operator whose sets are large.
pub(super) struct Carried<K, Acc> {
    totals: HashMap<K, Total<Acc>>,
    /// The slices of the last window that the next one has, too.
    shared: Range<i64>,
    /// The number of values and slices that further keys may have.
    room: usize,
}

impl<K, Acc> Default for Carried<K, Acc> {
    fn default() -> Self {
        Carried { totals: HashMap::new(), shared: 0..0, room: 0 }
    }
}

impl<K: Key, Acc: StateValue> Carried<K, Acc> {
    /// Returns `true` if the key's result comes from [`Carried::fire`].
    pub fn has_key(&self, key: &K) -> bool {
        self.totals.contains_key(key)
    }

    /// Returns `true` if the records of a slice must go to [`Carried::add_late`], too.
    pub fn has_slice(&self, slice: i64) -> bool {
        self.shared.contains(&slice) && !self.totals.is_empty()
    }

    pub fn forget(&mut self, key: &K) {
        self.totals.remove(key);
    }

    /// Adds the accumulator of a record that has missed some of its windows.
    pub fn add_late<T>(
        &mut self,
        aggregator: &impl Aggregator<T, Acc = Acc>,
        key: &K,
        slice: i64,
        acc: &Acc,
    ) {
        if let Some(total) = self.totals.get_mut(key).filter(|total| total.slices.contains(&slice))
        {
            total.add(aggregator, slice, acc);
        }
    }

    /// Returns an accumulator with the result of each key in a window, and prepares the next one.
    pub fn fire<T>(
        &mut self,
        aggregator: &impl Aggregator<T, Acc = Acc>,
        window: i64,
        layout: &SliceLayout,
        slices: &mut Slices<K, Acc>,
    ) -> Result<Vec<(K, Acc)>> {
        let Some(sets) = aggregator.value_sets() else { return Ok(Vec::new()) };
        let Range { start, end } = layout.slices_of(window);

        // A single slice is emitted as it is.
        let second = slices.first_from(start).and_then(|first| slices.first_from(first + 1));
        let is_merged = second.is_some_and(|second| second < end);
        if !is_merged
            || start != self.shared.start
            || !slices.fired_windows.has_no_key_ahead(window)
        {
            self.totals.clear();
        }
        self.shared = layout.slices_of(window.saturating_add(1)).start..end;

        for (key, total) in &mut self.totals {
            total.add_until(end, key, slices, aggregator)?;
        }
        self.totals.retain(|_, total| !total.rests.is_empty());
        self.fit_into(slices.memory_limit(), sets);

        let mut results = Vec::new();
        for (key, total) in &mut self.totals {
            let mut result = sets.without_values(&total.sets);
            total.rests.values().for_each(|rest| aggregator.merge(&mut result, rest));
            results.push((key.clone(), result));

            if self.shared.is_empty() {
                *total = Total::new(self.shared.start, aggregator.create());
            } else {
                total.remove_before(self.shared.start, key, slices, sets)?;
            }
        }
        Ok(results)
    }

    /// Drops the keys for which no room is left. One may exceed it: its merged window would be in memory, too.
    fn fit_into(&mut self, memory_limit: Option<u64>, sets: &dyn ValueSets<Acc>) {
        self.room =
            memory_limit.map_or(usize::MAX, |limit| limit.div_ceil(LIMIT_PER_ITEM) as usize);
        self.totals.retain(|_, total| {
            take(&mut self.room, sets.count_values(&total.sets) + total.rests.len())
        });
    }

    /// Looks at a key whose slices were merged, and carries it from the next window on if it is large.
    pub fn consider<T>(
        &mut self,
        aggregator: &impl Aggregator<T, Acc = Acc>,
        key: &K,
        merged: &Acc,
    ) {
        let values = aggregator.value_sets().map_or(0, |sets| sets.count_values(merged));
        if values >= MIN_VALUES && !self.shared.is_empty() && take(&mut self.room, values) {
            self.totals.insert(key.clone(), Total::new(self.shared.start, aggregator.create()));
        }
    }
}

/// Returns `true` if there was any room.
fn take(room: &mut usize, items: usize) -> bool {
    std::mem::replace(room, room.saturating_sub(items)) > 0
}
