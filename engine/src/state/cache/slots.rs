//! The table of a write-back cache. Each slot also tracks its entry in the backing store.

use super::dirty_buckets::DirtyBuckets;
use super::gauge::Gauge;
use super::pinned::Pinned;
use super::store::WriteBackStore;
use crate::checkpoint::codec::encode_into;
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use crate::hash::{key_group, key_hash};
use crate::memory::HugePages;
use crate::state::Size;
use hashbrown::HashTable;

/// The budget that it takes to write back one slot.
const WRITE_COST: usize = 8;
/// Buckets that need no write and together cost 1 of the budget.
const VISITS_PER_COST: usize = 4;

/// The size at which [`Slots::write_all`] writes its batch.
const MAX_BATCH_BYTES: usize = 1 << 20;

/// The value of [`Slots::evicted`] if the number is unknown, as after a restore from files.
pub(crate) const UNKNOWN: u64 = 1 << 62;

/// The layout of a table's keys in the backing store. All keys begin with the key group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyLayout {
    /// The key follows the key group. The store has no other table.
    Plain,
    /// A table number separates the key group from the key, so several tables share the store.
    Numbered(i64),
}

/// A set of key groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupSet(Vec<u64>);

impl GroupSet {
    pub fn insert(&mut self, group: u32) {
        let word = group as usize / 64;
        if word >= self.0.len() {
            self.0.resize(word + 1, 0);
        }
        self.0[word] |= 1 << (group % 64);
    }

    pub fn contains(&self, group: u32) -> bool {
        self.0.get(group as usize / 64).is_some_and(|word| word >> (group % 64) & 1 == 1)
    }

    /// Returns the number of key groups.
    pub fn count(&self) -> u64 {
        self.0.iter().map(|word| u64::from(word.count_ones())).sum()
    }

    /// Adds the key groups of `other`.
    pub fn extend(&mut self, other: &GroupSet) {
        other.iter().for_each(|group| self.insert(group));
    }

    /// Returns the key groups in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u32> {
        self.0.iter().zip(0u32..).flat_map(|(word, n)| {
            (0..64).filter(move |bit| word >> bit & 1 == 1).map(move |bit| n * 64 + bit)
        })
    }
}

/// Byte before the table number of a numbered key.
const NUMBER_PREFIX: u8 = 1;

impl KeyLayout {
    /// Appends the prefix that all keys of a key group have.
    pub fn prefix(self, group: u32, into: &mut Vec<u8>) {
        // Big-endian, so that a range of key groups is a range of keys. There are at most 32,768 groups.
        into.extend((group as u16).to_be_bytes());
        if let KeyLayout::Numbered(number) = self {
            into.push(NUMBER_PREFIX);
            // The flipped sign bit makes bytes sort like the numbers.
            into.extend((number as u64 ^ 1 << 63).to_be_bytes());
        }
    }

    /// Appends the key under which an entry is stored.
    pub fn encode_key<K: Key>(self, key: &K, max_parallelism: u32, into: &mut Vec<u8>) -> Result {
        self.prefix(key_group(key_hash(key), max_parallelism), into);
        encode_into(key, into)
    }
}

/// Splits an encoded key into its key group and the rest.
pub(crate) fn split_group(key: &[u8]) -> (u32, &[u8]) {
    let (group, key) = key.split_at(key.len().min(2));
    let group = group.iter().fold(0, |n, byte| n << 8 | u32::from(*byte));
    (group, key)
}

/// Returns the smallest key that is greater than `key`.
pub(crate) fn next_key(mut key: Vec<u8>) -> Vec<u8> {
    key.push(0);
    key
}

/// Splits the rest of a numbered key into its number and its key. Returns `None` if it has no number.
pub(crate) fn split_number(rest: &[u8]) -> Option<(i64, &[u8])> {
    let (number, key) = rest.strip_prefix(&[NUMBER_PREFIX])?.split_first_chunk()?;
    Some(((u64::from_be_bytes(*number) ^ 1 << 63) as i64, key))
}

pub(crate) struct Slot<K, V> {
    pub key: K,
    /// `None` if the key was removed.
    pub value: Option<V>,
    /// The epoch in which the slot became dirty; 0 if it is clean.
    pub dirty: u32,
    /// `true` if the slot was used since the clock hand last visited it.
    pub referenced: bool,
    /// `true` if the store may have an entry of the key.
    pub stored: bool,
    pub stored_length: StoredLength,
}

/// The length of a key's value in the store, if the store certainly has one and it is short.
#[derive(Clone, Copy)]
pub(crate) struct StoredLength(u16);

impl StoredLength {
    const UNKNOWN: Self = StoredLength(u16::MAX);

    fn new(length: usize) -> Self {
        u16::try_from(length).map_or(Self::UNKNOWN, StoredLength)
    }
}

/// The slots of one table; see the module.
pub(crate) struct Slots<K, V> {
    pub table: HashTable<Slot<K, V>, HugePages>,
    pub layout: KeyLayout,
    pub dirty: usize,
    dirty_buckets: DirtyBuckets,
    clock_hand: usize,
    /// The buckets before this one have been written back for the current snapshot.
    flushed: usize,
    /// Slots that were added since the last eviction.
    pub added: usize,
    /// The key groups that may have entries in the store. Empty for [`KeyLayout::Plain`].
    pub groups: GroupSet,
    /// The number of entries that are in the store only; about [`UNKNOWN`] if they were never counted.
    pub evicted: u64,
    gauge: Box<Gauge>,
    pinned: Pinned<K>,
}

impl<K: Key, V: StateValue> Slots<K, V> {
    pub fn new(layout: KeyLayout) -> Self {
        Slots {
            table: HashTable::default(),
            layout,
            dirty: 0,
            dirty_buckets: DirtyBuckets::default(),
            clock_hand: 0,
            flushed: 0,
            added: 0,
            groups: GroupSet::default(),
            evicted: 0,
            gauge: Box::default(),
            pinned: Pinned::new(),
        }
    }

    /// Returns the bucket of `key` if it has a slot.
    #[inline]
    pub fn find(&self, hash: u64, key: &K) -> Option<usize> {
        self.table.find_bucket_index(hash, |slot| slot.key == *key)
    }

    /// Loads the entry of `key` from the store into a new slot. Returns its bucket, or `None` if there is no entry.
    #[inline(never)]
    pub fn fetch(
        &mut self,
        store: &mut WriteBackStore,
        hash: u64,
        key: &K,
    ) -> Result<Option<usize>> {
        let Some((value, length)) = store.get(self.layout, key)? else {
            return Ok(None);
        };

        if self.pinned.note_fetch(key, length) {
            *self.gauge = Gauge::default();
        }

        self.evicted = self.evicted.saturating_sub(1);
        Ok(Some(self.add_slot(
            hash,
            Slot {
                key: key.clone(),
                value: Some(value),
                dirty: 0,
                referenced: true,
                stored: true,
                stored_length: StoredLength::new(length),
            },
        )))
    }

    fn add_slot(&mut self, hash: u64, slot: Slot<K, V>) -> usize {
        self.added += 1;
        self.gauge.uses += 1;
        if self.table.len() == self.table.capacity() {
            // The table grows, which moves the slots. The flush starts again; slots that it has written are skipped.
            self.flushed = 0;
            self.dirty_buckets = DirtyBuckets::default();
        }

        self.table.insert_unique(hash, slot, |slot| key_hash(&slot.key)).bucket_index()
    }

    /// Adds a slot for a new key and returns its bucket. `stored` is `true` if the store may have an entry of the key.
    pub fn make_new(&mut self, epoch: u32, hash: u64, key: K, value: V, stored: bool) -> usize {
        self.dirty += 1;
        let slot = Slot {
            key,
            value: Some(value),
            dirty: epoch,
            referenced: true,
            stored,
            stored_length: StoredLength::UNKNOWN,
        };

        let bucket = self.add_slot(hash, slot);
        self.dirty_buckets.add(bucket);
        bucket
    }

    /// Prepares a slot for a change and returns it. If a snapshot still needs the old value, that is written first.
    #[inline]
    pub fn prepare_change(
        &mut self,
        store: &mut WriteBackStore,
        bucket: usize,
    ) -> Result<&mut Slot<K, V>> {
        let slot = self.table.get_bucket_mut(bucket).expect("a bucket that was found is full");
        slot.referenced = true;
        self.gauge.uses += 1;

        if slot.dirty != store.epoch {
            if slot.dirty == 0 {
                self.dirty += 1;
                self.dirty_buckets.add(bucket);
            } else if store.is_flushing() {
                // The value was dirty at the barrier, and the flush has not reached it.
                write_back(slot, self.layout, store, &mut self.groups)?;
            }
            slot.dirty = store.epoch;
        }
        Ok(slot)
    }

    pub fn has_value(&self, bucket: usize) -> bool {
        self.table.get_bucket(bucket).is_some_and(|slot| slot.value.is_some())
    }

    /// Removes a slot.
    pub fn forget(&mut self, bucket: usize) {
        if let Ok(entry) = self.table.get_bucket_entry(bucket) {
            let (slot, _) = entry.remove();
            self.dirty -= usize::from(slot.dirty != 0);
        }
    }

    /// Starts a snapshot.
    pub fn freeze(&mut self) {
        self.flushed = 0;
    }

    /// Adds slots that were dirty at the barrier to the write batch, as far as `budget` goes. Subtracts their cost from
    /// `budget`. Returns `true` once all of them are added.
    pub fn flush(&mut self, store: &mut WriteBackStore, budget: &mut usize) -> Result<bool> {
        let end = self.table.num_buckets();
        self.dirty_buckets.cover(end);
        let max_visits = budget.saturating_mul(VISITS_PER_COST);
        // A write costs far more than a visit. A small budget still allows one, or the flush would never end.
        let max_writes = (*budget / WRITE_COST).max(1);

        let mut visits = 0;
        let mut writes = 0;
        while self.flushed < end && visits < max_visits && writes < max_writes {
            let clean = self.dirty_buckets.clean_from(self.flushed);
            if clean == 0 {
                writes += usize::from(self.flush_bucket(store, self.flushed)?);
            }
            self.flushed += clean.max(1);
            visits += 1;
        }

        *budget = budget.saturating_sub(visits / VISITS_PER_COST + writes * WRITE_COST);
        Ok(self.flushed >= end)
    }

    /// Adds a slot to the write batch if it was dirty at the barrier, and returns `true` then.
    #[inline]
    fn flush_bucket(&mut self, store: &mut WriteBackStore, bucket: usize) -> Result<bool> {
        let Some(slot) = self.table.get_bucket_mut(bucket).filter(|slot| slot.dirty != 0) else {
            self.dirty_buckets.remove(bucket);
            return Ok(false);
        };
        if slot.dirty == store.epoch {
            return Ok(false);
        }

        write_back(slot, self.layout, store, &mut self.groups)?;
        slot.dirty = 0;
        self.dirty -= 1;
        self.dirty_buckets.remove(bucket);
        // The caller writes the batch before the store is read, so the empty slot is not needed any more.
        if slot.value.is_none() {
            self.forget(bucket);
        }
        Ok(true)
    }

    /// Adds all remaining slots that were dirty at the barrier to the write batch.
    pub fn rescue(&mut self, store: &mut WriteBackStore) -> Result {
        if store.is_flushing() {
            let mut unlimited = usize::MAX;
            self.flush(store, &mut unlimited).map(drop)
        } else {
            Ok(())
        }
    }

    /// Adds all dirty slots to the write batch, and writes it whenever it is large. No snapshot may forbid writes.
    pub fn write_all(&mut self, store: &mut WriteBackStore) -> Result {
        for slot in self.table.iter_mut().filter(|slot| slot.dirty != 0) {
            write_back(slot, self.layout, store, &mut self.groups)?;
            slot.dirty = 0;
            if store.changes.bytes() > MAX_BATCH_BYTES {
                store.write_changes()?;
            }
        }

        self.dirty = 0;
        // The caller writes the batch next, so the slots of removed keys are not needed any more.
        self.table.retain(|slot| slot.value.is_some());
        Ok(())
    }

    /// Evicts up to `evict` slots that were not used for a whole round. Dirty ones go into the write batch. A slot in
    /// constant use is only written for checkpoints. Returns `true` when the clock hand has come round.
    pub fn evict(
        &mut self,
        store: &mut WriteBackStore,
        steps: &mut usize,
        evict: &mut u64,
    ) -> Result<bool> {
        // Until a snapshot has what it needs, changes since its barrier must not reach the store.
        let holds_back = store.must_delay_writes();
        let end = match self.flushed {
            // Most slots that the flush has not reached are dirty, and must stay.
            1.. if store.is_flushing() => self.flushed.min(self.table.num_buckets()),
            _ => self.table.num_buckets(),
        };

        while *steps > 0 && *evict > 0 {
            if self.clock_hand >= end {
                self.clock_hand = 0;
                return Ok(true);
            }

            *steps -= 1;
            let bucket = self.clock_hand;
            self.clock_hand += 1;
            let Some(slot) = self.table.get_bucket_mut(bucket) else {
                continue;
            };
            if std::mem::take(&mut slot.referenced)
                || (slot.dirty != 0 && holds_back)
                || self.pinned.contains(&slot.key)
            {
                continue;
            }

            if slot.dirty != 0 {
                write_back(slot, self.layout, store, &mut self.groups)?;
                slot.dirty = 0;
                self.dirty -= 1;
            }

            // The slot of a removed key leaves no entry in the store.
            self.evicted = self.evicted.saturating_add(u64::from(slot.value.is_some()));
            self.forget(bucket);
            *evict -= 1;
        }
        Ok(false)
    }

    /// Evicts the slot in `bucket` if its key was removed. The deletion goes into the write batch.
    pub fn evict_removed(&mut self, store: &mut WriteBackStore, bucket: usize) -> Result {
        if let Some(slot) = self.table.get_bucket_mut(bucket)
            && slot.value.is_none()
        {
            write_back(slot, self.layout, store, &mut self.groups)?;
            self.forget(bucket);
        }
        Ok(())
    }

    /// Shrinks the table if most of it is empty.
    pub fn shrink(&mut self) {
        // With more slots, the table would keep its size, and a flush would start again in each turn.
        if self.table.len() * 32 < self.table.num_buckets() * 7 {
            // The slots move, so all positions are void.
            self.flushed = 0;
            self.dirty_buckets = DirtyBuckets::default();
            self.clock_hand = 0;
            self.table.shrink_to(self.table.len() * 2, |slot| key_hash(&slot.key));
        }
    }

    /// Measures some entries, if the table has been used enough since the last time.
    pub fn sample_sizes(&mut self) {
        if std::mem::needs_drop::<(K, V)>() {
            self.gauge.sample(self.table.num_buckets(), &|bucket| {
                let slot = self.table.get_bucket(bucket)?;
                (!self.pinned.contains(&slot.key)).then(|| Size::of(&(&slot.key, &slot.value)))
            });
        }
    }

    /// Estimates the heap memory of an entry. A pinned one has none: memory that can't be freed would throttle the job for ever.
    pub fn heap_bytes(&self) -> u64 {
        let pinned =
            self.pinned.keys().filter(|key| self.find(key_hash(key), key).is_some()).count();
        let all = self.table.len() as u64;
        self.gauge.average() * (all - pinned as u64) / all.max(1)
    }

    /// Estimates the memory of a slot, with its share of the empty buckets.
    pub fn slot_bytes(&self) -> u64 {
        // A bucket has one more byte for its hash, and a hash table is between 7/16 and 7/8 full.
        (size_of::<Slot<K, V>>() + 1) as u64 * 3 / 2 + self.heap_bytes()
    }
}

/// Adds a slot's value, or its deletion, to the write batch. Even a deleted slot counts as stored, because the
/// store may be read before the batch is written.
fn write_back<K: Key, V: StateValue>(
    slot: &mut Slot<K, V>,
    layout: KeyLayout,
    store: &mut WriteBackStore,
    groups: &mut GroupSet,
) -> Result {
    let length = store.write_back(layout, &slot.key, slot.value.as_ref())?;
    // Numbered tables are also deleted as ranges, which their slots don't know.
    if layout == KeyLayout::Plain && slot.stored_length.0 != StoredLength::UNKNOWN.0 {
        store.changes.set_replaced(slot.stored_length.0);
    }
    slot.stored_length = length.map_or(StoredLength::UNKNOWN, StoredLength::new);

    if layout != KeyLayout::Plain {
        groups.insert(key_group(key_hash(&slot.key), store.max_parallelism));
    }
    slot.stored = true;
    Ok(())
}
