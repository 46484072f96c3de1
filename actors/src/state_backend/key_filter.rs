//! A Bloom filter for keys in RocksDB. It rules out most missing keys with one access to memory.
//!
//! Keys can't be removed, and the filter can't grow. So when it is full, a thread reads all keys from RocksDB into a new
//! one. The same happens after a restore. Until the new filter is complete, the old one answers. Its memory is reserved
//! first, so that the indexes shrink before it is allocated.

use super::database::failed;
use super::memory::{BackendMemory, MemoryShare};
use super::scan::visit_snapshot;
use super::shards::Shards;
use allocator_api2::vec::Vec as VecIn;
use std::hint::black_box;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::hash::key_hash;
use tidegate_engine::memory::HugePages;

/// Bits per key of a full filter, which lets about 1 % of the missing keys pass.
const BITS_PER_KEY: u64 = 10;
/// Bits that each key sets.
const PROBES: u32 = 6;
/// Keys for which the smallest filter has room.
const MIN_KEYS: u64 = if cfg!(test) { 1 << 10 } else { 1 << 18 };
/// Factor between one size of a filter and the next.
const GROWTH: u64 = 4;
/// Keys whose places in a filter or an index are loaded into the processor's cache together.
pub(super) const PREFETCH_KEYS: usize = 64;
const BLOCK_BYTES: u64 = size_of::<Block>() as u64;

/// Returns the hash of an encoded key, for filters and indexes.
pub(super) fn hash_of(key: &[u8]) -> u64 {
    let hash = key_hash(&key_hash(key));
    #[cfg(test)]
    let hash = super::model_tests::weakened(key, hash);
    hash
}

/// Returns the number of keys that fill a filter of this size.
fn capacity(bytes: u64) -> u64 {
    bytes * 8 / BITS_PER_KEY
}

/// The bits of some keys, within one cache line.
#[derive(Default)]
#[repr(align(64))]
struct Block([AtomicU64; 8]);

struct Bloom(VecIn<Block, HugePages>);

impl Bloom {
    fn new(bytes: u64) -> Self {
        let count = (bytes / BLOCK_BYTES).clamp(1, u64::from(u32::MAX)) as usize;
        let mut blocks = VecIn::with_capacity_in(count, HugePages);
        blocks.resize_with(count, Block::default);
        Bloom(blocks)
    }

    fn bytes(&self) -> u64 {
        self.0.len() as u64 * BLOCK_BYTES
    }

    fn block(&self, hash: u64) -> &Block {
        &self.0[(((hash >> 32) * self.0.len() as u64) >> 32) as usize]
    }

    /// Loads the blocks of some keys into the processor's cache. These loads overlap, unlike those of single inserts.
    fn prefetch(&self, hashes: &[u64]) {
        let words = hashes
            .iter()
            .map(|hash| self.block(*hash).0[0].load(Relaxed));
        black_box(words.fold(0, |all, word| all | word));
    }

    /// Returns the words of a key, each with its bit.
    fn words(&self, hash: u64) -> impl Iterator<Item = (&AtomicU64, u64)> {
        let (block, bits) = (self.block(hash), key_hash(&hash));
        let probes = (0..PROBES).map(move |n| bits >> (9 * n));
        probes.map(move |probe| (&block.0[probe as usize >> 6 & 7], 1 << (probe & 63)))
    }

    fn contains(&self, hash: u64) -> bool {
        // Without a branch for each word, which the processor could not predict.
        let missing = self
            .words(hash)
            .map(|(word, bit)| bit & !word.load(Relaxed));
        missing.fold(0, |all, bit| all | bit) == 0
    }

    /// Adds a key while no other thread does. Returns `true` if that has changed the filter.
    fn insert(&self, hash: u64) -> bool {
        let mut added = 0;
        for (word, mask) in self.words(hash) {
            let before = word.load(Relaxed);
            word.store(before | mask, Relaxed);
            added |= mask & !before;
        }
        added != 0
    }

    /// Adds a key while another thread may add keys, too.
    fn insert_shared(&self, hash: u64) {
        for (word, mask) in self.words(hash) {
            word.fetch_or(mask, Relaxed);
        }
    }
}

/// A filter that a thread is filling.
struct Rebuild {
    bloom: Arc<Bloom>,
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
    bloom: Option<Arc<Bloom>>,
    /// `true` from a restore until the filter has its keys.
    is_incomplete: bool,
    keys: u64,
    /// The value of `keys` when the need for a rebuild was last checked. Only new keys make the filter worse.
    checked_keys: u64,
    /// The number of keys that the last rebuild has read, and of those that were removed since it began.
    read_keys: u64,
    removed_keys: u64,
    /// The size of the next filter, while its memory is reserved but not allocated.
    reserved: Option<u64>,
    rebuild: Option<Rebuild>,
    share: MemoryShare,
}

impl KeyFilter {
    /// Creates a filter. `is_restored` is `true` if RocksDB already has keys.
    pub fn new(shards: Arc<Shards>, is_restored: bool) -> Self {
        KeyFilter {
            share: shards.database.backend.common.memory.filter_share(),
            shards,
            bloom: None,
            is_incomplete: is_restored,
            keys: 0,
            checked_keys: 0,
            read_keys: 0,
            removed_keys: 0,
            reserved: None,
            rebuild: None,
        }
    }

    /// Returns `true` if no key was inserted or restored.
    pub fn is_empty(&self) -> bool {
        self.bloom.is_none() && !self.is_incomplete
    }

    pub fn may_contain(&self, hash: u64) -> bool {
        match &self.bloom {
            Some(bloom) => bloom.contains(hash),
            None => self.is_incomplete,
        }
    }

    /// Speeds up the next calls for these keys, of which there are at most [`PREFETCH_KEYS`].
    pub fn prefetch(&self, hashes: &[u64]) {
        if let Some(bloom) = &self.bloom {
            bloom.prefetch(hashes);
        }
    }

    /// Adds keys.
    pub fn extend(&mut self, hashes: &[u64]) {
        for hashes in hashes.chunks(PREFETCH_KEYS) {
            self.prefetch(hashes);
            if let Some(rebuild) = &self.rebuild {
                rebuild.bloom.prefetch(hashes);
            }
            hashes.iter().for_each(|hash| self.insert(*hash));
        }
    }

    /// Gives an empty filter room for this number of keys.
    pub fn prepare_for(&mut self, keys: u64) {
        if self.is_empty() {
            let bloom = Bloom::new(self.bytes_for(keys));
            self.share.set(bloom.bytes());
            self.bloom = Some(Arc::new(bloom));
        }
    }

    /// Adds a key.
    pub fn insert(&mut self, hash: u64) {
        self.prepare_for(0);
        if let Some(bloom) = &self.bloom {
            self.keys += u64::from(bloom.insert(hash));
        }
        if let Some(rebuild) = &mut self.rebuild {
            rebuild.bloom.insert_shared(hash);
            rebuild.added += 1;
        }
    }

    /// Counts keys that RocksDB no longer has.
    pub fn count_removed(&mut self, keys: u64) {
        self.removed_keys = self.removed_keys.saturating_add(keys);
    }

    fn memory(&self) -> &BackendMemory {
        &self.shards.database.backend.common.memory
    }

    /// Returns the size of a new filter with room for about `keys` keys, as far as memory allows.
    fn bytes_for(&self, keys: u64) -> u64 {
        let wanted = keys.max(MIN_KEYS).saturating_mul(BITS_PER_KEY) / 8;
        let most = self.memory().filter_limit(&self.share);
        if self.is_incomplete {
            return wanted.min(most);
        }
        // Sizes count from the top, so that a growing state skips a last small step, whose rebuild would read most keys.
        let mut step = most.min(self.memory().filters_limit() / 2);
        while step / GROWTH >= wanted {
            step /= GROWTH;
        }
        match (wanted / 3 * 2..=wanted.saturating_mul(2)).contains(&step) {
            true => step,
            false => wanted.min(most),
        }
    }

    /// Returns the size of the next filter, if the present one needs a successor.
    fn plan_rebuild(&mut self) -> Option<u64> {
        let old = self.bloom.as_ref().map_or(0, |old| old.bytes());
        let has_new_keys = std::mem::replace(&mut self.checked_keys, self.keys) != self.keys;
        // A rebuild starts early, as more keys arrive meanwhile.
        if !(self.is_incomplete || has_new_keys && self.keys > capacity(old) / 4 * 3) {
            return None;
        }
        let can_grow = self.memory().filter_limit(&self.share) > old / 2 * 3;
        // A filter that memory keeps too small must not be rebuilt all the time, or for nothing.
        let is_outdated = self.keys > 2 * self.read_keys && self.removed_keys > self.keys / 4;
        (self.is_incomplete || can_grow || is_outdated).then(|| {
            // RocksDB's estimate may be far too low after many deletions.
            let left = self.keys.saturating_sub(self.removed_keys);
            let keys = self.shards.estimate().max(self.read_keys).max(left);
            // After a restore, it also counts overwritten entries and those of other subtasks.
            let halves = if self.is_incomplete { 3 } else { 6 };
            self.bytes_for(keys.saturating_mul(halves) / 2)
        })
    }

    /// Starts a rebuild if the filter is full or incomplete. RocksDB must have received all inserted keys.
    pub fn rebuild_if_needed(&mut self) -> Result {
        if self.rebuild.is_some() {
            return Ok(());
        }
        let Some(bytes) = self.reserved.or_else(|| self.plan_rebuild()) else {
            return Ok(());
        };
        let old = self.bloom.as_ref().map_or(0, |old| old.bytes());
        self.share.set(old + bytes);
        let is_urgent = self.is_incomplete || self.keys > capacity(old) / 4 * 5;
        self.reserved = (!is_urgent && !self.memory().has_room_for_filters()).then_some(bytes);
        match self.reserved {
            Some(_) => Ok(()),
            None => self.start_rebuild(Arc::new(Bloom::new(bytes))),
        }
    }

    fn start_rebuild(&mut self, bloom: Arc<Bloom>) -> Result {
        self.removed_keys = 0;
        let cancelled = Arc::new(AtomicBool::new(false));
        let shared = (self.shards.clone(), bloom.clone(), cancelled.clone());
        let thread = thread::Builder::new().name("state-filter".to_owned());
        let thread = thread.spawn(move || read_keys(&shared.0, &shared.1, &shared.2));
        let folder = self.shards.database.path();
        self.rebuild = Some(Rebuild {
            thread: thread.map_err(|error| failed("start a thread", folder, error))?,
            bloom,
            added: 0,
            cancelled,
        });
        Ok(())
    }

    /// Stops a rebuild. It starts again when it is needed.
    pub fn cancel_rebuild(&mut self) {
        if let Some(rebuild) = self.rebuild.take() {
            rebuild.cancelled.store(true, Relaxed);
            drop(rebuild.thread.join());
            self.share
                .set(self.bloom.as_ref().map_or(0, |old| old.bytes()));
        }
    }

    /// Replaces the filter if its rebuild is complete.
    pub fn finish_rebuild(&mut self) -> Result {
        let Some(rebuild) = self.rebuild.take_if(|r| r.thread.is_finished()) else {
            return Ok(());
        };
        let panicked = |_| Error::internal("the thread that reads the keys of a state panicked");
        self.read_keys = rebuild.thread.join().map_err(panicked)??;
        self.keys = self.read_keys + rebuild.added;
        self.share.set(rebuild.bloom.bytes());
        (self.bloom, self.is_incomplete) = (Some(rebuild.bloom), false);
        Ok(())
    }
}

/// Adds all keys of a state to a filter, and returns their number.
fn read_keys(shards: &Shards, bloom: &Bloom, cancelled: &AtomicBool) -> Result<u64> {
    let (mut keys, mut hashes) = (0, Vec::new());
    let insert = |hashes: &mut Vec<u64>| {
        bloom.prefetch(hashes);
        hashes.drain(..).for_each(|hash| bloom.insert_shared(hash));
    };
    visit_snapshot(shards, || {}, &mut |key, _| {
        hashes.push(hash_of(key));
        if hashes.len() == PREFETCH_KEYS {
            insert(&mut hashes);
        }
        keys += 1;
        !cancelled.load(Relaxed)
    })?;
    insert(&mut hashes);
    Ok(keys)
}

impl Drop for KeyFilter {
    fn drop(&mut self) {
        self.cancel_rebuild();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_filter_has_all_its_keys_and_few_others() {
        let keys = 20_000u64;
        let bloom = Bloom::new(keys * BITS_PER_KEY / 8);
        let hash = |n: u64| hash_of(&n.to_be_bytes());
        (0..keys).step_by(2).for_each(|n| _ = bloom.insert(hash(n)));
        (1..keys)
            .step_by(2)
            .for_each(|n| bloom.insert_shared(hash(n)));
        assert!((0..keys).all(|n| bloom.contains(hash(n))));
        let passed = (keys..2 * keys).filter(|n| bloom.contains(hash(*n)));
        assert!(passed.count() < keys as usize / 50);
    }
}
