//! One state of an operator for all keys: typed access to one key at a time, snapshots, restores and the expiry scan.

use super::BackedTable;
use super::entry::{StateEntry, ValueEntry};
use super::migration::{Migration, Migrations, StateFormat, element_name, none_fits};
use super::registry::{KeyScope, StateTable};
use super::ttl::{Lifetime, oldest_alive};
use crate::checkpoint::codec::{decode, encode};
use crate::checkpoint::handover::VisitTable;
use crate::checkpoint::stream::EntryStream;
use crate::checkpoint::{
    CheckpointedState, Entries, EntryCodec, FoundEntries, IncrementalSnapshot, Key, KeyedSection,
    Layout, OpenBacking, RestoredFiles, StateValue, StateVisitor, stored_name,
};
use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::hash::key_hash;
use crate::time::Timestamp;
use std::any::type_name;
use std::borrow::Cow;
use std::cell::{Cell, Ref, RefCell, RefMut};
use std::time::Duration;

/// Buckets, and slots in them, that one step of an expiry scan visits.
const SWEPT_AT_ONCE: usize = 1024;

/// The shortest pause between two steps of an expiry scan.
const SWEEP_INTERVAL: Duration = Duration::from_millis(1);

/// Returns the value, or unwinds if spilled state can't be read or written. The handles of user code have no room for
/// an error in their results. The code that runs the subtask catches the error, as it catches a panic of user code.
#[inline(always)]
pub(super) fn unwrap_or_unwind<R>(result: Result<R>) -> R {
    match result {
        Ok(value) => value,
        Err(error) => error.unwind(),
    }
}

#[cold]
pub(super) fn nested_access(state: &str) -> ! {
    Error::user(format_args!("could not use the state '{state}': a closure that got it from the same state is still running; use the closure's \
         argument, or move the access out of it")).unwind()
}

/// One state. Handles and the registry share it, so its entries are in a `RefCell`.
pub(super) struct Table<K, C: StateEntry> {
    name: String,
    kind: &'static str,
    entries: RefCell<BackedTable<K, C>>,
    /// The cursor from which the expiry scan of spilled entries continues.
    swept: RefCell<Vec<u8>>,
    pub life: C::Life,
    sweep: Cell<ExpiryScan>,
}

/// The progress of an expiry scan.
#[derive(Clone, Copy)]
struct ExpiryScan {
    bucket: usize,
    /// The slot in the bucket's entry.
    slot: usize,
    /// The time of the last step.
    last: Timestamp,
    /// The estimated number of spilled entries when the current pass over them began.
    spilled: u64,
}

impl<K: Key, C: StateEntry> Table<K, C> {
    /// Creates an empty state.
    pub fn new(kind: &'static str, name: &str, life: C::Life) -> Self {
        Table {
            name: name.to_owned(),
            kind,
            entries: RefCell::default(),
            swept: RefCell::default(),
            life,
            sweep: Cell::new(ExpiryScan {
                bucket: 0,
                slot: 0,
                // This makes the first step due immediately.
                last: Timestamp::MIN,
                spilled: 0,
            }),
        }
    }

    #[inline(always)]
    fn entries(&self) -> Ref<'_, BackedTable<K, C>> {
        self.entries.try_borrow().unwrap_or_else(|_| nested_access(&self.name))
    }

    #[inline(always)]
    fn entries_mut(&self) -> RefMut<'_, BackedTable<K, C>> {
        self.entries.try_borrow_mut().unwrap_or_else(|_| nested_access(&self.name))
    }

    /// Calls `look` with the current key's entry.
    #[inline(always)]
    pub fn read<R>(&self, scope: &impl KeyScope<K>, look: impl FnOnce(Option<&C>) -> R) -> R {
        let (hash, key) = (scope.hash(), scope.key());
        // In memory, reading changes nothing. A spilled entry may have to be loaded, which changes the table.
        if let Some(table) = self.entries().in_memory() {
            return look(table.get(hash, key));
        }
        look(unwrap_or_unwind(self.entries_mut().get(hash, key)))
    }

    /// Changes the current key's entry. A missing one is created first.
    #[inline(always)]
    pub fn change<R>(
        &self,
        scope: &impl KeyScope<K>,
        make: impl FnOnce() -> C,
        change: impl FnOnce(&mut C) -> R,
    ) -> R {
        self.prune(scope);

        let (hash, key) = (scope.hash(), scope.key());
        let mut entries = self.entries_mut();
        // Only a new key is cloned.
        if let Some(entry) = unwrap_or_unwind(entries.get_mut(hash, key)) {
            return change(entry);
        }
        change(unwrap_or_unwind(entries.insert_new(hash, key.clone(), make())))
    }

    /// Adds a value to the current key's entry, or creates the entry from it.
    #[inline(always)]
    pub fn add<T>(
        &self,
        scope: &impl KeyScope<K>,
        value: T,
        make: impl FnOnce(T) -> C,
        add: impl FnOnce(&mut C, T),
    ) {
        self.prune(scope);

        let (hash, key) = (scope.hash(), scope.key());
        let mut entries = self.entries_mut();
        if let Some(entry) = unwrap_or_unwind(entries.get_mut(hash, key)) {
            return add(entry, value);
        }
        unwrap_or_unwind(entries.insert_new(hash, key.clone(), make(value)));
    }

    /// Changes the current key's entry, if there is one.
    #[inline(always)]
    pub fn change_existing<R>(
        &self,
        scope: &impl KeyScope<K>,
        change: impl FnOnce(&mut C) -> R,
    ) -> Option<R> {
        self.prune(scope);
        let mut entries = self.entries_mut();
        unwrap_or_unwind(entries.get_mut(scope.hash(), scope.key())).map(change)
    }

    /// Removes and returns the current key's entry.
    #[inline(always)]
    pub fn take(&self, scope: &impl KeyScope<K>) -> Option<C> {
        self.prune(scope);
        let mut entries = self.entries_mut();
        unwrap_or_unwind(entries.remove(scope.hash(), scope.key()))
    }

    /// Returns `true` if reading restarts the time to live, which changes the entry.
    #[inline(always)]
    pub fn renews_on_read(&self) -> bool {
        <C::Life as Lifetime>::EXPIRES && self.life.renews_on_read()
    }

    /// Removes expired elements before a change, so that no change sees them.
    #[inline(always)]
    fn prune(&self, scope: &impl KeyScope<K>) {
        if <C::Life as Lifetime>::EXPIRES && C::PRUNED_BY_CHANGES {
            self.clean(scope.hash(), scope.key(), 0..usize::MAX);
        }
    }

    /// Removes expired elements of a key, and its entry if nothing is left.
    fn clean(&self, hash: u64, key: &K, slots: std::ops::Range<usize>) {
        let life = &self.life;
        let mut entries = self.entries_mut();
        // `get_mut` counts as a change, which costs a write or a copy for a snapshot. So check with `get` first.
        let found = unwrap_or_unwind(entries.get(hash, key));
        if !found.is_some_and(|entry| entry.has_expired(life, slots.clone())) {
            return;
        }

        let spent = unwrap_or_unwind(entries.get_mut(hash, key)).is_some_and(|entry| {
            entry.remove_expired(life, slots);
            entry.is_spent(life)
        });
        if spent {
            unwrap_or_unwind(entries.remove(hash, key));
        }
    }
}

impl<K: Key, V: StateValue, L: Lifetime> Table<K, ValueEntry<V, L>> {
    /// Calls `look` with the current key's value.
    #[inline(always)]
    pub fn read_value<R>(&self, scope: &impl KeyScope<K>, look: impl FnOnce(Option<&V>) -> R) -> R {
        let life = &self.life;
        if !self.renews_on_read() {
            return self.read(scope, |entry| look(entry.and_then(|entry| life.live(&entry.0))));
        }

        // Otherwise `renew` would bring an expired value back to life.
        self.prune(scope);
        let mut entries = self.entries_mut();
        let entry = unwrap_or_unwind(entries.get_mut(scope.hash(), scope.key()));
        look(entry.map(|entry| &*life.renew(&mut entry.0)))
    }

    /// Changes the current key's value. A missing one is created first.
    #[inline(always)]
    pub fn update<R>(
        &self,
        scope: &impl KeyScope<K>,
        make: impl FnOnce() -> V,
        change: impl FnOnce(&mut V) -> R,
    ) -> R {
        let life = &self.life;
        let make = || ValueEntry(life.keep(make(), None));
        self.change(scope, make, |entry| change(life.renew(&mut entry.0)))
    }
}

impl<K: Key, C: StateEntry> Table<K, C> {
    /// Takes one step of the expiry scan in memory.
    fn scan_memory(&self, from: ExpiryScan) -> ExpiryScan {
        let ExpiryScan { mut bucket, mut slot, .. } = from;
        let mut left = SWEPT_AT_ONCE;

        while left > 0 {
            let entries = self.entries.borrow();
            if bucket >= entries.buckets() {
                (bucket, slot) = (0, 0);
                break;
            }

            let checked = entries.bucket(bucket).map(|(key, entry)| {
                let slots = entry.slots(&self.life);
                let checked_slots = slot..slots.min(slot + left);
                let expired = entry.has_expired(&self.life, checked_slots.clone());
                (slots, checked_slots, expired.then(|| key.clone()))
            });
            // `clean` borrows the entries again.
            drop(entries);
            let Some((slots, checked_slots, expired)) = checked else {
                (bucket, slot) = (bucket + 1, 0);
                left -= 1;
                continue;
            };

            // An entry costs at least one visit, even if it has shrunk and no slots are left to check.
            left -= checked_slots.len().clamp(1, left);
            (bucket, slot) = if checked_slots.end >= slots {
                (bucket + 1, 0)
            } else {
                (bucket, checked_slots.end)
            };
            if let Some(key) = expired {
                self.clean(key_hash(&key), &key, checked_slots);
            }
        }

        ExpiryScan { bucket, slot, ..from }
    }

    /// Returns the number of spilled entries that sets the pace of the scan. It must not fall during a pass, or the
    /// scan would slow down while it removes entries.
    fn spilled_in_this_pass(&self) -> u64 {
        let now = self.entries.borrow_mut().estimate();
        if self.swept.borrow().is_empty() { now } else { now.max(self.sweep.get().spilled) }
    }

    /// Takes one step of the expiry scan among spilled entries.
    fn scan_spilled(&self) -> Result {
        let life = &self.life;
        let mut expired = Vec::new();
        let mut from = self.swept.borrow_mut();
        let mut collect_expired = |key, entry: C| {
            let slots = 0..entry.slots(life);
            if entry.has_expired(life, slots.clone()) {
                expired.push((key, slots));
            }
        };

        let mut entries = self.entries.borrow_mut();
        let next = entries.walk(&from, SWEPT_AT_ONCE, &mut collect_expired)?;
        drop(entries);

        // After the last entry, an empty cursor starts the next pass.
        *from = next.unwrap_or_default();
        for (key, slots) in expired {
            self.clean(key_hash(&key), &key, slots);
        }
        Ok(())
    }
}

impl<K: Key, C: StateEntry> StateTable for Table<K, C> {
    fn name(&self) -> &str {
        &self.name
    }

    fn kind(&self) -> &'static str {
        self.kind
    }

    fn type_name(&self) -> &'static str {
        type_name::<C::Element>()
    }

    fn len(&self) -> usize {
        self.entries.borrow().len()
    }

    fn state(
        &self,
        visitor: &mut StateVisitor<'_>,
        migrations: &Migrations,
        clock: &Clock,
    ) -> Result {
        let has_lost_ttl = !<C::Life as Lifetime>::EXPIRES && visitor.loads();
        let oldest = if has_lost_ttl {
            oldest_alive(visitor, &self.name, clock.now())?
        } else {
            Timestamp::MIN
        };
        let mut checkpointed = CheckpointedTable {
            table: self,
            migrations: migrations.of::<C::Element>(&self.name)?,
            format: None,
            oldest,
        };
        visitor.keyed(&self.name, &mut checkpointed)?;
        self.life.state(visitor, &self.name)
    }

    /// Spreads the steps so that one pass takes about the time to live, however large the table is.
    fn next_expiry_scan(&self) -> Option<Timestamp> {
        let after = self.life.after()?;
        let entries = self.entries.borrow();
        if entries.len() == 0 && !entries.has_spilled() {
            return None;
        }

        // Each step visits memory and the store, so the larger of the two sets the pace.
        let entries = (entries.buckets() as u64).max(self.sweep.get().spilled);
        let steps = u32::try_from(entries / SWEPT_AT_ONCE as u64 + 1).unwrap_or(u32::MAX);
        let pause = (after / steps).max(SWEEP_INTERVAL);
        Some(self.sweep.get().last + pause)
    }

    fn remove_expired(&self, now: Timestamp) {
        if self.next_expiry_scan().is_some_and(|at| at <= now) {
            let from =
                ExpiryScan { last: now, spilled: self.spilled_in_this_pass(), ..self.sweep.get() };
            self.sweep.set(self.scan_memory(from));
            if self.entries.borrow().has_spilled() {
                unwrap_or_unwind(self.scan_spilled());
            }
        }
    }
}

/// A table in a snapshot or a restore.
struct CheckpointedTable<'a, K, C: StateEntry> {
    table: &'a Table<K, C>,
    migrations: Vec<Migration>,
    /// The format in which the state was saved, if that is not the current one.
    format: Option<StateFormat<C::Element>>,
    /// See [`StateFormat::oldest`].
    oldest: Timestamp,
}

impl<K: Key, C: StateEntry> CheckpointedState for CheckpointedTable<'_, K, C> {
    fn types(&self) -> (&'static str, &'static str) {
        (stored_name::<K>(), stored_name::<C::Element>())
    }

    fn entry_codec(&self) -> Option<EntryCodec> {
        Some(EntryCodec::keyed::<K, C>(Layout::Table))
    }

    fn find_entries(&mut self, found: &mut FoundEntries<'_>) -> Result {
        let life = &self.table.life;

        self.table.entries.borrow_mut().find_for(found, &|found, key, entry| {
            if !<C::Life as Lifetime>::EXPIRES {
                return found.add(key, entry);
            }

            // A query sees what the operator would see, but changes only a copy.
            let mut live: C = decode(&encode(entry)?)?;
            live.remove_expired(life, 0..live.slots(life));
            if live.is_spent(life) { Ok(()) } else { found.add(key, &live) }
        })
    }

    fn value_type(&self) -> Cow<'static, str> {
        let expires = <C::Life as Lifetime>::EXPIRES;
        C::name(&element_name(stored_name::<C::Element>(), expires)).into()
    }

    fn accept(&mut self, saved: &str) -> Result<bool> {
        self.format = StateFormat::find(saved, C::name, &self.migrations);
        if let Some(format) = &mut self.format {
            format.oldest = self.oldest;
        }
        match &self.format {
            None if !self.migrations.is_empty() => Err(none_fits(&self.migrations)),
            format => Ok(format.is_some()),
        }
    }

    fn start_snapshot(&mut self) -> Result {
        self.table.entries.borrow_mut().start_snapshot()
    }

    fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        let mut entries = self.table.entries.borrow_mut();
        let life = &self.table.life;
        if !<C::Life as Lifetime>::EXPIRES {
            return entries.write_snapshot(into, budget);
        }

        // The entries take a detour through this section, where the expired ones are removed.
        let mut section = into.fresh();
        let complete = entries.write_snapshot(&mut section, budget)?;
        into.wait(section.waits());

        // Files and streams go into the checkpoint with their expired entries, which no read ever returns.
        let groups = into.take_whole(section).unwrap_or_default();
        for group in groups {
            let bytes = group.bytes.joined();
            let mut entries = Entries::new(&bytes);
            while let Some((key, mut entry)) = entries.take_next::<(K, C)>()? {
                entry.remove_expired(life, 0..entry.slots(life));
                if !entry.is_spent(life) {
                    into.put(key_hash(&key), &(key, entry))?;
                }
            }
        }

        Ok(complete)
    }

    fn abort_snapshot(&mut self) {
        self.table.entries.borrow_mut().abort_snapshot();
    }

    fn spill(&mut self, open: &mut OpenBacking<'_>) -> Result {
        self.table.entries.borrow_mut().spill(open)
    }

    fn enforce_memory_limit(&mut self) -> Result {
        self.table.entries.borrow_mut().enforce_memory_limit()
    }

    fn visit_table(&mut self, visit: &mut VisitTable<'_>) -> Result {
        visit(&mut *self.table.entries.borrow_mut())
    }

    fn load_files(&mut self, files: &RestoredFiles<'_>) -> Result {
        self.table.entries.borrow_mut().load_files(files)
    }

    fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn EntryStream>> {
        self.table.entries.borrow_mut().read_files(files, image)
    }

    fn load(&mut self, entries: &mut Entries<'_>) -> Result {
        let mut table = self.table.entries.borrow_mut();
        let life = &self.table.life;
        let Some(format) = &self.format else {
            return table.load(entries);
        };

        while !entries.is_empty() {
            let key = entries.read::<K>()?;
            let entry = C::read(entries, format, life)?;
            let hash = key_hash(&key);
            if let Some(entry) = entry.filter(|_| entries.owns(hash)) {
                table.set(hash, key, entry)?;
                table.enforce_memory_limit()?;
            }
        }
        Ok(())
    }
}
