//! A table that remembers the keys that have changed, for the checkpoints of a handover.
//!
//! A snapshot of the changes is written step by step. A key that changes again before its turn is saved first, so the
//! snapshot has the entries of its barrier.

use super::BackedTable;
use crate::checkpoint::codec::encode_into;
use crate::checkpoint::schema::has_interior_mutability;
use crate::checkpoint::{CheckpointedState, EncodedEntries, Key, KeyedSection, StateValue};
use crate::error::Result;
use crate::hash::key_hash;
use crate::memory::HugePages;
use hashbrown::HashTable;

/// The number of keys beyond which a table that can spill forgets its changes: they must not fill the memory.
const MAX_SPILLED_CHANGES: usize = 1 << 22;

/// Entries that are read before the table enforces the memory limit.
const READ_AT_ONCE: usize = 1024;

/// Entries for each changed key from which on the changes are few.
const MIN_ENTRIES_PER_CHANGE: usize = 4;

type Keys<K> = HashTable<K, HugePages>;

/// A snapshot of changes in progress.
struct ChangeSnapshot<K> {
    /// The keys that are not saved yet. None of them is before `next_bucket`.
    keys: Keys<K>,
    next_bucket: usize,
    /// The entries that were saved before their turn, and the keys that had none.
    changed: EncodedEntries,
    removed: EncodedEntries,
}

/// A table and its changed keys. Its methods are `cold`, so that tables without a handover stay as fast as they are.
pub(super) struct Tracked<K, V> {
    pub table: BackedTable<K, V>,
    /// `None` after too many changes, and for values that may change while they are only read.
    changed: Option<Keys<K>>,
    snapshot: Option<ChangeSnapshot<K>>,
    /// `true` once a checkpoint has had only the changes.
    has_saved_changes: bool,
}

impl<K: Key, V: StateValue> Tracked<K, V> {
    pub fn new(table: BackedTable<K, V>) -> Self {
        // A table that spills misses such changes in any checkpoint.
        let sees_changes = table.spills() || !has_interior_mutability::<V>();
        let changed = sees_changes.then(Keys::default);
        Tracked { table, changed, snapshot: None, has_saved_changes: false }
    }

    /// Remembers a key, and returns the table in which it is about to change.
    fn change(&mut self, hash: u64, key: &K) -> Result<&mut BackedTable<K, V>> {
        // The snapshot needs the value of its barrier, so an unsaved key is saved before it changes.
        if let Some(snapshot) = &mut self.snapshot
            && let Ok(unsaved) = snapshot.keys.find_entry(hash, |other| other == key)
        {
            unsaved.remove();
            match self.table.get(hash, key)? {
                Some(value) => {
                    snapshot.changed.put(hash, |into| encode_into(&(key, value), into))?
                }
                None => snapshot.removed.put(hash, |into| encode_into(key, into))?,
            }
        }

        if let Some(changed) = &mut self.changed {
            changed
                .entry(hash, |other| other == key, |other| key_hash(other))
                .or_insert_with(|| key.clone());
            if changed.len() > MAX_SPILLED_CHANGES && self.table.spills() {
                self.changed = None;
            }
        }

        Ok(&mut self.table)
    }

    #[cold]
    #[inline(never)]
    pub fn get(&mut self, hash: u64, key: &K) -> Result<Option<&V>> {
        self.table.get(hash, key)
    }

    #[cold]
    #[inline(never)]
    pub fn get_mut(&mut self, hash: u64, key: &K) -> Result<Option<&mut V>> {
        self.change(hash, key)?.get_mut(hash, key)
    }

    #[cold]
    #[inline(never)]
    pub fn get_or_insert_with(
        &mut self,
        hash: u64,
        key: K,
        make: impl FnOnce() -> V,
    ) -> Result<&mut V> {
        self.change(hash, &key)?.get_or_insert_with(hash, key, make)
    }

    #[cold]
    #[inline(never)]
    pub fn insert_new(&mut self, hash: u64, key: K, value: V) -> Result<&mut V> {
        self.change(hash, &key)?.insert_new(hash, key, value)
    }

    #[cold]
    #[inline(never)]
    pub fn set(&mut self, hash: u64, key: K, value: V) -> Result {
        self.change(hash, &key)?.set(hash, key, value)
    }

    #[cold]
    #[inline(never)]
    pub fn remove(&mut self, hash: u64, key: &K) -> Result<Option<V>> {
        self.change(hash, key)?.remove(hash, key)
    }

    /// Returns `true` if the changes are much cheaper to save than the table.
    pub fn has_few_changes(&self) -> bool {
        let Some(keys) = &self.changed else {
            return false;
        };

        if self.table.spills() {
            // Saving its files is as cheap, until a snapshot of changes makes it forget its uploads.
            self.has_saved_changes
        } else {
            keys.len() * MIN_ENTRIES_PER_CHANGE < self.table.len()
        }
    }

    /// Starts a snapshot of the changes. Returns `false` if they are not known.
    pub fn start_changes(&mut self, restarts: bool) -> bool {
        let Some(changed) = &mut self.changed else {
            return false;
        };

        self.snapshot = Some(ChangeSnapshot {
            keys: if restarts { std::mem::take(changed) } else { changed.clone() },
            next_bucket: 0,
            changed: EncodedEntries::default(),
            removed: EncodedEntries::default(),
        });
        self.has_saved_changes = true;
        self.table.forget_uploads();
        true
    }

    /// Writes the entries of up to `budget` changed keys, or lists them as removed. Returns `true` after the last one.
    pub fn continue_changes(
        &mut self,
        [changed, removed]: [&mut KeyedSection; 2],
        budget: usize,
    ) -> Result<bool> {
        let Some(snapshot) = &mut self.snapshot else {
            return Ok(true);
        };

        changed.extend(&std::mem::take(&mut snapshot.changed));
        removed.extend(&std::mem::take(&mut snapshot.removed));

        let mut read = 0;
        while read < budget && !snapshot.keys.is_empty() {
            snapshot.next_bucket += 1;
            let Ok(unsaved) = snapshot.keys.get_bucket_entry(snapshot.next_bucket - 1) else {
                continue;
            };

            let (key, _) = unsaved.remove();
            let hash = key_hash(&key);
            match self.table.get(hash, &key)? {
                Some(value) => changed.put(hash, &(&key, value))?,
                None => removed.put(hash, &key)?,
            }

            read += 1;
            if read % READ_AT_ONCE == 0 {
                self.table.enforce_memory_limit()?;
            }
        }

        self.snapshot.take_if(|snapshot| snapshot.keys.is_empty());
        Ok(self.snapshot.is_none())
    }

    pub fn abort_changes(&mut self) {
        self.snapshot = None;
    }
}

#[cfg(test)]
mod tests;
