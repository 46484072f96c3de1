//! Tests of the state log: its size, cold keys, the bytes of checkpoints, and faults.

use super::incremental::completed;
use super::model::{Checked, key, scanned};
use super::{GROUPS, coordinator_with, temporary};
use crate::state_backend::StateCoordinator;
use rocksdb::statistics::Ticker;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::backing_store::AccessPattern::{Keys, Queue};
use tidegate_engine::checkpoint::backing_store::BackingStoreFactory;
use tidegate_engine::checkpoint::{IncrementalSnapshot, Notice};
use tidegate_engine::hash::key_hash;
use tidegate_engine::metrics::MetricValue;

/// Larger than all changes of a test, so that only checkpoints ingest them.
pub(super) const LARGE_BUFFER: u64 = 16 << 20;

/// Sets keys to values of 64 bytes that hardly compress.
pub(super) fn set(checked: &mut Checked, keys: Range<u64>, version: u64) {
    let value = |n: u64| (0..8u64).flat_map(move |i| key_hash(&(n, version, i)).to_le_bytes());
    for first in keys.clone().step_by(500) {
        let keys = first..keys.end.min(first + 500);
        checked.write(keys.map(|n| (key(n), Some(value(n).collect()))));
    }
}

/// Completes a checkpoint. Returns it with the bytes that it has uploaded.
pub(super) fn checkpoint(checked: &mut Checked, id: u64) -> (IncrementalSnapshot, u64) {
    let export = checked.export();
    let stored = checked.upload(export, id).expect("is stored");
    checked.factory.notify_checkpoint(completed(id));
    stored
}

/// Gives the store turns until `is_done`.
pub(super) fn maintain_until(checked: &mut Checked, mut is_done: impl FnMut(&mut Checked) -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_done(checked) {
        assert!(Instant::now() < deadline, "the store does its work");
        checked.store.maintain().expect("works");
        std::thread::yield_now();
    }
}

pub(super) fn metric(state: &StateCoordinator, name: &str) -> u64 {
    let sample = state.samples().into_iter().find(|s| s.name == name);
    match sample.map(|sample| sample.value) {
        Some(MetricValue::Gauge(value)) => value as u64,
        other => panic!("{name} is {other:?}"),
    }
}

/// Reads keys, and returns the number of lookups in RocksDB that this took.
pub(super) fn lookups(checked: &mut Checked, keys: impl Iterator<Item = u64>) -> u64 {
    let database = checked.database();
    let count = || database.options.get_ticker_count(Ticker::NumberKeysRead);
    let before = count();
    keys.for_each(|n| checked.check_key(&key(n)));
    count() - before
}

#[test]
fn garbage_collection_bounds_the_log_and_its_copies_are_not_uploaded_again() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 200_000, LARGE_BUFFER);
    let mut checked = Checked::open(&state, Keys);
    set(&mut checked, 0..4000, 0);
    let (_, whole) = checkpoint(&mut checked, 1);
    let live = metric(&state, "log_bytes");
    for id in 2..6 {
        (0..100).for_each(|version| set(&mut checked, 0..100, id * 100 + version));
        let (_, bytes) = checkpoint(&mut checked, id);
        assert!(bytes * 20 < whole, "each key once: {bytes} of {whole}");
        assert!(metric(&state, "log_bytes") > 3 * live);
        maintain_until(&mut checked, |_| metric(&state, "log_bytes") < 3 * live);
    }
    let files = std::fs::read_dir(checked.database().path()).expect("lists");
    let is_log =
        |file: &std::fs::DirEntry| file.file_name().to_string_lossy().contains("state-log");
    let sizes = files.flatten().filter(is_log).flat_map(|f| f.metadata());
    assert!(sizes.map(|file| file.len()).sum::<u64>() < 4 * live);
    assert_eq!(lookups(&mut checked, 0..5000), 0, "no key is cold");
}

#[test]
fn keys_become_cold_when_the_index_outgrows_its_memory() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 50_000, LARGE_BUFFER);
    let mut checked = Checked::open(&state, Keys);
    set(&mut checked, 0..30_000, 0);
    // An index of all keys would need 300,000 bytes.
    maintain_until(&mut checked, |checked| {
        metric(&state, "index_bytes") < 160_000 && lookups(checked, (40_000..41_000).rev()) < 100
    });
    assert_eq!(lookups(&mut checked, (0..1000).rev()), 1000);
    assert_eq!(lookups(&mut checked, (0..1000).rev()), 0, "they are back");
    let ascending = (1000..20_000).step_by(GROUPS as usize);
    assert!(lookups(&mut checked, ascending) < 20, "these are read ahead");
    assert!(checked.swept() == checked.model);
}

#[test]
fn a_rebuilt_filter_has_room_for_all_keys_in_rocksdb() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 150_000, LARGE_BUFFER);
    let mut checked = Checked::open(&state, Keys);
    // Enough of these become cold to fill the first filter. The second one takes memory from the index.
    set(&mut checked, 0..55_000, 0);
    maintain_until(&mut checked, |checked| {
        metric(&state, "log_bytes") < 20_000 * 80 && lookups(checked, (60_000..61_000).rev()) < 50
    });
    assert!(lookups(&mut checked, (0..1000).rev()) > 900);
}

#[test]
fn entries_that_were_read_ahead_never_hide_later_changes() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 10_000, LARGE_BUFFER);
    let mut checked = Checked::open(&state, Keys);
    set(&mut checked, 0..8000, 0);
    let group = |numbers: Range<u64>| numbers.step_by(GROUPS as usize);
    assert!(lookups(&mut checked, group(0..320)) < 20);
    set(&mut checked, 320..640, 1);
    // These push the changed keys out of the index.
    set(&mut checked, 10_000..20_000, 0);
    lookups(&mut checked, group(320..640));
}

#[test]
fn a_deleted_key_of_restored_files_never_comes_back() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 10_000, LARGE_BUFFER);
    let mut checked = Checked::open(&state, Keys);
    set(&mut checked, 0..1000, 0);
    let (image, _) = checkpoint(&mut checked, 1);
    let mut checked = checked.restored((&state, Keys), (&image, &checked.model), 0..GROUPS);
    checked.write((0..500).map(|n| (key(n), None)));
    for round in 1..8 {
        lookups(&mut checked, 0..1000);
        set(&mut checked, round * 1000..(round + 1) * 1000, 0);
    }
    assert!(scanned(checked.store.scan().expect("starts")) == checked.model);
}

#[test]
fn after_a_restore_a_filter_spares_the_lookups_of_new_keys() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 1 << 20, LARGE_BUFFER);
    for pattern in [Keys, Queue] {
        let mut checked = Checked::open(&state, pattern);
        set(&mut checked, 0..2000, 0);
        let (image, _) = checkpoint(&mut checked, 1);
        let mut checked = checked.restored((&state, pattern), (&image, &checked.model), 0..GROUPS);
        let before = metric(&state, "index_bytes");
        maintain_until(&mut checked, |checked| lookups(checked, (5003..5013).rev()) == 0);
        let filter = metric(&state, "index_bytes").saturating_sub(before);
        assert!(filter < 2000 * 3, "it leaves the memory to the index: {filter}");
        assert_eq!(lookups(&mut checked, (0..2000).rev()), 2000);
    }
}

#[test]
fn a_failed_or_aborted_checkpoint_loses_nothing() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 1 << 20, LARGE_BUFFER);
    let mut checked = Checked::open(&state, Keys);
    set(&mut checked, 0..1000, 0);
    checked.database().failing_file.store(1, SeqCst);
    let export = checked.export();
    let reason = checked.upload(export, 1).expect_err("is declined");
    assert!(reason.contains("as planned"), "{reason}");
    checked.write((0..100).map(|n| (key(n), None)));
    let export = checked.export();
    let (aborted, _) = checked.upload(export, 2).expect("is stored");
    let id = aborted.index.files[0].since;
    checked.factory.notify_checkpoint(Notice::Aborted { id });
    checked.write((100..200).map(|n| (key(n), None)));
    let (image, _) = checkpoint(&mut checked, 3);
    let mut restored = checked.restored((&state, Keys), (&image, &checked.model), 0..GROUPS);
    assert!(restored.model.len() == 800 && restored.swept() == restored.model);
}

#[test]
fn after_a_batch_of_timers_is_lost_no_checkpoint_succeeds() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 1 << 20, 16 << 10);
    let mut checked = Checked::open(&state, Queue);
    checked.database().failing_file.store(1, SeqCst);
    set(&mut checked, 0..500, 0);
    // Depending on the time of the failure, the export can't start or is declined.
    if let Ok(Some(export)) = checked.store.export() {
        checked.upload(export, 1).expect_err("is declined");
    }
    let error = checked.store.walk(&[], &[], 0, &mut |_, _| Ok(()));
    let error = error.and_then(|_| checked.store.write(&Default::default()));
    assert!(error.expect_err("fails").message().contains("as planned"));
}

#[test]
fn a_checkpoint_names_only_the_key_groups_of_its_subtask() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 1 << 20, LARGE_BUFFER);
    let mut checked = Checked::open(&state, Keys);
    assert_eq!(checkpoint(&mut checked, 1).0.index.groups, None);
    set(&mut checked, 2..12, 0);
    let (image, _) = checkpoint(&mut checked, 2);
    assert_eq!(image.index.groups, Some((2, 11)));
    let mut restored = checked.restored((&state, Keys), (&image, &checked.model), 4..8);
    assert_eq!(checkpoint(&mut restored, 3).0.index.groups, Some((4, 7)));
    assert!(restored.swept() == restored.model);
}

#[test]
fn a_damaged_record_is_an_error_and_reaches_no_checkpoint() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 1 << 20, LARGE_BUFFER);
    let mut checked = Checked::open(&state, Keys);
    set(&mut checked, 2..4000, 0);
    let path = checked.database().path().join("state-log-0");
    let file = std::fs::File::options().write(true).open(path);
    let damaged = file.and_then(|file| file.write_all_at(b"damage", 20));
    damaged.expect("writes");
    // The first key of the first key group.
    let error = checked.store.get(&key(GROUPS.into()), &mut Vec::new());
    assert!(error.expect_err("fails").message().contains("is damaged"));
    let export = checked.export();
    let reason = checked.upload(export, 1).expect_err("is declined");
    assert!(reason.contains("is damaged"), "{reason}");
}

#[test]
fn a_value_may_be_larger_than_a_file_of_the_log() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 100_000, LARGE_BUFFER);
    let mut checked = Checked::open(&state, Keys);
    for version in 0..3 {
        checked.write([(key(2), Some(vec![version; 700_001]))]);
        checked.write([(key(3), Some(vec![version]))]);
        assert_eq!(lookups(&mut checked, 2..4), 0);
    }
    assert!(scanned(checked.store.scan().expect("starts")) == checked.model);
}

#[test]
fn the_large_entries_of_one_key_group_reach_rocksdb_with_their_last_change() {
    let folder = temporary();
    // The changes are several times what an ingestion may sort in memory.
    let state = coordinator_with(folder.path(), 200_000, 128 << 10);
    let mut checked = Checked::open(&state, Keys);

    for round in 0..3 {
        let changes = (0..600).map(|step| {
            let dice = key_hash(&(round, step));
            let value = (!dice.is_multiple_of(5)).then(|| vec![step as u8; 2000]);
            (key((dice >> 8) % 300 * u64::from(GROUPS)), value)
        });
        checked.write(changes);
        assert!(scanned(checked.store.scan().expect("starts")) == checked.model);
    }
}

#[test]
fn expired_entries_disappear_from_the_log_and_from_rocksdb() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 10_000, 64 << 10);
    let mut checked = Checked::open(&state, Keys);
    set(&mut checked, 0..6000, 0);
    // As the expiry scan does: each step removes what it has found, which moves and drops other entries.
    for _pass in 0..3 {
        let mut cursor = Some(Vec::new());
        while let Some(from) = cursor {
            let mut expired = Vec::new();
            let mut visit = |key: &[u8], _: &[u8]| {
                expired.push((key.to_vec(), None));
                Ok(())
            };
            cursor = checked.store.sweep(&from, 200, &mut visit).expect("reads");
            checked.write(expired);
        }
    }
    assert_eq!(checked.model.len(), 0);
    assert!(scanned(checked.store.scan().expect("starts")).is_empty());
}

#[test]
fn writes_continue_while_compaction_falls_behind() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 1 << 20, LARGE_BUFFER);
    let mut checked = Checked::open(&state, Keys);
    let database = checked.database();
    let family = database.family_to_write(database.state()).expect("creates");
    let options = [("level0_file_num_compaction_trigger", "100")];
    database.db.set_options_cf(&family, &options).expect("sets");
    for version in 0..57 {
        set(&mut checked, 0..20, version);
        // A walk waits for the ingestion of all changes.
        let walked = checked.store.walk(&[], &[], 0, &mut |_, _| Ok(()));
        assert_eq!(walked, Ok(false));
    }
    assert!(database.level_zero_files() > 48 && !database.is_stalling());
    assert!(checked.swept() == checked.model);
}

#[test]
fn compaction_waits_while_a_state_only_grows_and_is_hardly_read() {
    for is_read in [false, true] {
        let folder = temporary();
        let state = coordinator_with(folder.path(), 20_000, LARGE_BUFFER);
        let mut checked = Checked::open(&state, Keys);
        for id in 0..24 {
            set(&mut checked, id * 250..(id + 1) * 250, 0);
            checkpoint(&mut checked, id + 1);
        }
        let files = |checked: &Checked| checked.database().db.live_files().expect("lists").len();
        assert_eq!(files(&checked), 24);
        if is_read {
            assert!(lookups(&mut checked, (0..1000).rev()) > 500, "these are cold");
        } else {
            for version in 1..4 {
                set(&mut checked, 0..6000, version);
                checkpoint(&mut checked, 24 + version);
            }
        }
        checkpoint(&mut checked, 30);
        maintain_until(&mut checked, |checked| files(checked) < 16);
        assert!(checked.swept() == checked.model);
    }
}

#[test]
fn a_large_state_that_only_grows_keeps_more_files() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 20_000, LARGE_BUFFER);
    let mut checked = Checked::open(&state, Keys);
    let database = checked.database();
    // These keys make the state large.
    set(&mut checked, 100_000..120_000, 0);
    for id in 0..80 {
        set(&mut checked, id * 100..(id + 1) * 100, 0);
        checkpoint(&mut checked, id + 1);
    }
    let files = || database.db.live_files().expect("lists").len();
    assert!(files() > 80, "{}", files());
    lookups(&mut checked, (100_000..101_000).rev());
    checkpoint(&mut checked, 100);
    maintain_until(&mut checked, |_| files() < 16);
    assert!(checked.swept() == checked.model);
}

#[test]
fn missing_keys_cost_no_lookup_even_if_the_bloom_filter_is_too_small() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 4000, LARGE_BUFFER);
    for pattern in [Keys, Queue] {
        let mut checked = Checked::open(&state, pattern);
        set(&mut checked, 0..7000, 0);
        // Keys with colliding hashes pass any filter.
        let missing = (20_000..25_000).rev().filter(|n| n % 61 != 0);
        assert!(lookups(&mut checked, missing) <= 1);
        assert_eq!(lookups(&mut checked, (0..1000).rev()), 1000);
    }
}

#[test]
fn ascending_reads_cache_blocks_of_the_log_and_see_later_changes() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 1 << 20, LARGE_BUFFER);
    let mut checked = Checked::open(&state, Keys);
    let group = |numbers: Range<u64>| numbers.step_by(GROUPS as usize);
    set(&mut checked, 0..8000, 0);
    let memory_after = |checked: &mut Checked, keys| {
        assert_eq!(lookups(checked, group(keys)), 0);
        checked.store.maintain().expect("works");
        metric(&state, "index_bytes")
    };
    let index = memory_after(&mut checked, 0..0);
    let blocks = memory_after(&mut checked, 0..3000) - index;
    // The entries of a key group are adjacent, so most blocks of this part of the log are not read.
    assert!((1..3000 * 80 / 4).contains(&blocks), "{blocks}");
    set(&mut checked, 2000..6000, 1);
    memory_after(&mut checked, 3008..8000);
    assert_eq!(memory_after(&mut checked, 0..1), index);
}
