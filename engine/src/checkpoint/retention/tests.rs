//! Retention deletes what is not needed and nothing else.

use super::*;
use crate::checkpoint::index::{DataIndex, OperatorIndex, Section, StateIndex, SubtaskIndex};
use crate::checkpoint::metadata::FileRef;
use crate::checkpoint::{
    Barrier, Checksum, FilesIndex, SharedFile, StateKind, Timing, newest, publish_to,
};
use crate::testing::MemoryStorage;
use proptest::collection::vec;
use proptest::prelude::*;
use std::sync::Arc;

const QUICK: Retention = Retention {
    retain: 2,
    grace: Duration::from_millis(10),
    orphan_age: Duration::from_millis(100),
};

struct Job {
    storage: Arc<MemoryStorage>,
    registry: StorageRegistry,
    now: i64,
}

impl Job {
    fn new() -> Self {
        let storage = Arc::new(MemoryStorage::default());
        Job { registry: StorageRegistry::new(storage.clone()), storage, now: 0 }
    }

    fn advance_time(&mut self, millis: i64) {
        self.now += millis;
        self.storage.set_time(Timestamp(self.now));
    }

    fn write(&self, path: &str) {
        // Shared files may exist: an earlier checkpoint has written them.
        drop(self.storage.write(path, &[b"x"]));
    }

    /// Takes a checkpoint with one file of its subtask and these shared ones.
    fn take_checkpoint(&self, id: u64, kind: BarrierKind, shared: &[u8]) {
        let folder = match kind {
            BarrierKind::Checkpoint => format!("chk-{id}"),
            _ => format!("savepoint-{id}-ab"),
        };
        self.write(&join(&folder, "state"));
        let mut metadata = CheckpointMetadata::new(CheckpointId(id), kind, "job");
        let file = |path: String| FileRef { path, length: 1, checksum: Checksum::of(b"x") };
        metadata.subtasks.push(SubtaskFile {
            file: file("state".to_owned()),
            index: SubtaskIndex {
                barrier: Barrier::checkpoint(id),
                task: 0,
                subtask: 0,
                timing: Timing::default(),
                operators: Vec::new(),
            },
            positions: Vec::new(),
            embedded: None,
        });
        for name in shared {
            let path = format!("{SHARED}/{name}");
            self.write(&path);
            metadata.shared.push(file(path));
        }
        publish_to(&*self.storage, &folder, &metadata).expect("publishes");
    }

    fn delete_subsumed(&self) -> DeletedFiles {
        let now = Timestamp(self.now);
        delete_subsumed(&*self.storage, &self.registry, &QUICK, now).expect("deletes")
    }

    fn delete_orphans(&self, dry: bool) -> Vec<String> {
        let now = Timestamp(self.now);
        let deleted =
            delete_orphans(&*self.storage, &self.registry, &QUICK, now, dry).expect("deletes");
        deleted.files.into_iter().map(|file| file.path).collect()
    }

    fn has(&self, path: &str) -> bool {
        self.storage.paths().iter().any(|p| p == path)
    }
}

#[test]
fn subsumed_checkpoints_are_deleted_after_the_grace_period() {
    let mut job = Job::new();
    for id in 1..=3 {
        job.take_checkpoint(id, BarrierKind::Checkpoint, &[]);
        job.advance_time(1);
    }
    assert_eq!(job.delete_subsumed(), DeletedFiles::default(), "too early");
    job.advance_time(10);
    assert_eq!(job.delete_subsumed().checkpoints, [CheckpointId(1)]);
    assert!(!job.has("chk-1/state") && !job.has("chk-1/_metadata"));
    job.advance_time(1000);
    assert_eq!(job.delete_subsumed(), DeletedFiles::default(), "two stay for good");
}

#[test]
fn a_savepoint_is_never_deleted_and_subsumes_nothing() {
    let mut job = Job::new();
    job.take_checkpoint(1, BarrierKind::Checkpoint, &[]);
    job.take_checkpoint(2, BarrierKind::Savepoint, &[]);
    job.take_checkpoint(3, BarrierKind::Stop, &[]);
    job.take_checkpoint(4, BarrierKind::Checkpoint, &[]);
    job.advance_time(1000);
    assert_eq!(job.delete_subsumed(), DeletedFiles::default());
    for id in 5..9 {
        job.take_checkpoint(id, BarrierKind::Checkpoint, &[]);
    }
    job.advance_time(1000);
    assert_eq!(job.delete_subsumed().checkpoints, [1, 4, 5, 6].map(CheckpointId));
    assert!(job.has("savepoint-2-ab/state") && job.has("savepoint-3-ab/_metadata"));
}

#[test]
fn old_files_that_no_checkpoint_names_are_deleted_as_orphans() {
    let mut job = Job::new();
    job.take_checkpoint(4, BarrierKind::Checkpoint, &[1]);
    job.take_checkpoint(5, BarrierKind::Checkpoint, &[1]);
    let orphans = ["chk-3/state", "chk-4/other", "chk-4/state.9.tmp", "shared/2"];
    let others = ["notes.txt", "mine/state", "savepoint-6-ab/state"];
    orphans.iter().chain(&others).for_each(|path| job.write(path));
    job.advance_time(100);
    job.write("chk-6/state");
    assert!(job.delete_orphans(true).is_empty(), "too young");
    job.advance_time(1);
    assert_eq!(job.delete_orphans(true), orphans);
    assert!(job.has("shared/2"), "a dry run deletes nothing");
    assert_eq!(job.delete_orphans(false), orphans);
    assert!(job.delete_orphans(true).is_empty());
    for path in others {
        assert!(job.has(path), "{path}");
    }
    for path in ["chk-4/state", "chk-5/_metadata", "shared/1", "chk-6/state"] {
        assert!(job.has(path), "{path}");
    }
}

#[test]
fn an_unreadable_checkpoint_keeps_all_that_it_might_name_until_it_is_subsumed() {
    let mut job = Job::new();
    for id in 1..=3 {
        job.take_checkpoint(id, BarrierKind::Checkpoint, &[]);
    }
    let might_be_named = ["chk-3/state", "shared/2-ab", "shared/of_an_earlier_version"];
    might_be_named.iter().chain(&["shared/4-cd"]).for_each(|path| job.write(path));
    job.storage.damage("chk-3/_metadata", |bytes| bytes[50] ^= 1);
    job.advance_time(1000);
    assert_eq!(job.delete_subsumed(), DeletedFiles::default(), "it replaces no other");
    assert_eq!(job.delete_orphans(false), ["shared/4-cd"]);

    job.take_checkpoint(4, BarrierKind::Checkpoint, &[]);
    job.advance_time(1000);
    assert_eq!(job.delete_subsumed().checkpoints, [CheckpointId(1)]);
    assert!(might_be_named.iter().all(|path| job.has(path)));

    job.take_checkpoint(5, BarrierKind::Checkpoint, &[]);
    job.advance_time(1000);
    assert_eq!(job.delete_subsumed().checkpoints, [2, 3].map(CheckpointId));
    assert!(!might_be_named.iter().any(|path| job.has(path)));
}

#[test]
fn the_grace_period_of_a_job_does_not_depend_on_the_clock_of_its_storage() {
    const NOW: Timestamp = Timestamp(1_000_000);

    for skew in [-120_000, 120_000] {
        let storage = Arc::new(MemoryStorage::default());
        storage.set_time(Timestamp(NOW.0 + skew));
        let registry = StorageRegistry::new(storage.clone()).timed_by(|| NOW);
        for id in 1..=3 {
            let metadata =
                CheckpointMetadata::new(CheckpointId(id), BarrierKind::Checkpoint, "job");
            registry.record(&format!("chk-{id}"), &metadata).expect("publishes");
        }

        let delete = |now| delete_subsumed(&*storage, &registry, &QUICK, now).expect("deletes");
        assert_eq!(delete(NOW).checkpoints, []);
        assert_eq!(delete(NOW + QUICK.grace).checkpoints, [CheckpointId(1)]);
    }
}

#[test]
fn an_unreadable_savepoint_disturbs_no_checkpoint() {
    let mut job = Job::new();
    job.take_checkpoint(1, BarrierKind::Savepoint, &[]);
    for id in 2..=4 {
        job.take_checkpoint(id, BarrierKind::Checkpoint, &[id as u8]);
    }
    job.advance_time(1000);
    job.storage.damage("savepoint-1-ab/_metadata", |bytes| bytes.truncate(3));
    assert_eq!(job.registry.recorded().expect("readable").len(), 3);
    assert_eq!(job.delete_subsumed().checkpoints, [CheckpointId(2)]);
    assert!(job.delete_orphans(false).is_empty());
    assert!(job.has("savepoint-1-ab/state") && job.has("savepoint-1-ab/_metadata"));
}

#[test]
fn an_aborted_checkpoint_loses_its_own_files_and_no_others() {
    let job = Job::new();
    let mut late = SubtaskFile {
        file: shared_file(0, 9).file,
        index: index_of(vec![shared_file(8, 8), shared_file(9, 9)]),
        positions: Vec::new(),
        embedded: None,
    };
    late.file.path = "late".to_owned();
    // A later attempt has reused the number.
    job.take_checkpoint(9, BarrierKind::Checkpoint, &[8]);
    job.write("mine/notes.txt");
    let others = job.storage.paths();

    late.index.barrier.kind = BarrierKind::Savepoint;
    job.write("mine/late");
    job.write("mine/shared/9");
    delete_aborted(&*job.storage, "mine", [&late]).expect("deletes");
    assert_eq!(job.storage.paths(), others);

    late.index.barrier.kind = BarrierKind::Checkpoint;
    job.write("chk-9/late");
    job.write("shared/9");
    delete_aborted(&*job.storage, "chk-9", [&late]).expect("deletes");
    assert!(!job.has("chk-9/late") && job.has("shared/9"), "the next checkpoint may name it");
    assert_eq!(job.storage.paths().len(), others.len() + 1);
}

#[test]
fn a_spare_file_may_be_named_until_a_later_checkpoint_is_complete_and_is_deleted_then() {
    let mut job = Job::new();
    let mut spare = shared_file(0, 3);
    spare.file.path = "shared/3-ab".to_owned();
    let mut metadata = CheckpointMetadata::new(CheckpointId(9), BarrierKind::Checkpoint, "job");
    let index = index_of(vec![spare]);
    metadata.subtasks.push(SubtaskFile {
        file: shared_file(0, 9).file,
        index,
        positions: Vec::new(),
        embedded: None,
    });
    let missing_beside = |job: &Job, doomed: &[&Recorded]| {
        missing_files(&*job.storage, &job.registry, &metadata, &early_files(doomed)).expect("looks")
    };
    let missing = |job: &Job| missing_beside(job, &[]);

    job.take_checkpoint(1, BarrierKind::Checkpoint, &[1]);
    job.take_checkpoint(2, BarrierKind::Checkpoint, &[1]);
    assert_eq!(missing(&job), ["shared/3-ab"], "it is not there");
    job.write("shared/3-ab");
    job.write("shared/5-cd");
    assert_eq!(missing(&job), Vec::<String>::new());

    let mut doomed = job.registry.recorded().expect("lists").remove(0);
    doomed.files.insert("shared/3-ab".to_owned());
    assert_eq!(missing_beside(&job, &[&doomed]), ["shared/3-ab"], "it goes with its last holder");

    job.take_checkpoint(4, BarrierKind::Checkpoint, &[1]);
    // Each deletion begins with this.
    job.registry.recorded().expect("lists");
    assert_eq!(missing(&job), ["shared/3-ab"], "it may go at any time");
    job.advance_time(QUICK.grace.as_millis() as i64);
    job.delete_subsumed();
    assert!(!job.has("shared/3-ab") && job.has("shared/5-cd") && job.has("shared/1"));
}

#[test]
fn a_discarded_checkpoint_leaves_no_files() {
    let job = Job::new();
    job.write("chk-9/state");
    discard(&*job.storage, "chk-9").expect("discards");
    assert!(job.storage.paths().is_empty());
    assert!(discard(&*job.storage, "").is_err());
    assert!(discard(&*job.storage, SHARED).is_err());
}

#[derive(Clone, Debug)]
enum Step {
    Checkpoint(bool, Vec<u8>),
    AdvanceTime(i64),
    DeleteSubsumed,
    DeleteOrphans,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (any::<bool>(), vec(0u8..6, 0..4)).prop_map(|(s, files)| Step::Checkpoint(s, files)),
        2 => (0i64..150).prop_map(Step::AdvanceTime),
        2 => Just(Step::DeleteSubsumed),
        1 => Just(Step::DeleteOrphans),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    /// After any sequence of steps, every complete checkpoint can be read and the newest one
    /// remains.
    #[test]
    fn files_of_complete_checkpoints_are_never_deleted(steps in vec(step(), 0..40)) {
        let mut job = Job::new();
        let (mut newest, mut savepoints) = (None, Vec::new());
        for (id, step) in (1..).zip(steps) {
            match step {
                Step::Checkpoint(savepoint, mut shared) => {
                    shared.sort_unstable();
                    shared.dedup();
                    if savepoint {
                        job.take_checkpoint(id, BarrierKind::Savepoint, &[]);
                        savepoints.push(format!("savepoint-{id}-ab/state"));
                    } else {
                        job.take_checkpoint(id, BarrierKind::Checkpoint, &shared);
                        newest = Some(CheckpointId(id));
                    }
                }
                Step::AdvanceTime(millis) => job.advance_time(millis),
                Step::DeleteSubsumed => drop(job.delete_subsumed()),
                Step::DeleteOrphans => drop(job.delete_orphans(false)),
                Step::Restart => job.registry = StorageRegistry::new(job.storage.clone()),
            }
            let recorded = job.registry.recorded().expect("readable");
            let savepoints = savepoints.iter().map(String::as_str);
            for path in files_of(&recorded).into_iter().chain(savepoints) {
                prop_assert!(job.has(path), "{path} is gone");
            }
            let kept = recorded.iter().filter(|r| r.kind == BarrierKind::Checkpoint);
            prop_assert_eq!(kept.map(|r| r.id).max(), newest);
        }
    }
}

#[test]
fn shared_files_that_were_deleted_with_their_checkpoint_are_reported_as_lost() {
    let mut job = Job::new();
    let mut metadata = CheckpointMetadata::new(CheckpointId(9), BarrierKind::Checkpoint, "job");
    // File 9 is new in this checkpoint, so no recorded one holds it.
    let files = vec![shared_file(1, 1), shared_file(2, 2), shared_file(9, 9)];
    metadata.subtasks.push(SubtaskFile {
        file: shared_file(0, 9).file,
        index: index_of(files),
        positions: Vec::new(),
        embedded: None,
    });
    metadata.name_shared();
    assert_eq!((metadata.shared.len(), metadata.min_reader_version), (3, 2));
    job.take_checkpoint(1, BarrierKind::Checkpoint, &[1]);
    job.take_checkpoint(2, BarrierKind::Checkpoint, &[1, 2]);
    let lost = |job: &Job| lost_files(&job.registry, &metadata).expect("looks");
    assert_eq!(lost(&job), Vec::<String>::new());
    for id in [3, 4] {
        job.take_checkpoint(id, BarrierKind::Checkpoint, &[1]);
    }
    job.advance_time(QUICK.grace.as_millis() as i64);
    job.delete_subsumed();
    assert!(!job.has("shared/2") && job.has("shared/1"));
    assert_eq!(lost(&job), ["shared/2"]);
}

fn shared_file(name: u8, since: u64) -> SharedFile {
    SharedFile {
        name: format!("{name}.sst"),
        since: CheckpointId(since),
        file: FileRef { path: format!("{SHARED}/{name}"), length: 1, checksum: Checksum::of(b"x") },
    }
}

fn index_of(files: Vec<SharedFile>) -> SubtaskIndex {
    let index = FilesIndex { files, ..FilesIndex::default() };
    let section = Section { offset: 12, length: 0, checksum: Checksum::of(b"") };
    SubtaskIndex {
        barrier: Barrier::checkpoint(9),
        task: 0,
        subtask: 0,
        timing: Timing::default(),
        operators: vec![OperatorIndex {
            uid: "count".to_owned(),
            name: "count".to_owned(),
            max_parallelism: 8,
            parallelism: 1,
            watermark: Timestamp(0),
            states: vec![StateIndex {
                name: "values".to_owned(),
                kind: StateKind::Keyed,
                key_type: "u64".to_owned(),
                value_type: "u64".to_owned(),
                data: DataIndex::Files { index, section },
            }],
        }],
    }
}

#[test]
fn fencing_tokens_stay_and_their_temporary_files_are_orphans() {
    let stored = |path: &str| Stored { path: path.to_owned(), length: 1, modified: Timestamp(0) };
    let all = ["claims/3", "claims/4.5af3.tmp"].map(stored);
    let now = Timestamp(i64::MAX / 2);
    let found = orphans(all.to_vec(), &[], &Retention::default(), now);
    assert_eq!(found, [stored("claims/4.5af3.tmp")]);
}

#[test]
fn an_aborted_checkpoint_does_not_count_when_its_metadata_arrive_late() {
    let mut job = Job::new();
    job.take_checkpoint(1, BarrierKind::Checkpoint, &[]);
    job.write("chk-2/state");
    abort_incomplete(&*job.storage).expect("marks");
    job.take_checkpoint(2, BarrierKind::Checkpoint, &[]);
    let newest = newest(&*job.storage).expect("lists");
    assert_eq!(newest.map(|newest| newest.id()), Some(CheckpointId(1)));
    let recorded = job.registry.recorded().expect("lists");
    assert_eq!(recorded.len(), 1);
    // The metadata are younger than the mark, which must not go before them.
    job.advance_time(60);
    job.storage.delete("chk-2/_metadata").expect("deletes");
    job.take_checkpoint(2, BarrierKind::Checkpoint, &[]);
    job.advance_time(60);
    assert_eq!(job.delete_orphans(false), ["chk-2/state"]);
    job.advance_time(60);
    assert_eq!(job.delete_orphans(false), ["chk-2/_metadata", "chk-2/_aborted"]);
    assert!(job.has("chk-1/_metadata"));
}

#[test]
fn a_job_that_has_ended_leaves_nothing_but_its_savepoints() {
    let job = Job::new();
    job.write("job-id");
    job.take_checkpoint(1, BarrierKind::Checkpoint, &[1]);
    job.take_checkpoint(2, BarrierKind::Savepoint, &[]);
    job.take_checkpoint(3, BarrierKind::Checkpoint, &[1, 2]);
    discard_all(&*job.storage).expect("deletes");
    let savepoint = ["job-id", "savepoint-2-ab/_metadata", "savepoint-2-ab/state"];
    assert_eq!(job.storage.paths(), savepoint);
    discard(&*job.storage, "savepoint-2-ab").expect("its user deletes it");
    discard_all(&*job.storage).expect("deletes");
    assert_eq!(job.storage.paths(), Vec::<String>::new());
}
