//! The record of a job's complete checkpoints, and of the files that each one needs.

use crate::checkpoint::barrier::{BarrierKind, CheckpointId};
use crate::checkpoint::base::BaseCheckpoint;
use crate::checkpoint::error::CheckpointError;
use crate::checkpoint::metadata::CheckpointMetadata;
use crate::checkpoint::storage::{
    ABORTED, CheckpointStorage, METADATA, checkpoints, join, publish_to, read_metadata,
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
}

impl StorageRegistry {
    /// Creates the registry of the job whose folder `storage` is.
    pub fn new(storage: Arc<dyn CheckpointStorage>) -> Self {
        StorageRegistry { storage, known: Mutex::default() }
    }
}

impl CheckpointRegistry for StorageRegistry {
    fn record(&self, folder: &str, metadata: &CheckpointMetadata) -> Result<(), CheckpointError> {
        publish_to(&*self.storage, folder, metadata)?;
        // The metadata of a wide job has megabytes, and need not be read back. The listing tells its time.
        self.known.lock().insert(folder.to_owned(), Recorded::of(folder, metadata, Timestamp::MIN));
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
                Some(recorded) => Recorded { completed: listed.modified, ..recorded },
                None => match read_metadata(&*self.storage, &listed.folder) {
                    // It was deleted after the listing.
                    Err(CheckpointError::Missing { .. }) => continue,
                    metadata => Recorded::of(&listed.folder, &metadata?, listed.modified),
                },
            };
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
