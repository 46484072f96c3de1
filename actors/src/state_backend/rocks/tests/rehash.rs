//! Tests files of a program in which keys had other hashes: each entry is restored where its key belongs now.

use super::{GROUPS, coordinator, image, temporary};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use tidegate_engine::checkpoint::backing_store::BackingStoreFactory;
use tidegate_engine::checkpoint::incremental::{FilesOrigin, upload_files};
use tidegate_engine::checkpoint::visitor::SnapshotBuilder;
use tidegate_engine::checkpoint::{
    Barrier, CheckpointId, CheckpointStorage, OperatorSnapshot, RestoredJob, StateVisitor,
    TaskStateSnapshot, Timing,
};
use tidegate_engine::hash::{KeyShare, key_hash};
use tidegate_engine::state::BackedTable;
use tidegate_engine::testing::MemoryStorage;

thread_local! {
    /// Stands for the version of the program, or of a library.
    static VERSION: Cell<u8> = const { Cell::new(0) };
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
struct Name(u32);

impl Hash for Name {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (VERSION.get(), self.0).hash(state);
    }
}

type Table = BackedTable<Name, u32>;

/// Spills a table into a new database.
fn spill(table: &mut Table, spill: &impl BackingStoreFactory) {
    let mut open = |name: &str| {
        let backing = spill.open("uid", name, GROUPS)?;
        Ok((GROUPS, backing, spill.memory().claim()))
    };
    let mut visitor = StateVisitor::spill(&mut open);
    visitor.keyed("values", table).expect("spills");
}

fn save(table: &mut Table, parallelism: u32, storage: &MemoryStorage) -> OperatorSnapshot {
    let mut capture = SnapshotBuilder::new(GROUPS).incremental(true);
    let frozen = StateVisitor::start_snapshot(&mut capture).keyed("values", table);
    frozen.expect("freezes");
    while !capture.complete() {
        let saved = StateVisitor::save(&mut capture, 1000).keyed("values", table);
        saved.expect("saves");
    }
    let mut image = TaskStateSnapshot {
        barrier: Barrier::checkpoint(1),
        task: 0,
        subtask: 0,
        operators: vec![image(capture, parallelism)],
        timing: Timing::default(),
        positions: Vec::new(),
    };
    upload_files(storage, CheckpointId(1), &mut image).expect("stores");
    image.operators.remove(0)
}

#[test]
fn restored_entries_go_to_the_subtasks_that_own_their_keys_after_hashes_have_changed() {
    let folder = temporary();
    let state = coordinator(folder.path(), 10_000);
    let storage = Arc::new(MemoryStorage::default());
    let expected: BTreeMap<Name, u32> = (0..5_000).map(|n| (Name(n), n * 3)).collect();
    let (_, backend) = state.create("tm-001", "job-123");
    let mut whole = Table::default();
    spill(&mut whole, &backend);
    for (name, value) in &expected {
        let set = whole.set(key_hash(name), name.clone(), *value);
        set.expect("sets");
    }
    let mut images = vec![save(&mut whole, 1, &storage)];
    for parallelism in [2, 3, 1] {
        VERSION.set(VERSION.get() + 1);
        let origin = FilesOrigin {
            storage: storage.clone() as Arc<dyn CheckpointStorage>,
            is_same_job: true,
        };
        let job = RestoredJob::new(CheckpointId(1), (0..).zip(images)).with_files(origin);
        let (mut found, mut saved) = (BTreeMap::new(), Vec::new());
        for me in 0..parallelism {
            let share = KeyShare { me, parallelism, max_parallelism: GROUPS };
            let mut table = Table::default();
            spill(&mut table, &backend);
            let restored = job.operator("uid", me, parallelism, GROUPS).expect("fits");
            let mut restored = restored.expect("was saved");
            let loaded = StateVisitor::load(&mut restored).keyed("values", &mut table);
            loaded.expect("loads");
            for name in expected.keys().filter(|name| share.owns(key_hash(*name))) {
                let value = table.get(key_hash(name), name).expect("reads");
                found.extend(value.map(|value| (name.clone(), *value)));
            }
            let mut entries = 0;
            let each = table.each(|name, _| {
                assert!(share.owns(key_hash(name)), "{name:?} is another's");
                entries += 1;
                Ok(())
            });
            each.expect("reads");
            assert!(entries > 1_000, "{entries} entries in subtask {me}");
            saved.push(save(&mut table, parallelism, &storage));
        }
        assert!(found == expected, "{} of 5000", found.len());
        images = saved;
    }
}
