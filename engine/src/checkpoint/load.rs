//! Reads stored checkpoints for a job to resume from. Every byte is verified.

use super::barrier::{BarrierKind, CheckpointId};
use super::error::CheckpointError;
use super::file;
use super::index::SubtaskIndex;
use super::metadata::{CheckpointMetadata, SubtaskFile};
use super::restore::RestoredJob;
use super::snapshot::{StateData, TaskStateSnapshot};
use super::stopped::{self, Located, Stopped};
use super::storage::{
    CheckpointStorage, METADATA, checkpoint_folder, checkpoints, join, read_metadata,
};
use super::stream;
use std::fmt;
use std::sync::Arc;

/// Selects a checkpoint of a storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckpointSelector<'a> {
    /// The periodic checkpoint with this number.
    Id(CheckpointId),
    /// The checkpoint or savepoint in this folder. An empty path means the root of the storage.
    Folder(&'a str),
}

/// A checkpoint that was read and verified.
pub struct Loaded {
    /// The metadata of the checkpoint.
    pub metadata: CheckpointMetadata,
    /// The state that the job resumes from.
    pub job: RestoredJob,
    /// The folder of the checkpoint.
    pub folder: String,
    /// The storage that holds the folder, if it is not the one that was searched.
    pub other_storage: Option<Arc<dyn CheckpointStorage>>,
}

impl fmt::Debug for Loaded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let folder = &self.folder;
        write!(f, "Loaded({folder}: {:?}, {:?})", self.metadata, self.job)
    }
}

/// Reads a checkpoint and verifies every byte of it.
pub fn load(
    storage: &dyn CheckpointStorage,
    which: CheckpointSelector<'_>,
) -> Result<Loaded, CheckpointError> {
    load_with(storage, which, read_snapshot)
}

/// Reads a checkpoint without its keyed state. Subtasks read and verify the key groups that they own when they open, so
/// a process reads no more than it needs.
pub fn load_by_key_group(
    storage: &dyn CheckpointStorage,
    which: CheckpointSelector<'_>,
) -> Result<Loaded, CheckpointError> {
    load_with(storage, which, stream::read_large)
}

/// Reads a checkpoint like [`load_by_key_group`], but verifies only what is read.
pub fn load_index(
    storage: &dyn CheckpointStorage,
    which: CheckpointSelector<'_>,
) -> Result<Loaded, CheckpointError> {
    load_with(storage, which, stream::read_index)
}

type ReadSnapshot =
    fn(&dyn CheckpointStorage, &str, &SubtaskFile) -> Result<TaskStateSnapshot, CheckpointError>;

fn load_with(
    storage: &dyn CheckpointStorage,
    which: CheckpointSelector<'_>,
    read: ReadSnapshot,
) -> Result<Loaded, CheckpointError> {
    let folder = match which {
        CheckpointSelector::Id(id) => checkpoint_folder(id),
        CheckpointSelector::Folder(folder) => folder.to_owned(),
    };
    let metadata = read_metadata(storage, &folder)?;

    let mut operators = Vec::new();
    for subtask in &metadata.subtasks {
        let mut image = read(storage, &folder, subtask)?;
        if let Some(base) = &metadata.base {
            base.complete(storage, subtask, &mut image)?;
        }

        // Paths of files start at the storage in a checkpoint, and at its folder in a savepoint.
        if metadata.kind != BarrierKind::Checkpoint {
            for state in image.operators.iter_mut().flat_map(|operator| &mut operator.states) {
                if let StateData::Stored(stored) = &mut state.data {
                    stored.start_at(&folder);
                }
            }
        }

        let number = image.subtask;
        operators.extend(image.operators.into_iter().map(|operator| (number, operator)));
    }

    let mut job = RestoredJob::new(metadata.id, operators);
    job.base = metadata.base.as_ref().map(|base| base.id);
    job.parameters.clone_from(&metadata.parameters);
    Ok(Loaded { metadata, job, folder, other_storage: None })
}

/// The checkpoint or savepoint that a job resumes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Newest {
    /// A complete checkpoint.
    Checkpoint(CheckpointId),
    /// The savepoint that ended the job: see [`super::stopped`].
    Stopped(CheckpointId),
}

impl Newest {
    /// Returns the number of the checkpoint or savepoint.
    pub fn id(&self) -> CheckpointId {
        match self {
            Newest::Checkpoint(id) | Newest::Stopped(id) => *id,
        }
    }
}

/// Returns the newest complete checkpoint, or the savepoint that stopped the job if that is newer.
/// Other savepoints don't count: no sink has committed output because of them.
pub fn newest(storage: &dyn CheckpointStorage) -> Result<Option<Newest>, CheckpointError> {
    let checkpoint = list_checkpoints(storage)?.pop().map(Newest::Checkpoint);
    let stopped = stopped::recorded(storage)?.pop().map(Newest::Stopped);
    Ok(checkpoint.into_iter().chain(stopped).max_by_key(Newest::id))
}

/// Lists the complete checkpoints, oldest first, without savepoints.
fn list_checkpoints(storage: &dyn CheckpointStorage) -> Result<Vec<CheckpointId>, CheckpointError> {
    Ok(checkpoints(storage)?
        .into_iter()
        .filter(|listed| listed.complete && listed.kind == BarrierKind::Checkpoint)
        .map(|listed| listed.id)
        .collect())
}

/// Loads the checkpoint that a job resumes from. Fails if it is damaged: only a person may choose
/// an older one.
pub fn latest(storage: &dyn CheckpointStorage) -> Result<Loaded, CheckpointError> {
    let Some(newest) = newest(storage)? else {
        return Err(CheckpointError::NoCheckpoint { location: storage.location("") });
    };

    // Updated on the way, so that an error names the folder that was tried last.
    let mut location = String::new();
    let loaded = match newest {
        Newest::Checkpoint(id) => {
            location = storage.location(&checkpoint_folder(id));
            load(storage, CheckpointSelector::Id(id))
        }
        Newest::Stopped(id) => stopped_at(storage, id, &mut location),
    };

    let others = list_checkpoints(storage)?.into_iter().rev().filter(|id| *id < newest.id());
    loaded.map_err(|cause| CheckpointError::NewestUnusable {
        what: match newest {
            Newest::Checkpoint(_) => "checkpoint",
            Newest::Stopped(_) => "savepoint, with which the job was stopped",
        },
        newest: newest.id(),
        folder: location,
        cause: Box::new(cause),
        others: others.map(|id| storage.location(&checkpoint_folder(id))).collect(),
    })
}

fn stopped_at(
    storage: &dyn CheckpointStorage,
    id: CheckpointId,
    location: &mut String,
) -> Result<Loaded, CheckpointError> {
    *location = storage.location(&stopped::path(id));
    let stopped = Stopped::read(storage, id)?;
    let located = stopped.savepoint(storage)?;

    let (storage, folder) = located.storage_and_folder();
    *location = storage.location(folder);
    let mut loaded = load(storage, CheckpointSelector::Folder(folder))?;

    // The user may have named the folder, so its name doesn't tell the number.
    if loaded.metadata.id == id {
        if let Located::InOther(storage, _) = &located {
            loaded.other_storage = Some(storage.clone());
        }
        return Ok(loaded);
    }

    let metadata = storage.location(&join(folder, METADATA));
    let reason = format!("it is that of checkpoint {}", loaded.metadata.id);
    Err(CheckpointError::damaged(&metadata, "the number", reason))
}

/// Reads the file of a subtask and compares it with its entry in the metadata.
pub fn read_snapshot(
    storage: &dyn CheckpointStorage,
    folder: &str,
    subtask: &SubtaskFile,
) -> Result<TaskStateSnapshot, CheckpointError> {
    // Key groups of large files stay in the storage, because they may not fit into memory.
    if subtask.file.length > stream::READ_WHOLE {
        return stream::read_large(storage, folder, subtask);
    }

    let path = join(folder, &subtask.file.path);
    let location = storage.location(&path);
    let bytes = storage.read(&path, subtask.file.length)?;
    let index = verify_bytes(&location, &bytes, subtask)?;
    file::image(&location, &bytes, index)
}

/// Checks that `bytes` are undamaged and belong to the file that the metadata names.
pub fn verify_bytes(
    location: &str,
    bytes: &[u8],
    subtask: &SubtaskFile,
) -> Result<SubtaskIndex, CheckpointError> {
    let damaged =
        |section: &str, reason: String| Err(CheckpointError::damaged(location, section, reason));

    let found = bytes.len() as u64;
    let expected = subtask.file.length;
    // The length comes first: its error tells more than that of a wrong checksum.
    if found != expected {
        let reason = format!("it has {found} bytes and had {expected} when it was written");
        return damaged("the whole file", reason);
    }

    let (checksum, index) = file::verify(location, bytes)?;
    if checksum != subtask.file.checksum || index != subtask.index {
        let reason = "it is intact and not the one that the metadata names: files were mixed up";
        return damaged("the whole file", reason.to_owned());
    }
    Ok(index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::prefix_storage::PrefixStorage;
    use crate::checkpoint::restore::RestoredGroup;
    use crate::checkpoint::snapshot::{
        KeyGroupSnapshot, OperatorSnapshot, StateKind, StateSnapshot,
    };
    use crate::checkpoint::writer::write_snapshot_to;
    use crate::checkpoint::{Barrier, Timing, publish, publish_to, write_image};
    use crate::testing::MemoryStorage;
    use crate::time::Timestamp;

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
        for words in
            ["with which the job was stopped, 5", "mine/_metadata", "--restore memory:chk-3"]
        {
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
        let loaded = load_by_key_group(&storage, from).expect("loads");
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
}
