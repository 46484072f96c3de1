//! A write-back cache: a typed table in front of a backing store.
//!
//! The table holds the current values of its keys; other keys are read from the store. A change makes a slot *dirty*.
//! CLOCK eviction runs between turns: it writes dirty slots back and drops slots that were not used for a whole round.
//! The slot of a removed key stays, without a value, until its deletion is written back.
//!
//! A snapshot first writes back all slots that were dirty at the barrier. Each slot knows the epoch in which it became
//! dirty. If such a slot changes before its turn, its old value is written first. Nothing newer is written meanwhile,
//! so the store reaches exactly the state at the barrier.
//!
//! Then the snapshot copies entries from a view that later writes don't touch, or exports files that checkpoints share.
//! Changes that would reach these files wait until the files are complete.

mod dirty_buckets;
mod gauge;
mod pinned;
mod slots;
mod snapshot;
mod store;

pub(crate) use self::slots::{
    GroupSet, KeyLayout, Slots, UNKNOWN, next_key, split_group, split_number,
};
pub(crate) use self::snapshot::Unchanged;
pub(crate) use self::store::{EvictionNeed, ScanStream, Transform, WriteBackStore, take_steps};

use crate::checkpoint::backing_store::{BackingStore, MemoryReservation};
use crate::checkpoint::codec::decode;
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use crate::hash::key_hash;
use std::time::Instant;

/// Buckets that the clock hand may visit in one turn, if few slots are new.
pub(crate) const STEP: usize = 8192;
/// Slots that are evicted together. In a large write, the store can keep the entries of a key group together, but records
/// wait for it for some milliseconds. So only a busy job makes those: one that has added so many slots in a turn.
const EVICTED_WHEN_CALM: usize = 512;
const EVICTED_WHEN_BUSY: usize = 8192;
const BUSY_TURN_SLOTS: usize = 200;
/// Limits the evicted slots of a small table.
const EVICTED_DIVISOR: usize = 32;
/// Size from which a table counts with all its buckets, and not only with those that its slots need.
const LARGE_TABLE_BYTES: u64 = 4 << 20;

/// A write-back cache; see the module.
///
/// Methods that run for each record are `cold`: tables in memory are reached through the same code and must stay fast.
pub struct WriteBackCache<K, V> {
    slots: Slots<K, V>,
    store: WriteBackStore,
    /// Buckets of clean slots whose keys were removed in this turn.
    removed: Vec<usize>,
}

impl<K: Key, V: StateValue> WriteBackCache<K, V> {
    pub fn new(
        backing: Box<dyn BackingStore>,
        claim: MemoryReservation,
        max_parallelism: u32,
    ) -> Self {
        WriteBackCache {
            slots: Slots::new(KeyLayout::Plain),
            store: WriteBackStore::new(backing, claim, max_parallelism),
            removed: Vec::new(),
        }
    }

    /// Returns the bucket of `key`. Loads the entry from the store if it was evicted.
    #[inline]
    fn find(&mut self, hash: u64, key: &K) -> Result<Option<usize>> {
        match self.slots.find(hash, key) {
            Some(bucket) => Ok(Some(bucket)),
            // If nothing was evicted, every entry has a slot, so a key without one is new.
            None if self.slots.evicted > 0 => self.slots.fetch(&mut self.store, hash, key),
            None => Ok(None),
        }
    }

    /// Adds a slot for a new key. `stored` is `true` if the store may have an entry of the key.
    fn make_new(&mut self, hash: u64, key: K, value: V, stored: bool) -> Result<&mut V> {
        let epoch = self.store.epoch;
        let bucket = self.slots.make_new(epoch, hash, key, value, stored);
        let value = self.slots.table.get_bucket_mut(bucket).and_then(|slot| slot.value.as_mut());
        Ok(value.expect("it was just made"))
    }

    #[cold]
    #[inline(never)]
    pub fn get(&mut self, hash: u64, key: &K) -> Result<Option<&V>> {
        let bucket = self.find(hash, key)?;
        let slot = bucket.and_then(|bucket| self.slots.table.get_bucket_mut(bucket));
        Ok(slot.and_then(|slot| {
            slot.referenced = true;
            slot.value.as_ref()
        }))
    }

    #[cold]
    #[inline(never)]
    pub fn get_mut(&mut self, hash: u64, key: &K) -> Result<Option<&mut V>> {
        match self.find(hash, key)? {
            Some(bucket) if self.slots.has_value(bucket) => {
                let slot = self.slots.prepare_change(&mut self.store, bucket)?;
                Ok(slot.value.as_mut())
            }
            _ => Ok(None),
        }
    }

    #[cold]
    #[inline(never)]
    pub fn get_or_insert_with(
        &mut self,
        hash: u64,
        key: K,
        make: impl FnOnce() -> V,
    ) -> Result<&mut V> {
        match self.find(hash, &key)? {
            Some(bucket) => {
                // A removed key keeps its slot until its deletion is written, so the value may be missing.
                let slot = self.slots.prepare_change(&mut self.store, bucket)?;
                Ok(slot.value.get_or_insert_with(make))
            }
            None => self.make_new(hash, key, make(), false),
        }
    }

    /// Sets a value without reading the old one.
    #[cold]
    #[inline(never)]
    pub fn set(&mut self, hash: u64, key: K, value: V) -> Result {
        // The caller didn't look the key up, so it may have been evicted.
        self.put(hash, key, value, self.slots.evicted > 0).map(drop)
    }

    /// Adds the value of a key that has none. The caller has just looked it up.
    #[cold]
    #[inline(never)]
    pub fn insert_new(&mut self, hash: u64, key: K, value: V) -> Result<&mut V> {
        self.put(hash, key, value, false)
    }

    /// Sets a value. `stored` is `true` if the store may have an entry of a key without a slot.
    #[inline]
    fn put(&mut self, hash: u64, key: K, value: V, stored: bool) -> Result<&mut V> {
        match self.slots.find(hash, &key) {
            Some(bucket) => {
                let slot = self.slots.prepare_change(&mut self.store, bucket)?;
                Ok(slot.value.insert(value))
            }
            None => self.make_new(hash, key, value, stored),
        }
    }

    #[cold]
    #[inline(never)]
    pub fn remove(&mut self, hash: u64, key: &K) -> Result<Option<V>> {
        let Some(bucket) = self.find(hash, key)? else {
            return Ok(None);
        };
        if !self.slots.has_value(bucket) {
            return Ok(None);
        }

        let slot = self.slots.table.get_bucket(bucket);
        if self.has_spilled() && slot.is_some_and(|slot| slot.dirty == 0) {
            self.removed.push(bucket);
        }

        let slot = self.slots.prepare_change(&mut self.store, bucket)?;
        let value = slot.value.take();
        if !slot.stored {
            // The store has no entry of the key, so there is no deletion to write back.
            self.slots.forget(bucket);
        }
        Ok(value)
    }

    /// Returns the number of slots, including those of removed keys.
    pub fn len(&self) -> usize {
        self.slots.table.len()
    }

    /// Returns `true` if some entries may be in the store only.
    pub fn has_spilled(&self) -> bool {
        self.slots.evicted > 0
    }

    /// Returns the number of buckets in the table.
    pub fn buckets(&self) -> usize {
        self.slots.table.num_buckets()
    }

    /// Returns the key and the value in a bucket.
    pub fn bucket(&self, bucket: usize) -> Option<(&K, &V)> {
        let slot = self.slots.table.get_bucket(bucket)?;
        Some((&slot.key, slot.value.as_ref()?))
    }

    /// Writes back all dirty slots, and prepares the store for reads. No snapshot may be in progress.
    pub fn warm_up(&mut self, deadline: Instant) -> Result {
        self.slots.write_all(&mut self.store)?;
        self.store.write_changes()?;
        self.store.warm_up(deadline)
    }

    /// Makes the next export upload all its files.
    pub fn forget_uploads(&mut self) {
        self.store.forget_uploads();
    }

    /// Estimates the number of entries in the store.
    pub fn estimate(&mut self) -> u64 {
        self.store.estimate()
    }

    /// Visits entries that are only in the store, and reads at most `budget` entries. An empty `cursor` starts a pass.
    /// Returns the cursor from which to continue, or `None` at the end.
    pub fn walk(
        &mut self,
        cursor: &[u8],
        budget: usize,
        look: &mut dyn FnMut(K, V),
    ) -> Result<Option<Vec<u8>>> {
        let slots = &self.slots;
        self.store.sweep(cursor, budget, &mut |bytes, value| {
            let key: K = decode(split_group(bytes).1)?;
            // A key with a slot is visited in memory, and the store may have an old value of it.
            if slots.find(key_hash(&key), &key).is_none() {
                look(key, decode(value)?);
            }
            Ok(())
        })
    }

    /// Estimates the memory of all slots.
    fn bytes(&self) -> u64 {
        let slots = self.slots.table.len() as u64;
        let estimated = slots * self.slots.slot_bytes();
        let allocated = self.slots.table.allocation_size() as u64;
        if allocated < LARGE_TABLE_BYTES {
            return estimated;
        }

        allocated + slots * self.slots.heap_bytes()
    }

    /// Returns the number of slots to evict so that a large table doesn't double beyond the limit.
    fn crowding(&self, added: usize) -> u64 {
        let table = &self.slots.table;
        let memory = self.store.reservation.memory();
        let allocated = table.allocation_size() as u64;
        // The old buckets are freed only after the new ones are filled.
        if allocated < LARGE_TABLE_BYTES || memory.used() + 2 * allocated <= memory.limit() {
            return 0;
        }

        // Removed slots may use up the capacity, too. A table that is at most 7/16 full reclaims them in place.
        let spare = (table.num_buckets() / 16 * 3).max(2 * added);
        let missing = spare.saturating_sub(table.capacity() - table.len());
        let surplus = (table.len() + 2 * added).saturating_sub(table.num_buckets() / 16 * 7);
        missing.min(surplus).min(2 * added) as u64
    }

    /// Writes the deletions of this turn, which costs the store less right after it has read their keys.
    fn write_removed(&mut self) -> Result {
        if !self.removed.is_empty() && self.store.can_write() {
            for bucket in &self.removed {
                self.slots.evict_removed(&mut self.store, *bucket)?;
            }
            self.store.write_changes()?;
        }
        self.removed.clear();
        Ok(())
    }

    /// Evicts slots if memory is short. Runs between turns.
    pub fn evict_slots(&mut self) -> Result {
        self.write_removed()?;
        self.slots.sample_sizes();
        // All tables share the limit, so the check below needs the current size of this one.
        self.store.reservation.set(self.bytes());

        let added = std::mem::take(&mut self.slots.added);
        let crowding = self.crowding(added);
        let over = match self.store.check_memory()? {
            EvictionNeed::Over(over) if self.bytes() > 0 => over,
            _ if crowding > 0 => 0,
            EvictionNeed::Stalled => {
                // The store can't take writes now. The new slots count again in the next turn.
                self.slots.added = added;
                return Ok(());
            }
            _ => return self.store.write_gathered(),
        };

        let batch = if added < BUSY_TURN_SLOTS { EVICTED_WHEN_CALM } else { EVICTED_WHEN_BUSY };
        let batch = batch.min(self.slots.table.len() / EVICTED_DIVISOR);
        // Each new slot pays for eight visits, so that eviction keeps pace with growth.
        let steps = STEP.max(added.max(batch) * 8);
        // Two rounds are enough: the first one clears the `referenced` marks.
        let mut steps = steps.min(self.slots.table.num_buckets() * 2);
        let slot_bytes = self.slots.slot_bytes();
        let mut evict = over.div_ceil(slot_bytes).max(crowding).max(batch as u64);

        let store = &mut self.store;
        while self.slots.evict(store, &mut steps, &mut evict)? {}
        // Only the batch has the values of evicted slots, and the next look-up reads the store.
        // While writes must wait, `evict` skips dirty slots, so nothing is missing.
        if !store.must_delay_writes() {
            store.write_changes()?;
        }

        if over > 0 && self.slots.table.allocation_size() as u64 >= LARGE_TABLE_BYTES {
            self.slots.shrink();
        }
        self.store.reservation.set(self.bytes());
        Ok(())
    }
}

#[cfg(test)]
mod tests;
