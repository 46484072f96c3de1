//! A sorted map with a tail. Its head always has the least and the greatest key, so that those are known without pages.

use super::cursor::Cursor;
use super::tree::Tree;
use crate::checkpoint::{Key, StateValue};
use crate::error::{Error, Result};
use std::collections::BTreeMap;
use std::ops::Bound::{self, Unbounded};
use std::ops::{Deref, RangeBounds};

/// An import puts all entries into the head, which sorts them when it is loaded.
pub(crate) const SORT_AGAIN: &str = "go back to that order, or sort it again with `tidegate state export` and `tidegate state import`";

/// The map of one key. `H` is a reference to its head.
pub struct PagedMap<'a, K, S, V, H> {
    head: H,
    tail: Tree<'a, K, S, V>,
}

impl<K: Key, S: StateValue + Clone + Ord, V: StateValue> Tree<'_, K, S, V> {
    /// Returns the position of a key, if the tree has it.
    pub fn find(&mut self, wanted: &S) -> Result<Option<Cursor<'_, K, S, V>>> {
        let mut cursor = self.seek(|known| known < wanted)?;
        let is_found =
            first_of(cursor.items()?)?.is_some_and(|(known, _)| known.cmp(wanted).is_eq());
        Ok(is_found.then_some(cursor))
    }

    /// Adds a key that the tree lacks.
    pub fn insert_new(&mut self, new: S, value: V) -> Result {
        self.seek(|known| *known < new)?.insert((new, value))
    }
}

/// Returns the first of some items. Fails if the next one shows that another program has sorted them differently.
fn first_of<S: Ord, V>(items: &[(S, V)]) -> Result<Option<(&S, &V)>> {
    match items {
        [(first, _), (second, _), ..] if first >= second => Err(Error::user(format_args!(
            "could not use a sorted state: it was saved in another order than its type has now; {SORT_AGAIN}"
        ))),
        _ => Ok(items.first().map(|(key, value)| (key, value))),
    }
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

    /// Returns `true` if the head is the whole map, also with one more key.
    pub fn fits_head(&self) -> bool {
        !self.may_have_tail() && self.head.len() < self.tail.head_capacity()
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
            in_tail = first_of(self.tail.at(index)?.into_items()?)?;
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
            in_tail = first_of(self.tail.at(count - 1)?.into_items()?)?;
        }

        let in_head = self.head.range::<S, _>(range).next_back();
        Ok(in_head.into_iter().chain(in_tail).max_by_key(|(key, _)| *key))
    }
}

impl<K: Key, S: StateValue + Clone + Ord, V: StateValue>
    PagedMap<'_, K, S, V, &mut BTreeMap<S, V>>
{
    /// Returns the value of a key, to change it.
    pub fn get_mut(&mut self, wanted: &S) -> Result<Option<&mut V>> {
        self.fit_head(BTreeMap::pop_first)?;
        let may_have_tail = self.may_have_tail();
        let found = self.head.get_mut(wanted);
        if found.is_none()
            && may_have_tail
            && let Some(cursor) = self.tail.find(wanted)?
        {
            return Ok(Some(&mut cursor.into_items_mut()?[0].1));
        }
        Ok(found)
    }

    /// Adds a key that the map lacks.
    pub fn insert_new(&mut self, new: S, value: V) -> Result {
        let is_first = self.head.first_key_value().is_none_or(|(first, _)| new < *first);
        let is_last = self.head.last_key_value().is_none_or(|(last, _)| new > *last);
        if self.head.len() == self.tail.head_capacity() && !is_first && !is_last {
            return self.tail.insert_new(new, value);
        }

        self.head.insert(new, value);
        self.fit_head(if is_last { BTreeMap::pop_last } else { BTreeMap::pop_first })
    }

    /// Moves the surplus of the head into the tail, from next to one of its ends.
    fn fit_head(&mut self, pop: impl Fn(&mut BTreeMap<S, V>) -> Option<(S, V)>) -> Result {
        while self.head.len() > self.tail.head_capacity()
            && let [Some(outermost), Some((key, value))] = [pop(self.head), pop(self.head)]
        {
            self.head.extend([outermost]);
            self.tail.insert_new(key, value)?;
        }
        Ok(())
    }

    /// Removes a key, and returns its value.
    pub fn remove(&mut self, old: &S) -> Result<Option<V>> {
        self.fit_head(BTreeMap::pop_first)?;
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
