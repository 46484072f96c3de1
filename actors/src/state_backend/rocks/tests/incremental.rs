//! Tests of incremental checkpoints: they upload only new files, and restore the state at any parallelism.

use super::{
    GROUPS, Model, Table, Traffic, all, coordinator, coordinator_with, load, temporary, turn,
};
use crate::state_backend::{RocksStoreFactory, StateCoordinator};
use std::sync::Arc;
use tidegate_engine::checkpoint::backing_store::BackingStoreFactory;
use tidegate_engine::checkpoint::incremental::{FilesOrigin, upload_files};
use tidegate_engine::checkpoint::visitor::SnapshotBuilder;
use tidegate_engine::checkpoint::{
    Barrier, CheckpointId, CheckpointStorage, IncrementalSnapshot, Notice, OperatorSnapshot,
    RestoredJob, StateData, StateVisitor, TaskStateSnapshot, Timing,
};
use tidegate_engine::hash::{key_group, key_hash, owner_of_group};
use tidegate_engine::state::RocksDbSettings;
use tidegate_engine::testing::MemoryStorage;

/// Returns a table in front of a new database, and the factory that is notified of checkpoints.
pub(super) fn spilled(state: &StateCoordinator) -> (Table, RocksStoreFactory) {
    let (_, spill) = state.create("tm-001", "job-123");
    let mut table = Table::default();
    let mut open = |name: &str| {
        let backing = spill.open("uid", name, GROUPS)?;
        Ok((GROUPS, backing, spill.memory().claim()))
    };
    let spills = StateVisitor::spill(&mut open).keyed("values", &mut table);
    spills.expect("spills");
    (table, spill)
}

/// Takes an incremental checkpoint of a table, and calls `between` in each turn. Also returns the uploaded bytes.
pub(super) fn save(
    table: &mut Table,
    id: u64,
    parallelism: u32,
    storage: &MemoryStorage,
    between: impl FnMut(&mut Table),
) -> (OperatorSnapshot, u64) {
    let mut image = export(table, id, parallelism, between);
    let fresh = upload_files(storage, CheckpointId(id), &mut image).expect("stores");
    let bytes = fresh.iter().map(|file| file.length).sum();
    (image.operators.remove(0), bytes)
}

/// Does the same up to the upload.
pub(super) fn export(
    table: &mut Table,
    id: u64,
    parallelism: u32,
    mut between: impl FnMut(&mut Table),
) -> TaskStateSnapshot {
    let mut capture = SnapshotBuilder::new(GROUPS).incremental(true);
    let frozen = StateVisitor::start_snapshot(&mut capture).keyed("values", table);
    frozen.expect("freezes");
    while !capture.complete() {
        between(table);
        let saved = StateVisitor::save(&mut capture, 100).keyed("values", table);
        saved.expect("saves");
    }
    TaskStateSnapshot {
        barrier: Barrier::checkpoint(id),
        task: 0,
        subtask: 0,
        operators: vec![super::image(capture, parallelism)],
        timing: Timing::default(),
        positions: Vec::new(),
    }
}

pub(super) fn completed(id: u64) -> Notice {
    let id = CheckpointId(id);
    Notice::Completed { id, last: false }
}

pub(super) fn files(image: &OperatorSnapshot) -> &IncrementalSnapshot {
    match &image.states[0].data {
        StateData::Files(files) => files,
        _ => panic!("it is saved as files"),
    }
}

pub(super) fn job(
    images: impl IntoIterator<Item = OperatorSnapshot>,
    storage: &Arc<MemoryStorage>,
    is_own: bool,
) -> RestoredJob {
    let storage: Arc<dyn CheckpointStorage> = storage.clone();
    let job = RestoredJob::new(CheckpointId(1), (0..).zip(images));
    job.with_files(FilesOrigin { storage, is_same_job: is_own }).of_same_program(true)
}

/// Restores at a parallelism, and checks that each subtask has only keys of its key groups.
fn restored(
    state: &StateCoordinator,
    job: &RestoredJob,
    parallelism: u32,
) -> (Model, Vec<(Table, RocksStoreFactory)>) {
    let (mut whole, mut tables) = (Model::new(), Vec::new());
    for me in 0..parallelism {
        let (mut table, spill) = spilled(state);
        load(&mut table, job, me, parallelism);
        let entries = all(&mut table);
        for key in entries.keys() {
            let group = key_group(key_hash(key), GROUPS);
            assert_eq!(owner_of_group(group, GROUPS, parallelism), me);
        }
        whole.extend(entries);
        tables.push((table, spill));
    }
    (whole, tables)
}

#[test]
fn an_incremental_checkpoint_restores_the_state_at_its_barrier_at_any_parallelism() {
    let folder = temporary();
    let state = coordinator(folder.path(), 60_000);
    let storage = Arc::new(MemoryStorage::default());
    let ((mut table, _spill), mut model) = (spilled(&state), Model::new());
    let mut traffic = Traffic(7);
    let mut work = |table: &mut Table, model: &mut Model, count| {
        for n in 0..count {
            traffic.change(table, model, 20_000);
            if n % 200 == 0 {
                turn(table);
            }
        }
    };
    work(&mut table, &mut model, 40_000);
    let then = model.clone();
    let (image, _) = save(&mut table, 1, 1, &storage, |table| {
        work(table, &mut model, 50);
    });
    assert!(model != then, "records have changed it since the barrier");
    assert_eq!(all(&mut table), model);
    let (same, _) = restored(&state, &job([image.clone()], &storage, true), 1);
    assert!(same == then);
    let (three, tables) = restored(&state, &job([image], &storage, true), 3);
    assert!(three == then);
    // At a new parallelism, a subtask gets key groups of several old ones.
    let images: Vec<_> = tables
        .into_iter()
        .map(|(mut table, _spill)| save(&mut table, 2, 3, &storage, |_| {}).0)
        .collect();
    for parallelism in [1, 2, 3, 5] {
        let (found, _) = restored(&state, &job(images.clone(), &storage, true), parallelism);
        assert!(found == then, "parallelism {parallelism}");
    }
    let left = std::fs::read_dir(folder.path()).expect("lists").count();
    assert_eq!(left, 1, "the folder of the process");
}

#[test]
fn a_checkpoint_uploads_only_what_changed_since_the_previous_one() {
    let folder = temporary();
    // Large buffers, so that there are few files and nothing to compact.
    let state = StateCoordinator::new(RocksDbSettings {
        state_dir: folder.path().to_owned(),
        write_buffer_size: 16 << 20,
        table_memory: 1 << 20,
        ..RocksDbSettings::default()
    });
    let storage = Arc::new(MemoryStorage::default());
    let (mut table, spill) = spilled(&state);
    let put = |table: &mut Table, key: u64, n: u64| {
        let text = format!("{:016x}{:016x}", key_hash(&key), key_hash(&(key + n)));
        table.set(key_hash(&key), key, (n, text)).expect("sets");
    };
    for key in 0..60_000 {
        put(&mut table, key, 0);
        if key % 500 == 0 {
            turn(&mut table);
        }
    }
    let (first, all_bytes) = save(&mut table, 1, 1, &storage, turn);
    assert!(all_bytes > 1 << 20, "{all_bytes}");
    spill.notify_checkpoint(completed(1));
    for key in 0..600 {
        put(&mut table, key * 100, 1);
    }
    let (second, bytes) = save(&mut table, 2, 1, &storage, turn);
    assert!(bytes * 33 < all_bytes, "{bytes} of {all_bytes}");
    assert!(files(&second).index.files.len() > files(&first).index.files.len());
    spill.notify_checkpoint(Notice::Aborted { id: CheckpointId(2) });
    // The files of checkpoint 2 outlive it.
    let (third, bytes) = save(&mut table, 3, 1, &storage, turn);
    assert_eq!((bytes, &files(&third).index.files), (0, &files(&second).index.files));

    // A new attempt refers to the files of its checkpoint only if they belong to the same job.
    for same_job in [true, false] {
        let job = job([third.clone()], &storage, same_job);
        let (_, mut tables) = restored(&state, &job, 1);
        let (table, _) = &mut tables[0];
        put(table, 7, 2);
        let (fourth, bytes) = save(table, 4, 1, &storage, turn);
        // RocksDB may compact some of them meanwhile.
        let is_incremental = files(&fourth).index.files.iter().any(|f| f.since.0 < 4);
        assert_eq!(is_incremental, same_job, "{bytes} of {all_bytes}");
        assert!(!same_job || bytes < all_bytes, "{bytes} of {all_bytes}");
    }
}

#[test]
fn a_job_started_from_a_foreign_checkpoint_no_longer_needs_it_after_its_first_checkpoint() {
    let folder = temporary();
    // A large buffer, so that no compaction replaces all files.
    let state = coordinator_with(folder.path(), 60_000, 16 << 20);
    let foreign = Arc::new(MemoryStorage::default());
    let ((mut table, _spill), mut model) = (spilled(&state), Model::new());
    let mut traffic = Traffic(11);
    let mut work = |table: &mut Table, model: &mut Model| {
        for n in 0..5_000 {
            traffic.change(table, model, 20_000);
            if n % 200 == 0 {
                turn(table);
            }
        }
    };
    work(&mut table, &mut model);
    let (original, _) = save(&mut table, 1, 1, &foreign, turn);
    let storage = Arc::new(MemoryStorage::default());
    let (same, mut tables) = restored(&state, &job([original], &foreign, false), 1);
    assert!(same == model);
    let (table, spill) = &mut tables[0];
    // The first checkpoint is complete, and later ones refer only to its files and newer ones.
    let mut newest = None;
    for id in 2..5 {
        work(table, &mut model);
        let (image, _) = save(table, id, 1, &storage, turn);
        spill.notify_checkpoint(completed(id));
        let since = files(&image).index.files.iter().map(|file| file.since.0);
        assert!(since.clone().all(|since| since >= 2), "checkpoint {id}");
        assert!(id == 2 || since.min() < Some(id), "{id} is not incremental");
        newest = Some(image);
    }
    for path in foreign.paths() {
        foreign.delete(&path).expect("deletes");
    }
    let newest = newest.expect("there were some");
    for parallelism in [1, 3] {
        let (found, _) = restored(&state, &job([newest.clone()], &storage, true), parallelism);
        assert!(found == model, "parallelism {parallelism}");
    }
}

#[test]
fn jobs_with_the_same_settings_share_one_memory_budget() {
    let folder = temporary();
    let first = coordinator(folder.path(), 60_000);
    let second = coordinator(folder.path(), 60_000);
    let other = coordinator(folder.path(), 70_000);
    let mut claim = first.memory().claim();
    claim.set(1_000);
    assert_eq!(second.memory().used(), 1_000);
    assert_eq!(other.memory().used(), 0);
}

/// Returns the size of RocksDB's own logs below a folder.
fn log_bytes(folder: &std::path::Path) -> u64 {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(file) if entry.file_name().to_string_lossy().starts_with("LOG") => file.len(),
        _ => log_bytes(&entry.path()),
    });
    sizes.sum()
}

#[test]
fn checkpoints_add_hardly_anything_to_the_log_of_rocksdb() {
    let folder = temporary();
    let state = coordinator(folder.path(), 60_000);
    let storage = MemoryStorage::default();
    let ((mut table, _spill), mut model) = (spilled(&state), Model::new());
    let mut traffic = Traffic(7);
    let mut log_after = |checkpoints: std::ops::Range<u64>| {
        for id in checkpoints {
            (0..20).for_each(|_| traffic.change(&mut table, &mut model, 100));
            save(&mut table, id, 1, &storage, |_| {});
        }
        log_bytes(folder.path())
    };

    let (young, old) = (log_after(1..6), log_after(6..56));
    assert!(old < young + 50_000, "{young} bytes have become {old}");
}

#[test]
fn the_manifest_of_a_small_state_stays_small() {
    let folder = temporary();
    let state = coordinator(folder.path(), 60_000);
    let storage = MemoryStorage::default();
    let ((mut table, _spill), mut model) = (spilled(&state), Model::new());
    let mut traffic = Traffic(7);

    for id in 1..150 {
        (0..20).for_each(|_| traffic.change(&mut table, &mut model, 100));
        let (image, _) = save(&mut table, id, 1, &storage, |_| {});
        let bytes = files(&image).manifest.len();
        assert!(bytes < 20_000, "checkpoint {id} has a manifest of {bytes} bytes");
    }
}

#[test]
fn a_damaged_or_missing_file_is_named_and_the_failed_restore_leaves_nothing_behind() {
    let folder = temporary();
    let state = coordinator(folder.path(), 1 << 20);
    let storage = Arc::new(MemoryStorage::default());
    let (mut table, _spill) = spilled(&state);
    for key in 0..100 {
        let value = (key, "value".to_owned());
        table.set(key_hash(&key), key, value).expect("sets");
    }
    let (image, _) = save(&mut table, 1, 1, &storage, turn);
    let path = files(&image).index.files[0].file.path.clone();
    let job = job([image], &storage, true);
    let failure = || {
        let mut saved = job.operator("uid", 0, 1, GROUPS).expect("fits");
        let (mut table, _spill) = spilled(&state);
        let mut saved = StateVisitor::load(saved.as_mut().expect("was saved"));
        let error = saved.keyed("values", &mut table).expect_err("not whole");
        error.to_string()
    };
    storage.damage(&path, |bytes| bytes[10] ^= 1);
    // The process still has a copy.
    restored(&state, &job, 1);

    // Now the copy on the disk is damaged too, and must not be trusted after the failure of that attempt.
    let process = std::fs::read_dir(folder.path()).expect("lists").next();
    let process = process.expect("a folder").expect("lists").path();
    for entry in std::fs::read_dir(&process).expect("lists").flatten() {
        if entry.file_name().to_string_lossy().starts_with("copy-") {
            std::fs::write(entry.path(), "damaged").expect("writes");
        }
    }
    let message = failure();
    assert!(message.contains(&path) && message.contains("damaged"), "{message}");
    storage.delete(&path).expect("deletes");
    let message = failure();
    assert!(message.contains(&path) && message.contains("missing"), "{message}");
    let left = std::fs::read_dir(process).expect("lists").flatten();
    let left = left.filter(|entry| entry.path().is_dir()).count();
    assert_eq!(left, 1, "the folder of the first table");
    // The memory backend can't read these files, and says which one can.
    let mut saved = job.operator("uid", 0, 1, GROUPS).expect("fits");
    let mut saved = StateVisitor::load(saved.as_mut().expect("was saved"));
    let error = saved.keyed("values", &mut Table::default());
    let message = error.expect_err("in memory").to_string();
    assert!(message.contains("--state-backend rocksdb"), "{message}");
}
