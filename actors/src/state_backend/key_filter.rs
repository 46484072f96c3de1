//! A Bloom filter for keys in RocksDB. It rules out most missing keys with one access to memory.
//!
//! Keys can't be removed, and the filter can't grow. So when it is full, a thread reads all keys from RocksDB into a new
//! one. The same happens after a restore. Until the new filter is complete, the old one answers.

use super::database::failed;
use super::memory::MemoryShare;
use super::scan::visit_snapshot;
use super::shards::Shards;
use std::hint::black_box;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::hash::key_hash;

/// Bits per key of a full filter, which lets about 1.3 % of the missing keys pass.
const BITS_PER_KEY: u64 = 10;
/// Keys for which the smallest filter has room.
const MIN_KEYS: u64 = if cfg!(test) { 1 << 10 } else { 1 << 18 };
/// Factor by which a new filter is larger than its keys need.
const GROWTH: u64 = 3;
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

/// Returns the size of a filter for `keys` keys.
fn bytes_for(keys: u64) -> u64 {
    keys.max(MIN_KEYS).saturating_mul(BITS_PER_KEY) / 8
}

/// The bits of some keys, within one cache line. Each key sets two bits in each word.
#[derive(Default)]
#[repr(align(32))]
struct Block([AtomicU64; 4]);

struct Bloom(Box<[Block]>);

impl Bloom {
    fn new(bytes: u64) -> Self {
        let blocks = 0..(bytes / BLOCK_BYTES).clamp(1, u64::from(u32::MAX));
        Bloom(blocks.map(|_| Block::default()).collect())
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

    /// Returns the words of a key, each with its bits.
    fn words(&self, hash: u64) -> impl Iterator<Item = (&AtomicU64, u64)> {
        let bits = key_hash(&hash);
        let mask = move |n: usize| 1 << (bits >> (12 * n) & 63) | 1 << (bits >> (12 * n + 6) & 63);
        let words = self.block(hash).0.iter().enumerate();
        words.map(move |(n, word)| (word, mask(n)))
    }

    fn contains(&self, hash: u64) -> bool {
        let mut words = self.words(hash);
        words.all(|(word, mask)| word.load(Relaxed) & mask == mask)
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
    /// The number of keys that the last rebuild has read.
    read_keys: u64,
    /// The number of keys at which the filter is rebuilt.
    max_keys: u64,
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
            read_keys: 0,
            max_keys: 0,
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

    /// Adds a key.
    pub fn insert(&mut self, hash: u64) {
        if self.is_empty() {
            let bloom = Bloom::new(bytes_for(0).min(self.max_bytes()));
            self.max_keys = bloom.bytes() * 8 / BITS_PER_KEY;
            self.share.set(bloom.bytes());
            self.bloom = Some(Arc::new(bloom));
        }
        if let Some(bloom) = &self.bloom {
            self.keys += u64::from(bloom.insert(hash));
        }
        if let Some(rebuild) = &mut self.rebuild {
            rebuild.bloom.insert_shared(hash);
            rebuild.added += 1;
        }
    }

    fn max_bytes(&self) -> u64 {
        let memory = &self.shards.database.backend.common.memory;
        memory.filter_limit(&self.share)
    }

    /// Starts a rebuild if the filter is full or incomplete. RocksDB must have received all inserted keys.
    pub fn rebuild_if_needed(&mut self) -> Result {
        if self.rebuild.is_some() || !(self.is_incomplete || self.keys > self.max_keys) {
            return Ok(());
        }
        // RocksDB's estimate may be far too low after many deletions.
        let keys = self.shards.estimate().max(self.read_keys);
        let wanted = bytes_for(keys.saturating_mul(GROWTH));
        let bloom = Arc::new(Bloom::new(wanted.min(self.max_bytes())));
        let old = self.bloom.as_ref().map_or(0, |old| old.bytes());
        self.share.set(old + bloom.bytes());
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

    /// Replaces the filter if its rebuild is complete.
    pub fn finish_rebuild(&mut self) -> Result {
        let Some(rebuild) = self.rebuild.take_if(|r| r.thread.is_finished()) else {
            return Ok(());
        };
        let panicked = |_| Error::internal("the thread that reads the keys of a state panicked");
        self.read_keys = rebuild.thread.join().map_err(panicked)??;
        self.keys = self.read_keys + rebuild.added;
        self.max_keys = rebuild.bloom.bytes() * 8 / BITS_PER_KEY;
        // A filter that memory keeps too small must not be rebuilt all the time.
        if 2 * rebuild.bloom.bytes() + BLOCK_BYTES > self.max_bytes() {
            self.max_keys = self.max_keys.max(2 * self.keys);
        }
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
        if let Some(rebuild) = self.rebuild.take() {
            rebuild.cancelled.store(true, Relaxed);
            drop(rebuild.thread.join());
        }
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
