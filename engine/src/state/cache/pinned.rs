//! The few large entries of a table that stay in memory beside the limit.
//!
//! Evicting an entry that the next record needs frees nothing. If it alone exceeds the limit, each turn would write and read it.

use std::collections::VecDeque;

/// The encoded size from which an entry is large.
const MIN_BYTES: usize = 256 << 10;
const MAX_KEYS: usize = 16;
/// The number of fetches that shows that an entry is in constant use.
const MIN_FETCHES: u32 = 3;

/// The keys of the large entries that were fetched last, each with the number of its fetches.
pub(super) struct Pinned<K>(VecDeque<(K, u32)>);

impl<K: Eq + Clone> Pinned<K> {
    pub fn new() -> Self {
        Pinned(VecDeque::new())
    }

    /// Counts a fetch. Returns `true` if the entry stays from now on.
    pub fn note_fetch(&mut self, key: &K, bytes: usize) -> bool {
        if bytes < MIN_BYTES {
            return false;
        }

        match self.0.iter_mut().find(|(known, _)| known == key) {
            Some((_, fetches)) => *fetches += 1,
            None => self.0.push_front((key.clone(), 1)),
        }
        self.0.truncate(MAX_KEYS);
        self.contains(key)
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.iter().filter(|(_, fetches)| *fetches >= MIN_FETCHES).map(|(key, _)| key)
    }

    pub fn contains(&self, key: &K) -> bool {
        self.keys().any(|known| known == key)
    }
}
