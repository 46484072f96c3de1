//! Retention: decides which checkpoints and files may be deleted.
//!
//! The decision is computed from the metadata of the remaining checkpoints each time. A reference
//! count would delete a needed file after one mistake. The rules:
//!
//! * The last `retain` complete checkpoints stay.
//! * A savepoint belongs to its user. It is never deleted, not even in part, and subsumes no
//!   checkpoint.
//! * A subsumed checkpoint is deleted after a short grace period: a user may have just chosen it, to
//!   start another job from it.
//! * A held checkpoint stays, such as one that another region is copying.
//! * A shared file is deleted when no remaining checkpoint names it. A checkpoint that names a
//!   deleted file can't become complete.
//! * An aborted checkpoint counts as incomplete, even if its metadata arrive later.
//! * A file that no metadata names is an orphan. It is deleted when it is older than any pending
//!   checkpoint can be.

use super::barrier::{BarrierKind, CheckpointId};
use super::base::BaseCheckpoint;
use super::error::CheckpointError;
use super::metadata::{CheckpointMetadata, SubtaskFile};
use super::stopped;
use super::storage::{
    ABORTED, CLAIMS, CheckpointStorage, METADATA, SHARED, Stored, abort, checkpoints, join,
    parse_folder, publish_to, read_metadata,
};
use crate::sync::Mutex;
use crate::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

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
        let subtask_files =
            metadata.subtasks.iter().map(|subtask| join(folder, &subtask.file.path));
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
        publish_to(&*self.storage, folder, metadata)
    }

    fn recorded(&self) -> Result<Vec<Recorded>, CheckpointError> {
        let mut known = self.known.lock();
        let mut all = Vec::new();
        for listed in checkpoints(&*self.storage)? {
            // A savepoint belongs to its user. If it is damaged or too new, that must not disturb the job.
            if !listed.complete || listed.kind != BarrierKind::Checkpoint {
                continue;
            }

            let recorded = match known.remove(&listed.folder) {
                Some(recorded) => recorded,
                None => {
                    let metadata = read_metadata(&*self.storage, &listed.folder)?;
                    Recorded::of(&listed.folder, &metadata, listed.modified)
                }
            };
            all.push(recorded);
        }

        // Checkpoints that were deleted meanwhile are not listed, so they leave the map here.
        *known = all.iter().map(|recorded| (recorded.folder.clone(), recorded.clone())).collect();
        Ok(all)
    }

    fn forget(&self, checkpoint: &Recorded) -> Result<(), CheckpointError> {
        self.storage.delete(&join(&checkpoint.folder, METADATA))
    }
}

/// Limits for the deletion of checkpoints and files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The number of complete checkpoints to keep. At least one is kept.
    pub retain: usize,
    /// The time that a subsumed checkpoint stays.
    pub grace: Duration,
    /// The age at which a file that no checkpoint names counts as an orphan.
    pub orphan_age: Duration,
}

impl Default for Retention {
    fn default() -> Self {
        Retention {
            retain: 3,
            grace: Duration::from_secs(1),
            orphan_age: Duration::from_secs(24 * 60 * 60),
        }
    }
}

/// Returns the subsumed checkpoints whose grace period is over, oldest first.
pub fn subsumed<'a>(
    recorded: &'a [Recorded],
    retention: &Retention,
    now: Timestamp,
) -> Vec<&'a Recorded> {
    let mut ours: Vec<&Recorded> =
        recorded.iter().filter(|checkpoint| checkpoint.kind == BarrierKind::Checkpoint).collect();
    ours.sort_by_key(|checkpoint| checkpoint.id);

    let retain = retention.retain.max(1);
    let Some(first_kept) = ours.len().checked_sub(retain).filter(|old| *old > 0) else {
        return Vec::new();
    };
    let (old, kept) = ours.split_at(first_kept);

    // A checkpoint is subsumed from the moment when `retain` newer ones are complete.
    let newer = |at: usize| old.iter().chain(kept).skip(at + 1).take(retain);
    let since = |at: usize| newer(at).map(|checkpoint| checkpoint.completed).max();
    let due = |at: &usize| since(*at).is_some_and(|since| since + retention.grace <= now);
    (0..old.len()).filter(due).map(|at| old[at]).collect()
}

/// Returns the files that these checkpoints need.
pub fn files_of<'a>(recorded: impl IntoIterator<Item = &'a Recorded>) -> BTreeSet<&'a str> {
    recorded.into_iter().flat_map(|checkpoint| &checkpoint.files).map(String::as_str).collect()
}

/// Returns the shared files that a new checkpoint takes over from earlier ones and that no recorded
/// checkpoint holds any more. If there are any, it must not become complete.
pub fn lost_files(
    registry: &dyn CheckpointRegistry,
    metadata: &CheckpointMetadata,
) -> Result<Vec<String>, CheckpointError> {
    let named: Vec<String> = metadata
        .all_subtasks()
        .flat_map(|subtask| subtask.index.shared())
        // Files that were uploaded for this checkpoint are in no recorded one yet.
        .filter(|file| file.since != metadata.id)
        .map(|file| file.file.path.clone())
        .chain(metadata.base.iter().flat_map(BaseCheckpoint::paths))
        .collect();
    if named.is_empty() {
        return Ok(Vec::new());
    }

    let recorded = registry.recorded()?;
    let held = files_of(&recorded);
    Ok(named.into_iter().filter(|path| !held.contains(path.as_str())).collect())
}

/// The result of a deletion, or of its dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletedFiles {
    /// The subsumed checkpoints.
    pub checkpoints: Vec<CheckpointId>,
    /// All deleted files, including those of the checkpoints.
    pub files: Vec<Stored>,
}

impl DeletedFiles {
    /// Returns the number of freed bytes.
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.length).sum()
    }
}

/// Deletes subsumed checkpoints and the shared files that only they named. Call it whenever a
/// checkpoint is complete.
pub fn delete_subsumed(
    storage: &dyn CheckpointStorage,
    registry: &dyn CheckpointRegistry,
    retention: &Retention,
    now: Timestamp,
) -> Result<DeletedFiles, CheckpointError> {
    delete_subsumed_except(storage, registry, retention, now, &[])
}

/// Deletes subsumed checkpoints like [`delete_subsumed`], but keeps the `held` ones and their files.
pub fn delete_subsumed_except(
    storage: &dyn CheckpointStorage,
    registry: &dyn CheckpointRegistry,
    retention: &Retention,
    now: Timestamp,
    held: &[CheckpointId],
) -> Result<DeletedFiles, CheckpointError> {
    forget_subsumed(storage, registry, retention, now, held)?.delete(storage)
}

/// The files of checkpoints that the registry has forgotten. No new checkpoint can name them any more, see [`lost_files`],
/// so publications need not wait for their deletion.
#[derive(Debug, Default)]
#[must_use = "the files stay until they are orphans"]
pub struct Forgotten {
    deleted: DeletedFiles,
    /// The oldest checkpoint that remains; `None` if none was forgotten.
    oldest_kept: Option<CheckpointId>,
}

/// Removes the subsumed checkpoints from the registry, except the `held` ones. No checkpoint may be published meanwhile.
pub fn forget_subsumed(
    storage: &dyn CheckpointStorage,
    registry: &dyn CheckpointRegistry,
    retention: &Retention,
    now: Timestamp,
    held: &[CheckpointId],
) -> Result<Forgotten, CheckpointError> {
    let recorded = registry.recorded()?;
    let mut old = subsumed(&recorded, retention, now);
    old.retain(|checkpoint| !held.contains(&checkpoint.id));
    if old.is_empty() {
        return Ok(Forgotten::default());
    }

    let is_old = |checkpoint: &&Recorded| old.iter().any(|old| old.folder == checkpoint.folder);
    let needed = files_of(recorded.iter().filter(|checkpoint| !is_old(checkpoint)));
    let named = files_of(old.iter().copied());
    let belongs_to_old = |path: &str| {
        let folder = path.split('/').next().unwrap_or_default();
        // The whole folder goes: it may hold temporary files that no metadata names.
        named.contains(path) || old.iter().any(|old| old.folder == folder)
    };
    let mut deleted = DeletedFiles::default();
    for file in storage.list("")? {
        if belongs_to_old(&file.path) && !needed.contains(file.path.as_str()) {
            deleted.files.push(file);
        }
    }

    for checkpoint in &old {
        // Metadata first: a crash on the way leaves orphans, not a checkpoint without its files.
        registry.forget(checkpoint)?;
        deleted.checkpoints.push(checkpoint.id);
    }

    let kept = recorded
        .iter()
        .filter(|checkpoint| !is_old(checkpoint) && checkpoint.kind == BarrierKind::Checkpoint);
    Ok(Forgotten { deleted, oldest_kept: kept.map(|checkpoint| checkpoint.id).min() })
}

impl Forgotten {
    /// Deletes the files.
    pub fn delete(self, storage: &dyn CheckpointStorage) -> Result<DeletedFiles, CheckpointError> {
        let paths: Vec<&str> = self.deleted.files.iter().map(|file| file.path.as_str()).collect();
        storage.delete_all(&paths)?;

        // The job never resumes from a stop savepoint that is older than all remaining checkpoints.
        if let Some(oldest) = self.oldest_kept {
            for id in stopped::recorded(storage)? {
                if id < oldest {
                    storage.delete(&stopped::path(id))?;
                }
            }
        }
        Ok(self.deleted)
    }
}

/// Deletes the files that subtasks have written for an aborted checkpoint, and no others. Its folder
/// may also hold the checkpoint of a later attempt, which reuses the number, or files of a user.
pub fn delete_aborted<'a>(
    storage: &dyn CheckpointStorage,
    folder: &str,
    files: impl IntoIterator<Item = &'a SubtaskFile>,
) -> Result<(), CheckpointError> {
    let mut deleted = Ok(());
    for SubtaskFile { file, index, .. } in files {
        // The shared files of a savepoint are in its own folder.
        let root = match index.barrier.kind {
            BarrierKind::Checkpoint => "",
            BarrierKind::Savepoint | BarrierKind::Stop => folder,
        };
        // Earlier checkpoints hold the other shared files.
        let fresh = index
            .shared()
            .filter(|shared| shared.since == index.barrier.id)
            .map(|shared| join(root, &shared.file.path));

        for path in fresh.chain([join(folder, &file.path)]) {
            // After a failure, the other files are deleted nevertheless.
            deleted = deleted.and(storage.delete(&path));
        }
    }
    deleted
}

/// Marks the incomplete checkpoints after the newest complete one as aborted. A run does so before it
/// resumes: its sinks delete the output that those checkpoints cover, and a process that hangs, or
/// a store that is overloaded, may publish their metadata later.
pub fn abort_incomplete(storage: &dyn CheckpointStorage) -> Result<(), CheckpointError> {
    let all = checkpoints(storage)?;
    let (complete, incomplete): (Vec<_>, Vec<_>) = all
        .iter()
        .filter(|listed| listed.kind == BarrierKind::Checkpoint)
        .partition(|listed| listed.complete);
    let stopped = stopped::recorded(storage)?;
    let newest = complete.iter().map(|listed| listed.id).chain(stopped).max();

    incomplete
        .iter()
        .filter(|listed| Some(listed.id) > newest)
        .try_for_each(|listed| abort(storage, &listed.folder))
}

/// Marks all checkpoints after `id` as aborted, complete ones too.
pub fn abort_after(
    storage: &dyn CheckpointStorage,
    id: CheckpointId,
) -> Result<(), CheckpointError> {
    checkpoints(storage)?
        .iter()
        .filter(|listed| listed.kind == BarrierKind::Checkpoint && listed.id > id)
        .try_for_each(|listed| abort(storage, &listed.folder))
}

/// Deletes a checkpoint or savepoint: first its metadata, then the files in its folder. Shared files
/// stay until [`delete_orphans`], because another checkpoint may name them.
pub fn discard(storage: &dyn CheckpointStorage, folder: &str) -> Result<(), CheckpointError> {
    if parse_folder(folder).is_none() {
        return Err(CheckpointError::BadPath {
            path: folder.to_owned(),
            reason: "it is not the folder of a checkpoint",
        });
    }

    storage.delete(&join(folder, METADATA))?;
    let files = storage.list(folder)?;
    files.iter().try_for_each(|file| storage.delete(&file.path))
}

/// Deletes all checkpoints of a job that has ended for good, with the files that they share. Savepoints
/// stay, as they need none of these files.
pub fn discard_all(storage: &dyn CheckpointStorage) -> Result<(), CheckpointError> {
    let all = checkpoints(storage)?;
    for listed in all.iter().filter(|listed| listed.kind == BarrierKind::Checkpoint) {
        discard(storage, &listed.folder)?;
    }

    for folder in [SHARED, CLAIMS] {
        for file in storage.list(folder)? {
            storage.delete(&file.path)?;
        }
    }

    // Without a savepoint here or elsewhere, only the id of the job is left.
    let left = storage.list("")?;
    let of_savepoint =
        |file: &Stored| file.path.contains('/') || stopped::parse(&file.path).is_some();
    if !left.iter().any(of_savepoint) {
        for file in left {
            storage.delete(&file.path)?;
        }
    }
    Ok(())
}

/// Returns the orphans in a job's folder: files that no recorded checkpoint names and that are
/// older than any pending checkpoint. Savepoints and foreign files don't count.
pub fn orphans(
    stored: Vec<Stored>,
    recorded: &[Recorded],
    retention: &Retention,
    now: Timestamp,
) -> Vec<Stored> {
    let needed = files_of(recorded);
    let is_orphan = |file: &Stored| {
        let Some((folder, name)) = file.path.split_once('/') else {
            return false;
        };

        let kind = parse_folder(folder).map(|(_, kind)| kind);
        // Fencing tokens stay. Other names are temporary files of tokens that were never published.
        let unpublished_claim = folder == CLAIMS && name.parse::<u64>().is_err();
        let ours = unpublished_claim || folder == SHARED || kind == Some(BarrierKind::Checkpoint);
        let old = file.modified + retention.orphan_age < now;
        ours && old && !needed.contains(file.path.as_str())
    };
    let (mut orphans, kept): (Vec<_>, Vec<_>) = stored.into_iter().partition(is_orphan);

    // An aborted checkpoint without its mark would count. So the mark stays as long as the metadata, and goes last.
    let metadata: BTreeSet<&str> = kept.iter().map(|file| file.path.as_str()).collect();
    let mark_of = |file: &Stored| file.path.strip_suffix(ABORTED).map(str::to_owned);
    orphans.retain(|file| {
        mark_of(file)
            .is_none_or(|folder| !metadata.contains(format!("{folder}{METADATA}").as_str()))
    });
    orphans.sort_by_key(|file| mark_of(file).is_some());
    orphans
}

/// Finds orphans, and deletes them unless `dry` is `true`.
pub fn delete_orphans(
    storage: &dyn CheckpointStorage,
    registry: &dyn CheckpointRegistry,
    retention: &Retention,
    now: Timestamp,
    dry: bool,
) -> Result<DeletedFiles, CheckpointError> {
    // The registry first: files of a checkpoint that completes meanwhile are too young to be orphans.
    let recorded = registry.recorded()?;
    let files = orphans(storage.list("")?, &recorded, retention, now);

    if !dry {
        files.iter().try_for_each(|file| storage.delete(&file.path))?;
    }
    Ok(DeletedFiles { checkpoints: Vec::new(), files })
}

#[cfg(test)]
mod tests;
