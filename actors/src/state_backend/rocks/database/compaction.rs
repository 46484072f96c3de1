//! Compacts the shards of a large state one after the other, so that all checkpoints upload about the same amount.
//!
//! RocksDB compacts a column family once it has too many sorted runs. All shards of a state reach that limit at about
//! the same time, so some checkpoints would upload many times as much as others. Here, each checkpoint earns a budget
//! for compaction: the bytes that it flushed or ingested, times a factor. The shard that RocksDB would compact next goes first.
//! RocksDB's own compaction remains for what is flushed between checkpoints, or without any.

use super::Database;
use crate::state_backend::rocks::layout::{SHARDS, shard_name, shard_number};
use crate::state_backend::rocks::options::shard_compaction_trigger;
use rocksdb::{CompactOptions, LiveFile};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tidegate_engine::sync::Mutex;

/// Bytes that compaction may write for each flushed byte. A higher value makes checkpoints larger. With a lower one,
/// RocksDB compacts first, and some checkpoints are much larger than others.
const WRITTEN_PER_FLUSHED: u64 = 2;

/// Compacts the shards of one state after its checkpoints.
#[derive(Default)]
pub(crate) struct Compactor {
    /// Locked by the thread that compacts.
    budget: Mutex<Option<CompactionBudget>>,
    is_running: AtomicBool,
    stopped: AtomicBool,
    /// Checkpoints whose files were linked since the last compaction started.
    checkpoints: AtomicU64,
    /// Bytes that compaction wrote since the last of them.
    written: AtomicU64,
    /// Bytes that were ingested since the last compaction started.
    ingested: AtomicU64,
}

/// Bytes that compaction may write, and the numbers to calculate them.
struct CompactionBudget {
    credit: u64,
    flushed: BTreeSet<String>,
    /// Bytes before and after the last compaction, which drops overwritten entries and packs the rest more tightly.
    last_compaction: (u64, u64),
}

impl CompactionBudget {
    /// Creates a budget that ignores files flushed before. The initial credit differs between subtasks, so that they
    /// compact at different times.
    fn begin(shards: &BTreeMap<u32, ShardFiles>, flushed: BTreeMap<String, u64>) -> Option<Self> {
        let largest = shards.values().map(ShardFiles::bytes).max()?;
        let (first, _) = shards.first_key_value()?;
        Some(CompactionBudget {
            credit: largest / u64::from(SHARDS) * u64::from(first % SHARDS),
            flushed: flushed.into_keys().collect(),
            last_compaction: (1, 1),
        })
    }

    /// Returns the bytes that were flushed since the last call.
    fn fresh(&mut self, flushed: BTreeMap<String, u64>) -> u64 {
        let fresh = flushed
            .iter()
            .filter(|(name, _)| !self.flushed.contains(*name))
            .map(|(_, bytes)| bytes)
            .sum();
        self.flushed = flushed.into_keys().collect();
        fresh
    }

    /// Estimates the bytes that a compaction of `bytes` bytes writes.
    fn cost(&self, bytes: u64) -> u64 {
        let (before, after) = self.last_compaction;
        (u128::from(bytes) * u128::from(after) / u128::from(before.max(1))) as u64
    }
}

/// Sizes of the files of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ShardFiles {
    /// Bytes and number of level-0 files, whose key ranges may overlap.
    flushed_bytes: u64,
    flushed_files: u32,
    /// Bytes of each level above 0, whose files do not overlap.
    levels: BTreeMap<i32, u64>,
}

impl ShardFiles {
    fn add(&mut self, file: &LiveFile) {
        if file.level == 0 {
            self.flushed_bytes += file.size as u64;
            self.flushed_files += 1;
        } else {
            *self.levels.entry(file.level).or_default() += file.size as u64;
        }
    }

    fn runs(&self) -> u32 {
        self.flushed_files + self.levels.len() as u32
    }

    fn bytes(&self) -> u64 {
        self.flushed_bytes + self.levels.values().sum::<u64>()
    }

    /// Returns the maximum number of bytes that a compaction of some runs, but not of all, writes.
    fn unmerged(&self) -> u64 {
        let merged = self.levels.last_key_value().map(|(_, bytes)| bytes);
        self.bytes() - merged.unwrap_or(&0)
    }
}

impl Compactor {
    /// Returns the bytes that compaction wrote since the last checkpoint.
    pub fn written(&self) -> u64 {
        self.written.load(Ordering::SeqCst)
    }

    /// Counts an ingested file.
    pub fn count_ingested(&self, bytes: u64) {
        self.ingested.fetch_add(bytes, Ordering::SeqCst);
    }

    /// Counts a checkpoint whose files are linked. They include `written` bytes of compactions.
    pub fn has_files(&self, written: u64) {
        self.checkpoints.fetch_add(1, Ordering::SeqCst);
        self.written.fetch_sub(written, Ordering::SeqCst);
    }

    /// Compacts shards within the budget of the linked checkpoints. If another thread is compacting, that thread also
    /// serves this checkpoint.
    pub fn after_checkpoint(&self, database: &Database) {
        if let Some(mut budget) = self.budget.try_lock() {
            self.is_running.store(true, Ordering::SeqCst);
            loop {
                let checkpoints = self.checkpoints.swap(0, Ordering::SeqCst);
                if checkpoints == 0 {
                    break;
                }
                self.compact(checkpoints, &mut budget, database);
            }
            self.is_running.store(false, Ordering::SeqCst);
        }
    }

    /// Returns `true` if no compaction is running or pending.
    #[cfg(test)]
    pub fn is_done(&self) -> bool {
        self.budget.try_lock().is_some() && self.checkpoints.load(Ordering::SeqCst) == 0
    }

    /// Prevents further compactions and cancels a running one.
    pub fn stop(&self, database: &Database) {
        self.stopped.store(true, Ordering::SeqCst);
        if self.is_running.load(Ordering::SeqCst) {
            database.db.cancel_all_background_work(false);
        }
    }

    /// Compacts shards until the budget is spent or another checkpoint has linked its files.
    fn compact(
        &self,
        checkpoints: u64,
        budget: &mut Option<CompactionBudget>,
        database: &Database,
    ) {
        // Compaction is optional: the next read or write reports a broken database.
        let Ok(files) = database.db.live_files() else {
            return;
        };

        let mut shards = shard_files(&files, database.state());
        let flushed = flushed_files(&files, database.state());
        let ingested = self.ingested.swap(0, Ordering::SeqCst);
        let Some(budget) = budget else {
            *budget = CompactionBudget::begin(&shards, flushed);
            return;
        };

        // An ingested file is at level 0 only if all other levels have files with its keys.
        let earned = WRITTEN_PER_FLUSHED * budget.fresh(flushed).max(ingested);
        // Unspent credit is limited to one compaction; more would make a later checkpoint too large.
        let largest = shards.values().map(ShardFiles::bytes).max().unwrap_or(0);
        budget.credit = budget.credit.min(largest) + earned;

        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);

        // RocksDB is about to compact these shards itself.
        let pending: u64 = shards
            .extract_if(.., |number, shard| runs_left(*number, shard) == 0)
            .map(|(_, shard)| shard.unmerged())
            .sum();
        while let Some((number, before)) = next_shard(&shards) {
            // Even with more credit, no checkpoint should upload much more than the others.
            let written = self.written() + pending;
            let must_stop =
                self.stopped.load(Ordering::SeqCst) || self.checkpoints.load(Ordering::SeqCst) > 0;
            if budget.cost(before) > budget.credit || written > earned / checkpoints || must_stop {
                return;
            }

            let name = shard_name(database.state(), number);
            if let Some(family) = database.family_to_read(&name) {
                let unbounded = None::<&[u8]>;
                database.db.compact_range_cf_opt(&family, unbounded, unbounded, &options);
            }

            let after = database.property_of(&name, "rocksdb.live-sst-files-size");
            self.written.fetch_add(after, Ordering::SeqCst);
            budget.credit = budget.credit.saturating_sub(after);
            budget.last_compaction = (before, after);
            shards.remove(&number);
        }

        // Credit must not accumulate while there is nothing to compact.
        budget.credit = 0;
    }
}

/// Returns the sizes of the files of each shard.
fn shard_files(files: &[LiveFile], state: &str) -> BTreeMap<u32, ShardFiles> {
    let mut shards = BTreeMap::<u32, ShardFiles>::new();
    for file in files {
        if let Some(number) = shard_number(&file.column_family_name, state) {
            shards.entry(number).or_default().add(file);
        }
    }
    shards
}

/// Returns the level-0 files of all shards, with their sizes.
fn flushed_files(files: &[LiveFile], state: &str) -> BTreeMap<String, u64> {
    let is_of_shard = |file: &&LiveFile| shard_number(&file.column_family_name, state).is_some();
    files
        .iter()
        .filter(is_of_shard)
        .filter(|file| file.level == 0)
        .map(|file| (file.name.clone(), file.size as u64))
        .collect()
}

/// Returns the number of runs that a shard may still gain before RocksDB compacts it.
fn runs_left(number: u32, shard: &ShardFiles) -> u32 {
    shard_compaction_trigger(number).saturating_sub(shard.runs())
}

/// Returns the shard to compact next, and its bytes.
fn next_shard(shards: &BTreeMap<u32, ShardFiles>) -> Option<(u32, u64)> {
    shards
        .iter()
        .filter(|(_, shard)| shard.runs() > 1)
        .min_by_key(|(number, shard)| (runs_left(**number, shard), Reverse(shard.bytes())))
        .map(|(number, shard)| (*number, shard.bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(shard: u32, level: i32, size: usize) -> LiveFile {
        LiveFile {
            column_family_name: shard_name("uid/state", shard),
            name: String::new(),
            size,
            level,
            start_key: None,
            end_key: None,
            num_entries: 0,
            num_deletions: 0,
        }
    }

    #[test]
    fn the_shard_closest_to_its_automatic_compaction_is_compacted_first() {
        let files = [
            // One run.
            (1, 6, 100),
            (1, 6, 100),
            // Three runs each. Shard 2 has the lowest limit.
            (2, 0, 5),
            (2, 5, 100),
            (2, 6, 100),
            (4, 0, 5),
            (4, 0, 5),
            (4, 6, 200),
            (4, 6, 200),
            (20, 0, 5),
            (20, 0, 5),
            (20, 6, 300),
        ];
        let files = files.map(|(shard, level, size)| file(shard, level, size));
        let mut shards = shard_files(&files, "uid/state");
        let mut order = Vec::new();
        while let Some((number, bytes)) = next_shard(&shards) {
            order.push((number, bytes));
            shards.remove(&number);
        }
        assert_eq!(order, [(2, 205), (4, 410), (20, 310)]);
    }
}
