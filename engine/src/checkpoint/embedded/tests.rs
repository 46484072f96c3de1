//! Embedded snapshots are read like files, and nothing looks for them in the storage.

use super::*;
use crate::checkpoint::load::read_snapshot;
use crate::checkpoint::retention::Recorded;
use crate::checkpoint::snapshot::{KeyGroupSnapshot, OperatorSnapshot, StateKind, StateSnapshot};
use crate::checkpoint::storage::read_metadata;
use crate::checkpoint::stream::read_index;
use crate::checkpoint::verification::expected_files;
use crate::checkpoint::{
    Barrier, BarrierKind, BaseCheckpoint, CheckpointId, CheckpointMetadata, Timing, publish,
    write_snapshot_to,
};
use crate::testing::MemoryStorage;
use crate::time::Timestamp;

const FOLDER: &str = "chk-7";

fn image(subtask: u32, state_bytes: usize) -> TaskStateSnapshot {
    let group = KeyGroupSnapshot { group: 3, entries: 1, bytes: vec![7; state_bytes].into() };
    let state = StateSnapshot {
        name: "keyed".to_owned(),
        kind: StateKind::Keyed,
        key_type: "u8".to_owned(),
        value_type: "u8".to_owned(),
        data: StateData::Groups(vec![group]),
    };
    let operator = OperatorSnapshot {
        uid: "counts".to_owned(),
        name: "counts".to_owned(),
        max_parallelism: 128,
        parallelism: 2,
        watermark: Timestamp(1),
        states: vec![state],
    };

    TaskStateSnapshot {
        barrier: Barrier::checkpoint(7),
        task: 0,
        subtask,
        operators: vec![operator],
        timing: Timing::default(),
        positions: Vec::new(),
    }
}

/// Publishes a checkpoint whose second subtask is embedded, and reads its metadata back.
fn take_checkpoint(storage: &MemoryStorage) -> CheckpointMetadata {
    let mut metadata = CheckpointMetadata::new(CheckpointId(7), BarrierKind::Checkpoint, "job");
    metadata.subtasks = vec![
        write_snapshot_to(storage, FOLDER, &image(0, 20)).expect("writes"),
        embed_snapshot(storage, &image(1, 20), MAX_BYTES).expect("it is small"),
    ];
    metadata.name_shared();

    publish(storage, &metadata).expect("publishes");
    read_metadata(storage, FOLDER).expect("reads")
}

#[test]
fn an_embedded_snapshot_is_read_from_the_metadata() {
    let storage = MemoryStorage::default();
    let metadata = take_checkpoint(&storage);

    for read in [read_snapshot, read_index] {
        let found = read(&storage, FOLDER, &metadata.subtasks[1]).expect("reads");
        assert_eq!(found, image(1, 20));
    }
    assert_eq!(metadata.min_reader_version, 5, "earlier versions would look for its file");
}

#[test]
fn only_stored_files_are_held_copied_and_counted() {
    let storage = MemoryStorage::default();
    let metadata = take_checkpoint(&storage);
    let own_file = format!("{FOLDER}/{}", metadata.subtasks[0].file.path);

    let held = Recorded::of(FOLDER, &metadata, Timestamp(0)).files;
    assert!(held.iter().eq(&storage.paths()), "{held:?}");
    let copied = expected_files(&metadata, FOLDER);
    assert!(copied.iter().map(|file| &file.path).eq([&own_file]), "{copied:?}");
    assert_eq!(metadata.file_count(), 1);

    let base = BaseCheckpoint { id: metadata.id, subtasks: metadata.subtasks };
    assert!(base.paths().eq([own_file]));
}

#[test]
fn damage_to_an_embedded_snapshot_names_the_metadata() {
    let storage = MemoryStorage::default();
    let mut subtask = take_checkpoint(&storage).subtasks.remove(1);
    let mut bytes = subtask.embedded.take().expect("it is embedded").0.to_vec();
    bytes[15] ^= 1;
    subtask.embedded = Some(Embedded(bytes.into()));

    let error = read_index(&storage, FOLDER, &subtask).expect_err("damaged").to_string();
    assert!(error.contains("chk-7/_metadata") && error.contains("key group 3"), "{error}");
}

#[test]
fn the_first_subtask_and_large_snapshots_need_files() {
    let storage = MemoryStorage::default();
    let is_embedded =
        |subtask, bytes| embed_snapshot(&storage, &image(subtask, bytes), 1000).is_some();

    assert!(is_embedded(1, 500));
    assert!(!is_embedded(0, 500));
    assert!(!is_embedded(1, 990), "its index counts, too");
    assert!(!is_embedded(1, 5000));
}

#[test]
fn wide_jobs_embed_less_and_long_intervals_nothing() {
    let limit = |millis, subtasks| max_embedded_bytes(Duration::from_millis(millis), subtasks);

    assert_eq!(limit(20, 2), 64 << 10);
    assert_eq!(limit(20, 512), 1 << 10);
    assert_eq!(limit(100, 2), 0);
}
