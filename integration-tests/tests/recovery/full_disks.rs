//! A disk is full. A write fails with the reason and leaves no incomplete file, a checkpoint is
//! declined until there is room, and state that can't be written fails its job with advice.
//!
//! The disks are real: small file systems in memory.

use integration_tests::small_disk::SmallDisk;
use std::path::Path;
use tidegate::actors::checkpoint_storage::LocalStorage;
use tidegate::actors::state_backend::StateCoordinator;
use tidegate::engine::checkpoint::backing_store::BackingStoreFactory;
use tidegate::engine::checkpoint::incremental::upload_files;
use tidegate::engine::checkpoint::visitor::SnapshotBuilder;
use tidegate::engine::checkpoint::{
    Barrier, CheckpointId, CheckpointStorage, CheckpointedState, OperatorSnapshot, StateVisitor,
    TaskStateSnapshot, Timing,
};
use tidegate::engine::error::Result;
use tidegate::engine::hash::key_hash;
use tidegate::engine::state::{BackedTable, RocksDbSettings};
use tidegate::engine::time::Timestamp;

type Table = BackedTable<u64, [u64; 12]>;

fn table(folder: &Path, write_buffer_size: u64) -> Table {
    let state = StateCoordinator::new(RocksDbSettings {
        state_dir: folder.to_owned(),
        table_memory: 200_000,
        write_buffer_size,
        ..RocksDbSettings::default()
    });
    let (_, spill) = state.create("here", "job");
    let mut table = Table::default();
    let mut open = || Ok((8, spill.open("count", "values", 8)?, spill.memory().claim()));
    table.spill(&mut open).expect("opens");
    table
}

fn fill(table: &mut Table, keys: std::ops::Range<u64>) -> Result {
    for key in keys {
        table.set(key_hash(&key), key, [key; 12])?;
        if key % 256 == 0 {
            table.enforce_memory_limit()?;
        }
    }
    Ok(())
}

/// Takes a checkpoint. Returns the uploaded bytes, or the reason if it is declined.
fn checkpoint(table: &mut Table, storage: &LocalStorage, id: u64) -> Result<u64, String> {
    let mut capture = SnapshotBuilder::new(8).incremental(true);
    let freeze = StateVisitor::start_snapshot(&mut capture).keyed("values", table);
    freeze.expect("freezes");
    while !capture.complete() {
        let save = StateVisitor::save(&mut capture, 1000).keyed("values", table);
        save.expect("the state itself still works");
        std::thread::yield_now();
    }
    let mut image = TaskStateSnapshot {
        barrier: Barrier::checkpoint(id),
        task: 0,
        subtask: 0,
        operators: vec![OperatorSnapshot {
            uid: "count".to_owned(),
            name: "count".to_owned(),
            max_parallelism: 8,
            parallelism: 1,
            watermark: Timestamp::MIN,
            states: capture.into_states(),
        }],
        timing: Timing::default(),
        positions: Vec::new(),
    };
    let stored = upload_files(storage, CheckpointId(id), &mut image);
    let stored = stored.map_err(|error| error.to_string())?;
    Ok(stored.iter().map(|file| file.length).sum())
}

#[test]
fn a_checkpoint_is_declined_and_the_next_one_succeeds_once_there_is_room() {
    let (small, large) =
        (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    let Some(_disk) = SmallDisk::at(small.path(), c"size=16m") else {
        return;
    };
    let storage = LocalStorage::new(large.path());
    let mut table = table(small.path(), 64 << 20);
    fill(&mut table, 0..30_000).expect("fits");
    let full = small.path().join("in the way");
    std::fs::write(&full, vec![1; 16 << 20]).expect_err("takes what is left");
    let reason = checkpoint(&mut table, &storage, 1).expect_err("the disk is full");
    for words in ["No space left on device", "database-", "--state-dir"] {
        assert!(reason.contains(words), "{reason}");
    }
    fill(&mut table, 30_000..40_000).expect("records need no file yet");
    std::fs::remove_file(&full).expect("removes");
    let stored = checkpoint(&mut table, &storage, 2).expect("there is room again");
    assert!(stored > 100_000, "{stored} bytes");
    let mut seen = 0;
    let each = table.each(|key, value| {
        assert_eq!(*value, [*key; 12]);
        seen += 1;
        Ok(())
    });
    each.expect("reads");
    assert_eq!(seen, 40_000);
}

#[test]
fn state_that_can_not_be_written_is_an_error_with_advice() {
    let folder = tempfile::tempdir().expect("a folder");
    let Some(_disk) = SmallDisk::at(folder.path(), c"size=16m") else {
        return;
    };
    let mut table = table(folder.path(), 1 << 20);
    let fault = fill(&mut table, 0..1_000_000).expect_err("more than the disk holds");
    for words in ["can't write", "No space left on device", "--state-dir"] {
        assert!(fault.message().contains(words), "{fault}");
    }
}

#[test]
fn a_write_to_a_full_disk_fails_with_the_reason_and_leaves_no_incomplete_file() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let Some(_disk) = SmallDisk::at(folder.path(), c"size=1m") else {
        return;
    };
    let storage = LocalStorage::new(folder.path().join("job"));
    let block = vec![7; 300 << 10];
    storage.write("chk-1/a", &[&block]).expect("fits");
    let error = storage.write("chk-1/b", &[&block, &block, &block]);
    let text = error.expect_err("does not fit").to_string();
    assert!(text.contains("No space left on device"), "{text}");
    assert!(text.contains("job/chk-1/b"), "{text}");
    assert!(text.contains("make room there"), "{text}");
    let left = storage.list("").expect("lists");
    let left: Vec<&str> = left.iter().map(|stored| stored.path.as_str()).collect();
    assert_eq!(left, ["chk-1/a"], "no incomplete file, no temporary one");
    storage.write("chk-1/b", &[&block, &block]).expect("fits again");
}
