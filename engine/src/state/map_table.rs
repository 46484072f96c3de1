//! The maps of all keys of one state. With a backing store, a large map continues in pages.

use super::checkpointed::ElementRules;
use super::entry::{MapEntry, StateEntry, ValueEntry};
use super::expiry::ExpiryScan;
use super::migration::Migrations;
use super::paged::{HashHead, HashedMap, HashedPages, LIMITS, PageId};
use super::registry::{At, KeyScope, StateTable};
use super::store::{Table, nested_access, unwrap_or_unwind};
use super::ttl::Lifetime;
use crate::checkpoint::codec::{decode, encode};
use crate::checkpoint::schema::Shape;
use crate::checkpoint::{CheckpointedState, Key, StateValue, StateVisitor};
use crate::clock::Clock;
use crate::error::Result;
use crate::hash::key_hash;
use crate::time::Timestamp;
use std::cell::{Cell, RefCell, RefMut};

/// The map of one key.
type Map<'a, K, UK, V, L> = HashedMap<'a, K, UK, ValueEntry<V, L>, MapEntry<UK, V, L>>;

type Tails<K, UK, V, L> = HashedPages<K, UK, ValueEntry<V, L>>;

pub(super) struct MapTable<K, UK: Key, V: StateValue, L: Lifetime> {
    pub heads: Table<K, MapEntry<UK, V, L>>,
    tails: RefCell<Tails<K, UK, V, L>>,
    scan_of_tails: RefCell<ExpiryScan>,
    /// The length from which a head in a snapshot may have a tail.
    min_saved_head: Cell<usize>,
}

impl<K: Key, UK: Key, V: StateValue, L: Lifetime> MapTable<K, UK, V, L> {
    pub fn new(name: &str, life: L) -> Self {
        MapTable {
            heads: Table::new("map", name, life),
            tails: HashedPages::of(name, LIMITS).sorted_by::<UK>().into(),
            scan_of_tails: RefCell::default(),
            min_saved_head: Cell::new(usize::MAX),
        }
    }

    #[inline(always)]
    fn tails(&self) -> RefMut<'_, Tails<K, UK, V, L>> {
        self.tails.try_borrow_mut().unwrap_or_else(|_| nested_access(self.heads.name()))
    }

    /// Returns `true` if the head isn't all of the current key's map.
    #[inline(always)]
    pub fn has_tail(&self, cx: &impl KeyScope<K>) -> bool {
        let has_pages = !self.tails().is_empty();
        has_pages
            && self.heads.read(cx, |head| {
                let length = head.map_or(0, HashHead::len);
                unwrap_or_unwind(self.tails().tree(cx.key(), &[]).count_after(length)) > 0
            })
    }

    #[inline(always)]
    fn with_head<R>(
        &self,
        key: &K,
        head: &mut MapEntry<UK, V, L>,
        change: impl FnOnce(Map<'_, K, UK, V, L>) -> Result<R>,
    ) -> R {
        unwrap_or_unwind(HashedMap::new(head, self.tails().tree(key, &[])).and_then(change))
    }

    /// Changes the current key's map, which must have an entry afterwards.
    #[inline(always)]
    pub fn change<R>(
        &self,
        cx: &impl KeyScope<K>,
        change: impl FnOnce(Map<'_, K, UK, V, L>) -> Result<R>,
    ) -> R {
        self.heads.change(cx, MapEntry::default, |head| self.with_head(cx.key(), head, change))
    }

    /// Changes the current key's map, if there is one. A map that is left empty is removed.
    #[inline(always)]
    pub fn change_existing<R>(
        &self,
        cx: &impl KeyScope<K>,
        change: impl FnOnce(Map<'_, K, UK, V, L>) -> Result<R>,
    ) -> Option<R> {
        let (result, is_empty) = self.heads.change_existing(cx, |head| {
            let result = self.with_head(cx.key(), head, change);
            (result, head.is_empty())
        })?;
        if is_empty {
            self.heads.take(cx);
        }
        Some(result)
    }

    pub fn clear(&self, cx: &impl KeyScope<K>) {
        if self.heads.take(cx).is_some_and(|head| head.len() >= self.tails().min_head()) {
            unwrap_or_unwind(self.tails().clear(cx.key(), &[]));
        }
    }

    /// Takes a step of the expiry scan among the pages, if one is due.
    fn sweep_tails(&self, now: Timestamp) -> Result {
        let life = &self.heads.life;
        let mut tails = self.tails();

        for (id, _) in self.scan_of_tails.borrow_mut().step(&mut tails.table, life, now)? {
            let Some(page) = tails.table.get(key_hash(&id), &id)? else { continue };
            let expired: Vec<_> = page.expired(life).collect();

            let PageId { key, .. } = id;
            let mut tail = tails.tree(&key, &[]);
            for place in expired {
                tail.find(&place)?.map(|cursor| cursor.remove()).transpose()?;
            }
        }
        Ok(())
    }

    /// Removes the expired entries from a whole map that a query has found.
    fn hide_expired(&self, found: &mut Vec<u8>) -> Result {
        let (key, mut map): (K, MapEntry<UK, V, L>) = decode(found)?;
        map.retain(|_, kept| !kept.is_spent(&self.heads.life));
        *found = encode(&(key, map))?;
        Ok(())
    }

    /// Repairs the large maps, after a restore has dropped entries from their heads and pages.
    fn repair_all(&self) -> Result {
        let keys = self.tails().keys()?;
        for key in keys {
            let cx = At::new(key);
            let mut heads = self.heads.entries_mut();
            let mut head = heads.remove(cx.hash(), cx.key())?.unwrap_or_default();
            HashedMap::repaired(&mut head, self.tails().tree(cx.key(), &[]))?;

            if !head.is_empty() {
                heads.set(cx.hash(), cx.key().clone(), head)?;
            }
            heads.enforce_memory_limit()?;
        }
        Ok(())
    }
}

impl<K: Key, UK: Key, V: StateValue, L: Lifetime> StateTable for MapTable<K, UK, V, L> {
    fn name(&self) -> &str {
        self.heads.name()
    }

    fn kind(&self) -> &'static str {
        self.heads.kind()
    }

    fn type_name(&self) -> &'static str {
        self.heads.type_name()
    }

    fn len(&self) -> usize {
        self.heads.len()
    }

    fn state(
        &self,
        visitor: &mut StateVisitor<'_>,
        migrations: &Migrations,
        clock: &Clock,
    ) -> Result {
        let life = &self.heads.life;
        let rules = ElementRules::new::<V>(self.name(), life, visitor, migrations, clock)?;

        // A shorter head would hide its tail. The bound stays, because a snapshot may outlast the last page.
        if !self.tails().is_empty() {
            self.min_saved_head.update(|known| known.min(self.tails().min_head()));
        }
        let may_have_tail = |head: &MapEntry<UK, V, L>| head.len() >= self.min_saved_head.get();
        rules.visit(self.name(), &mut self.heads.entries_mut(), &may_have_tail, visitor)?;

        let shape = Shape::of::<MapEntry<UK, V, L>>;
        self.tails().visit_with(shape, visitor, |name, pages, visitor| {
            rules.visit(name, pages, &|_| true, visitor)
        })?;

        if L::EXPIRES && self.min_saved_head.get() < usize::MAX {
            visitor.extend_found(self.name(), &mut |found, _| self.hide_expired(found));
        }
        if rules.drops_elements() {
            self.repair_all()?;
        }
        life.state(visitor, self.name())
    }

    fn next_expiry_scan(&self) -> Option<Timestamp> {
        let of_tails = self.scan_of_tails.borrow().next_step(&self.tails().table, &self.heads.life);
        self.heads.next_expiry_scan().into_iter().chain(of_tails).min()
    }

    fn remove_expired(&self, now: Timestamp) {
        // The tails go first, so that the heads are filled with entries that still live.
        unwrap_or_unwind(self.sweep_tails(now));

        let life = &self.heads.life;
        self.heads.sweep(now, |key, head, slots| {
            self.with_head(key, head, |mut map| {
                map.change_head(|head| head.remove_expired(life, slots))
            });
        });
    }
}
