//! Checkpoints are found and loaded, and each kind of damage is named.

use super::*;
use crate::checkpoint::incremental::{FilesIndex, IncrementalSnapshot};
use crate::checkpoint::prefix_storage::PrefixStorage;
use crate::checkpoint::restore::RestoredGroup;
use crate::checkpoint::snapshot::{KeyGroupSnapshot, OperatorSnapshot, StateKind, StateSnapshot};
use crate::checkpoint::writer::write_snapshot_to;
use crate::checkpoint::{Barrier, FilesOrigin, Timing, publish, publish_to, write_image};
use crate::testing::MemoryStorage;
use crate::time::Timestamp;
use std::collections::BTreeMap;

fn image(id: u64, subtask: u32) -> TaskStateSnapshot {
    let splits = StateSnapshot {
        name: "splits".to_owned(),
        kind: StateKind::List,
        key_type: String::new(),
        value_type: "u8".to_owned(),
        data: StateData::Elements(vec![vec![subtask as u8]]),
    };
    TaskStateSnapshot {
        barrier: Barrier::checkpoint(id),
        task: 0,
        subtask,
        operators: vec![OperatorSnapshot {
            uid: "source".to_owned(),
            name: "source".to_owned(),
            max_parallelism: 128,
            parallelism: 2,
            watermark: Timestamp(1),
            states: vec![splits],
        }],
        timing: Timing::default(),
        positions: Vec::new(),
    }
}

/// Takes a checkpoint of two subtasks and returns the paths of their files.
fn take_checkpoint(storage: &MemoryStorage, id: u64) -> Vec<String> {
    let id = CheckpointId(id);
    let mut metadata = CheckpointMetadata::new(id, BarrierKind::Checkpoint, "job");
    for subtask in [1, 0] {
        let file = write_image(storage, id, &image(id.0, subtask)).expect("writes");
        metadata.subtasks.push(file);
    }
    publish(storage, &metadata).expect("publishes");
    let files = metadata.subtasks.iter();
    files.map(|s| join(&checkpoint_folder(id), &s.file.path)).collect()
}

#[test]
fn the_newest_complete_checkpoint_is_loaded() {
    let storage = MemoryStorage::default();
    for id in [9, 10] {
        take_checkpoint(&storage, id);
    }
    let id = CheckpointId(11);
    write_image(&storage, id, &image(11, 0)).expect("writes, and is never published");
    let loaded = latest(&storage).expect("loads");
    assert_eq!(loaded.job.id, CheckpointId(10));
    assert_eq!(loaded.job.all_elements("source", "splits"), [[0], [1]], "by subtask");
    assert_eq!(
        load(&storage, CheckpointSelector::Id(CheckpointId(9))).expect("loads").metadata.id,
        CheckpointId(9)
    );
}

#[test]
fn a_damaged_newest_checkpoint_is_an_error_that_names_the_file_and_an_older_one() {
    let storage = MemoryStorage::default();
    take_checkpoint(&storage, 1);
    take_checkpoint(&storage, 2);
    let files = take_checkpoint(&storage, 3);
    storage.damage(&files[1], |bytes| bytes[30] ^= 4);
    let error = latest(&storage).expect_err("damaged").to_string();
    assert!(error.contains("the newest checkpoint, 3"), "{error}");
    assert!(error.contains(&files[1]), "{error}");
    assert!(error.contains("--restore memory:chk-2"), "{error}");
}

#[test]
fn errors_name_missing_truncated_and_longer_files() {
    for (change, word) in [(0, "missing"), (1, "had"), (2, "more than")] {
        let storage = MemoryStorage::default();
        let files = take_checkpoint(&storage, 3);
        match change {
            0 => storage.delete(&files[0]).expect("deletes"),
            1 => storage.damage(&files[0], |bytes| bytes.truncate(50)),
            _ => storage.damage(&files[0], |bytes| bytes.push(0)),
        }
        let error = latest(&storage).expect_err("damaged").to_string();
        assert!(error.contains(&files[0]) && error.contains(word), "{error}");
    }
}

#[test]
fn swapped_files_are_detected() {
    let storage = MemoryStorage::default();
    let files = take_checkpoint(&storage, 3);
    let other = storage.read(&files[1], u64::MAX).expect("reads");
    storage.damage(&files[0], |bytes| *bytes = other);
    let error = latest(&storage).expect_err("mixed up").to_string();
    assert!(error.contains("files were mixed up"), "{error}");
    let metadata = storage.read("chk-3/_metadata", u64::MAX).expect("reads");
    storage.publish("chk-4/_metadata", &metadata).expect("writes");
    let error = latest(&storage).expect_err("mixed up").to_string();
    assert!(error.contains("it is that of checkpoint 3"), "{error}");
}

/// Publishes a savepoint without subtasks. A stop savepoint is recorded too.
fn savepoint(storage: &MemoryStorage, id: u64, kind: BarrierKind, folder: &str) {
    let metadata = CheckpointMetadata::new(CheckpointId(id), kind, "job");
    publish_to(storage, folder, &metadata).expect("publishes");
    if kind == BarrierKind::Stop {
        let stopped = Stopped::new(storage, CheckpointId(id), (storage, folder));
        stopped.record(storage).expect("writes");
    }
}

#[test]
fn a_job_resumes_from_its_newest_checkpoint_or_stop_savepoint() {
    let storage = MemoryStorage::default();
    take_checkpoint(&storage, 3);
    savepoint(&storage, 4, BarrierKind::Savepoint, "savepoint-4-ab");
    let found = |storage| latest(storage).expect("loads").metadata;
    assert_eq!(found(&storage).id, CheckpointId(3));
    storage.damage("savepoint-4-ab/_metadata", |bytes| bytes.truncate(3));
    assert_eq!(found(&storage).id, CheckpointId(3), "other savepoints don't count");
    savepoint(&storage, 5, BarrierKind::Stop, "mine");
    assert_eq!(found(&storage).kind, BarrierKind::Stop);
    take_checkpoint(&storage, 6);
    assert_eq!(found(&storage).id, CheckpointId(6), "the job was resumed");
}

#[test]
fn a_lost_savepoint_that_ended_the_job_is_an_error() {
    let storage = MemoryStorage::default();
    take_checkpoint(&storage, 3);
    savepoint(&storage, 5, BarrierKind::Stop, "mine");
    storage.delete("mine/_metadata").expect("deletes");
    let error = latest(&storage).expect_err("gone").to_string();
    for words in ["with which the job was stopped, 5", "mine/_metadata", "--restore memory:chk-3"] {
        assert!(error.contains(words), "{error}");
    }
    storage.damage("stopped-5", |bytes| bytes[30] ^= 1);
    let error = latest(&storage).expect_err("damaged").to_string();
    assert!(error.contains("memory:stopped-5 is damaged"), "{error}");
}

#[test]
fn keyed_state_that_stays_in_a_savepoint_is_found_from_its_folder() {
    let storage = MemoryStorage::default();
    let mut image = image(4, 0);
    image.barrier.kind = BarrierKind::Savepoint;
    let state = &mut image.operators[0].states[0];
    state.kind = StateKind::Keyed;
    state.data = StateData::Groups(vec![KeyGroupSnapshot {
        group: 3,
        entries: 1,
        bytes: vec![7, 8].into(),
    }]);
    let mut metadata = CheckpointMetadata::new(CheckpointId(4), BarrierKind::Savepoint, "job");
    let file = write_snapshot_to(&storage, "savepoint-4", &image).expect("writes");
    metadata.subtasks.push(file);
    publish_to(&storage, "savepoint-4", &metadata).expect("publishes");
    let from = CheckpointSelector::Folder("savepoint-4");
    let loaded = load_as_if_large(&storage, from).expect("loads");
    let restored = loaded.job.operator("source", 0, 1, 128).expect("it fits");
    let mut restored = restored.expect("it was saved");
    let types = ("", "u8");
    let groups = restored.groups("splits", types).expect("it is keyed");
    let RestoredGroup::Stored(stored) = groups[0] else {
        panic!("it stays in the file");
    };
    let folder = PrefixStorage::new(Arc::new(storage), "savepoint-4");
    assert_eq!(stored.read(&folder).expect("reads"), [7, 8]);
}

#[test]
fn a_storage_without_checkpoints_is_an_error() {
    let error = latest(&MemoryStorage::default()).expect_err("empty");
    assert!(error.to_string().contains("no complete checkpoint"));
}

/// Takes a checkpoint of one subtask with two key groups. Returns the path of its file.
fn take_keyed_checkpoint(storage: &MemoryStorage, id: u64) -> String {
    let mut image = image(id, 0);
    let group = |group| KeyGroupSnapshot { group, entries: 1, bytes: vec![7; 20].into() };
    image.operators[0].states.push(StateSnapshot {
        name: "keyed".to_owned(),
        kind: StateKind::Keyed,
        key_type: String::new(),
        value_type: "u8".to_owned(),
        data: StateData::Groups(vec![group(3), group(100)]),
    });

    let id = CheckpointId(id);
    let mut metadata = CheckpointMetadata::new(id, BarrierKind::Checkpoint, "job");
    metadata.subtasks.push(write_image(storage, id, &image).expect("writes"));
    publish(storage, &metadata).expect("publishes");
    join(&checkpoint_folder(id), &metadata.subtasks[0].file.path)
}

/// Loads like [`load_by_key_group`], but treats no file as small.
fn load_as_if_large(
    storage: &dyn CheckpointStorage,
    which: CheckpointSelector<'_>,
) -> Result<Loaded, CheckpointError> {
    load_with(storage, which, Reading::VerifiedFrames, 0)
}

/// Restores two subtasks from the newest checkpoint. Returns the errors, each with the name of the one that has found it.
fn find_damage(storage: &Arc<MemoryStorage>) -> Vec<(String, String)> {
    let loaded = match latest_with(&**storage, &load_as_if_large) {
        Ok(loaded) => loaded,
        Err(error) => return vec![("master".to_owned(), error.to_string())],
    };

    let origin = FilesOrigin { storage: storage.clone(), is_same_job: true };
    let job = loaded.job.of_same_program(true).with_files(origin);
    let errors = (0..2).filter_map(|me| {
        let mut share = job.operator("source", me, 2, 128).expect("it fits").expect("it was saved");
        let groups = share.groups("keyed", ("", "u8")).expect("it is keyed");
        let error = share.read_groups(&groups, &mut |_, _| Ok(())).err()?;
        Some((format!("subtask {me}"), error.to_string()))
    });
    errors.collect()
}

#[test]
fn each_byte_is_verified_by_one_reader_and_key_groups_by_their_owner() {
    let storage = Arc::new(MemoryStorage::default());
    take_keyed_checkpoint(&storage, 1);
    let path = take_keyed_checkpoint(&storage, 2);
    assert_eq!(find_damage(&storage), []);

    let mut found = BTreeMap::<String, usize>::new();
    let length = storage.read(&path, u64::MAX).expect("reads").len();
    for offset in 0..length {
        storage.damage(&path, |bytes| bytes[offset] ^= 4);
        let [(reader, error)] = &find_damage(&storage)[..] else {
            panic!("not exactly one reader has found byte {offset}");
        };
        assert!(error.contains(&path) && error.contains("--restore memory:chk-1"), "{error}");
        *found.entry(reader.clone()).or_default() += 1;
        storage.damage(&path, |bytes| bytes[offset] ^= 4);
    }
    assert_eq!([found["subtask 0"], found["subtask 1"], found["master"]], [20, 20, length - 40]);
}

#[test]
fn only_the_first_copy_of_broadcast_state_is_read() {
    let storage = MemoryStorage::default();
    let id = CheckpointId(1);
    let mut metadata = CheckpointMetadata::new(id, BarrierKind::Checkpoint, "job");
    for subtask in [2, 1, 0] {
        let mut image = image(1, subtask);
        let states = &mut image.operators[0].states;
        let rules = StateSnapshot {
            name: "rules".to_owned(),
            kind: StateKind::Broadcast,
            data: StateData::Elements(vec![vec![7; 100]]),
            ..states[0].clone()
        };
        // The first subtask need not have declared it.
        if subtask > 0 {
            states.insert(0, rules);
        }
        metadata.subtasks.push(write_image(&storage, id, &image).expect("writes"));
    }
    publish(&storage, &metadata).expect("publishes");

    let job = load_as_if_large(&storage, CheckpointSelector::Id(id)).expect("loads").job;
    assert_eq!(job.all_elements("source", "rules").len(), 1);
    assert_eq!(job.all_elements("source", "splits"), [[0], [1], [2]]);

    let shares = HashMap::from([("source".to_owned(), 0..1)]);
    let share = job.reduced_to(&shares, 1_000).expect("it is small");
    let mut last = share.operator("source", 2, 3, 128).expect("it fits").expect("it was saved");
    assert_eq!(last.elements("rules", StateKind::Broadcast, "u8").expect("it fits"), [[7; 100]]);
}

#[test]
fn a_share_has_only_the_manifests_of_its_key_groups() {
    let storage = MemoryStorage::default();
    let id = CheckpointId(1);
    let mut metadata = CheckpointMetadata::new(id, BarrierKind::Checkpoint, "job");
    for (subtask, groups) in [(0, (0, 63)), (1, (64, 127))] {
        let mut image = image(1, subtask);
        let states = &mut image.operators[0].states;
        let index = FilesIndex { groups: Some(groups), ..FilesIndex::default() };
        let files =
            IncrementalSnapshot { index, manifest: vec![subtask as u8], ..Default::default() };
        let data = StateData::Files(files);
        let keyed = StateSnapshot {
            name: "keyed".to_owned(),
            kind: StateKind::Keyed,
            data,
            ..states[0].clone()
        };
        states.insert(0, keyed);
        metadata.subtasks.push(write_image(&storage, id, &image).expect("writes"));
    }
    publish(&storage, &metadata).expect("publishes");

    let groups = HashMap::from([("source".to_owned(), 64..128)]);
    let job = load_share(&storage, CheckpointSelector::Id(id), &groups).expect("loads").job;
    assert_eq!(job.all_elements("source", "splits"), [[0], [1]]);

    let all = job.operator("source", 0, 1, 128).expect("it fits").expect("it was saved");
    let files = all.files("keyed").expect("it has some");
    assert_eq!(Vec::from_iter(files.images.iter().map(|image| &image.manifest)), [&[1]]);
}
