//! Copies between two folders, of checkpoints that the engine has written.

use super::*;
use std::cell::{Cell, RefCell};
use std::fs::{self, File};
use std::sync::Arc;
use std::time::SystemTime;
use tempfile::TempDir;
use tidegate_actors::checkpoint_storage::LocalStorage;
use tidegate_engine::checkpoint::verification::parse_request;
use tidegate_engine::checkpoint::{
    Barrier, BaseCheckpoint, CheckpointSelector, Checksum, FileRef, TaskStateSnapshot, Timing,
    load, publish, write_image,
};

/// The file that all checkpoints share.
const SHARED_FILE: &str = "shared/table";

/// A job's folder in its own region and in the standby.
struct Folders {
    root: TempDir,
    origin: Storage,
    standby: Storage,
    verified: Verified,
    /// The checkpoint that the master sends.
    checkpoint: Cell<u64>,
    /// The paths of the latest request for files.
    requested: RefCell<Vec<String>>,
    /// Changes the response with the files.
    fault: Cell<fn(&mut Vec<u8>)>,
}

impl Folders {
    fn new() -> Self {
        let root = tempfile::tempdir().expect("a folder");
        let open = |name| Arc::new(LocalStorage::new(root.path().join(name))) as Storage;
        let (origin, standby) = (open("origin"), open("standby"));
        origin.write(SHARED_FILE, &[&[7; 100_000]]).expect("it is new");
        Folders {
            root,
            origin,
            standby,
            verified: Verified::default(),
            checkpoint: Cell::new(0),
            requested: RefCell::default(),
            fault: Cell::new(|_| ()),
        }
    }

    fn take_checkpoint(&self, id: u64) {
        publish(&*self.origin, &self.write_checkpoint(id)).expect("it is new");
    }

    fn write_checkpoint(&self, id: u64) -> CheckpointMetadata {
        let snapshot = TaskStateSnapshot {
            barrier: Barrier::checkpoint(id),
            task: 0,
            subtask: 0,
            operators: Vec::new(),
            timing: Timing::default(),
            positions: Vec::new(),
        };
        let id = CheckpointId(id);
        let mut metadata = CheckpointMetadata::new(id, BarrierKind::Checkpoint, "job");
        let file = write_image(&*self.origin, id, &snapshot);
        metadata.subtasks.push(file.expect("it is written"));
        metadata.shared.push(FileRef {
            path: SHARED_FILE.to_owned(),
            length: 100_000,
            checksum: Checksum::of(&[7; 100_000]),
        });
        metadata.created = Timestamp(1000 * id.0 as i64);
        metadata
    }

    fn copy(&self, checkpoint: u64, kept: &[u64]) -> Result<CheckpointEntry, CopyError> {
        self.checkpoint.set(checkpoint);
        self.requested.take();
        let task = FetchTask {
            job: "job".to_owned(),
            run: 1,
            checkpoint,
            jobmanagers: Vec::new(),
            kept: kept.to_vec(),
            rate: None,
        };
        let copy = CheckpointCopy {
            task: &task,
            storage: &self.standby,
            progress: &Progress::default(),
            verified: &self.verified,
        };
        copy.run(self)
    }

    /// Returns the checkpoints in the standby, each with `true` if it is whole.
    fn copies(&self) -> Vec<(u64, bool)> {
        let all = checkpoints(&*self.standby).expect("it lists");
        all.iter().map(|one| (one.id.0, one.complete)).collect()
    }

    /// Flips a byte of a file in the standby, counted from its end.
    fn damage(&self, path: &str, from_end: usize) {
        let path = self.root.path().join("standby").join(path);
        let mut bytes = fs::read(&path).expect("it exists");
        *bytes.iter_mut().nth_back(from_end).expect("it is longer") ^= 1;
        fs::write(&path, bytes).expect("it is writable");
        let later = SystemTime::now() + Duration::from_secs(1 + from_end as u64);
        let changed = File::open(&path).and_then(|file| file.set_modified(later));
        changed.expect("it is ours");
    }
}

impl Origin for Folders {
    fn metadata(&self) -> Result<Box<dyn Read>, CopyError> {
        let path = format!("chk-{}/{METADATA}", self.checkpoint.get());
        Ok(Box::new(io::Cursor::new(self.origin.read(&path, u64::MAX)?)))
    }

    fn files(&self, paths: &[&str]) -> Result<Box<dyn Read>, CopyError> {
        let mut response = Vec::new();
        for path in paths {
            self.requested.borrow_mut().push((*path).to_owned());
            let (path, offset) = parse_request(path);
            let content = self.origin.read(path, u64::MAX)?;
            response.extend((content.len() as u64).to_be_bytes());
            response.extend(&content[offset as usize..]);
        }
        self.fault.get()(&mut response);
        Ok(Box::new(io::Cursor::new(response)))
    }
}

#[test]
fn a_copy_restores_and_the_next_one_fetches_only_new_files() {
    let folders = Folders::new();
    for (id, files) in [(1, 2), (2, 1)] {
        folders.take_checkpoint(id);
        let entry = folders.copy(id, &[]).expect("it is copied");
        assert_eq!((entry.id, entry.created), (id, 1000 * id as i64));
        assert!(entry.location.ends_with(&format!("standby/chk-{id}")));
        assert_eq!(folders.requested.borrow().len(), files);
        let loaded = load(&*folders.standby, CheckpointSelector::Id(CheckpointId(id)));
        assert_eq!(loaded.expect("it is whole").metadata.id.0, id);
    }
}

#[test]
fn an_interrupted_copy_is_not_whole_and_resumes_with_what_is_missing() {
    let folders = Folders::new();
    folders.take_checkpoint(1);
    folders.fault.set(|response| response.truncate(50_000));
    let error = folders.copy(1, &[]).expect_err("it ends early");
    assert!(error.to_string().contains("broke off"), "{error}");
    assert_eq!(folders.copies(), [(1, false)]);
    folders.fault.set(|_| ());
    folders.copy(1, &[]).expect("it is copied");
    assert_eq!(*folders.requested.borrow(), [SHARED_FILE]);
    assert_eq!(folders.copies(), [(1, true)]);
}

#[test]
fn a_file_that_arrives_damaged_is_not_stored() {
    let folders = Folders::new();
    folders.take_checkpoint(1);
    folders.fault.set(|response| response[50_000] ^= 1);
    let error = folders.copy(1, &[]).expect_err("it differs");
    assert!(error.to_string().contains("differs"), "{error}");
    assert_eq!(folders.standby.list("shared").expect("it lists"), []);
}

#[test]
fn a_flipped_byte_anywhere_in_a_stored_file_gets_it_fetched_again() {
    let folders = Folders::new();
    folders.take_checkpoint(1);
    folders.copy(1, &[]).expect("it is copied");
    for path in folders.requested.take() {
        // The checksum of a subtask's file doesn't cover its last 16 bytes.
        for from_end in [0, 15, 16] {
            folders.damage(&path, from_end);
            folders.copy(1, &[]).expect("it is repaired");
            assert_eq!(*folders.requested.borrow(), [path.as_str()], "{from_end}");
        }
    }
    folders.damage("chk-1/_metadata", 30);
    folders.copy(1, &[]).expect("it is repaired");
    assert!(load(&*folders.standby, CheckpointSelector::Id(CheckpointId(1))).is_ok());
}

#[test]
fn the_last_two_copies_stay_and_those_that_the_record_names() {
    let folders = Folders::new();
    for id in 1..=6 {
        folders.take_checkpoint(id);
        let is_cut = id == 4;
        folders.fault.set(if is_cut { Vec::clear } else { |_| () });
        assert_eq!(folders.copy(id, &[1]).is_err(), is_cut);
        if id == 2 {
            folders.damage("chk-2/_metadata", 30);
        }
    }
    assert_eq!(folders.copies(), [(1, true), (5, true), (6, true)]);
    delete_folder(&folders.standby, true).expect("it is ours");
    assert_eq!(folders.standby.list("").expect("it lists"), []);
}

#[test]
fn the_copy_of_a_pause_keeps_the_files_of_its_base() {
    let folders = Folders::new();
    let (base, mut pause) = (folders.write_checkpoint(1), folders.write_checkpoint(2));
    let (id, subtasks) = (base.id, base.subtasks);
    let path = format!("chk-1/{}", subtasks[0].file.path);
    pause.base = Some(BaseCheckpoint { id, subtasks });
    publish(&*folders.origin, &pause).expect("it is new");
    folders.take_checkpoint(3);
    for checkpoint in [2, 3] {
        folders.copy(checkpoint, &[]).expect("it is copied");
        assert!(folders.standby.read(&path, u64::MAX).is_ok(), "after copy {checkpoint}");
    }
}

#[test]
fn in_a_storage_that_regions_share_files_are_only_checked() {
    let mut folders = Folders::new();
    folders.standby = folders.origin.clone();
    folders.origin.publish("claims/1", b"master").expect("it is new");
    (1..=4).for_each(|id| folders.take_checkpoint(id));
    folders.copy(4, &[]).expect("it is there");
    assert_eq!(folders.requested.borrow().len(), 0);
    delete_folder(&folders.standby, true).expect("it is readable");
    assert_eq!(folders.copies().len(), 4, "they are the job's");
    delete_folder(&folders.standby, false).expect("it is writable");
    assert_eq!(folders.copies(), []);
}

#[test]
fn a_log_is_fetched_from_where_its_copy_ends_and_whole_after_a_fault() {
    const LOG: &str = "shared/1-a.changes";
    let folders = Folders::new();
    let content: Vec<u8> = (0..500u32).map(|number| (number % 251) as u8).collect();
    let copy = |id: u64| {
        let log = &content[..100 * id as usize];
        folders.origin.write(LOG, &[log]).expect("it is replaced");
        let mut metadata = folders.write_checkpoint(id);
        let file = FileRef { path: LOG.to_owned(), length: 100 * id, checksum: Checksum::of(log) };
        metadata.shared.push(file);
        publish(&*folders.origin, &metadata).expect("it is new");

        folders.copy(id, &[]).ok()?;
        assert_eq!(folders.standby.read(LOG, u64::MAX).expect("it exists"), log);
        folders.requested.take().pop()
    };

    assert_eq!(copy(1), Some(LOG.to_owned()));
    assert_eq!(copy(2), Some(format!("{LOG}:100")));

    folders.fault.set(|response| *response.last_mut().expect("it has bytes") ^= 1);
    assert_eq!(copy(3), None);
    assert_eq!(folders.standby.read_range(LOG, 0, 200).expect("it exists"), content[..200]);

    folders.fault.set(|_| ());
    assert_eq!(copy(4), Some(LOG.to_owned()));
    assert_eq!(copy(5), Some(format!("{LOG}:400")));
}

#[test]
fn a_log_in_a_storage_that_regions_share_is_never_replaced() {
    const LOG: &str = "shared/1-a.changes";
    let mut folders = Folders::new();
    folders.standby = folders.origin.clone();
    folders.origin.publish("claims/1", b"master").expect("it is new");

    let mut metadata = folders.write_checkpoint(1);
    let checksum = Checksum::of(&[1; 100]);
    metadata.shared.push(FileRef { path: LOG.to_owned(), length: 100, checksum });
    publish(&*folders.origin, &metadata).expect("it is new");

    // A mount may not show the file yet, or an earlier length, or stale bytes.
    assert!(matches!(folders.copy(1, &[]), Err(CopyError::SharedLog(_))));
    for (byte, length, is_copied) in [(1, 60, false), (0, 150, false), (1, 150, true)] {
        folders.origin.write(LOG, &[&vec![byte; length]]).expect("it is replaced");
        assert_eq!(folders.copy(1, &[]).is_ok(), is_copied);
        assert_eq!(folders.requested.borrow().len(), 0);
        assert_eq!(folders.origin.read(LOG, u64::MAX).expect("it exists").len(), length);
    }
}
