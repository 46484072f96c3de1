//! The record of a job's complete checkpoints, and of the files that each one needs.

use crate::checkpoint::barrier::{BarrierKind, CheckpointId};
use crate::checkpoint::base::BaseCheckpoint;
use crate::checkpoint::error::CheckpointError;
use crate::checkpoint::metadata::CheckpointMetadata;
use crate::checkpoint::storage::{
    ABORTED, CheckpointStorage, Listed, METADATA, SHARED, checkpoints, join, publish_to,
    read_metadata, uploaded_for,
};
use crate::sync::Mutex;
use crate::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A complete checkpoint in the registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recorded {
    /// The number of the checkpoint.
    pub id: CheckpointId,
    /// The purpose of the checkpoint.
    pub kind: BarrierKind,
    /// Its folder in the storage.
    pub folder: String,
    /// The time at which the metadata was published.
    pub completed: Timestamp,
    /// All files that the checkpoint needs, shared ones too. Paths are relative to the job's
    /// folder.
    pub files: BTreeSet<String>,
    /// `false` if the metadata is damaged or too new. `files` then has all that it might name.
    pub is_readable: bool,
}

impl Recorded {
    /// Creates the record of the checkpoint in `folder`.
    pub fn of(folder: &str, metadata: &CheckpointMetadata, completed: Timestamp) -> Self {
        let subtask_files = metadata.subtasks.iter().filter_map(|subtask| subtask.path_in(folder));
        let shared = metadata.shared.iter().map(|file| metadata.shared_path(folder, file));
        let mut files: BTreeSet<String> = subtask_files.chain(shared).collect();
        files.extend(metadata.base.iter().flat_map(BaseCheckpoint::paths));
        // Otherwise the metadata itself would be deleted as an orphan.
        files.insert(join(folder, METADATA));

        Recorded {
            id: metadata.id,
            kind: metadata.kind,
            folder: folder.to_owned(),
            completed,
            files,
            is_readable: true,
        }
    }
}

/// Records the complete checkpoints of a job. A checkpoint exists once it is recorded. On one
/// machine the storage is the registry; a cluster uses its Raft log.
pub trait CheckpointRegistry: Send + Sync {
    /// Records a complete checkpoint durably. Its files must have been written.
    fn record(&self, folder: &str, metadata: &CheckpointMetadata) -> Result<(), CheckpointError>;

    /// Returns all recorded checkpoints, oldest first. Savepoints may be left out: they share no files.
    fn recorded(&self) -> Result<Vec<Recorded>, CheckpointError>;

    /// Returns the newest recorded checkpoint, if that is much cheaper than [`CheckpointRegistry::recorded`].
    fn newest(&self) -> Option<Recorded> {
        None
    }

    /// Removes a checkpoint from the registry durably. Its files may be deleted afterwards.
    fn forget(&self, checkpoint: &Recorded) -> Result<(), CheckpointError>;
}

/// Uses the storage as registry: a checkpoint with metadata is recorded. Metadata never changes, so
/// each file is read once.
pub struct StorageRegistry {
    storage: Arc<dyn CheckpointStorage>,
    known: Mutex<BTreeMap<String, Recorded>>,
    /// The clock that times publications; `None` if the storage's times count.
    clock: Option<fn() -> Timestamp>,
}

impl StorageRegistry {
    /// Creates the registry of the job whose folder `storage` is.
    pub fn new(storage: Arc<dyn CheckpointStorage>) -> Self {
        StorageRegistry { storage, known: Mutex::default(), clock: None }
    }

    /// Times the checkpoints that it records with this clock, as that of the storage may be wrong. All others count as old.
    pub fn timed_by(self, clock: fn() -> Timestamp) -> Self {
        StorageRegistry { clock: Some(clock), ..self }
    }

    /// Reads the record of a checkpoint; `None` if it was deleted after the listing.
    fn read(&self, listed: &Listed) -> Result<Option<Recorded>, CheckpointError> {
        match read_metadata(&*self.storage, &listed.folder) {
            Ok(metadata) => Ok(Some(Recorded::of(&listed.folder, &metadata, Timestamp::MIN))),
            Err(CheckpointError::Missing { .. }) => Ok(None),
            // The next read may succeed.
            Err(error @ CheckpointError::Failed { .. }) => Err(error),
            Err(error) => {
                let id = listed.id;
                tracing::warn!("checkpoint {id} is ignored until newer ones replace it: {error}");
                self.guess_record(listed).map(Some)
            }
        }
    }

    /// Returns the record of a checkpoint whose metadata can't be read.
    fn guess_record(&self, listed: &Listed) -> Result<Recorded, CheckpointError> {
        let mut stored = self.storage.list(SHARED)?;
        stored.retain(|file| uploaded_for(&file.path).is_none_or(|id| id <= listed.id));
        stored.extend(self.storage.list(&listed.folder)?);

        Ok(Recorded {
            id: listed.id,
            kind: listed.kind,
            folder: listed.folder.clone(),
            completed: Timestamp::MIN,
            files: stored.into_iter().map(|file| file.path).collect(),
            is_readable: false,
        })
    }
}

impl CheckpointRegistry for StorageRegistry {
    fn record(&self, folder: &str, metadata: &CheckpointMetadata) -> Result<(), CheckpointError> {
        publish_to(&*self.storage, folder, metadata)?;

        // The metadata of a wide job has megabytes, and need not be read back.
        let completed = self.clock.map_or(Timestamp::MIN, |clock| clock());
        self.known.lock().insert(folder.to_owned(), Recorded::of(folder, metadata, completed));
        Ok(())
    }

    fn recorded(&self) -> Result<Vec<Recorded>, CheckpointError> {
        // Before the lock: a publication must not wait for the listing of a deletion.
        let listing = checkpoints(&*self.storage)?;
        let mut known = self.known.lock();
        let mut all = Vec::new();
        for listed in listing {
            // A savepoint belongs to its user. If it is damaged or too new, that must not disturb the job.
            if !listed.complete || listed.kind != BarrierKind::Checkpoint {
                continue;
            }

            let recorded = match known.remove(&listed.folder) {
                Some(recorded) => Some(recorded),
                None => self.read(&listed)?,
            };
            let Some(mut recorded) = recorded else { continue };
            if self.clock.is_none() {
                recorded.completed = listed.modified;
            }
            all.push(recorded);
        }

        // Checkpoints that were deleted meanwhile leave the map here. Those that were published after the listing stay.
        let newest = all.iter().map(|recorded| recorded.id).max();
        known.retain(|_, recorded| Some(recorded.id) > newest);
        known.extend(all.iter().map(|recorded| (recorded.folder.clone(), recorded.clone())));
        Ok(all)
    }

    fn newest(&self) -> Option<Recorded> {
        let newest = {
            let known = self.known.lock();
            let ours = known.values().filter(|known| known.kind == BarrierKind::Checkpoint);
            ours.max_by_key(|known| known.id)?.clone()
        };

        let stored = self.storage.list(&newest.folder).ok()?;
        let has = |name| stored.iter().any(|file| file.path.ends_with(name));
        (has(METADATA) && !has(ABORTED)).then_some(newest)
    }

    fn forget(&self, checkpoint: &Recorded) -> Result<(), CheckpointError> {
        self.storage.delete(&join(&checkpoint.folder, METADATA))
    }
}
