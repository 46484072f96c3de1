//! A filter for keys in RocksDB. A Bloom filter rules out most missing keys with one access to memory, and lists of hashes
//! in a file rule out the others.
//!
//! Keys can't be removed, and the filter can't grow. So when it is full, a thread fills a new one: from the lists, or from
//! RocksDB if many keys were removed, and after a restore. Until the new filter is complete, the old one answers. Its memory
//! is reserved first, so that the indexes shrink before it is allocated.

mod bloom;
mod hash_lists;
mod key_set;

use self::key_set::KeySet;
use super::error::failed;
use super::layout::{ALL_GROUPS, PREFETCH_KEYS};
use super::memory::{BackendMemory, MemoryShare};
use super::shards::Shards;
use super::shards::visit_snapshot;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::hash::key_hash;

/// Bits per key of a full filter, which lets about 1 % of the missing keys pass.
const BITS_PER_KEY: u64 = 10;
/// Reads of the hash lists that one spared lookup pays for, and the number that may be paid in advance.
const READS_PER_SPARED: u32 = 4;
const MAX_CREDIT: u32 = 64;
/// Keys for which the smallest filter has room.
const MIN_KEYS: u64 = if cfg!(test) { 1 << 10 } else { 1 << 18 };
/// Factor between one size of a filter and the next.
const GROWTH: u64 = 4;

/// Returns the hash of an encoded key, for filters and indexes.
pub(super) fn hash_of(key: &[u8]) -> u64 {
    let hash = key_hash(&key_hash(key));
    #[cfg(test)]
    let hash = super::tests::model::weakened(key, hash);
    hash
}

/// Returns which of `count` equal ranges contains `hash`.
fn range_of(hash: u64, count: usize) -> usize {
    (((hash >> 32) * count as u64) >> 32) as usize
}

/// Returns the number of keys that fill a filter of this size.
fn capacity(bytes: u64) -> u64 {
    bytes * 8 / BITS_PER_KEY
}

/// A filter that a thread is filling.
struct Rebuild {
    set: Arc<KeySet>,
    /// Keys that the subtask has added meanwhile.
    added: u64,
    cancelled: Arc<AtomicBool>,
    /// Returns the number of keys that it has read.
    thread: JoinHandle<Result<u64>>,
}

/// A filter for the keys that were inserted or restored, and maybe for others that RocksDB has; see the module.
pub(super) struct KeyFilter {
    shards: Arc<Shards>,
    /// `None` before the first key, and after a restore.
    set: Option<Arc<KeySet>>,
    /// `true` from a restore until the filter has its keys.
    is_incomplete: bool,
    keys: u64,
    /// The value of `keys` when the need for a rebuild was last checked. Only new keys make the filter worse.
    checked_keys: u64,
    /// The number of keys that the last rebuild has read, and of those that the filter has and RocksDB no longer.
    read_keys: u64,
    removed_keys: u64,
    /// The size of the next filter, while its memory is reserved but not allocated.
    reserved: Option<u64>,
    rebuild: Option<Rebuild>,
    /// Reads of the hash lists that are paid for. They are of no use while most keys that pass exist.
    credit: u32,
    share: MemoryShare,
}

impl KeyFilter {
    /// Creates a filter. `is_restored` is `true` if RocksDB already has keys.
    pub fn new(shards: Arc<Shards>, is_restored: bool) -> Self {
        KeyFilter {
            share: shards.database.backend.resources.memory.filter_share(),
            shards,
            set: None,
            is_incomplete: is_restored,
            keys: 0,
            checked_keys: 0,
            read_keys: 0,
            removed_keys: 0,
            reserved: None,
            rebuild: None,
            credit: 0,
        }
    }

    /// Returns `true` if no key was inserted or restored.
    pub fn is_empty(&self) -> bool {
        self.set.is_none() && !self.is_incomplete
    }

    /// Returns the size of the filter that answers.
    fn bytes(&self) -> u64 {
        self.set.as_ref().map_or(0, |set| set.bytes)
    }

    /// Returns `false` for most missing keys. It only reads memory.
    pub fn may_contain(&self, hash: u64) -> bool {
        match &self.set {
            Some(set) => set.bloom.contains(hash),
            None => self.is_incomplete,
        }
    }

    /// Reads the value of a key that has passed [`KeyFilter::may_contain`], unless the hash lists rule it out. Returns
    /// `false` if the key has no value.
    pub fn look_up(&mut self, hash: u64, key: &[u8], into: &mut Vec<u8>) -> Result<bool> {
        let paid_set = if self.credit > 0 { self.set.as_ref() } else { None };
        let Some(set) = paid_set else {
            let found = self.shards.get(key, into)?;
            // The hash lists might have spared a lookup that found nothing, so the next one tries them.
            self.credit = u32::from(!found);
            return Ok(found);
        };

        if !set.lists().may_contain(hash) {
            self.credit = (self.credit + READS_PER_SPARED).min(MAX_CREDIT);
            return Ok(false);
        }

        self.credit -= 1;
        self.shards.get(key, into)
    }

    /// Speeds up the next calls for these keys, of which there are at most [`PREFETCH_KEYS`].
    pub fn prefetch(&self, hashes: &[u64]) {
        if let Some(set) = &self.set {
            set.bloom.prefetch(hashes);
        }
    }

    /// Adds keys.
    pub fn extend(&mut self, hashes: &[u64]) {
        if hashes.is_empty() {
            return;
        }

        self.prepare_for(0);
        if let Some(set) = &self.set {
            self.keys += set.extend(hashes);
        }
        if let Some(rebuild) = &mut self.rebuild {
            rebuild.set.extend(hashes);
            rebuild.added += hashes.len() as u64;
        }
    }

    /// Gives an empty filter room for this number of keys.
    pub fn prepare_for(&mut self, keys: u64) {
        if self.is_empty() {
            self.set = Some(KeySet::new(&self.shards, self.bytes_for(keys)));
            self.share.set(self.bytes());
        }
    }

    /// Counts keys that RocksDB no longer has.
    pub fn count_removed(&mut self, keys: u64) {
        self.removed_keys = self.removed_keys.saturating_add(keys);
    }

    fn memory(&self) -> &BackendMemory {
        &self.shards.database.backend.resources.memory
    }

    /// Returns the size of a new filter with room for about `keys` keys, as far as memory allows.
    fn bytes_for(&self, keys: u64) -> u64 {
        let wanted = keys.max(MIN_KEYS).saturating_mul(BITS_PER_KEY) / 8;
        let limit = self.memory().filter_limit(&self.share);
        if self.is_incomplete {
            return wanted.min(limit);
        }

        // Sizes count from the top, so that a growing state skips a last small step, whose rebuild would read most keys.
        let mut step = limit.min(self.memory().filters_limit() / 2);
        while step / GROWTH >= wanted {
            step /= GROWTH;
        }

        let is_near_wanted = (wanted / 3 * 2..=wanted.saturating_mul(2)).contains(&step);
        if is_near_wanted { step } else { wanted.min(limit) }
    }

    /// Returns the size of the next filter, if the present one needs a successor.
    fn plan_rebuild(&mut self) -> Option<u64> {
        let old = self.bytes();
        let has_new_keys = std::mem::replace(&mut self.checked_keys, self.keys) != self.keys;
        // A rebuild starts early, as more keys arrive meanwhile.
        if !(self.is_incomplete || has_new_keys && self.keys > capacity(old) / 4 * 3) {
            return None;
        }

        let can_grow = self.memory().filter_limit(&self.share) > old / 2 * 3;
        // A filter that memory keeps too small must not be rebuilt all the time, or for nothing.
        let is_outdated = self.keys > 2 * self.read_keys && self.removed_keys > self.keys / 4;
        if !(self.is_incomplete || can_grow || is_outdated) {
            return None;
        }

        // RocksDB's estimate may be far too low after many deletions.
        let left = self.keys.saturating_sub(self.removed_keys);
        let keys = self.shards.estimate().max(self.read_keys).max(left);
        // After a restore, it also counts overwritten entries and those of other subtasks.
        let halves = if self.is_incomplete { 3 } else { 6 };
        Some(self.bytes_for(keys.saturating_mul(halves) / 2))
    }

    /// Starts a rebuild if the filter is full or incomplete. RocksDB must have received all inserted keys.
    pub fn rebuild_if_needed(&mut self) -> Result {
        if self.rebuild.is_some() {
            return Ok(());
        }
        let Some(bytes) = self.reserved.or_else(|| self.plan_rebuild()) else {
            return Ok(());
        };

        let old = self.bytes();
        self.share.set(old + bytes);
        let is_urgent = self.is_incomplete || self.keys > capacity(old) / 4 * 5;
        if !is_urgent && !self.memory().has_room_for_filters() {
            // The reservation makes the indexes shrink. A later call allocates the filter.
            self.reserved = Some(bytes);
            return Ok(());
        }

        self.reserved = None;
        self.start_rebuild(KeySet::new(&self.shards, bytes))
    }

    fn start_rebuild(&mut self, set: Arc<KeySet>) -> Result {
        // The old hash lists still have the removed keys. If these are many, the keys are read from RocksDB instead.
        let old = if self.removed_keys <= self.keys / 8 { self.set.clone() } else { None };
        if old.is_none() {
            self.removed_keys = 0;
        }

        let cancelled = Arc::new(AtomicBool::new(false));
        let shards = self.shards.clone();
        let new = set.clone();
        let stop = cancelled.clone();
        let fill = move || match old.and_then(|old| old.copy_to(&new, &stop)) {
            Some(keys) => Ok(keys),
            None => read_keys(&shards, &new, &stop),
        };

        let thread = thread::Builder::new()
            .name("state-filter".to_owned())
            .spawn(fill)
            .map_err(|error| failed("start a thread", self.shards.database.path(), error))?;
        self.rebuild = Some(Rebuild { thread, set, added: 0, cancelled });
        Ok(())
    }

    /// Stops a rebuild. It starts again when it is needed.
    pub fn cancel_rebuild(&mut self) {
        if let Some(rebuild) = self.rebuild.take() {
            rebuild.cancelled.store(true, Relaxed);
            drop(rebuild.thread.join());
            self.share.set(self.bytes());
        }
    }

    /// Replaces the filter if its rebuild is complete.
    pub fn finish_rebuild(&mut self) -> Result {
        let Some(rebuild) = self.rebuild.take_if(|rebuild| rebuild.thread.is_finished()) else {
            return Ok(());
        };

        self.read_keys = rebuild
            .thread
            .join()
            .map_err(|_| Error::internal("the thread that reads the keys of a state panicked"))??;
        self.keys = self.read_keys + rebuild.added;
        self.set = Some(rebuild.set);
        self.is_incomplete = false;
        self.share.set(self.bytes());
        Ok(())
    }
}

/// Adds all keys of a state to a filter, and returns their number.
fn read_keys(shards: &Shards, set: &KeySet, cancelled: &AtomicBool) -> Result<u64> {
    let mut keys = 0;
    let mut hashes = Vec::new();

    visit_snapshot(shards, ALL_GROUPS, || {}, &mut |key, _| {
        hashes.push(hash_of(key));
        if hashes.len() == PREFETCH_KEYS {
            set.extend(&hashes);
            hashes.clear();
        }
        keys += 1;
        !cancelled.load(Relaxed)
    })?;

    set.extend(&hashes);
    Ok(keys)
}

impl Drop for KeyFilter {
    fn drop(&mut self) {
        self.cancel_rebuild();
    }
}
