//! Tests which files are uploaded again, for any sequence of complete and aborted checkpoints.

use super::*;
use crate::checkpoint::snapshot::{OperatorSnapshot, StateKind, StateSnapshot};
use crate::checkpoint::{Barrier, Notice, Timing};
use crate::testing::MemoryStorage;
use crate::time::Timestamp;
use proptest::prelude::*;

struct Files {
    names: Vec<String>,
    stored: UploadedFiles,
}

impl LocalFiles for Files {
    fn names(&self) -> std::result::Result<Vec<String>, String> {
        Ok(self.names.clone())
    }

    fn read(&self, name: &str) -> std::result::Result<Vec<u8>, String> {
        match name {
            "lost" => Err("it is lost".to_owned()),
            name => Ok(format!("content of {name}").into_bytes()),
        }
    }

    fn stored(&self) -> &UploadedFiles {
        &self.stored
    }
}

fn image(id: u64, names: &[&str], stored: &UploadedFiles) -> TaskStateSnapshot {
    let names = names.iter().map(|name| (*name).to_owned()).collect();
    let local: Arc<dyn LocalFiles> = Arc::new(Files { names, stored: stored.clone() });
    let files = IncrementalSnapshot { local: Local(Some(local)), ..IncrementalSnapshot::default() };
    TaskStateSnapshot {
        barrier: Barrier::checkpoint(id),
        task: 0,
        subtask: 0,
        operators: vec![OperatorSnapshot {
            uid: "count".to_owned(),
            name: "count".to_owned(),
            max_parallelism: 8,
            parallelism: 1,
            watermark: Timestamp(0),
            states: vec![StateSnapshot {
                name: "values".to_owned(),
                kind: StateKind::Keyed,
                key_type: "u64".to_owned(),
                value_type: "u64".to_owned(),
                data: StateData::Files(files),
            }],
        }],
        timing: Timing::default(),
        positions: Vec::new(),
    }
}

/// The local name, the checkpoint that uploaded the file, and the path.
type Stored = (String, u64, String);

/// Uploads the files of a checkpoint and returns all files that it names.
fn store(storage: &MemoryStorage, id: u64, names: &[&str], stored: &UploadedFiles) -> Vec<Stored> {
    let mut image = image(id, names, stored);
    upload_files(storage, CheckpointId(id), &mut image).expect("stores");
    let StateData::Files(files) = &image.operators[0].states[0].data else {
        panic!("it is in files");
    };
    let files = files.index.files.iter();
    files.map(|f| (f.name.clone(), f.since.0, f.file.path.clone())).collect()
}

fn since(files: &[(String, u64, String)]) -> Vec<(&str, u64)> {
    files.iter().map(|f| (f.0.as_str(), f.1)).collect()
}

fn completed(id: u64) -> Notice {
    let id = CheckpointId(id);
    Notice::Completed { id, last: false }
}

#[test]
fn files_outlive_an_aborted_checkpoint_until_a_later_one_is_complete_without_them() {
    let (storage, stored) = (MemoryStorage::default(), UploadedFiles::default());
    let first = store(&storage, 1, &["a", "b"], &stored);
    assert_eq!(since(&first), [("a", 1), ("b", 1)]);
    let second = store(&storage, 2, &["a", "c"], &stored);
    assert_eq!(since(&second), [("a", 1), ("c", 2)], "1 is still pending");
    stored.notify_checkpoint(completed(1));
    stored.notify_checkpoint(Notice::Aborted { id: CheckpointId(2) });
    let third = store(&storage, 3, &["a", "c"], &stored);
    assert_eq!(third, second);
    stored.notify_checkpoint(completed(3));
    let fourth = store(&storage, 4, &["a", "b", "c"], &stored);
    assert_eq!(since(&fourth), [("a", 1), ("b", 4), ("c", 2)], "3 has no b");

    // Checkpoint 5 has no files of this store.
    stored.notify_checkpoint(completed(5));
    assert_eq!(stored.find("b"), None);
}

#[test]
fn the_next_checkpoint_continues_an_upload_that_has_failed_or_was_aborted() {
    let (storage, stored) = (MemoryStorage::default(), UploadedFiles::default());
    let upload =
        |id, names| upload_files(&storage, CheckpointId(id), &mut image(id, names, &stored));
    let error = upload(1, &["a", "lost"]).expect_err("one is lost");
    assert!(error.to_string().contains("it is lost"), "{error}");

    stored.notify_checkpoint(Notice::Aborted { id: CheckpointId(2) });
    let error = upload(2, &["a", "b"]).expect_err("it is too late");
    assert!(error.to_string().contains("it was aborted"), "{error}");
    assert_eq!(since(&store(&storage, 3, &["a", "b"], &stored)), [("a", 1), ("b", 3)]);
    assert_eq!(storage.paths().len(), 2);
}

#[test]
fn a_failed_savepoint_leaves_no_files() {
    let (storage, stored) = (MemoryStorage::default(), UploadedFiles::default());
    let mut image = image(1, &["a", "lost"], &stored);
    image.barrier.kind = BarrierKind::Savepoint;
    upload_files(&storage, CheckpointId(1), &mut image).expect_err("one is lost");
    assert_eq!(storage.paths(), Vec::<String>::new());
    assert_eq!(stored.find("a"), None);
}

#[test]
fn a_changed_byte_or_length_is_found() {
    let file = FileRef { path: "shared/1".to_owned(), length: 3, checksum: Checksum::of(b"abc") };
    check_shared("f", b"abc", &file).expect("as it was");
    for bytes in [b"abd".as_slice(), b"ab"] {
        let error = check_shared("f", bytes, &file).expect_err("changed");
        assert!(error.to_string().contains("damaged"), "{error}");
    }
}

#[test]
fn a_file_of_many_chunks_is_verified_to_its_last_byte() {
    let storage = MemoryStorage::default();
    let mut bytes = vec![3; 2 * CHUNK_SIZE as usize + 5];
    let file = FileRef {
        path: "shared/1".to_owned(),
        length: bytes.len() as u64,
        checksum: Checksum::of(&bytes),
    };
    let verified = |bytes: &[u8]| {
        storage.delete(&file.path).expect("deletes");
        storage.write(&file.path, &[bytes]).expect("writes");
        verify_shared(&storage, &file.path, &file)
    };
    verified(&bytes).expect("as it was");
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    verified(&bytes).expect_err("its last byte");
    bytes[last] ^= 1;
    verified(&bytes[..last]).expect_err("shorter");
    bytes.push(3);
    verified(&bytes).expect_err("longer");
    storage.delete(&file.path).expect("deletes");
    let missing = verify_shared(&storage, &file.path, &file).expect_err("missing");
    assert!(missing.to_string().contains("shared/1"), "{missing}");
}

proptest! {
    /// Each file that a complete checkpoint names has the right content, and retention has had no right to delete it: the
    /// complete checkpoint before it holds the file, or it was uploaded since.
    #[test]
    fn a_complete_checkpoint_names_only_files_that_retention_keeps(
        steps in prop::collection::vec((prop::collection::vec(0..9u8, 0..6), any::<bool>(), 0..3usize), 1..30),
    ) {
        let (storage, stored) = (MemoryStorage::default(), UploadedFiles::default());
        let mut complete: Vec<(u64, Vec<Stored>)> = Vec::new();
        let mut open: Vec<(u64, Vec<Stored>)> = Vec::new();
        for (id, (names, completes, finished)) in (1..).zip(steps) {
            let mut names: Vec<String> = names.iter().map(|n| format!("n{n}")).collect();
            names.sort_unstable();
            names.dedup();
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            let files = store(&storage, id, &names, &stored);
            let (newest, held) = complete.last().cloned().unwrap_or_default();
            prop_assert!(files.iter().all(|file| file.1 > newest || held.contains(file)));
            open.push((id, files));
            for _ in 0..finished.min(open.len()) {
                let (id, files) = open.remove(0);
                if completes {
                    stored.notify_checkpoint(completed(id));
                    complete.push((id, files));
                } else {
                    stored.notify_checkpoint(Notice::Aborted { id: CheckpointId(id) });
                }
            }
        }
        for (id, files) in &complete {
            for (name, since, path) in files {
                prop_assert!(since <= id);
                let bytes = storage.read(path, 100).expect("is there");
                prop_assert_eq!(bytes, format!("content of {name}").into_bytes());
            }
        }
    }
}
