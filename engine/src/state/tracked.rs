//! A table that remembers the keys that have changed, for the pause of a handover.

use super::{BackedTable, KeyTable};
use crate::checkpoint::{CheckpointedState, Key, KeyedSection, StateValue};
use crate::error::Result;
use crate::hash::key_hash;

/// The number of keys beyond which a table that can spill forgets its changes: they must not fill the memory.
const MAX_SPILLED_CHANGES: usize = 1 << 22;

/// Entries that are read before the table enforces the memory limit.
const READ_AT_ONCE: usize = 1024;

/// Entries for each changed key from which on the changes are few. They are saved in one step, unlike a whole table.
const MIN_ENTRIES_PER_CHANGE: usize = 4;

/// A table and its changed keys. Its methods are `cold`, so that tables without a handover stay as fast as they are.
pub(super) struct Tracked<K, V> {
    pub table: BackedTable<K, V>,
    /// `None` after too many changes.
    changed: Option<KeyTable<K, ()>>,
}

impl<K: Key, V: StateValue> Tracked<K, V> {
    pub fn new(table: BackedTable<K, V>) -> Self {
        let changed = Some(KeyTable::default());
        Tracked { table, changed }
    }

    /// Remembers a key, and returns the table in which it is about to change.
    fn change(&mut self, hash: u64, key: &K) -> &mut BackedTable<K, V> {
        if let Some(changed) = &mut self.changed {
            changed.upsert(hash, key, |()| {}, || ());
            if changed.len() > MAX_SPILLED_CHANGES && self.table.spills() {
                self.changed = None;
            }
        }
        &mut self.table
    }

    #[cold]
    #[inline(never)]
    pub fn get(&mut self, hash: u64, key: &K) -> Result<Option<&V>> {
        self.table.get(hash, key)
    }

    #[cold]
    #[inline(never)]
    pub fn get_mut(&mut self, hash: u64, key: &K) -> Result<Option<&mut V>> {
        self.change(hash, key).get_mut(hash, key)
    }

    #[cold]
    #[inline(never)]
    pub fn get_or_insert_with(
        &mut self,
        hash: u64,
        key: K,
        make: impl FnOnce() -> V,
    ) -> Result<&mut V> {
        self.change(hash, &key).get_or_insert_with(hash, key, make)
    }

    #[cold]
    #[inline(never)]
    pub fn insert_new(&mut self, hash: u64, key: K, value: V) -> Result<&mut V> {
        self.change(hash, &key).insert_new(hash, key, value)
    }

    #[cold]
    #[inline(never)]
    pub fn set(&mut self, hash: u64, key: K, value: V) -> Result {
        self.change(hash, &key).set(hash, key, value)
    }

    #[cold]
    #[inline(never)]
    pub fn remove(&mut self, hash: u64, key: &K) -> Result<Option<V>> {
        self.change(hash, key).remove(hash, key)
    }

    /// Returns `true` if the table is in memory, and few of its keys have changed. One that spills has incremental checkpoints.
    pub fn has_few_changes(&self) -> bool {
        let are_few =
            |keys: &KeyTable<K, ()>| keys.len() * MIN_ENTRIES_PER_CHANGE < self.table.len();
        !self.table.spills() && self.changed.as_ref().is_some_and(are_few)
    }

    /// Writes the present entry of each changed key, or lists it as removed. Returns `false` after too many changes.
    pub fn write_changes(
        &mut self,
        changed: &mut KeyedSection,
        removed: &mut KeyedSection,
    ) -> Result<bool> {
        let Some(keys) = &self.changed else {
            return Ok(false);
        };
        for (read, (key, ())) in (1..).zip(keys.iter()) {
            let hash = key_hash(key);
            match self.table.get(hash, key)? {
                Some(value) => changed.put(hash, &(key, value))?,
                None => removed.put(hash, key)?,
            }
            if read % READ_AT_ONCE == 0 {
                self.table.enforce_memory_limit()?;
            }
        }
        Ok(true)
    }
}
