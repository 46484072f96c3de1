//! Timers of keys. Each pair of key and time exists at most once, and timers fire in the order of time.
//!
//! A heap orders the timers. A hash table finds a timer again, to reject a second one or to delete it. A deleted timer
//! leaves its entry in the heap; such entries are removed when they outnumber the live ones.
//!
//! During a snapshot, a cursor moves over the slots. A timer that leaves before the cursor reaches it is kept for the
//! snapshot. A timer that was set after the barrier is skipped.

mod encoded;
mod logged;
mod queue;
mod spilled;
mod unsorted;

pub(crate) use self::queue::TimerQueue;
pub(crate) use self::spilled::TimerFormat;

use self::logged::encode_timer;
use super::changes::Changes;
use crate::checkpoint::{
    CheckpointedState, Entries, EntryCodec, Key, KeyedSection, Layout, stored_name,
};
use crate::error::Result;
use crate::hash::key_hash;
use crate::time::Timestamp;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::hash::Hash;

/// A timer that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timer<K> {
    /// The time for which the timer was set.
    pub at: Timestamp,
    /// The hash of the key.
    pub hash: u64,
    /// The key.
    pub key: K,
}

/// Timers of one time domain. Timers for the same time fire in the order of their registration.
#[derive(Clone, Debug)]
pub struct Timers<K> {
    /// `(at, registration, slot)`, earliest first.
    heap: BinaryHeap<Reverse<(Timestamp, u64, u32)>>,
    slots: Vec<Option<Slot<K>>>,
    free: Vec<u32>,
    live: HashTable<u32>,
    registered: u64,
    snapshot: Option<TimerSnapshot<K>>,
    /// The changes since the latest checkpoint, if the timers have a log.
    changes: Option<Box<Changes<Slot<K>>>>,
}

#[derive(Clone, Debug)]
struct Slot<K> {
    timer: Timer<K>,
    registration: u64,
}

/// The progress of a snapshot.
#[derive(Clone, Debug)]
struct TimerSnapshot<K> {
    /// The slots before this one are saved.
    cursor: usize,
    /// The first registration after the barrier.
    limit: u64,
    /// Timers that left before the cursor reached them.
    left: Vec<Slot<K>>,
}

/// Fewer deleted entries than this in the heap are not worth a sweep.
const SWEEP_AT_LEAST: usize = 64;

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Timers {
            heap: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            live: HashTable::new(),
            registered: 0,
            snapshot: None,
            changes: None,
        }
    }
}

/// Returns the hash under which a timer is found: that of its key, mixed with its time.
fn timer_hash(hash: u64, at: Timestamp) -> u64 {
    key_hash(&(hash, at.0))
}

fn is_timer<K: Eq>(slot: Option<&Slot<K>>, at: Timestamp, key: &K) -> bool {
    slot.is_some_and(|Slot { timer, .. }| timer.at == at && timer.key == *key)
}

impl<K: Hash + Eq> Timers<K> {
    /// Sets a timer. Returns `false` if it was set already. Clones the key only for a new timer.
    pub fn register(&mut self, at: Timestamp, hash: u64, key: &K) -> bool
    where
        K: Clone,
    {
        self.insert(at, hash, key, self.registered)
    }

    fn insert(&mut self, at: Timestamp, hash: u64, key: &K, registration: u64) -> bool
    where
        K: Clone,
    {
        let slots = &mut self.slots;
        let found = self.live.entry(
            timer_hash(hash, at),
            |slot| is_timer(slots[*slot as usize].as_ref(), at, key),
            |slot| {
                slots[*slot as usize]
                    .as_ref()
                    // Timers in `live` have full slots whenever the table grows, so 0 is never used.
                    .map_or(0, |slot| timer_hash(slot.timer.hash, slot.timer.at))
            },
        );
        let Entry::Vacant(vacant) = found else {
            return false;
        };

        let slot = self.free.pop().unwrap_or(slots.len() as u32);
        vacant.insert(slot);
        let timer = Timer { at, hash, key: key.clone() };
        let filled = Some(Slot { timer, registration });
        match slots.get_mut(slot as usize) {
            Some(free) => *free = filled,
            None => slots.push(filled),
        }
        if self.changes.is_some() {
            self.track_change(slot as usize, None);
        }

        self.heap.push(Reverse((at, registration, slot)));
        // Restored timers keep their old numbers, and new ones must come after them.
        self.registered = self.registered.max(registration + 1);
        true
    }

    /// Deletes a timer. Returns `false` if it was not set.
    pub fn delete(&mut self, at: Timestamp, hash: u64, key: &K) -> bool
    where
        K: Clone,
    {
        let slots = &self.slots;
        let found = self.live.find_entry(timer_hash(hash, at), |slot| {
            is_timer(slots[*slot as usize].as_ref(), at, key)
        });
        let Ok(entry) = found else { return false };

        let (slot, _) = entry.remove();
        // The slot is not free yet: its old heap entry would fire the next timer in it.
        self.vacate(slot);

        let deleted = self.heap.len() - self.live.len();
        // A sweep visits the whole heap, so it waits until more than half of the entries are deleted.
        if deleted > SWEEP_AT_LEAST.max(self.live.len()) {
            self.sweep();
        } else {
            self.skip_deleted();
        }
        true
    }

    /// Removes and returns the earliest timer that is due at `now`.
    pub fn pop_due(&mut self, now: Timestamp) -> Option<Timer<K>>
    where
        K: Clone,
    {
        let Reverse((at, _, slot)) = *self.heap.peek()?;
        if at > now {
            return None;
        }

        self.heap.pop();
        // `skip_deleted` keeps deleted timers off the top, so this slot is full.
        let timer = self.vacate(slot)?;
        self.free.push(slot);
        // The slot is empty by now, so only its number identifies the timer.
        if let Ok(entry) = self.live.find_entry(timer_hash(timer.hash, at), |other| *other == slot)
        {
            entry.remove();
        }

        self.skip_deleted();
        Some(timer)
    }

    /// Returns the time of the earliest timer.
    pub fn next(&self) -> Option<Timestamp> {
        self.heap.peek().map(|Reverse((at, _, _))| *at)
    }

    /// Returns the number of timers.
    pub fn len(&self) -> usize {
        self.live.len()
    }

    /// Returns `true` if no timer is set.
    pub fn is_empty(&self) -> bool {
        self.live.is_empty()
    }

    /// Returns all timers in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &Timer<K>> {
        self.slots.iter().flatten().map(|slot| &slot.timer)
    }

    /// Empties a slot and returns its timer. Keeps a copy if the snapshot still needs it.
    fn vacate(&mut self, slot: u32) -> Option<Timer<K>>
    where
        K: Clone,
    {
        let left = self.slots[slot as usize].take()?;
        if let Some(snapshot) = &mut self.snapshot
            && slot as usize >= snapshot.cursor
            && left.registration < snapshot.limit
        {
            snapshot.left.push(left.clone());
        }
        if self.changes.is_some() {
            self.track_change(slot as usize, Some(&left));
        }
        Some(left.timer)
    }

    /// Removes deleted timers from the top of the heap and frees their slots. A slot that was reused earlier would give
    /// the old heap entry a new timer.
    fn skip_deleted(&mut self) {
        while let Some(Reverse((_, _, slot))) = self.heap.peek() {
            if self.slots[*slot as usize].is_some() {
                return;
            }
            self.free.push(*slot);
            self.heap.pop();
        }
    }

    #[cold]
    fn sweep(&mut self) {
        self.heap.retain(|Reverse((_, _, slot))| {
            let live = self.slots[*slot as usize].is_some();
            if !live {
                self.free.push(*slot);
            }
            live
        });
    }
}

impl<K: Key> CheckpointedState for Timers<K> {
    fn types(&self) -> (&'static str, &'static str) {
        (stored_name::<K>(), "timer")
    }

    fn entry_codec(&self) -> Option<EntryCodec> {
        Some(EntryCodec::keyed::<K, ()>(Layout::Timers))
    }

    fn start_snapshot(&mut self) -> Result {
        self.snapshot = Some(TimerSnapshot { cursor: 0, limit: self.registered, left: Vec::new() });
        Ok(())
    }

    fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        let Some(snapshot) = &mut self.snapshot else {
            return Ok(true);
        };

        let end = snapshot.cursor.saturating_add(budget).min(self.slots.len());
        let before_barrier = self.slots[snapshot.cursor..end]
            .iter()
            .flatten()
            .filter(|slot| slot.registration < snapshot.limit);
        for slot in before_barrier.chain(&snapshot.left) {
            into.put_with(slot.timer.hash, |bytes| encode_timer(slot, bytes))?;
        }

        snapshot.left.clear();
        snapshot.cursor = end;
        let complete = end == self.slots.len();
        if complete {
            self.snapshot = None;
        }
        Ok(complete)
    }

    fn abort_snapshot(&mut self) {
        self.snapshot = None;
    }

    fn load(&mut self, entries: &mut Entries<'_>) -> Result {
        while let Some((at, registration, key)) = entries.take_next::<(Timestamp, u64, K)>()? {
            let hash = key_hash(&key);
            if entries.owns(hash) {
                self.insert(at, hash, &key, registration);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[test]
    fn timers_for_the_same_time_fire_in_the_order_of_registration() {
        let mut timers = Timers::default();
        for key in ["b", "a", "b", "c"] {
            timers.register(Timestamp(5), key_hash(&key), &key);
        }
        let order: Vec<_> = std::iter::from_fn(|| timers.pop_due(Timestamp(5))).collect();
        assert_eq!(order.iter().map(|t| t.key).collect::<Vec<_>>(), ["b", "a", "c"]);
    }

    #[test]
    fn deleted_timers_do_not_pile_up() {
        let mut timers = Timers::default();
        timers.register(Timestamp(0), key_hash(&7u64), &7u64);
        for at in 1..10_000 {
            timers.register(Timestamp(at), key_hash(&7u64), &7);
            timers.delete(Timestamp(at), key_hash(&7u64), &7);
        }
        assert_eq!(timers.len(), 1);
        assert!(timers.heap.len() < 200 && timers.slots.len() < 200);
    }

    proptest! {
        #[test]
        fn behaves_like_an_ordered_set(
            ops in prop::collection::vec((0u8..5, 0u16..6, 0i64..40), 0..800),
        ) {
            let (mut timers, mut model) = (Timers::default(), BTreeSet::new());
            for (op, key, at) in ops {
                let (hash, time) = (key_hash(&key), Timestamp(at));
                match op {
                    0..=2 => {
                        prop_assert_eq!(timers.register(time, hash, &key), model.insert((at, key)));
                    }
                    3 => prop_assert_eq!(timers.delete(time, hash, &key), model.remove(&(at, key))),
                    _ => {
                        let later = model.split_off(&(at - 20, 0));
                        let mut due = BTreeSet::new();
                        let mut last = Timestamp::MIN;
                        while let Some(timer) = timers.pop_due(Timestamp(at - 21)) {
                            prop_assert!(timer.at >= last && timer.hash == key_hash(&timer.key));
                            last = timer.at;
                            due.insert((timer.at.0, timer.key));
                        }
                        prop_assert_eq!(due, std::mem::replace(&mut model, later));
                    }
                }
                prop_assert_eq!(timers.len(), model.len());
                prop_assert_eq!(timers.next(), model.first().map(|(at, _)| Timestamp(*at)));
            }
            let left: BTreeSet<_> = timers.iter().map(|t| (t.at.0, t.key)).collect();
            prop_assert_eq!(left, model);
        }

        #[test]
        fn a_snapshot_holds_the_timers_at_the_barrier(
            before in prop::collection::vec((0u16..9, 0i64..60), 0..60),
            after in prop::collection::vec((0u8..4, 0u16..9, 0i64..60), 0..60),
            budget in 1usize..9,
        ) {
            let mut timers = Timers::default();
            for (key, at) in &before {
                timers.register(Timestamp(*at), key_hash(key), key);
            }
            let drain = |timers: &mut Timers<u16>| {
                let due = std::iter::from_fn(|| timers.pop_due(Timestamp::MAX));
                due.map(|t| (t.at, t.key)).collect::<Vec<_>>()
            };
            let expected = drain(&mut timers.clone());
            timers.start_snapshot().expect("freezes");
            let mut section = KeyedSection::new(1);
            let mut complete = false;
            for (op, key, at) in after {
                let (hash, time) = (key_hash(&key), Timestamp(at));
                match op {
                    0 => drop(timers.register(time, hash, &key)),
                    1 => drop(timers.delete(time, hash, &key)),
                    2 => drop(timers.pop_due(time)),
                    _ if complete => {}
                    _ => complete = timers.write_snapshot(&mut section, budget).expect("saves"),
                }
            }
            while !complete {
                complete = timers.write_snapshot(&mut section, budget).expect("saves");
            }
            let mut restored = Timers::default();
            let crate::checkpoint::StateData::Groups(groups) = section.into_data() else {
                unreachable!("keyed state has groups");
            };
            for group in &groups {
                restored.load(&mut Entries::new(&group.bytes.joined())).expect("loads");
            }
            prop_assert_eq!(groups.iter().map(|g| g.entries).sum::<u64>(), expected.len() as u64);
            prop_assert_eq!(drain(&mut restored), expected);
        }
    }
}
