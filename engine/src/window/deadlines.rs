//! Maps deadlines to keys. An entry may fire early, never late, so a session can grow without
//! moving its entry.
//!
//! The end of a session moves with each of its records. Moving the entry each time would cost more
//! than the record itself. So the operator moves an entry only when it fires too early, and ignores
//! entries of sessions that no longer exist.

use crate::checkpoint::{CheckpointedState, Key, StateVisitor};
use crate::error::Result;
use crate::state::{SpilledDeadlines, Timer};
use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

/// A heap of this size waits for memory at each level. It is sorted once one in `BURST_SHARE` of its entries was due in a row.
const MANY_ENTRIES: usize = if cfg!(test) { 3 } else { 1 << 15 };
const BURST_SHARE: usize = 16;

/// Key with the time at which the operator must check it.
#[derive(Clone)]
pub(super) struct Deadline<K> {
    pub at: i64,
    pub hash: u64,
    pub key: K,
}

impl<K> PartialEq for Deadline<K> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<K> Eq for Deadline<K> {}

impl<K> Ord for Deadline<K> {
    /// Orders the earliest deadline as the greatest, because a heap returns its greatest entry
    /// first.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.hash).cmp(&(self.at, self.hash))
    }
}

impl<K> PartialOrd for Deadline<K> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Deadlines in the order of time.
pub(super) struct DeadlineQueue<K> {
    heap: BinaryHeap<Deadline<K>>,
    /// Further entries, the earliest last. Each passes through the heap when it is the first.
    sorted: Vec<Deadline<K>>,
    /// The number of entries that were due in a row.
    burst: usize,
    /// Entries in the backing store; used if they may exceed memory.
    spilled: SpilledDeadlines<K>,
}

impl<K> Default for DeadlineQueue<K> {
    fn default() -> Self {
        DeadlineQueue {
            heap: BinaryHeap::new(),
            sorted: Vec::new(),
            burst: 0,
            spilled: SpilledDeadlines::default(),
        }
    }
}

impl<K: Key> DeadlineQueue<K> {
    pub fn push(&mut self, at: i64, hash: u64, key: K) -> Result {
        if self.spilled.spills() {
            return self.spilled.push(at, hash, &key);
        }
        self.heap.push(Deadline { at, hash, key });
        Ok(())
    }

    pub fn next(&self) -> Option<i64> {
        match self.heap.peek().max(self.sorted.last()) {
            Some(due) => Some(due.at),
            None => self.spilled.next(),
        }
    }

    /// Returns the first entry in memory if its time is at most `now`. The caller moves or removes
    /// it.
    pub fn first_until(&mut self, now: i64) -> Option<PeekMut<'_, Deadline<K>>> {
        let is_burst = (MANY_ENTRIES..BURST_SHARE * self.burst).contains(&self.heap.len());
        // One distant deadline in `sorted` must not leave all later bursts to the heap.
        if is_burst && self.heap.len() > self.sorted.len() {
            self.sort_all();
        }
        if !self.sorted.is_empty() {
            self.take_from_sorted();
        }

        let first = self.heap.peek_mut().filter(|due| due.at <= now);
        self.burst = if first.is_some() { self.burst + 1 } else { 0 };
        first
    }

    #[cold]
    fn sort_all(&mut self) {
        let mut all = std::mem::take(&mut self.heap).into_vec();
        all.append(&mut self.sorted);
        all.sort_unstable();
        self.sorted = all;
    }

    /// Makes sure that the heap has the earliest entry.
    #[inline(never)]
    fn take_from_sorted(&mut self) {
        if let Some(first) = self.sorted.pop_if(|first| Some(&*first) > self.heap.peek()) {
            self.heap.push(first);
        }
        if self.sorted.len() < self.sorted.capacity() / 4 {
            self.sorted.shrink_to_fit();
        }
    }

    /// Returns `true` if entries go to the backing store. Then none are in memory.
    pub fn spills(&self) -> bool {
        self.spilled.spills()
    }

    /// Removes and returns the first entry in the backing store if its time is at most `now`.
    pub fn pop_spilled(&mut self, now: i64) -> Result<Option<Deadline<K>>> {
        let first = self.spilled.pop(now)?;
        Ok(first.map(|Timer { at, hash, key }| Deadline { at: at.0, hash, key }))
    }

    /// Returns the number of entries in memory.
    pub fn len(&self) -> usize {
        self.heap.len() + self.sorted.len()
    }

    /// Replaces all entries in memory.
    pub fn rebuild(&mut self, entries: impl Iterator<Item = Deadline<K>>) {
        // A vector becomes a heap in linear time, and its memory is used again.
        let mut all = std::mem::take(&mut self.heap).into_vec();
        all.clear();
        all.extend(entries);
        self.heap = all.into();
        self.sorted = Vec::new();
    }

    /// Enforces the memory limit.
    pub fn enforce_memory_limit(&mut self) -> Result {
        if self.spills() { self.spilled.enforce_memory_limit() } else { Ok(()) }
    }

    /// Saves or loads the queue. Returns `true` if the caller must rebuild it from the state.
    pub fn state(&mut self, visitor: &mut StateVisitor<'_>, name: &str) -> Result<bool> {
        let rebuild = self.spilled.state(visitor, name)?;

        // The backing store is open now, so the entries in memory move there.
        if visitor.spills() {
            for due in self.heap.drain().chain(self.sorted.drain(..)) {
                self.spilled.push(due.at, due.hash, &due.key)?;
            }
        }
        Ok(rebuild)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_burst_is_sorted_although_a_distant_deadline_stays() {
        let mut queue = DeadlineQueue::default();
        queue.push(i64::MAX, 0, ()).unwrap();

        for start in [0, 100] {
            (0..50).for_each(|n| queue.push(start + n * 7 % 50, 0, ()).unwrap());
            for at in start..start + 50 {
                assert_eq!(PeekMut::pop(queue.first_until(start + 50).unwrap()).at, at);
                assert!(at < start + 10 || queue.heap.len() <= 1);
            }
        }
    }
}
