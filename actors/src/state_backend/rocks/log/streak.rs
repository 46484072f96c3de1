//! Counts the keys that are read in ascending order, as by many timers for the same time.

/// Ascending reads from which more of them are likely to follow.
pub(super) const MIN_STREAK: u32 = 8;

#[derive(Default)]
pub(super) struct Streak {
    pub last_key: Vec<u8>,
    /// The last reads whose keys have ascended.
    pub reads: u32,
}

impl Streak {
    pub fn count(&mut self, key: &[u8]) {
        self.reads = if *key > *self.last_key { self.reads.saturating_add(1) } else { 0 };
        key.clone_into(&mut self.last_key);
    }
}
