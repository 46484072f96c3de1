//! Loads a table that an earlier version of an operator has saved with another type.

use super::BackedTable;
use crate::checkpoint::handover::VisitTable;
use crate::checkpoint::schema::is_compatible;
use crate::checkpoint::stream::EntryStream;
use crate::checkpoint::{
    CheckpointedState, Entries, EntryCodec, IncrementalSnapshot, Key, KeyedSection, RestoredFiles,
    StateValue, StateVisitor, stored_name,
};
use crate::error::Result;
use crate::hash::key_hash;

impl<K: Key, V: StateValue> BackedTable<K, V> {
    /// Saves or loads the table. Entries that were saved with the type `Old` are converted.
    pub(crate) fn state_or_earlier<Old: StateValue>(
        &mut self,
        name: &str,
        upgrade: fn(Old) -> V,
        state: &mut StateVisitor<'_>,
    ) -> Result {
        if state.loads() {
            state.keyed(name, &mut Loading { table: self, upgrade, is_old: false })
        } else {
            state.keyed(name, self)
        }
    }
}

/// A table during a restore.
struct Loading<'a, K, V, Old> {
    table: &'a mut BackedTable<K, V>,
    upgrade: fn(Old) -> V,
    is_old: bool,
}

impl<K: Key, V: StateValue, Old: StateValue> CheckpointedState for Loading<'_, K, V, Old> {
    fn types(&self) -> (&'static str, &'static str) {
        self.table.types()
    }

    fn accept(&mut self, saved: &str) -> Result<bool> {
        self.is_old = is_compatible(saved, stored_name::<Old>());
        Ok(self.is_old)
    }

    fn load(&mut self, entries: &mut Entries<'_>) -> Result {
        if !self.is_old {
            return self.table.load(entries);
        }

        while let Some((key, old)) = entries.take_next::<(K, Old)>()? {
            let hash = key_hash(&key);
            if entries.owns(hash) {
                self.table.set(hash, key, (self.upgrade)(old))?;
                self.enforce_memory_limit()?;
            }
        }
        Ok(())
    }

    fn entry_codec(&self) -> Option<EntryCodec> {
        self.table.entry_codec()
    }

    fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        self.table.write_snapshot(into, budget)
    }

    fn enforce_memory_limit(&mut self) -> Result {
        self.table.enforce_memory_limit()
    }

    fn unload(&mut self, removed: &mut Entries<'_>) -> Result {
        self.table.unload(removed)
    }

    fn visit_table(&mut self, visit: &mut VisitTable<'_>) -> Result {
        self.table.visit_table(visit)
    }

    fn load_files(&mut self, files: &RestoredFiles<'_>) -> Result {
        self.table.load_files(files)
    }

    fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn EntryStream>> {
        self.table.read_files(files, image)
    }
}
