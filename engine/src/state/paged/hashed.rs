//! A hash map with a tail, which is sorted by the hashes of its keys. Of several keys with one hash, the others stay in the head.

use super::cursor::Cursor;
use super::page::missing_page;
use super::tree::{Pages, Tree};
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use crate::hash::key_hash;
use serde::{Deserialize, Serialize};
use std::hash::Hash;

/// A map with more entries is divided, if its state can spill. In memory, pages would only make it slower.
const MAX_WHOLE_ENTRIES: usize = if cfg!(test) { 4 } else { 1024 };

/// The place of an entry in a tail. Tools know such tails by the name of its field.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Hashed {
    #[serde(rename = "$hash")]
    hash: u64,
}

impl Hashed {
    pub(super) const FIELDS: [&str; 1] = ["$hash"];

    fn of(entry: &impl Hash) -> Self {
        Hashed { hash: key_hash(entry) }
    }
}

/// The tails of the maps from `E` to `V` of all keys `K`.
pub(crate) type HashedPages<K, E, V> = Pages<K, Hashed, (E, V)>;

type Tail<'a, K, E, V> = Tree<'a, K, Hashed, (E, V)>;

/// The part of a map that is in its key's entry.
pub(crate) trait HashHead<E, V>: Default {
    fn len(&self) -> usize;

    fn get_mut(&mut self, entry: &E) -> Option<&mut V>;

    fn get_or_insert_with(&mut self, entry: E, make: impl FnOnce() -> V) -> &mut V;

    fn insert(&mut self, entry: E, value: V) -> Option<V>;

    fn remove(&mut self, entry: &E) -> Option<V>;

    fn into_entries(self) -> impl Iterator<Item = (E, V)>;

    /// Combines the values of two keys that another program had told apart.
    fn merge(known: &mut V, other: V);
}

/// The map of one key.
pub(crate) struct HashedMap<'a, K, E, V, H> {
    head: &'a mut H,
    tail: Tail<'a, K, E, V>,
    has_tail: bool,
}

impl<'a, K: Key, E: Key, V: StateValue, H: HashHead<E, V>> HashedMap<'a, K, E, V, H> {
    /// Combines the two parts of a map.
    #[inline]
    pub fn new(head: &'a mut H, tail: Tail<'a, K, E, V>) -> Result<Self> {
        let needs_pages = tail.may_follow(head.len()) || is_too_long(head.len(), &tail);
        let mut map = HashedMap { head, tail, has_tail: false };
        if needs_pages {
            map.open_tail()?;
        }
        Ok(map)
    }

    #[inline(never)]
    fn open_tail(&mut self) -> Result {
        let header = self.tail.header()?;
        self.has_tail = header.root.len > 0;
        if self.has_tail && header.order != self.tail.order {
            self.repair()?;
        }

        if !self.has_tail && is_too_long(self.head.len(), &self.tail) {
            self.divide()?;
        }
        Ok(())
    }

    /// Moves most entries of a whole map into its tail.
    fn divide(&mut self) -> Result {
        // In this order, each page is written once.
        let mut entries: Vec<_> = std::mem::take(self.head).into_entries().collect();
        entries.sort_unstable_by_key(|(entry, _)| Hashed::of(entry));

        self.has_tail = true;
        for (step, (entry, value)) in entries.into_iter().enumerate() {
            self.tail.report_progress(step);
            self.insert_new(entry, value)?;
        }
        Ok(())
    }

    /// Combines the parts of a map from which a restore has dropped entries.
    pub fn repaired(head: &'a mut H, tail: Tail<'a, K, E, V>) -> Result<Self> {
        let mut map = HashedMap { head, tail, has_tail: true };
        map.repair()?;
        Ok(map)
    }

    /// Builds the tail again, unless it fits this program's hashes and the head.
    #[cold]
    fn repair(&mut self) -> Result {
        let is_head_full = self.head.len() >= self.tail.kept_in_head();
        let fits = |(place, (entry, _)): &(Hashed, (E, V))| {
            *place == Hashed::of(entry) && self.head.get_mut(entry).is_none()
        };
        if is_head_full && self.tail.check(fits)? {
            return Ok(());
        }

        let mut old = self.tail.detach()?;
        while let Some(items) = self.tail.take_leaf(&mut old)? {
            for (_, (entry, value)) in items {
                match self.get_mut(&entry)? {
                    Some(known) => H::merge(known, value),
                    None => self.insert_new(entry, value)?,
                }
            }
        }
        Ok(())
    }

    /// Returns the number of entries.
    #[inline]
    pub fn count(&mut self) -> Result<usize> {
        let in_tail = if self.has_tail { self.tail.count()? } else { 0 };
        Ok(self.head.len() + in_tail)
    }

    /// Returns the value of a key.
    pub fn get(&mut self, entry: &E) -> Result<Option<&V>> {
        match self.head.get_mut(entry) {
            None if self.has_tail => match find(&mut self.tail, entry)? {
                Some(cursor) => Ok(cursor.into_items()?.first().map(|(_, (_, value))| value)),
                None => Ok(None),
            },
            found => Ok(found.map(|value| &*value)),
        }
    }

    /// Returns the value of a key, to change it.
    #[inline]
    pub fn get_mut(&mut self, entry: &E) -> Result<Option<&mut V>> {
        match self.head.get_mut(entry) {
            None if self.has_tail => match find(&mut self.tail, entry)? {
                Some(cursor) => {
                    Ok(cursor.into_items_mut()?.first_mut().map(|(_, (_, value))| value))
                }
                None => Ok(None),
            },
            found => Ok(found),
        }
    }

    /// Sets the value of a key, and returns the previous one.
    #[inline]
    pub fn insert(&mut self, entry: E, value: V) -> Result<Option<V>> {
        self.tail.count_new(&(&entry, &value));
        if !self.has_tail {
            return Ok(self.head.insert(entry, value));
        }
        match self.get_mut(&entry)? {
            Some(known) => Ok(Some(std::mem::replace(known, value))),
            None => self.insert_new(entry, value).map(|()| None),
        }
    }

    /// Changes the value of a key. A missing one is created first.
    #[inline]
    pub fn update<R>(
        &mut self,
        entry: E,
        make: impl FnOnce() -> V,
        change: impl FnOnce(&mut V) -> R,
    ) -> Result<R> {
        if !self.has_tail {
            let known = self.head.get_or_insert_with(entry, make);
            let result = change(known);
            self.tail.count_new(known);
            return Ok(result);
        }
        if let Some(known) = self.get_mut(&entry)? {
            return Ok(change(known));
        }

        let mut value = make();
        let result = change(&mut value);
        self.insert_new(entry, value)?;
        Ok(result)
    }

    /// Adds a key that the map lacks.
    #[inline(never)]
    fn insert_new(&mut self, entry: E, value: V) -> Result {
        if self.head.len() >= self.tail.kept_in_head() {
            let place = Hashed::of(&entry);
            let mut cursor = self.tail.seek(|known| *known < place)?;
            if !cursor.is_at(&place)? {
                return cursor.insert((place, (entry, value)));
            }
        }
        self.head.insert(entry, value);
        Ok(())
    }

    /// Removes a key, and returns its value.
    #[inline]
    pub fn remove(&mut self, entry: &E) -> Result<Option<V>> {
        let removed = self.change_head(|head| head.remove(entry))?;
        if removed.is_some() || !self.has_tail {
            return Ok(removed);
        }

        let Some(cursor) = find(&mut self.tail, entry)? else { return Ok(None) };
        let (_, (_, value)) = cursor.remove()?;
        Ok(Some(value))
    }

    /// Lets a function change or remove the entries of the head. Those of the tail move up afterwards.
    #[inline]
    pub fn change_head<R>(&mut self, change: impl FnOnce(&mut H) -> R) -> Result<R> {
        let result = change(self.head);
        while self.has_tail && self.head.len() < self.tail.kept_in_head() {
            self.move_up()?;
        }
        Ok(result)
    }

    #[inline(never)]
    fn move_up(&mut self) -> Result {
        self.has_tail = self.tail.count()? > 0;
        if self.has_tail {
            let (_, (entry, value)) = self.tail.at(0)?.remove()?;
            self.head.insert(entry, value);
        }
        Ok(())
    }

    /// Calls `look` with each entry of the tail.
    pub fn each_in_tail(&mut self, mut look: impl FnMut(&E, &V)) -> Result {
        let (mut index, mut leaves) = (0, 0);
        while self.has_tail && index < self.tail.count()? {
            self.tail.report_progress(leaves);
            leaves += 1;

            let items = self.tail.at(index)?.into_items()?;
            items.first().ok_or_else(missing_page)?;
            items.iter().for_each(|(_, (entry, value))| look(entry, value));
            index += items.len();
        }
        Ok(())
    }

    /// Keeps the entries of the tail for which `keep` returns `true`.
    pub fn retain_in_tail(&mut self, mut keep: impl FnMut(&E, &mut V) -> bool) -> Result {
        let count = if self.has_tail { self.tail.count()? } else { 0 };
        let mut index = 0;
        for step in 0..count {
            self.tail.report_progress(step);
            let mut cursor = self.tail.at(index)?;
            let (_, (entry, value)) = cursor.item_mut()?;
            if keep(entry, value) {
                index += 1;
            } else {
                cursor.remove()?;
            }
        }
        Ok(())
    }

    /// Removes and returns all entries.
    pub fn take(&mut self) -> Result<Vec<(E, V)>> {
        let mut entries: Vec<_> = std::mem::take(self.head).into_entries().collect();
        if std::mem::take(&mut self.has_tail) {
            let mut old = self.tail.detach()?;
            while let Some(items) = self.tail.take_leaf(&mut old)? {
                entries.extend(items.into_iter().map(|(_, entry)| entry));
            }
        }
        Ok(entries)
    }
}

/// Returns `true` if a map of this length should be divided.
#[inline]
fn is_too_long<K: Key, E: Key, V: StateValue>(length: usize, tail: &Tail<'_, K, E, V>) -> bool {
    let most = if tail.has_long_items() { 2 * tail.kept_in_head() } else { MAX_WHOLE_ENTRIES };
    length > most && tail.pages.spills()
}

type Found<'a, K, E, V> = Option<Cursor<'a, K, Hashed, (E, V)>>;

/// Returns the position of a key, if a tail has it.
#[inline(never)]
fn find<'a, K: Key, E: Key, V: StateValue>(
    tail: &'a mut Tail<'_, K, E, V>,
    wanted: &E,
) -> Result<Found<'a, K, E, V>> {
    let Some(mut cursor) = tail.find(&Hashed::of(wanted))? else { return Ok(None) };
    let is_equal = cursor.items()?.first().is_some_and(|(_, (known, _))| known == wanted);
    Ok(is_equal.then_some(cursor))
}
