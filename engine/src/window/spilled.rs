//! Slices that exceed memory. Each has a table in memory; all share a backing store, in the order
//! of key group, slice and key.
//!
//! When a slice is due, it is read and deleted by the key range of each key group, without a look
//! at other slices. If a key is in the table, its value there is the current one. The backing store
//! is only searched for slices from which entries were evicted.

mod firing;
mod snapshot;

pub(super) use self::firing::Firing;
pub(super) use self::snapshot::GroupsFired;
use self::snapshot::SliceSnapshot;
pub(crate) use self::snapshot::slices_in_files;
use crate::checkpoint::backing_store::{BackingStore, MemoryReservation};
use crate::checkpoint::codec::encode;
use crate::checkpoint::{FoundEntries, Key, StateValue, Wanted};
use crate::error::Result;
use crate::hash::key_group;
use crate::state::cache::{EvictionNeed, GroupSet, KeyLayout, STEP, Slots, WriteBackStore};
use std::collections::VecDeque;
use std::ops::Range;

/// Slices in memory and in the backing store.
pub(super) struct SpilledSlices<K, V> {
    behind: WriteBackStore,
    /// Slices with records, the oldest first.
    ring: VecDeque<SpilledSlice<K, V>>,
    /// Number of the slice at which eviction continues.
    clock_hand: i64,
    /// `true` while a firing window refers to slots by index, so they must not move.
    pinned: bool,
    frozen: SliceSnapshot,
    /// Key groups that have a marker in the backing store, see [`snapshot`].
    marked: GroupSet,
}

/// Slice with its entries in memory.
struct SpilledSlice<K, V> {
    number: i64,
    slots: Slots<K, V>,
}

impl<K: Key, V: StateValue> SpilledSlices<K, V> {
    /// Creates the state without slices.
    pub fn new(
        backing: Box<dyn BackingStore>,
        claim: MemoryReservation,
        max_parallelism: u32,
    ) -> Self {
        SpilledSlices {
            behind: WriteBackStore::new(backing, claim, max_parallelism),
            ring: VecDeque::new(),
            clock_hand: i64::MIN,
            pinned: false,
            frozen: SliceSnapshot::default(),
            marked: GroupSet::default(),
        }
    }

    fn find_slice(&self, number: i64) -> Result<usize, usize> {
        match self.ring.back() {
            None => Err(0),
            Some(last) if last.number < number => Err(self.ring.len()),
            Some(_) => self.ring.binary_search_by_key(&number, |slice| slice.number),
        }
    }

    /// Returns the number of the first slice with records, from `from` on.
    pub fn first_from(&self, from: i64) -> Option<i64> {
        let index = self.find_slice(from).unwrap_or_else(|index| index);
        self.ring.get(index).map(|slice| slice.number)
    }

    /// Returns the index of a slice, and `true` if it was created just now.
    pub fn enter(&mut self, number: i64) -> (usize, bool) {
        match self.find_slice(number) {
            Ok(index) => (index, false),
            Err(index) => {
                let slots = Slots::new(KeyLayout::Numbered(number));
                self.ring.insert(index, SpilledSlice { number, slots });
                (index, true)
            }
        }
    }

    /// Returns the value of a key in the slice at `index`. Creates the value if there is none.
    pub fn entry(
        &mut self,
        index: usize,
        hash: u64,
        key: K,
        make: impl FnOnce() -> V,
    ) -> Result<&mut V> {
        let slots = &mut self.ring[index].slots;
        let behind = &mut self.behind;

        let mut found = slots.find(hash, &key);
        if found.is_none() && may_be_evicted(slots, hash, behind) {
            found = slots.fetch(behind, hash, &key)?;
        }
        let bucket = match found {
            Some(bucket) => bucket,
            None => slots.make_new(behind.epoch, hash, key, make(), false),
        };

        let slot = slots.prepare_change(behind, bucket)?;
        Ok(slot.value.as_mut().expect("no slot of a slice is empty"))
    }

    /// Passes the values of a key in a range of slices to `visit`, the oldest first.
    pub fn each_of_key(
        &mut self,
        range: Range<i64>,
        hash: u64,
        key: &K,
        mut visit: impl FnMut(&V),
    ) -> Result {
        let from = self.find_slice(range.start).unwrap_or_else(|index| index);
        let slices = self.ring.range(from..).take_while(|slice| slice.number < range.end);
        for SpilledSlice { slots, .. } in slices {
            let slot = slots.table.find(hash, |slot| slot.key == *key);
            if let Some(value) = slot.and_then(|slot| slot.value.as_ref()) {
                visit(value);
            } else if may_be_evicted(slots, hash, &self.behind)
                && let Some((value, _)) = self.behind.get(slots.layout, key)?
            {
                visit(&value);
            }
        }
        Ok(())
    }

    /// Adds the entries that a query asks for. Without a key, these are the entries in memory.
    pub fn find_entries(&mut self, found: &mut FoundEntries<'_>, unfired: i64) -> Result {
        let wanted = found.wanted()?;

        for index in 0..self.ring.len() {
            let number = self.ring[index].number;
            let header = encode(&(number, unfired))?;

            match &wanted {
                Wanted::Nothing => {}
                Wanted::Key(hash, key) => {
                    let mut added = Ok(());
                    self.each_of_key(number..number + 1, *hash, key, |value| {
                        added = found.add_with_header(&header, key, value)
                    })?;
                    added?;
                }
                Wanted::Any => {
                    for slot in &self.ring[index].slots.table {
                        if found.is_full() {
                            return Ok(());
                        }
                        slot.value.iter().try_for_each(|value| {
                            found.add_with_header(&header, &slot.key, value)
                        })?;
                    }
                }
            }
        }

        if matches!(wanted, Wanted::Any) && self.ring.iter().any(|slice| slice.slots.evicted > 0) {
            found.mark_incomplete();
        }
        Ok(())
    }

    /// Removes and returns the oldest slice. Entries that a snapshot still needs are written first.
    fn take_oldest(&mut self) -> Result<Option<SpilledSlice<K, V>>> {
        let Some(mut slice) = self.ring.pop_front() else {
            return Ok(None);
        };
        slice.slots.rescue(&mut self.behind)?;
        self.frozen.record_removed(&slice, &self.behind);
        Ok(Some(slice))
    }

    /// Drops the slices before `until`.
    pub fn drop_before(&mut self, until: i64) -> Result {
        while self.ring.front().is_some_and(|slice| slice.number < until) {
            if let Some(slice) = self.take_oldest()? {
                self.delete(&slice);
            }
        }
        Ok(())
    }

    /// Deletes the entries of a removed slice from the backing store.
    fn delete(&mut self, slice: &SpilledSlice<K, V>) {
        let changes = self.behind.newest();
        // A slice that was never written back has no key groups here, so this costs nothing.
        for group in slice.slots.groups.iter() {
            let (from, until) = range_of(slice.number, group);
            changes.delete_range(&from, &until);
        }
    }

    pub fn memory_limit(&self) -> u64 {
        self.behind.reservation.memory().limit()
    }

    /// Returns the memory that all slots use.
    fn bytes(&self) -> u64 {
        self.ring
            .iter()
            .map(|slice| slice.slots.table.len() as u64 * slice.slots.slot_bytes())
            .sum()
    }

    /// Enforces the memory limit. Called between turns.
    pub fn enforce_memory_limit(&mut self) -> Result {
        self.ring.iter_mut().for_each(|slice| slice.slots.sample_sizes());
        self.behind.reservation.set(self.bytes());
        let need = self.behind.check_memory()?;
        if matches!(need, EvictionNeed::Stalled) {
            // The store can't take writes now. The new slots count again in the next turn.
            return Ok(());
        }

        let made: usize =
            self.ring.iter_mut().map(|slice| &mut slice.slots.added).map(std::mem::take).sum();
        let over = match need {
            EvictionNeed::Over(over) if !self.ring.is_empty() => over,
            _ => return self.behind.write_gathered(),
        };

        // Eviction must keep up with new slots, however many a turn adds.
        let mut steps = STEP.max(made * 8);
        let slots: u64 = self.ring.iter().map(|slice| slice.slots.table.len() as u64).sum();
        let mut evict = over.div_ceil(self.bytes().checked_div(slots).unwrap_or(1));
        // Visits each slice once, and the first one again for the entries before the clock hand.
        for _ in 0..=self.ring.len() {
            let index = self.find_slice(self.clock_hand).unwrap_or_else(|index| index);
            let index = if index < self.ring.len() { index } else { 0 };
            let slice = &mut self.ring[index];

            // If the budget ends in this slice, the next turn continues with it.
            self.clock_hand = slice.number;
            if !slice.slots.evict(&mut self.behind, &mut steps, &mut evict)? {
                break;
            }
            if !self.pinned {
                slice.slots.shrink();
            }
            self.clock_hand = slice.number.saturating_add(1);
        }

        // While a snapshot delays writes, only clean slots are evicted, so nothing is lost.
        if !self.behind.must_delay_writes() {
            self.behind.write_changes()?;
        }
        self.behind.reservation.set(self.bytes());
        Ok(())
    }
}

/// Returns `true` if a key without a slot may have an entry in the backing store.
fn may_be_evicted<K: Key, V: StateValue>(
    slots: &Slots<K, V>,
    hash: u64,
    behind: &WriteBackStore,
) -> bool {
    slots.evicted > 0 && slots.groups.contains(key_group(hash, behind.max_parallelism))
}

/// Returns the first key of a slice in a key group, and the first key after the slice.
fn range_of(number: i64, group: u32) -> (Vec<u8>, Vec<u8>) {
    let prefix = |number| {
        let mut bytes = Vec::new();
        KeyLayout::Numbered(number).prefix(group, &mut bytes);
        bytes
    };
    // No slice has the last number, so the addition never saturates.
    (prefix(number), prefix(number.saturating_add(1)))
}

#[cfg(test)]
mod tests;
