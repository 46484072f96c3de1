//! Firing of windows from the backing store. Keys are read in small pieces, so a window needs
//! little memory.

use super::{SpilledSlice, SpilledSlices, range_of};
use crate::checkpoint::codec::decode;
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use crate::hash::{key_group, key_hash};
use crate::state::KeyTable;
use crate::state::cache::{GroupSet, Slots, WriteBackStore, next_key, split_group, split_number};
use std::ops::Range;

/// Approximate number of keys in a piece. If slices are merged, a piece holds whole key groups.
const PIECE: usize = if cfg!(test) { 8 } else { 1024 };

/// Rest of a window that fires.
pub(in crate::window) enum Firing<K, V> {
    /// Window whose only slice no other window needs.
    Sole(Sole<K, V>),
    /// Window with several slices, or with one that other windows need.
    Merged(Merged),
}

/// See [`Firing::Sole`].
pub(in crate::window) struct Sole<K, V> {
    slice: SpilledSlice<K, V>,
    /// Key groups that are still to be read from the backing store, and the next key of the last
    /// one.
    groups: Vec<u32>,
    from: Vec<u8>,
    /// First bucket in memory that was not emitted yet. Buckets follow after the backing store.
    bucket: usize,
}

/// See [`Firing::Merged`].
pub(in crate::window) struct Merged {
    slices: Range<i64>,
    /// Slots of the slices by key group, the oldest slice first: `(index of the slice, bucket)`.
    slots: Vec<Vec<(u32, u32)>>,
    /// Key groups that are left, in reverse order.
    groups: Vec<u32>,
}

impl<K: Key, V: StateValue + Clone> SpilledSlices<K, V> {
    /// Starts to fire the window with these slices. Slices before `needed` are not needed after it.
    pub fn fire(&mut self, slices: Range<i64>, needed: i64) -> Result<Firing<K, V>> {
        let first = self.find_slice(slices.start).unwrap_or_else(|index| index);
        let count = self.ring.range(first..).take_while(|slice| slice.number < slices.end).count();

        if first == 0 && count == 1 && self.ring[0].number < needed {
            let slice = self.take_oldest()?.expect("there is one");
            let mut groups = Vec::new();
            // Without evicted entries, the slots hold the whole slice.
            if slice.slots.evicted > 0 {
                groups.extend(slice.slots.groups.iter());
            }
            return Ok(Firing::Sole(Sole { slice, groups, from: Vec::new(), bucket: 0 }));
        }

        // `next_piece` merges one key group at a time, so the slots in memory are listed by key group.
        let mut slots: Vec<Vec<_>> = Vec::new();
        let mut groups = GroupSet::default();
        for (index, slice) in self.ring.range(first..first + count).enumerate() {
            groups.extend(&slice.slots.groups);
            for bucket in 0..slice.slots.table.num_buckets() {
                if let Some(slot) = slice.slots.table.get_bucket(bucket) {
                    let group = key_group(key_hash(&slot.key), self.behind.max_parallelism);
                    groups.insert(group);
                    if slots.len() <= group as usize {
                        slots.resize_with(group as usize + 1, Vec::new);
                    }
                    slots[group as usize].push((index as u32, bucket as u32));
                }
            }
        }

        let mut groups: Vec<u32> = groups.iter().collect();
        groups.reverse();
        self.pinned = true;
        Ok(Firing::Merged(Merged { slices, slots, groups }))
    }

    /// Adds the next keys of a firing window to `into`, with their values. Returns `true` once
    /// there are no more.
    pub fn next_piece(
        &mut self,
        firing: &mut Firing<K, V>,
        merge: impl Fn(&mut V, &V),
        is_skipped: &dyn Fn(&K) -> bool,
        into: &mut Vec<(K, V)>,
    ) -> Result<bool> {
        let done = match firing {
            Firing::Sole(sole) => sole.next_piece(&mut self.behind, into)?,
            Firing::Merged(merged) => {
                while into.len() < PIECE
                    && let Some(group) = merged.groups.pop()
                {
                    let mut total = KeyTable::default();
                    self.merge_group(merged, group, &merge, is_skipped, &mut total)?;
                    into.extend(total.drain());
                }
                merged.groups.is_empty()
            }
        };

        if done {
            self.pinned = false;
            // This slice has left the ring, so `drop_before` would not delete its entries.
            if let Firing::Sole(sole) = firing {
                self.delete(&sole.slice);
            }
        }
        Ok(done)
    }

    /// Merges the entries of a key group from all slices of a window, the oldest first.
    fn merge_group(
        &mut self,
        merged: &mut Merged,
        group: u32,
        merge: &impl Fn(&mut V, &V),
        is_skipped: &dyn Fn(&K) -> bool,
        total: &mut KeyTable<K, V>,
    ) -> Result {
        let first = self.find_slice(merged.slices.start).unwrap_or_else(|index| index);
        let end = self.find_slice(merged.slices.end).unwrap_or_else(|index| index);
        let mut found = merged
            .slots
            .get_mut(group as usize)
            .map(std::mem::take)
            .unwrap_or_default()
            .into_iter()
            .peekable();

        for index in first..end {
            let slots = &self.ring[index].slots;
            if slots.evicted > 0 && slots.groups.contains(group) {
                let (mut from, until) = range_of(self.ring[index].number, group);
                let mut add = |key: K, value: V| {
                    let hash = key_hash(&key);
                    total.upsert(hash, &key, |into| merge(into, &value), || value.clone());
                };
                while !read_evicted(
                    &mut self.behind,
                    slots,
                    &mut from,
                    &until,
                    is_skipped,
                    &mut add,
                )? {}
            }

            while let Some((_, bucket)) =
                found.next_if(|(slice, _)| *slice as usize == index - first)
            {
                // A slot that was evicted meanwhile was read from the backing store above.
                let slot = slots.table.get_bucket(bucket as usize);
                if let Some((key, value)) =
                    slot.and_then(|slot| Some((&slot.key, slot.value.as_ref()?)))
                    && !is_skipped(key)
                {
                    let hash = key_hash(key);
                    total.upsert(hash, key, |into| merge(into, value), || value.clone());
                }
            }
        }
        Ok(())
    }
}

impl<K: Key, V: StateValue> Sole<K, V> {
    fn next_piece(&mut self, behind: &mut WriteBackStore, into: &mut Vec<(K, V)>) -> Result<bool> {
        while into.len() < PIECE
            && let Some(group) = self.groups.last()
        {
            let (first, until) = range_of(self.slice.number, *group);
            if self.from.is_empty() {
                self.from = first;
            }

            let mut add = |key, value| into.push((key, value));
            if read_evicted(
                behind,
                &self.slice.slots,
                &mut self.from,
                &until,
                &|_| false,
                &mut add,
            )? {
                self.groups.pop();
                self.from.clear();
            }
        }

        let table = &mut self.slice.slots.table;
        // Slots leave last: until then, they show which entries of the store are outdated.
        while self.groups.is_empty() && self.bucket < table.num_buckets() {
            if into.len() >= PIECE {
                return Ok(false);
            }
            if let Ok(entry) = table.get_bucket_entry(self.bucket) {
                let (slot, _) = entry.remove();
                into.extend(slot.value.map(|value| (slot.key, value)));
            }
            self.bucket += 1;
        }
        Ok(self.groups.is_empty())
    }
}

/// Passes some entries of the backing store that have no slot to `add`, and moves `from` after the
/// last one read. Returns `true` at the end of the range.
fn read_evicted<K: Key, V: StateValue>(
    behind: &mut WriteBackStore,
    slots: &Slots<K, V>,
    from: &mut Vec<u8>,
    until: &[u8],
    is_skipped: &dyn Fn(&K) -> bool,
    add: &mut impl FnMut(K, V),
) -> Result<bool> {
    let mut last = Vec::new();
    let ended = behind.walk(from, until, PIECE, &mut |bytes, value| {
        last.clear();
        last.extend_from_slice(bytes);

        let Some((_, key)) = split_number(split_group(bytes).1) else {
            return Ok(());
        };
        let key: K = decode(key)?;
        // A slot holds the newer value of its key, and the caller reads it there.
        if slots.find(key_hash(&key), &key).is_none() && !is_skipped(&key) {
            add(key, decode(value)?);
        }
        Ok(())
    })?;

    if !last.is_empty() {
        *from = next_key(last);
    }
    Ok(ended)
}
