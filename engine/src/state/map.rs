//! One map per key.

use super::entry::MapEntry;
use super::registry::{KeyScope, KeyedStates};
use super::store::Table;
use super::ttl::{Expiring, Forever, Lifetime, StateTtl};
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use std::rc::Rc;

/// Keeps a map from `UK` to `V` for each key. Clones are handles of the same state. With a time to live, each entry
/// expires on its own.
pub struct MapState<K, UK: Key, V: StateValue, L: Lifetime = Forever>(
    Rc<Table<K, MapEntry<UK, V, L>>>,
);

impl<K, UK: Key, V: StateValue, L: Lifetime> Clone for MapState<K, UK, V, L> {
    fn clone(&self) -> Self {
        MapState(self.0.clone())
    }
}

impl<K: Key> KeyedStates<K> {
    /// Declares a state with one map per key.
    pub fn map<UK: Key, V: StateValue>(&mut self, name: &str) -> Result<MapState<K, UK, V>> {
        Ok(MapState(self.declare("map", name, Forever)?))
    }

    /// Declares a state with one map per key, whose entries expire.
    pub fn map_with<UK: Key, V: StateValue>(
        &mut self,
        name: &str,
        ttl: StateTtl,
    ) -> Result<MapState<K, UK, V, Expiring>> {
        let life = self.expiring(ttl);
        Ok(MapState(self.declare("map", name, life)?))
    }
}

impl<K: Key, UK: Key, V: StateValue, L: Lifetime> MapState<K, UK, V, L> {
    /// Returns a copy of an entry's value in the current key's map.
    pub fn get(&self, cx: &impl KeyScope<K>, entry: &UK) -> Option<V>
    where
        V: Clone,
    {
        self.with(cx, entry, |value| value.cloned())
    }

    /// Calls `look` with an entry's value in the current key's map. `look` must not use the same state again.
    pub fn with<R>(
        &self,
        cx: &impl KeyScope<K>,
        entry: &UK,
        look: impl FnOnce(Option<&V>) -> R,
    ) -> R {
        let life = &self.0.life;
        if self.0.renews_on_read() {
            self.0.change_existing(cx, |map| {
                // An expired entry may still be here, and renewing would bring it back to life.
                if let Some(kept) = map.get_mut(entry).filter(|kept| life.live(kept).is_some()) {
                    life.renew(kept);
                }
            });
        }

        self.0.read(cx, |map| {
            let found = map.and_then(|map| map.get(entry));
            look(found.and_then(|kept| life.live(kept)))
        })
    }

    /// Returns `true` if the current key's map has this entry.
    pub fn contains(&self, cx: &impl KeyScope<K>, entry: &UK) -> bool {
        self.with(cx, entry, |value| value.is_some())
    }

    /// Stores an entry in the current key's map and returns the previous value.
    pub fn insert(&self, cx: &impl KeyScope<K>, entry: UK, value: V) -> Option<V> {
        let life = &self.0.life;
        let kept = life.keep(value, None);
        let before = self.0.change(cx, MapEntry::default, |map| map.insert(entry, kept))?;
        // The previous value may have expired without being removed yet.
        life.unwrap(before)
    }

    /// Changes an entry of the current key's map and returns the result of `change`. A missing entry starts as the
    /// default. `change` must not use the same state again.
    pub fn update<R>(&self, cx: &impl KeyScope<K>, entry: UK, change: impl FnOnce(&mut V) -> R) -> R
    where
        V: Default,
    {
        let life = &self.0.life;
        self.0.change(cx, MapEntry::default, |map| {
            let kept = map.get_or_insert_with(entry, || life.keep(V::default(), None));
            // An expired value that is still in memory must not take part in the change.
            if L::EXPIRES && life.live(kept).is_none() {
                *kept = life.keep(V::default(), None);
            }
            change(life.renew(kept))
        })
    }

    /// Removes an entry from the current key's map and returns its value. A map that is left empty is removed.
    pub fn remove(&self, cx: &impl KeyScope<K>, entry: &UK) -> Option<V> {
        let (taken, empty) = self.0.change_existing(cx, |map| {
            let taken = map.remove(entry);
            (taken, map.is_empty())
        })?;
        if empty {
            self.clear(cx);
        }

        self.0.life.unwrap(taken?)
    }

    /// Calls `look` with each entry of the current key's map, in no particular order. `look` must not use the same
    /// state again.
    pub fn for_each(&self, cx: &impl KeyScope<K>, mut look: impl FnMut(&UK, &V)) {
        let life = &self.0.life;
        if self.0.renews_on_read() {
            // `retain` also restarts the lives of the entries.
            return self.retain(cx, |entry, value| {
                look(entry, value);
                true
            });
        }

        self.0.read(cx, |map| {
            for (entry, kept) in map.into_iter().flat_map(MapEntry::iter) {
                if let Some(value) = life.live(kept) {
                    look(entry, value);
                }
            }
        });
    }

    /// Keeps the entries of the current key's map for which `keep` returns `true`. With a time to live, their lives
    /// restart.
    pub fn retain(&self, cx: &impl KeyScope<K>, mut keep: impl FnMut(&UK, &mut V) -> bool) {
        let life = &self.0.life;
        let empty = self.0.change_existing(cx, |map| {
            map.retain(|entry, kept| life.live(kept).is_some() && keep(entry, life.renew(kept)));
            map.is_empty()
        });
        if empty == Some(true) {
            self.clear(cx);
        }
    }

    /// Returns the number of entries in the current key's map.
    pub fn len(&self, cx: &impl KeyScope<K>) -> usize {
        let life = &self.0.life;
        self.0.read(cx, |map| match map {
            None => 0,
            Some(map) if L::EXPIRES => {
                map.iter().filter(|(_, kept)| life.live(kept).is_some()).count()
            }
            Some(map) => map.len(),
        })
    }

    /// Returns `true` if the current key's map is empty.
    pub fn is_empty(&self, cx: &impl KeyScope<K>) -> bool {
        self.len(cx) == 0
    }

    /// Removes the current key's map and returns its entries in no particular order.
    pub fn take(&self, cx: &impl KeyScope<K>) -> Vec<(UK, V)> {
        let entries = self.0.take(cx).unwrap_or_default().into_entries();
        entries.filter_map(|(entry, kept)| Some((entry, self.0.life.unwrap(kept)?))).collect()
    }

    /// Returns the number of entries in memory, including expired ones.
    #[cfg(test)]
    pub(super) fn in_memory(&self, cx: &impl KeyScope<K>) -> usize {
        self.0.read(cx, |map| map.map_or(0, MapEntry::len))
    }

    /// Removes the current key's map.
    pub fn clear(&self, cx: &impl KeyScope<K>) {
        self.0.take(cx);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Clock;
    use crate::state::registry::At;

    #[test]
    fn a_map_belongs_to_its_key_and_an_empty_one_is_removed() {
        let mut states = KeyedStates::new("maps", Clock::System);
        let map = states.map::<u8, u32>("map").expect("a first state");
        let (a, b) = (At::new('a'), At::new('b'));
        assert_eq!((map.insert(&a, 1, 10), map.insert(&a, 1, 11)), (None, Some(10)));
        map.update(&a, 2, |n| *n += 5);
        map.update(&b, 2, |n| *n += 7);
        assert_eq!((map.get(&a, &2), map.get(&b, &2), map.len(&a)), (Some(5), Some(7), 2));
        let mut sum = 0;
        map.for_each(&a, |_, n| sum += n);
        assert_eq!(sum, 16);
        map.retain(&a, |entry, _| *entry == 1);
        assert!(map.contains(&a, &1) && !map.contains(&a, &2));
        assert_eq!(map.remove(&a, &1), Some(11));
        assert_eq!(map.remove(&a, &1), None);
        assert_eq!(map.take(&b), [(2, 7)]);
        assert!(states.tables().all(|t| t.is_empty()));
    }
}
