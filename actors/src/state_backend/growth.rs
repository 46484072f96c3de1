//! Postpones the compaction of a state that mostly gains new keys and is hardly read. It would free no space, and would
//! rewrite each entry several times to speed up few lookups.
//!
//! Such a state only merges many files of one size at a time. Once its files have much more than its largest size needs,
//! or lookups have cost as much as a compaction, RocksDB compacts it like any other. Shards have their own schedule.

use super::shards::Shards;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Entries that may be written for each key that the state has had at one time. RocksDB allows as much space by default.
const WRITTEN_PER_KEY: u64 = 3;
/// Entries that a compaction rewrites in the time that a lookup loses in the additional files.
const ENTRIES_PER_LOOKUP: u64 = 50;
/// Level-0 files from which compaction is no longer postponed. Ingestions slow down before, so a merge that only waits for
/// the thread of compactions doesn't reach it.
const MAX_POSTPONED_FILES: u64 = 72;

/// The options of a column family, while its compaction is postponed and otherwise. Zstandard would add half to a merge.
const POSTPONED: [(&str, &str); 2] = [
    (
        "compaction_options_universal",
        "{min_merge_width=32;max_merge_width=32;max_read_amp=72;max_size_amplification_percent=1000000}",
    ),
    ("bottommost_compression", "kLZ4Compression"),
];
const USUAL: [(&str, &str); 2] = [
    (
        "compaction_options_universal",
        "{min_merge_width=2;max_merge_width=4294967295;max_read_amp=-1;max_size_amplification_percent=200}",
    ),
    ("bottommost_compression", "kZSTD"),
];

/// The entries that were written to RocksDB at one time.
#[derive(Clone, Copy, Default)]
pub(super) struct Written {
    /// Values and deletions.
    pub entries: u64,
    /// The entries that have added a key, and those that have removed one.
    pub added: u64,
    pub removed: u64,
}

#[derive(Default)]
struct Counts {
    written: u64,
    keys: u64,
    max_keys: u64,
    /// `true` after a range deletion, which removes an unknown number of keys.
    is_uncounted: bool,
    is_postponed: bool,
    /// `true` after a change of the options has failed, maybe in part.
    has_failed: bool,
}

/// The growth of one state since its database was opened; see the module.
#[derive(Default)]
pub(super) struct Growth {
    counts: Mutex<Counts>,
    lookups: AtomicU64,
}

impl Growth {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts restored entries. Their files may have all the garbage that is allowed.
    pub fn count_restored(&self, entries: u64) {
        let mut counts = self.counts();
        (counts.keys, counts.max_keys) = (entries, entries);
        counts.written = entries.saturating_mul(WRITTEN_PER_KEY);
    }

    pub fn count_lookup(&self) {
        self.lookups.fetch_add(1, Relaxed);
    }

    pub fn count_range_deletion(&self) {
        self.counts().is_uncounted = true;
    }

    /// Counts written entries, and postpones or resumes compaction.
    pub fn count_written(&self, shards: &Shards, written: Written) {
        let (database, mut counts) = (&shards.database, self.counts());
        counts.written = counts.written.saturating_add(written.entries);
        counts.keys = counts
            .keys
            .saturating_add(written.added)
            .saturating_sub(written.removed);
        if !counts.is_uncounted {
            counts.max_keys = counts.max_keys.max(counts.keys);
        }
        let cost = counts
            .written
            .saturating_add(ENTRIES_PER_LOOKUP * self.lookups.load(Relaxed));
        let postpones = cost < counts.max_keys.saturating_mul(WRITTEN_PER_KEY)
            && database.level_zero_files() < MAX_POSTPONED_FILES;
        if (postpones != counts.is_postponed || counts.has_failed)
            && let Some(family) = database.family_to_read(database.state())
        {
            let options = if postpones { POSTPONED } else { USUAL };
            // RocksDB also writes them to a file. A full disk must not fail the job for that.
            counts.has_failed = database.db.set_options_cf(&family, &options).is_err();
            counts.is_postponed = postpones;
        }
    }
}
