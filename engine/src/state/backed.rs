//! A table by key, in memory or as a cache in front of a backing store.

use super::KeyTable;
use super::cache::WriteBackCache;
use super::tracked::Tracked;
use crate::checkpoint::backing_store::AccessPattern;
use crate::checkpoint::handover::{TrackedTable, VisitTable};
use crate::checkpoint::log::LoggedState;
use crate::checkpoint::stream::EntryStream;
use crate::checkpoint::{
    CheckpointedState, Entries, EntryCodec, FoundEntries, IncrementalSnapshot, Key, KeyedSection,
    Layout, OpenBacking, RestoredFiles, StateValue, Wanted, progress, stored_name,
};
use crate::error::Result;
use crate::hash::key_hash;
use std::any::Any;
use std::time::Instant;

/// Entries that move to the cache before it enforces the memory limit.
const MOVED_AT_ONCE: usize = 1024;

/// Entries that a query without a key reads from the backing store.
const LISTED_FROM_STORE: usize = 1024;

type AddFound<'a, K, V> = dyn Fn(&mut FoundEntries<'_>, &K, &V) -> Result + 'a;

/// Keyed state of one operator, which may be larger than memory if the job allows it. Every access may fail, since it
/// may have to read the backing store.
pub struct BackedTable<K, V>(Kind<K, V>);

enum Kind<K, V> {
    Memory(KeyTable<K, V>),
    Cache(Box<WriteBackCache<K, V>>),
    /// One of the others, during a handover.
    Tracked(Box<Tracked<K, V>>),
}

impl<K, V> Default for BackedTable<K, V> {
    fn default() -> Self {
        BackedTable(Kind::Memory(KeyTable::default()))
    }
}

impl<K: Key, V: StateValue> BackedTable<K, V> {
    /// Returns the value of a key.
    #[inline(always)]
    pub fn get(&mut self, hash: u64, key: &K) -> Result<Option<&V>> {
        match &mut self.0 {
            Kind::Memory(table) => Ok(table.get(hash, key)),
            Kind::Cache(cache) => cache.get(hash, key),
            Kind::Tracked(tracked) => tracked.get(hash, key),
        }
    }

    /// Returns the value of a key, to change it.
    #[inline(always)]
    pub fn get_mut(&mut self, hash: u64, key: &K) -> Result<Option<&mut V>> {
        match &mut self.0 {
            Kind::Memory(table) => Ok(table.get_mut(hash, key)),
            Kind::Cache(cache) => cache.get_mut(hash, key),
            Kind::Tracked(tracked) => tracked.get_mut(hash, key),
        }
    }

    /// Returns the value of a key. A missing value is created with `make`.
    #[inline(always)]
    pub fn get_or_insert_with(
        &mut self,
        hash: u64,
        key: K,
        make: impl FnOnce() -> V,
    ) -> Result<&mut V> {
        match &mut self.0 {
            Kind::Memory(table) => Ok(table.get_or_insert_with(hash, key, make)),
            Kind::Cache(cache) => cache.get_or_insert_with(hash, key, make),
            Kind::Tracked(tracked) => tracked.get_or_insert_with(hash, key, make),
        }
    }

    /// Adds the value of a key that has none. The caller has just looked it up.
    #[inline(always)]
    pub fn insert_new(&mut self, hash: u64, key: K, value: V) -> Result<&mut V> {
        match &mut self.0 {
            Kind::Memory(table) => Ok(table.insert_new(hash, key, value)),
            Kind::Cache(cache) => cache.insert_new(hash, key, value),
            Kind::Tracked(tracked) => tracked.insert_new(hash, key, value),
        }
    }

    /// Sets the value of a key.
    #[inline(always)]
    pub fn set(&mut self, hash: u64, key: K, value: V) -> Result {
        match &mut self.0 {
            Kind::Memory(table) => {
                table.insert(hash, key, value);
                Ok(())
            }
            Kind::Cache(cache) => cache.set(hash, key, value),
            Kind::Tracked(tracked) => tracked.set(hash, key, value),
        }
    }

    /// Removes a key and returns its value.
    pub fn remove(&mut self, hash: u64, key: &K) -> Result<Option<V>> {
        match &mut self.0 {
            Kind::Memory(table) => Ok(table.remove(hash, key)),
            Kind::Cache(cache) => cache.remove(hash, key),
            Kind::Tracked(tracked) => tracked.remove(hash, key),
        }
    }

    /// Returns `true` if entries may spill to a backing store.
    pub fn spills(&self) -> bool {
        matches!(self.untracked().0, Kind::Cache(_))
    }

    /// Returns the table if its entries can't spill.
    #[inline(always)]
    pub(crate) fn in_memory(&self) -> Option<&KeyTable<K, V>> {
        match &self.untracked().0 {
            Kind::Memory(table) => Some(table),
            Kind::Cache(_) | Kind::Tracked(_) => None,
        }
    }

    /// Returns the number of entries in memory.
    pub(super) fn len(&self) -> usize {
        match &self.0 {
            Kind::Memory(table) => table.len(),
            Kind::Cache(cache) => cache.len(),
            Kind::Tracked(tracked) => tracked.table.len(),
        }
    }

    /// Returns the number of buckets in memory.
    pub(super) fn buckets(&self) -> usize {
        match &self.0 {
            Kind::Memory(table) => table.buckets(),
            Kind::Cache(cache) => cache.buckets(),
            Kind::Tracked(tracked) => tracked.table.buckets(),
        }
    }

    /// Returns the entry in a bucket.
    pub(super) fn bucket(&self, bucket: usize) -> Option<(&K, &V)> {
        match &self.0 {
            Kind::Memory(table) => table.bucket(bucket),
            Kind::Cache(cache) => cache.bucket(bucket),
            Kind::Tracked(tracked) => tracked.table.bucket(bucket),
        }
    }

    /// Returns `true` if there may be entries that are not in memory.
    pub(super) fn has_spilled(&self) -> bool {
        matches!(&self.untracked().0, Kind::Cache(cache) if cache.has_spilled())
    }

    /// Estimates how many entries [`BackedTable::walk`] visits.
    pub(super) fn estimate(&mut self) -> u64 {
        match &mut self.0 {
            Kind::Memory(_) => 0,
            Kind::Cache(cache) => cache.estimate(),
            Kind::Tracked(tracked) => tracked.table.estimate(),
        }
    }

    /// Visits about `budget` entries that are not in memory, starting at the cursor `from`. Returns the cursor
    /// from which to continue, or `None` at the end.
    pub(super) fn walk(
        &mut self,
        from: &[u8],
        budget: usize,
        look: &mut dyn FnMut(K, V),
    ) -> Result<Option<Vec<u8>>> {
        match &mut self.0 {
            Kind::Memory(_) => Ok(None),
            Kind::Cache(cache) => cache.walk(from, budget, look),
            Kind::Tracked(tracked) => tracked.table.walk(from, budget, look),
        }
    }

    /// Visits all keys and values, including those that are not in memory.
    pub fn each(&mut self, mut visit: impl FnMut(&K, &V) -> Result) -> Result {
        match &mut self.0 {
            Kind::Memory(table) => table.iter().try_for_each(|(key, value)| visit(key, value)),
            Kind::Cache(cache) => cache.each(visit),
            Kind::Tracked(tracked) => tracked.table.each(visit),
        }
    }

    /// Calls `add` with the entries that a query asks for.
    pub(crate) fn find_for(
        &mut self,
        found: &mut FoundEntries<'_>,
        add: &AddFound<'_, K, V>,
    ) -> Result {
        match found.wanted()? {
            Wanted::Nothing => return Ok(()),
            Wanted::Key(hash, key) => {
                return self.get(hash, &key)?.map_or(Ok(()), |value| add(found, &key, value));
            }
            Wanted::Any => {}
        }

        for (key, value) in (0..self.buckets()).filter_map(|bucket| self.bucket(bucket)) {
            add(found, key, value)?;
            if found.is_full() {
                return Ok(());
            }
        }

        if self.has_spilled() {
            // One step, as records wait meanwhile.
            let mut added = Ok(());
            let rest = self.walk(&[], LISTED_FROM_STORE, &mut |key, value| {
                if added.is_ok() && !found.is_full() {
                    added = add(found, &key, &value);
                }
            })?;
            added?;

            if rest.is_some() {
                found.mark_incomplete();
            }
        }
        Ok(())
    }

    /// Makes the next snapshot of all entries independent of earlier ones.
    pub(super) fn forget_uploads(&mut self) {
        if let Kind::Cache(cache) = &mut self.0 {
            cache.forget_uploads();
        }
    }

    fn checkpointed(&mut self) -> &mut dyn CheckpointedState {
        match &mut self.0 {
            Kind::Memory(table) => table,
            Kind::Cache(cache) => &mut **cache,
            Kind::Tracked(tracked) => &mut tracked.table,
        }
    }

    fn untracked(&self) -> &Self {
        match &self.0 {
            Kind::Tracked(tracked) => &tracked.table,
            _ => self,
        }
    }
}

impl<K: Key, V: StateValue> TrackedTable for BackedTable<K, V> {
    fn track_changes(&mut self, is_on: bool) {
        if let Kind::Tracked(tracked) = &mut self.0 {
            *self = std::mem::take(&mut tracked.table);
        }
        if is_on {
            self.0 = Kind::Tracked(Box::new(Tracked::new(std::mem::take(self))));
        }
    }

    fn has_few_changes(&self) -> bool {
        matches!(&self.0, Kind::Tracked(tracked) if tracked.has_few_changes())
    }

    fn start_changes(&mut self, restarts: bool) -> bool {
        match &mut self.0 {
            Kind::Tracked(tracked) => tracked.start_changes(restarts),
            _ => false,
        }
    }

    fn continue_changes(&mut self, into: [&mut KeyedSection; 2], budget: usize) -> Result<bool> {
        match &mut self.0 {
            Kind::Tracked(tracked) => tracked.continue_changes(into, budget),
            _ => Ok(true),
        }
    }

    fn remove_keys(&mut self, keys: &mut Entries<'_>) -> Result {
        let mut removed = 0;
        while let Some((hash, key, ())) = keys.next_owned::<K, ()>()? {
            self.remove(hash, &key)?;
            removed += 1;
            if removed % MOVED_AT_ONCE == 0 {
                self.enforce_memory_limit()?;
            }
        }
        Ok(())
    }

    fn reserve(&mut self, entries: usize) {
        if let Kind::Memory(table) = &mut self.0 {
            table.reserve(entries);
        }
    }

    fn warm_up(&mut self, deadline: Instant) -> Result {
        match &mut self.0 {
            Kind::Cache(cache) => cache.warm_up(deadline),
            _ => Ok(()),
        }
    }

    fn move_out(&mut self) -> Box<dyn Any> {
        Box::new(std::mem::take(self))
    }

    fn adopt(&mut self, table: Box<dyn Any>) -> bool {
        let Ok(table) = table.downcast::<Self>() else {
            return false;
        };
        // All states of an operator spill together, and restored files need a table that can.
        if table.spills() != self.spills() {
            return false;
        }

        *self = *table;
        true
    }
}

impl<K: Key, V: StateValue> CheckpointedState for BackedTable<K, V> {
    fn types(&self) -> (&'static str, &'static str) {
        (stored_name::<K>(), stored_name::<V>())
    }

    fn entry_codec(&self) -> Option<EntryCodec> {
        Some(EntryCodec::keyed::<K, V>(Layout::Table))
    }

    fn find_entries(&mut self, found: &mut FoundEntries<'_>) -> Result {
        self.find_for(found, &|found, key, value| found.add(key, value))
    }

    fn start_snapshot(&mut self) -> Result {
        self.checkpointed().start_snapshot()
    }

    fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        self.checkpointed().write_snapshot(into, budget)
    }

    fn abort_snapshot(&mut self) {
        if let Kind::Tracked(tracked) = &mut self.0 {
            tracked.abort_changes();
        }
        self.checkpointed().abort_snapshot();
    }

    fn spill(&mut self, open: &mut OpenBacking<'_>) -> Result {
        let Kind::Memory(table) = &mut self.0 else {
            return self.checkpointed().spill(open);
        };

        let (max_parallelism, mut backing, claim) = open()?;
        backing.set_access_pattern(AccessPattern::Keys)?;
        let mut cache = Box::new(WriteBackCache::new(backing, claim, max_parallelism));

        for (moved, (key, value)) in (1..).zip(table.drain()) {
            cache.insert_new(key_hash(&key), key, value)?;
            progress::entry_moved();
            // State moves because memory is short, so the cache must not hold all of it until the next turn.
            if moved % MOVED_AT_ONCE == 0 {
                cache.evict_slots()?;
            }
        }

        self.0 = Kind::Cache(cache);
        Ok(())
    }

    fn enforce_memory_limit(&mut self) -> Result {
        self.checkpointed().enforce_memory_limit()
    }

    fn load(&mut self, entries: &mut Entries<'_>) -> Result {
        self.checkpointed().load(entries)
    }

    fn logged(&mut self) -> Option<&mut dyn LoggedState> {
        self.checkpointed().logged()
    }

    fn unload(&mut self, removed: &mut Entries<'_>) -> Result {
        self.remove_keys(removed)
    }

    fn visit_table(&mut self, visit: &mut VisitTable<'_>) -> Result {
        visit(self)
    }

    fn load_files(&mut self, files: &RestoredFiles<'_>) -> Result {
        self.checkpointed().load_files(files)
    }

    fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn EntryStream>> {
        self.checkpointed().read_files(files, image)
    }
}
