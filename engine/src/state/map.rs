//! One map per key.

use super::entry::{StateEntry, ValueEntry};
use super::map_table::MapTable;
use super::paged::HashHead;
use super::registry::{KeyScope, KeyedStates};
use super::ttl::{Expiring, Forever, Lifetime, StateTtl};
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use std::rc::Rc;

/// Keeps a map from `UK` to `V` for each key. Clones are handles of the same state. With a time to live, each entry
/// expires on its own. With RocksDB, a large map is loaded and saved in pages, so it need not fit into memory.
pub struct MapState<K, UK: Key, V: StateValue, L: Lifetime = Forever>(Rc<MapTable<K, UK, V, L>>);

impl<K, UK: Key, V: StateValue, L: Lifetime> Clone for MapState<K, UK, V, L> {
    fn clone(&self) -> Self {
        MapState(self.0.clone())
    }
}

impl<K: Key> KeyedStates<K> {
    /// Declares a state with one map per key.
    pub fn map<UK: Key, V: StateValue>(&mut self, name: &str) -> Result<MapState<K, UK, V>> {
        self.declare_map(name, Forever)
    }

    /// Declares a state with one map per key, whose entries expire.
    pub fn map_with<UK: Key, V: StateValue>(
        &mut self,
        name: &str,
        ttl: StateTtl,
    ) -> Result<MapState<K, UK, V, Expiring>> {
        let life = self.expiring(ttl);
        self.declare_map(name, life)
    }

    fn declare_map<UK: Key, V: StateValue, L: Lifetime>(
        &mut self,
        name: &str,
        life: L,
    ) -> Result<MapState<K, UK, V, L>> {
        let table = Rc::new(MapTable::new(name, life));
        self.enter::<L>(table.clone())?;
        Ok(MapState(table))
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
        let life = &self.0.heads.life;
        if self.0.heads.renews_on_read() {
            self.0.change_existing(cx, |mut map| {
                // An expired entry may still be here, and renewing would bring it back to life.
                if let Some(kept) = map.get_mut(entry)?.filter(|kept| !kept.is_spent(life)) {
                    life.renew(&mut kept.0);
                }
                Ok(())
            });
        }

        let look =
            |found: Option<&ValueEntry<V, L>>| look(found.and_then(|kept| life.live(&kept.0)));
        if self.0.has_tail(cx) {
            return self.0.change(cx, |mut map| map.get(entry).map(look));
        }
        self.0.heads.read(cx, |head| look(head.and_then(|head| head.get(entry))))
    }

    /// Returns `true` if the current key's map has this entry.
    pub fn contains(&self, cx: &impl KeyScope<K>, entry: &UK) -> bool {
        self.with(cx, entry, |value| value.is_some())
    }

    /// Stores an entry in the current key's map and returns the previous value.
    pub fn insert(&self, cx: &impl KeyScope<K>, entry: UK, value: V) -> Option<V> {
        let life = &self.0.heads.life;
        let kept = ValueEntry(life.keep(value, None));
        let before = self.0.change(cx, |mut map| map.insert(entry, kept))?;
        // The previous value may have expired without being removed yet.
        life.unwrap(before.0)
    }

    /// Changes an entry of the current key's map and returns the result of `change`. A missing entry starts as the
    /// default. `change` must not use the same state again.
    pub fn update<R>(&self, cx: &impl KeyScope<K>, entry: UK, change: impl FnOnce(&mut V) -> R) -> R
    where
        V: Default,
    {
        let life = &self.0.heads.life;
        let make = || ValueEntry(life.keep(V::default(), None));
        self.0.change(cx, |mut map| {
            map.update(entry, make, |kept| {
                // An expired value that is still in memory must not take part in the change.
                if L::EXPIRES && kept.is_spent(life) {
                    *kept = make();
                }
                change(life.renew(&mut kept.0))
            })
        })
    }

    /// Removes an entry from the current key's map and returns its value. A map that is left empty is removed.
    pub fn remove(&self, cx: &impl KeyScope<K>, entry: &UK) -> Option<V> {
        let taken = self.0.change_existing(cx, |mut map| map.remove(entry))??;
        self.0.heads.life.unwrap(taken.0)
    }

    /// Calls `look` with each entry of the current key's map, in no particular order. `look` must not use the same
    /// state again.
    pub fn for_each(&self, cx: &impl KeyScope<K>, mut look: impl FnMut(&UK, &V)) {
        if self.0.heads.renews_on_read() {
            // `retain` also restarts the lives of the entries.
            return self.retain(cx, |entry, value| {
                look(entry, value);
                true
            });
        }
        self.each_live(cx, look);
    }

    fn each_live(&self, cx: &impl KeyScope<K>, mut look: impl FnMut(&UK, &V)) {
        let mut look = |entry: &UK, kept: &ValueEntry<V, L>| {
            if let Some(value) = self.0.heads.life.live(&kept.0) {
                look(entry, value);
            }
        };

        // The tail is opened first, because a repair may move entries between the two parts.
        if self.0.has_tail(cx) {
            self.0.change(cx, |mut map| map.each_in_tail(&mut look));
        }
        self.0.heads.read(cx, |head| {
            head.into_iter()
                .flat_map(|head| head.iter())
                .for_each(|(entry, kept)| look(entry, kept));
        });
    }

    /// Keeps the entries of the current key's map for which `keep` returns `true`. With a time to live, their lives
    /// restart.
    pub fn retain(&self, cx: &impl KeyScope<K>, mut keep: impl FnMut(&UK, &mut V) -> bool) {
        let life = &self.0.heads.life;
        let mut keep = |entry: &UK, kept: &mut ValueEntry<V, L>| {
            !kept.is_spent(life) && keep(entry, life.renew(&mut kept.0))
        };

        // In this order, no entry that moves up into the head is asked twice.
        self.0.change_existing(cx, |mut map| {
            map.retain_in_tail(&mut keep)?;
            map.change_head(|head| head.retain(keep))
        });
    }

    /// Returns the number of entries in the current key's map.
    pub fn len(&self, cx: &impl KeyScope<K>) -> usize {
        if L::EXPIRES {
            let mut count = 0;
            self.each_live(cx, |_, _| count += 1);
            return count;
        }

        if self.0.has_tail(cx) {
            return self.0.change(cx, |mut map| map.count());
        }
        self.0.heads.read(cx, |head| head.map_or(0, HashHead::len))
    }

    /// Returns `true` if the current key's map is empty.
    pub fn is_empty(&self, cx: &impl KeyScope<K>) -> bool {
        if !L::EXPIRES {
            return self.len(cx) == 0;
        }

        // With a time to live, counting visits all entries.
        let life = &self.0.heads.life;
        let has_live_head = self.0.heads.read(cx, |head| {
            head.is_some_and(|head| head.iter().any(|(_, kept)| !kept.is_spent(life)))
        });
        !has_live_head && self.len(cx) == 0
    }

    /// Removes the current key's map and returns its entries in no particular order.
    pub fn take(&self, cx: &impl KeyScope<K>) -> Vec<(UK, V)> {
        let entries = self.0.change_existing(cx, |mut map| map.take()).unwrap_or_default();
        let life = &self.0.heads.life;
        entries
            .into_iter()
            .filter_map(|(entry, kept)| Some((entry, life.unwrap(kept.0)?)))
            .collect()
    }

    /// Returns the number of stored entries, including expired ones.
    #[cfg(test)]
    pub(super) fn count_stored(&self, cx: &impl KeyScope<K>) -> usize {
        self.0.change_existing(cx, |mut map| map.count()).unwrap_or(0)
    }

    /// Removes the current key's map.
    pub fn clear(&self, cx: &impl KeyScope<K>) {
        self.0.clear(cx);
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
