//! Timers that may need more memory than there is: the earliest ones are in memory, the others in a backing store.
//!
//! The *horizon* divides them: all timers before it are in a tree in memory. When these have fired, the next timers are
//! loaded, and the horizon moves on. When memory is short, the latest timers are evicted, and the horizon moves back.
//! New timers beyond the horizon are collected, and written as one large batch.
//!
//! Fired timers stay in the store until a barrier, or until the horizon moves back. Then one range deletion per key
//! group removes them. Timers for the same time fire in the order of key groups and keys.

mod loading;
mod snapshot;

pub(crate) use self::snapshot::TimerFormat;

use super::encoded::EncodedTimer;
use super::unsorted::UnsortedTimers;
use crate::checkpoint::Key;
use crate::checkpoint::backing_store::{BackingStore, MemoryReservation, WriteBatch};
use crate::checkpoint::codec::{encode_fast, encode_into};
use crate::error::Result;
use crate::hash::key_group;
use crate::state::cache::{EvictionNeed, GroupSet, WriteBackStore};
use crate::time::Timestamp;
use std::collections::{BTreeMap, HashSet};

/// Timers that one turn evicts at most. A hash table of 2^18 buckets holds them, and those of one more turn.
const MAX_EVICTED: usize = 200_000;
/// Divisor of the memory limit for the smallest batch that is evicted within the limit. Large batches cost less.
const MIN_BATCH_DIVISOR: usize = 6;
/// Fired timers from which they are deleted from the store even without a barrier.
const MAX_FIRED: usize = 1 << 20;
/// The estimated memory of a timer with a short key, in the tree and in the unsorted list.
const TIMER_BYTES: usize = 96;
const UNSORTED_TIMER_BYTES: usize = 64;

/// The entry of a timer before the horizon.
#[derive(Clone, Copy)]
struct TimerEntry {
    registration: u64,
    /// The epoch in which the timer was set; 0 if the store has it unchanged.
    dirty: u32,
    /// `true` if the store may have the timer.
    stored: bool,
}

/// The most fired timers that are deleted one by one. A range for each key group would hardly be fewer, and slows down reads.
const MAX_SINGLE_DELETIONS: usize = if cfg!(test) { 2 } else { 1024 };

/// Timers that have fired and are still in the store. Between the first and the last one, it has no other timers.
struct FiredTimers {
    first: EncodedTimer,
    last: EncodedTimer,
    groups: GroupSet,
    count: usize,
    /// The first [`MAX_SINGLE_DELETIONS`] of them.
    earliest: Vec<EncodedTimer>,
}

/// The timers of one time domain; see the module.
pub(super) struct SpilledTimers {
    store: WriteBackStore,
    /// All timers before the horizon.
    near: BTreeMap<EncodedTimer, TimerEntry>,
    /// Timers beyond the horizon that the store doesn't have yet. All were set after the last barrier.
    far: UnsortedTimers,
    /// The bytes that long keys in memory have allocated.
    key_bytes: usize,
    /// `None` if all timers are in `near`.
    horizon: Option<EncodedTimer>,
    /// The estimated number of timers that are in the store only.
    spilled_count: u64,
    /// The key groups of these timers.
    groups: GroupSet,
    /// Deleted timers beyond the horizon, which the store may still have.
    deleted: HashSet<EncodedTimer>,
    fired: Option<FiredTimers>,
    /// The last timer that the snapshot has written back.
    flushed: Option<EncodedTimer>,
    registered: u64,
    /// Timers that the next load reads from each key group.
    group_budget: usize,
    /// A buffer for one key.
    bytes: Vec<u8>,
}

impl SpilledTimers {
    pub fn new(
        backing: Box<dyn BackingStore>,
        claim: MemoryReservation,
        max_parallelism: u32,
    ) -> Self {
        SpilledTimers {
            store: WriteBackStore::new(backing, claim, max_parallelism),
            near: BTreeMap::new(),
            far: UnsortedTimers::default(),
            key_bytes: 0,
            horizon: None,
            spilled_count: 0,
            groups: GroupSet::default(),
            deleted: HashSet::new(),
            fired: None,
            flushed: None,
            registered: 0,
            group_budget: 0,
            bytes: Vec::new(),
        }
    }

    /// Encodes the timer of a key.
    pub fn encode<K: Key>(&mut self, at: i64, hash: u64, key: &K) -> Result<EncodedTimer> {
        self.bytes.clear();
        encode_into(key, &mut self.bytes)?;
        let group = key_group(hash, self.store.max_parallelism);
        Ok(EncodedTimer::new(at, group, &self.bytes))
    }

    fn is_beyond_horizon(&self, timer: &EncodedTimer) -> bool {
        self.horizon.as_ref().is_some_and(|bound| timer >= bound)
    }

    /// Returns `true` if the store has a timer that is beyond the horizon.
    fn is_spilled(&mut self, timer: &EncodedTimer) -> Result<bool> {
        // The store still has a deleted timer while its deletion waits in a batch.
        if !self.deleted.is_empty() && self.deleted.contains(timer) {
            return Ok(false);
        }

        self.bytes.clear();
        timer.append_stored(&mut self.bytes);
        Ok(self.store.get_encoded(&self.bytes)?.is_some())
    }

    /// Sets a timer. Returns `false` if it was set already. Without a `registration`, the timer gets the next number.
    #[inline(never)]
    pub fn register<K: Key>(
        &mut self,
        at: i64,
        hash: u64,
        key: &K,
        registration: Option<u64>,
    ) -> Result<bool> {
        let timer = self.encode(at, hash, key)?;
        self.insert(timer, registration.unwrap_or(self.registered))
    }

    fn insert(&mut self, timer: EncodedTimer, registration: u64) -> Result<bool> {
        let key_bytes = timer.heap_bytes();
        if self.is_beyond_horizon(&timer) {
            if self.far.contains(&timer) || self.is_spilled(&timer)? {
                return Ok(false);
            }
            self.far.insert(timer, registration);
        } else {
            let entry = self.new_entry(registration);
            let before = self.near.len();
            self.near.entry(timer).or_insert(entry);
            if self.near.len() == before {
                return Ok(false);
            }
        }

        self.registered = self.registered.max(registration + 1);
        self.key_bytes += key_bytes;
        Ok(true)
    }

    /// Returns the entry of a timer that was set after the last barrier.
    fn new_entry(&self, registration: u64) -> TimerEntry {
        TimerEntry { registration, dirty: self.store.epoch, stored: false }
    }

    /// Deletes a timer. Returns `false` if it was not set.
    pub fn delete(&mut self, timer: &EncodedTimer) -> Result<bool> {
        if !self.is_beyond_horizon(timer) {
            let Some(entry) = self.near.remove(timer) else {
                return Ok(false);
            };
            if !self.release(timer, entry)? {
                return Ok(true);
            }
        } else if self.far.remove(timer).is_some() {
            self.key_bytes -= timer.heap_bytes();
            return Ok(true);
        } else if self.is_spilled(timer)? {
            self.spilled_count = self.spilled_count.saturating_sub(1);
            // Only timers beyond the horizon may be read again before the store has the deletion.
            self.deleted.insert(timer.clone());
        } else {
            return Ok(false);
        }

        // The store may have the timer, so it needs a deletion.
        self.store.newest().delete(|bytes| {
            timer.append_stored(bytes);
            Ok(())
        })?;
        Ok(true)
    }

    /// Finishes the removal of a timer from `near`. If a snapshot still needs the timer, it is written first. Returns
    /// `true` if the store may have it.
    fn release(&mut self, timer: &EncodedTimer, entry: TimerEntry) -> Result<bool> {
        self.key_bytes -= timer.heap_bytes();
        if entry.dirty != 0 && entry.dirty != self.store.epoch && self.store.is_flushing() {
            write_back(&mut self.store, timer, entry.registration)?;
            return Ok(true);
        }
        Ok(entry.stored)
    }

    /// Returns a lower bound for the time of the earliest timer.
    pub fn next(&self) -> Option<Timestamp> {
        self.near
            .first_key_value()
            .map(|(timer, _)| timer)
            .or(self.horizon.as_ref())
            .map(|timer| Timestamp(timer.at))
    }

    /// Returns the estimated number of timers.
    pub fn len(&self) -> usize {
        self.near.len() + self.far.len() + self.spilled_count as usize
    }

    /// Removes the earliest timer that is due at `now`. Returns its time and its encoded key.
    pub fn pop_due(&mut self, now: i64) -> Result<Option<(i64, &[u8])>> {
        while self.near.is_empty() && self.horizon.as_ref().is_some_and(|bound| bound.at <= now) {
            self.load_next()?;
        }

        let due = self.near.first_entry().filter(|entry| entry.key().at <= now);
        let Some((timer, entry)) = due.map(|entry| entry.remove_entry()) else {
            return Ok(None);
        };

        let at = timer.at;
        self.bytes.clear();
        timer.append_key(&mut self.bytes);
        if self.release(&timer, entry)? {
            self.record_fired(timer);
        }
        Ok(Some((at, &self.bytes)))
    }

    /// Adds a timer to those that the next range deletion covers.
    fn record_fired(&mut self, timer: EncodedTimer) {
        let fired = self.fired.get_or_insert_with(|| FiredTimers {
            first: timer.clone(),
            last: timer.clone(),
            groups: GroupSet::default(),
            count: 0,
            earliest: Vec::new(),
        });

        fired.groups.insert(timer.group());
        fired.count += 1;
        if fired.count <= MAX_SINGLE_DELETIONS {
            fired.earliest.push(timer.clone());
        }

        // Stored timers fire in order: an earlier one is only written after `write_deletions`.
        debug_assert!(timer >= fired.last);
        fired.last = timer;
    }

    /// Writes all waiting deletions, including those of fired timers. No snapshot may forbid writes.
    fn write_deletions(&mut self) -> Result {
        // The batch may have timers that fired later, and a range must come after their writes.
        self.store.write_changes()?;
        self.deleted.clear();

        let Some(fired) = self.fired.take() else {
            return Ok(());
        };
        if fired.count <= MAX_SINGLE_DELETIONS {
            for timer in fired.earliest {
                self.store.changes.delete(|bytes| {
                    timer.append_stored(bytes);
                    Ok(())
                })?;
            }
            return self.store.write_changes();
        }

        let end = fired.last.successor();
        for group in fired.groups.iter() {
            let (from, until) = (fired.first.bound_in(group), end.bound_in(group));
            self.store.changes.delete_range(&from, &until);
        }
        self.store.write_changes()
    }

    /// Evicts timers if memory is short. Runs between turns.
    pub fn enforce_memory_limit(&mut self) -> Result {
        self.claim();
        let is_short = matches!(self.store.check_memory()?, EvictionNeed::Over(_));
        let memory = self.store.reservation.memory();
        // Within the limit, other tables make room first.
        let min_batch = match memory.pressure() {
            1.0.. => 1,
            _ => (memory.limit() as usize / MIN_BATCH_DIVISOR / UNSORTED_TIMER_BYTES).max(1),
        };
        let may_evict = is_short && !self.store.must_delay_writes();

        // The earliest timers stay, as they fire next.
        let kept = may_evict.then(|| self.load_size()).filter(|kept| self.near.len() > 2 * kept);
        if let Some(kept) = kept {
            self.evict_near(kept)?;
        } else if (may_evict && self.far.len() >= min_batch)
            || (self.far.len() >= MAX_EVICTED && self.store.can_write())
        {
            self.evict_far()?;
        } else if self.fired.as_ref().is_some_and(|fired| fired.count >= MAX_FIRED)
            && self.store.can_write()
        {
            self.write_deletions()?;
        } else {
            self.store.write_gathered()?;
        }

        // Without waiting changes, the store itself knows which timers are deleted.
        if !self.store.has_changes() && !self.deleted.is_empty() {
            self.deleted.clear();
        }
        self.claim();
        Ok(())
    }

    /// Evicts the latest timers before the horizon, which moves back. At least `kept` stay.
    fn evict_near(&mut self, kept: usize) -> Result {
        // Otherwise deleted and fired timers would be loaded again.
        self.write_deletions()?;

        let count = (self.near.len() - kept).min(MAX_EVICTED);
        let Some(horizon) = self.near.keys().nth_back(count - 1).cloned() else {
            return Ok(());
        };
        for (timer, entry) in self.near.split_off(&horizon) {
            self.evict(&timer, (entry.dirty != 0).then_some(entry.registration))?;
        }

        self.horizon = Some(horizon);
        self.store.write_changes()
    }

    /// Evicts all timers beyond the horizon.
    fn evict_far(&mut self) -> Result {
        // A batch with deletions can't become a sorted file.
        self.store.write_changes()?;
        self.deleted.clear();

        for (timer, registration) in self.far.take_before(None) {
            self.evict(&timer, Some(registration))?;
        }
        self.store.write_changes()?;

        // A batch that is only cleared would keep its megabytes of capacity.
        self.store.changes = WriteBatch::default();
        Ok(())
    }

    /// Counts a timer as spilled. It goes into the write batch if it has an `unwritten` registration.
    fn evict(&mut self, timer: &EncodedTimer, unwritten: Option<u64>) -> Result {
        self.key_bytes -= timer.heap_bytes();
        self.groups.insert(timer.group());
        self.spilled_count += 1;
        match unwritten {
            Some(registration) => write_back(&mut self.store, timer, registration),
            None => Ok(()),
        }
    }

    /// Returns the estimated memory of the timers in memory.
    pub fn memory_bytes(&self) -> u64 {
        let timers = self.near.len() * TIMER_BYTES + self.far.len() * UNSORTED_TIMER_BYTES;
        (timers + self.key_bytes) as u64
    }

    fn claim(&mut self) {
        let bytes = self.memory_bytes();
        self.store.reservation.set(bytes);
    }
}

/// Adds a timer to the write batch.
fn write_back(store: &mut WriteBackStore, timer: &EncodedTimer, registration: u64) -> Result {
    store.changes.put(|bytes| {
        timer.append_stored(bytes);
        let key_end = bytes.len();
        encode_fast(&registration, bytes)?;
        Ok(key_end)
    })
}
