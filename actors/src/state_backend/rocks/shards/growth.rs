//! Postpones the compaction of a state that mostly gains new keys and is hardly read. It would free no space, and would
//! rewrite each entry several times to speed up few lookups.
//!
//! Such a state only merges many files of one size at a time: the more keys it has, the more files. Once they have much
//! more than its largest size needs, or reads have cost as much as a compaction, RocksDB compacts it like any other. Shards
//! have their own schedule.

use super::Shards;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tidegate_engine::sync::Mutex;

/// Entries that may be written for each key that the state has had at one time. RocksDB allows as much space by default.
const WRITTEN_PER_KEY: u64 = 3;
/// Entries that a compaction rewrites in the time that a lookup or a range read loses in each file.
const ENTRIES_PER_READ_FILE: u64 = 3;
/// RocksDB's levels after level 0. A read visits one file in each.
const LOWER_LEVELS: u64 = 6;
/// Bounds for the files that are merged together. Between them, a state may have a file for each [`KEYS_PER_FILE`] keys:
/// checkpoints and restores of a small state must not have to list many files.
const MIN_MERGED_FILES: u64 = 32;
const MAX_MERGED_FILES: u64 = 256;
const KEYS_PER_FILE: u64 = if cfg!(test) { 1 << 7 } else { 1 << 16 };
/// Level-0 files beyond those of a merge from which compaction is no longer postponed.
const MAX_UNMERGED_FILES: u64 = 40;
/// Level-0 files from which ingestions are delayed. No compaction trigger is higher.
const MAX_UNDELAYED_FILES: u64 = 48;

/// Returns the options of a column family that merges this number of files at a time, or RocksDB's usual ones.
fn options(merged_files: Option<u64>) -> [(&'static str, String); 2] {
    let (widths, runs, percent, compression) = match merged_files {
        // Zstandard would add half to the time of a merge.
        Some(files) => {
            let runs = (files + MAX_UNMERGED_FILES).cast_signed();
            ((files, files), runs, 1_000_000, "kLZ4Compression")
        }
        None => ((2, u64::from(u32::MAX)), -1, 200, "kZSTD"),
    };

    let universal = format!(
        "{{min_merge_width={};max_merge_width={};max_read_amp={runs};max_size_amplification_percent={percent}}}",
        widths.0, widths.1
    );
    [
        ("compaction_options_universal", universal),
        ("bottommost_compression", compression.to_owned()),
    ]
}

/// The entries that were written to RocksDB at one time.
#[derive(Clone, Copy, Default)]
pub(crate) struct Written {
    /// Values and deletions.
    pub entries: u64,
    /// The entries that have added a key, and those that have removed one.
    pub added: u64,
    pub removed: u64,
}

#[derive(Default)]
struct Counts {
    /// The written entries, and those that could have been rewritten in the time that reads have lost.
    cost: u64,
    keys: u64,
    max_keys: u64,
    /// `true` after a range deletion, which removes an unknown number of keys.
    is_uncounted: bool,
    /// The files that are merged together, while compaction is postponed.
    merged_files: Option<u64>,
    /// Level-0 files that a postponed compaction has left. Compaction isn't behind because of them.
    postponed_files: u64,
    /// `true` after a change of the options has failed, maybe in part.
    has_failed: bool,
}

/// The growth of one state since its database was opened; see the module.
#[derive(Default)]
pub(crate) struct Growth {
    counts: Mutex<Counts>,
    /// Lookups and range reads since the last write.
    reads: AtomicU64,
}

impl Growth {
    /// Counts restored entries. Their files may have all the garbage that is allowed, and may never have been merged.
    pub fn count_restored(&self, entries: u64) {
        let mut counts = self.counts.lock();
        counts.keys = entries;
        counts.max_keys = entries;
        counts.cost = entries.saturating_mul(WRITTEN_PER_KEY);
        counts.postponed_files = merged_files(entries);
    }

    pub fn count_read(&self) {
        self.reads.fetch_add(1, Relaxed);
    }

    pub fn count_range_deletion(&self) {
        self.counts.lock().is_uncounted = true;
    }

    /// Returns the number of level-0 files from which ingestions are delayed.
    pub fn max_undelayed_files(&self) -> u64 {
        MAX_UNDELAYED_FILES + self.counts.lock().postponed_files.saturating_sub(MIN_MERGED_FILES)
    }

    /// Counts written entries, and postpones or resumes compaction.
    pub fn count_written(&self, shards: &Shards, written: Written) {
        let database = &shards.database;
        let mut counts = self.counts.lock();
        let files = database.level_zero_files();
        let lost = self.reads.swap(0, Relaxed) * (files + LOWER_LEVELS) * ENTRIES_PER_READ_FILE;
        counts.cost = counts.cost.saturating_add(written.entries + lost);
        counts.keys = counts.keys.saturating_add(written.added).saturating_sub(written.removed);
        if !counts.is_uncounted {
            counts.max_keys = counts.max_keys.max(counts.keys);
        }

        let is_cheap = counts.cost < counts.max_keys.saturating_mul(WRITTEN_PER_KEY);
        // A state that is divided into shards no longer has this column family.
        let family = database.family_to_read(database.state());
        let merge_width = merged_files(counts.max_keys);
        let can_postpone = family.is_some() && is_cheap && files < merge_width + MAX_UNMERGED_FILES;
        let merged = can_postpone.then_some(merge_width);
        counts.postponed_files = files.min(merged.unwrap_or(counts.postponed_files));

        if (merged != counts.merged_files || counts.has_failed)
            && let Some(family) = family
        {
            let options = options(merged);
            let options = options.each_ref().map(|(name, value)| (*name, &**value));
            // RocksDB also writes them to a file. A full disk must not fail the job for that.
            counts.has_failed = database.db.set_options_cf(&family, &options).is_err();
            counts.merged_files = merged;
        }
    }
}

/// Returns the number of files that a state with this many keys merges together.
fn merged_files(keys: u64) -> u64 {
    let files = (keys / KEYS_PER_FILE).clamp(MIN_MERGED_FILES, MAX_MERGED_FILES);
    1 << files.ilog2()
}
