//! State entries: the value, list or map of one key. Each element has its own age.

use super::migration::StateFormat;
use super::paged::{HashHead, Hashed, Page};
use super::ttl::Lifetime;
use crate::checkpoint::{Entries, Key, StateValue, stored_name};
use crate::error::Result;
use crate::hash::key_hash;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::hash::Hash;
use std::ops::Range;

/// The state that is kept for one key.
pub(super) trait StateEntry: StateValue {
    /// The type of the value, of the list's elements or of the map's values.
    type Element: StateValue;
    /// The lifetime of the elements.
    type Life: Lifetime;
    /// `true` if expired elements are cheap to remove before each change.
    const PRUNED_BY_CHANGES: bool;

    /// Returns the stored type name of the entry, made from the name of its elements.
    fn name(element: &str) -> String;

    /// Returns the number of slots that may contain expired elements. An expiry scan visits a few at a time.
    fn slots(&self, life: &Self::Life) -> usize;

    /// Returns `true` if `slots` contain an expired element.
    fn has_expired(&self, life: &Self::Life, slots: Range<usize>) -> bool;

    /// Removes expired elements from `slots`.
    fn remove_expired(&mut self, life: &Self::Life, slots: Range<usize>);

    /// Returns `true` if the entry can be removed.
    fn is_spent(&self, life: &Self::Life) -> bool;

    /// Reads an entry that was saved in another format. `None` if all of it has expired.
    fn read(
        entries: &mut Entries<'_>,
        format: &StateFormat<Self::Element>,
        life: &Self::Life,
    ) -> Result<Option<Self>>;
}

/// The entry of a value state.
#[derive(Serialize, Deserialize)]
#[serde(transparent, bound = "")]
pub(super) struct ValueEntry<V: StateValue, L: Lifetime>(pub L::Kept<V>);

impl<V: StateValue, L: Lifetime> StateEntry for ValueEntry<V, L> {
    type Element = V;
    type Life = L;
    const PRUNED_BY_CHANGES: bool = true;

    fn name(element: &str) -> String {
        element.to_owned()
    }

    fn slots(&self, _: &L) -> usize {
        1
    }

    fn has_expired(&self, life: &L, _: Range<usize>) -> bool {
        self.is_spent(life)
    }

    // Nothing to do: the caller removes the whole entry, because `is_spent` is `true`.
    fn remove_expired(&mut self, _: &L, _: Range<usize>) {}

    fn is_spent(&self, life: &L) -> bool {
        life.live(&self.0).is_none()
    }

    fn read(entries: &mut Entries<'_>, format: &StateFormat<V>, life: &L) -> Result<Option<Self>> {
        Ok(format.element(entries)?.map(|(since, value)| ValueEntry(life.keep(value, since))))
    }
}

/// The entry of a list state.
#[derive(Serialize, Deserialize)]
#[serde(transparent, bound = "")]
pub(super) struct ListEntry<V: StateValue, L: Lifetime>(pub L::List<V>);

impl<V: StateValue, L: Lifetime> Default for ListEntry<V, L> {
    fn default() -> Self {
        ListEntry(Default::default())
    }
}

impl<V: StateValue, L: Lifetime> StateEntry for ListEntry<V, L> {
    type Element = V;
    type Life = L;
    const PRUNED_BY_CHANGES: bool = true;

    fn name(element: &str) -> String {
        format!("list of {element}")
    }

    fn slots(&self, life: &L) -> usize {
        // Expired elements are at the front, so only they need slots.
        life.expired(&self.0).max(1)
    }

    fn has_expired(&self, life: &L, _: Range<usize>) -> bool {
        life.expired(&self.0) > 0
    }

    fn remove_expired(&mut self, life: &L, slots: Range<usize>) {
        // `slots` only limits the number: the expired elements are always the first ones.
        let expired = life.expired(&self.0);
        life.drop_first(&mut self.0, expired.min(slots.len()));
    }

    fn is_spent(&self, life: &L) -> bool {
        life.elements(&self.0).is_empty()
    }

    fn read(entries: &mut Entries<'_>, format: &StateFormat<V>, life: &L) -> Result<Option<Self>> {
        let mut list = L::List::default();
        // The codec writes a sequence as its length and its elements.
        for _ in 0..entries.read::<u64>()? {
            if let Some((since, value)) = format.element(entries)? {
                life.push(&mut list, value, since);
            }
        }
        Ok(Some(ListEntry(list)).filter(|list| !list.is_spent(life)))
    }
}

/// The entry of a map state.
pub(super) struct MapEntry<UK, V: StateValue, L: Lifetime>(HashTable<(UK, ValueEntry<V, L>)>);

impl<UK, V: StateValue, L: Lifetime> Default for MapEntry<UK, V, L> {
    fn default() -> Self {
        MapEntry(HashTable::new())
    }
}

impl<UK: Hash + Eq, V: StateValue, L: Lifetime> MapEntry<UK, V, L> {
    #[inline]
    pub fn get(&self, entry: &UK) -> Option<&ValueEntry<V, L>> {
        self.0.find(key_hash(entry), |(k, _)| k == entry).map(|(_, kept)| kept)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&UK, &ValueEntry<V, L>)> {
        self.0.iter().map(|(k, kept)| (k, kept))
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&UK, &mut ValueEntry<V, L>) -> bool) {
        self.0.retain(|(k, kept)| keep(k, kept));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<UK: Hash + Eq, V: StateValue, L: Lifetime> HashHead<UK, ValueEntry<V, L>>
    for MapEntry<UK, V, L>
{
    #[inline]
    fn len(&self) -> usize {
        self.0.len()
    }

    #[inline]
    fn get_mut(&mut self, entry: &UK) -> Option<&mut ValueEntry<V, L>> {
        self.0.find_mut(key_hash(entry), |(k, _)| k == entry).map(|(_, kept)| kept)
    }

    #[inline]
    fn get_or_insert_with(
        &mut self,
        entry: UK,
        make: impl FnOnce() -> ValueEntry<V, L>,
    ) -> &mut ValueEntry<V, L> {
        match self.0.entry(key_hash(&entry), |(k, _)| *k == entry, |(k, _)| key_hash(k)) {
            Entry::Occupied(old) => &mut old.into_mut().1,
            Entry::Vacant(vacant) => &mut vacant.insert((entry, make())).into_mut().1,
        }
    }

    #[inline]
    fn insert(&mut self, entry: UK, kept: ValueEntry<V, L>) -> Option<ValueEntry<V, L>> {
        match self.0.entry(key_hash(&entry), |(k, _)| *k == entry, |(k, _)| key_hash(k)) {
            Entry::Occupied(mut old) => Some(std::mem::replace(&mut old.get_mut().1, kept)),
            Entry::Vacant(vacant) => {
                vacant.insert((entry, kept));
                None
            }
        }
    }

    fn remove(&mut self, entry: &UK) -> Option<ValueEntry<V, L>> {
        let found = self.0.find_entry(key_hash(entry), |(k, _)| k == entry).ok()?;
        let ((_, kept), _) = found.remove();
        Some(kept)
    }

    fn into_entries(self) -> impl Iterator<Item = (UK, ValueEntry<V, L>)> {
        self.0.into_iter()
    }

    // One of the two stays, as in a map that is loaded whole.
    fn merge(_: &mut ValueEntry<V, L>, _: ValueEntry<V, L>) {}
}

impl<UK: Key, V: StateValue, L: Lifetime> Serialize for MapEntry<UK, V, L> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de, UK: Key, V: StateValue, L: Lifetime> Deserialize<'de> for MapEntry<UK, V, L> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(MapEntry::default())
    }
}

impl<'de, UK: Key, V: StateValue, L: Lifetime> Visitor<'de> for MapEntry<UK, V, L> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<M: MapAccess<'de>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some((entry, kept)) = map.next_entry()? {
            self.insert(entry, kept);
        }
        Ok(self)
    }
}

impl<UK: Key, V: StateValue, L: Lifetime> StateEntry for MapEntry<UK, V, L> {
    type Element = V;
    type Life = L;
    // A map may be large. Reads skip expired entries, and the expiry scan removes them.
    const PRUNED_BY_CHANGES: bool = false;

    fn name(element: &str) -> String {
        format!("map of {} to {element}", stored_name::<UK>())
    }

    fn slots(&self, _: &L) -> usize {
        self.0.num_buckets()
    }

    fn has_expired(&self, life: &L, mut slots: Range<usize>) -> bool {
        slots.any(|slot| self.0.get_bucket(slot).is_some_and(|(_, kept)| kept.is_spent(life)))
    }

    fn remove_expired(&mut self, life: &L, slots: Range<usize>) {
        for slot in slots {
            if let Ok(entry) = self.0.get_bucket_entry(slot)
                && entry.get().1.is_spent(life)
            {
                entry.remove();
            }
        }
    }

    fn is_spent(&self, _: &L) -> bool {
        self.0.is_empty()
    }

    fn read(entries: &mut Entries<'_>, format: &StateFormat<V>, life: &L) -> Result<Option<Self>> {
        let mut map = MapEntry::default();
        for _ in 0..entries.read::<u64>()? {
            if let Some((entry, kept)) = read_item(entries, format, life)? {
                map.insert(entry, kept);
            }
        }
        Ok(Some(map).filter(|map| !map.is_spent(life)))
    }
}

/// Reads a key of a map, and its value in another format. `None` if that has expired.
fn read_item<UK: Key, V: StateValue, L: Lifetime>(
    entries: &mut Entries<'_>,
    format: &StateFormat<V>,
    life: &L,
) -> Result<Option<(UK, ValueEntry<V, L>)>> {
    let entry = entries.read()?;
    Ok(ValueEntry::read(entries, format, life)?.map(|kept| (entry, kept)))
}

/// A page of a large map.
type MapPage<UK, V, L> = Page<Hashed, (UK, ValueEntry<V, L>)>;

impl<UK: Key, V: StateValue, L: Lifetime> MapPage<UK, V, L> {
    /// Returns the places of its expired entries.
    pub fn expired(&self, life: &L) -> impl Iterator<Item = Hashed> {
        let items = if let Page::Leaf(items) = self { &items[..] } else { &[] };
        items.iter().filter(|(_, (_, kept))| kept.is_spent(life)).map(|(place, _)| *place)
    }
}

impl<UK: Key, V: StateValue, L: Lifetime> StateEntry for MapPage<UK, V, L> {
    type Element = V;
    type Life = L;
    const PRUNED_BY_CHANGES: bool = false;

    fn name(element: &str) -> String {
        format!("page of a {}", MapEntry::<UK, V, L>::name(element))
    }

    fn slots(&self, _: &L) -> usize {
        1
    }

    fn has_expired(&self, life: &L, _: Range<usize>) -> bool {
        self.expired(life).next().is_some()
    }

    // Nothing to do: the pages above count its entries, so those leave through their tree.
    fn remove_expired(&mut self, _: &L, _: Range<usize>) {}

    fn is_spent(&self, _: &L) -> bool {
        false
    }

    fn read(entries: &mut Entries<'_>, format: &StateFormat<V>, life: &L) -> Result<Option<Self>> {
        Page::read_converted(entries, |entries| read_item(entries, format, life)).map(Some)
    }
}
