//! Snapshots of a write-back cache, and restores.

use super::slots::{UNKNOWN, split_group};
use super::{STEP, Transform, WriteBackCache, take_steps};
use crate::checkpoint::codec::decode;
use crate::checkpoint::stream::EntryStream;
use crate::checkpoint::{
    CheckpointedState, Entries, IncrementalSnapshot, Key, KeyedSection, RestoredFiles, StateValue,
    progress, stored_name,
};
use crate::error::Result;

/// Keys that a restore loads before it enforces the memory limit.
const LOADED_AT_ONCE: usize = 1024;

/// Copies entries into a checkpoint unchanged: the store has them in the same format.
pub(crate) struct Unchanged;

impl Transform for Unchanged {
    fn put(&mut self, into: &mut KeyedSection, key: &[u8], value: &[u8]) -> Result {
        let (group, key) = split_group(key);
        into.put_encoded(group, &[key, value]);
        Ok(())
    }
}

impl<K: Key, V: StateValue> WriteBackCache<K, V> {
    /// Writes back slots that were dirty at the barrier, as far as `budget` goes. Returns `true` if the snapshot needs
    /// no further step.
    fn flush(&mut self, into: &mut KeyedSection, mut budget: usize) -> Result<bool> {
        let store = &mut self.store;
        // No other table shares this budget, so its rest isn't needed.
        if self.slots.flush(store, &mut budget)? {
            return store.finish_flush(into, || Box::new(Unchanged));
        }

        // The flush drops the slots of removed keys, whose deletions are only in the batch.
        store.write_changes()?;
        Ok(false)
    }

    /// Visits all keys and values in the order of key groups. Writes back all dirty slots first.
    pub fn each(&mut self, mut visit: impl FnMut(&K, &V) -> Result) -> Result {
        if self.store.is_flushing() {
            // The snapshot continues from a view of the store, so all slots may be written now.
            self.slots.rescue(&mut self.store)?;
            self.store.finish_flush(&mut KeyedSection::default(), || Box::new(Unchanged))?;
        }

        // Writes may change the files of a running export.
        self.store.end_export()?;
        self.slots.write_all(&mut self.store)?;
        self.store.write_changes()?;

        let mut visit_encoded = |key: &[u8], value: &[u8]| {
            progress::entry_moved();
            visit(&decode(split_group(key).1)?, &decode(value)?)
        };
        let mut scan = self.store.scan()?;
        while !scan.next(STEP, &mut visit_encoded)? {}
        Ok(())
    }
}

impl<K: Key, V: StateValue> CheckpointedState for WriteBackCache<K, V> {
    fn types(&self) -> (&'static str, &'static str) {
        (stored_name::<K>(), stored_name::<V>())
    }

    fn start_snapshot(&mut self) -> Result {
        self.slots.freeze();
        self.store.start_snapshot();
        Ok(())
    }

    fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        if !self.store.is_frozen() {
            self.start_snapshot()?;
        }

        take_steps(budget, || {
            if self.store.is_flushing() {
                self.flush(into, budget)
            } else {
                self.store.write_snapshot(into, budget, &mut Unchanged)
            }
        })
    }

    fn abort_snapshot(&mut self) {
        self.store.abort_snapshot();
    }

    fn load(&mut self, entries: &mut Entries<'_>) -> Result {
        let mut loaded = 0;
        while let Some((hash, key, value)) = entries.next_owned()? {
            self.set(hash, key, value)?;
            loaded += 1;
            if loaded % LOADED_AT_ONCE == 0 {
                self.evict_slots()?;
            }
        }
        Ok(())
    }

    fn load_files(&mut self, files: &RestoredFiles<'_>) -> Result {
        // From now on, a key without a slot may have an entry in the imported files.
        self.slots.evicted = UNKNOWN;
        self.store.import(files)
    }

    fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn EntryStream>> {
        self.store.read_files(files, image, Box::new(Unchanged))
    }

    fn enforce_memory_limit(&mut self) -> Result {
        self.evict_slots()
    }
}
