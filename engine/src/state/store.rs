//! One state of an operator for all keys: typed access to one key at a time, and the removal of expired elements.

use super::BackedTable;
use super::checkpointed::ElementRules;
use super::entry::{StateEntry, ValueEntry};
use super::expiry::ExpiryScan;
use super::migration::Migrations;
use super::registry::{KeyScope, StateTable};
use super::ttl::Lifetime;
use crate::checkpoint::{Key, StateValue, StateVisitor};
use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::hash::key_hash;
use crate::time::Timestamp;
use std::any::type_name;
use std::cell::{Ref, RefCell, RefMut};
use std::ops::Range;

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
    pub life: C::Life,
    scan: RefCell<ExpiryScan>,
}

impl<K: Key, C: StateEntry> Table<K, C> {
    /// Creates an empty state.
    pub fn new(kind: &'static str, name: &str, life: C::Life) -> Self {
        Table {
            name: name.to_owned(),
            kind,
            entries: RefCell::default(),
            life,
            scan: RefCell::default(),
        }
    }

    #[inline(always)]
    fn entries(&self) -> Ref<'_, BackedTable<K, C>> {
        self.entries.try_borrow().unwrap_or_else(|_| nested_access(&self.name))
    }

    #[inline(always)]
    pub fn entries_mut(&self) -> RefMut<'_, BackedTable<K, C>> {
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
            let remove = |entry: &mut C, slots| entry.remove_expired(&self.life, slots);
            self.clean(scope.hash(), scope.key(), 0..usize::MAX, remove);
        }
    }

    /// Takes a step of the expiry scan, if one is due. `remove` removes the expired elements from some slots of a key's entry.
    pub fn sweep(&self, now: Timestamp, remove: impl Fn(&K, &mut C, Range<usize>)) {
        let expired = self.scan.borrow_mut().step(&mut self.entries_mut(), &self.life, now);
        for (key, slots) in unwrap_or_unwind(expired) {
            self.clean(key_hash(&key), &key, slots, |entry, slots| remove(&key, entry, slots));
        }
    }

    /// Lets `remove` remove the expired elements of a key, and removes its entry if nothing is left.
    fn clean(
        &self,
        hash: u64,
        key: &K,
        slots: Range<usize>,
        remove: impl FnOnce(&mut C, Range<usize>),
    ) {
        let life = &self.life;
        let mut entries = self.entries_mut();
        // `get_mut` counts as a change, which costs a write or a copy for a snapshot. So check with `get` first.
        let found = unwrap_or_unwind(entries.get(hash, key));
        if !found.is_some_and(|entry| entry.has_expired(life, slots.clone())) {
            return;
        }

        let spent = unwrap_or_unwind(entries.get_mut(hash, key)).is_some_and(|entry| {
            remove(entry, slots);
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
        let rules =
            ElementRules::new::<C::Element>(&self.name, &self.life, visitor, migrations, clock)?;
        rules.visit(&self.name, &mut self.entries_mut(), &|_| false, visitor)?;
        self.life.state(visitor, &self.name)
    }

    fn next_expiry_scan(&self) -> Option<Timestamp> {
        self.scan.borrow().next_step(&self.entries(), &self.life)
    }

    fn remove_expired(&self, now: Timestamp) {
        self.sweep(now, |_, entry, slots| entry.remove_expired(&self.life, slots));
    }
}
