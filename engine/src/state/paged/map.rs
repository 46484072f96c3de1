//! A sorted map with a tail. Its head always has the least and the greatest key, so that those are known without pages.

use super::cursor::Cursor;
use super::tree::Tree;
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use std::collections::BTreeMap;
use std::ops::Bound::{self, Unbounded};
use std::ops::{Deref, RangeBounds};

/// The effect of an [edit](PagedMap::edit) on its key.
pub enum Edit<V> {
    /// The key stays in the map, or out of it.
    Keep,
    /// The key leaves the map, which must have it.
    Remove,
    /// The key enters the map, which must lack it.
    Insert(V),
}

/// The map of one key. `H` is a reference to its head.
pub struct PagedMap<'a, K, S, V, H> {
    head: H,
    tail: Tree<'a, K, S, V>,
}

impl<K: Key, S: StateValue + Clone + Ord, V: StateValue> Tree<'_, K, S, V> {
    /// Returns the position of a key, if the tree has it.
    pub fn find(&mut self, wanted: &S) -> Result<Option<Cursor<'_, K, S, V>>> {
        let mut cursor = self.seek(|known| known < wanted)?;
        Ok(cursor.is_at(wanted)?.then_some(cursor))
    }

    /// Adds a key that the tree lacks.
    pub fn insert_new(&mut self, new: S, value: V) -> Result {
        self.seek(|known| *known < new)?.insert((new, value))
    }
}

impl<K: Key, S: StateValue + Clone + Ord, V: StateValue> Cursor<'_, K, S, V> {
    /// Returns `true` if the item here has this key.
    pub(super) fn is_at(&mut self, wanted: &S) -> Result<bool> {
        Ok(self.items()?.first().is_some_and(|(known, _)| known.cmp(wanted).is_eq()))
    }
}

/// Returns `true` if a key is between the two ends of a head, as all those of its tail are.
fn is_inside<S: Ord, V>(head: &BTreeMap<S, V>, key: &S) -> bool {
    head.first_key_value().is_some_and(|(first, _)| first < key)
        && head.last_key_value().is_some_and(|(last, _)| key < last)
}

fn first_of<S, V>(items: &[(S, V)]) -> Option<(&S, &V)> {
    items.first().map(|(key, value)| (key, value))
}

impl<'a, K, S, V, H> PagedMap<'a, K, S, V, H>
where
    K: Key,
    S: StateValue + Clone + Ord,
    V: StateValue,
    H: Deref<Target = BTreeMap<S, V>>,
{
    /// Combines the two parts of a map.
    pub fn new(head: H, tail: Tree<'a, K, S, V>) -> Self {
        PagedMap { head, tail }
    }

    fn may_have_tail(&self) -> bool {
        self.tail.may_follow(self.head.len())
    }

    fn count_tail(&mut self) -> Result<usize> {
        self.tail.count_after(self.head.len())
    }

    /// Returns `true` if another program has sorted it, so that a [repair](PagedMap::repair) must precede any use.
    #[inline]
    pub(crate) fn has_other_order(&mut self) -> Result<bool> {
        Ok(self.may_have_tail() && self.tail.has_other_order()?)
    }

    /// Returns `true` if the head is the whole map, also with one more key.
    pub fn fits_head(&self) -> bool {
        !self.may_have_tail() && self.head.len() < self.tail.head_capacity()
    }

    /// Returns the greatest key, or else the least.
    pub fn end(&self, is_greatest: bool) -> Option<&S> {
        if is_greatest { self.head.keys().next_back() } else { self.head.keys().next() }
    }

    /// Returns the number of keys.
    pub fn count(&mut self) -> Result<usize> {
        Ok(self.head.len() + self.count_tail()?)
    }

    /// Returns the value of a key.
    pub fn get(&mut self, wanted: &S) -> Result<Option<&V>> {
        let found = self.head.get(wanted);
        if found.is_none()
            && self.may_have_tail()
            && let Some(cursor) = self.tail.find(wanted)?
        {
            return Ok(Some(&cursor.into_items()?[0].1));
        }
        Ok(found)
    }

    /// Returns the first entry from a bound on.
    pub fn first_from(&mut self, start: Bound<&S>) -> Result<Option<(&S, &V)>> {
        let range = (start, Unbounded);
        let mut in_tail = None;
        if self.may_have_tail() {
            let index = self.tail.seek(|known| !range.contains(known))?.index();
            in_tail = first_of(self.tail.at(index)?.into_items()?);
        }

        let in_head = self.head.range::<S, _>(range).next();
        Ok(in_head.into_iter().chain(in_tail).min_by_key(|(key, _)| *key))
    }

    /// Returns the last entry up to a bound.
    pub fn last_until(&mut self, end: Bound<&S>) -> Result<Option<(&S, &V)>> {
        let range = (Unbounded, end);
        let mut in_tail = None;
        if self.may_have_tail()
            && let count @ 1.. = self.tail.seek(|known| range.contains(known))?.index()
        {
            in_tail = first_of(self.tail.at(count - 1)?.into_items()?);
        }

        let in_head = self.head.range::<S, _>(range).next_back();
        Ok(in_head.into_iter().chain(in_tail).max_by_key(|(key, _)| *key))
    }
}

impl<K: Key, S: StateValue + Clone + Ord, V: StateValue>
    PagedMap<'_, K, S, V, &mut BTreeMap<S, V>>
{
    /// Builds the tail again, unless it fits this program's order and the head. `merge` combines the values of keys that are
    /// equal now.
    #[cold]
    pub(crate) fn repair(&mut self, merge: impl Fn(&mut V, V)) -> Result {
        let head = &*self.head;
        let fits = |(key, _): &(S, V)| is_inside(head, key) && !head.contains_key(key);
        if head.len() >= self.tail.kept_in_head() && self.tail.check(fits)? {
            return Ok(());
        }

        let mut old = self.tail.detach()?;
        while let Some(items) = self.tail.take_leaf(&mut old)? {
            for (key, value) in items {
                self.edit(key, |found| match found {
                    Some(known) => (Edit::Keep, merge(known, value)),
                    None => (Edit::Insert(value), ()),
                })?;
            }
        }
        Ok(())
    }

    /// Changes the value of a key. A missing one starts as the default.
    pub fn update<R>(&mut self, key: S, change: impl FnOnce(&mut V) -> R) -> Result<R>
    where
        V: Default,
    {
        self.edit(key, |found| match found {
            Some(known) => (Edit::Keep, change(known)),
            None => {
                let mut value = V::default();
                let result = change(&mut value);
                (Edit::Insert(value), result)
            }
        })
    }

    /// Finds a key once, and lets a function change its value, remove it or add it. Returns the function's second result.
    pub fn edit<R>(
        &mut self,
        key: S,
        decide: impl FnOnce(Option<&mut V>) -> (Edit<V>, R),
    ) -> Result<R> {
        self.fit_head()?;
        let may_have_tail = self.may_have_tail();
        let found = self.head.get_mut(&key);
        if found.is_none() && may_have_tail {
            if is_inside(self.head, &key) && self.tail.count()? > 0 {
                return self.edit_tail(key, decide);
            }
            return self.apply_to_head(key, decide(None));
        }

        let decision = decide(found);
        self.apply_to_head(key, decision)
    }

    fn apply_to_head<R>(&mut self, key: S, (edit, result): (Edit<V>, R)) -> Result<R> {
        match edit {
            Edit::Keep => {}
            Edit::Remove => _ = self.remove(&key)?,
            Edit::Insert(value) => {
                self.tail.count_new(&(&key, &value));
                self.head.insert(key, value);
                self.fit_head()?;
            }
        }
        Ok(result)
    }

    fn edit_tail<R>(
        &mut self,
        key: S,
        decide: impl FnOnce(Option<&mut V>) -> (Edit<V>, R),
    ) -> Result<R> {
        let mut cursor = self.tail.seek(|known| *known < key)?;
        let found = if cursor.is_at(&key)? { Some(&mut cursor.item_mut()?.1) } else { None };

        let (edit, result) = decide(found);
        match edit {
            Edit::Keep => {}
            Edit::Remove => _ = cursor.remove()?,
            Edit::Insert(value) => cursor.insert((key, value))?,
        }
        Ok(result)
    }

    /// Makes a head that is too long as short as it may be. It keeps its first key and its last ones.
    fn fit_head(&mut self) -> Result {
        if self.head.len() <= self.tail.head_capacity() {
            return Ok(());
        }

        let first = self.head.pop_first();
        for step in 0..=self.head.len() - self.tail.kept_in_head() {
            self.tail.report_progress(step);
            let (key, value) = self.head.pop_first().expect("more keys are left than it keeps");
            self.tail.insert_new(key, value)?;
        }
        self.head.extend(first);
        Ok(())
    }

    /// Removes a key, and returns its value.
    pub fn remove(&mut self, old: &S) -> Result<Option<V>> {
        self.fit_head()?;
        let in_tail = self.count_tail()?;
        let removed = self.head.remove(old);
        if in_tail == 0 {
            return Ok(removed);
        }
        if removed.is_none() {
            return self.tail.find(old)?.map(|cursor| Ok(cursor.remove()?.1)).transpose();
        }

        let was_last = self.head.last_key_value().is_none_or(|(last, _)| old > last);
        let (key, value) = self.tail.at(if was_last { in_tail - 1 } else { 0 })?.remove()?;
        self.head.insert(key, value);
        Ok(removed)
    }
}
