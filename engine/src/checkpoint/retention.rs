//! Retention: decides which checkpoints and files may be deleted.
//!
//! The decision is computed from the metadata of the remaining checkpoints each time. A reference
//! count would delete a needed file after one mistake. The rules:
//!
//! * The last `retain` complete checkpoints stay.
//! * A checkpoint whose metadata can't be read doesn't count among them. Until it is subsumed, it keeps all shared files
//!   up to its number.
//! * A savepoint belongs to its user. It is never deleted, not even in part, and subsumes no
//!   checkpoint.
//! * A subsumed checkpoint is deleted after a short grace period: a user may have just chosen it, to
//!   start another job from it.
//! * A held checkpoint stays, such as one that another region is copying.
//! * A shared file is deleted when no remaining checkpoint names it. A checkpoint that names a
//!   deleted file can't become complete.
//! * An aborted checkpoint counts as incomplete, even if its metadata arrive later. Its shared files are *spare*: later
//!   checkpoints may name them, until one is complete. So are the files of an early upload, whose checkpoint is still far off.
//! * A file that no metadata names is an orphan. It is deleted when it is older than any pending
//!   checkpoint can be.

mod registry;

pub use registry::{CheckpointRegistry, Recorded, StorageRegistry};

use super::barrier::{BarrierKind, CheckpointId};
use super::base::BaseCheckpoint;
use super::error::CheckpointError;
use super::metadata::{CheckpointMetadata, SubtaskFile};
use super::stopped;
use super::storage::{
    ABORTED, CLAIMS, CheckpointStorage, METADATA, SHARED, Stored, abort, checkpoints, join,
    parse_folder, uploaded_for,
};
use crate::time::Timestamp;
use std::collections::BTreeSet;
use std::time::Duration;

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

    // A checkpoint is subsumed from the moment when `retain` newer ones are complete.
    let retain = retention.retain.max(1);
    let is_due = |at: &usize| {
        let newer = ours[at + 1..].iter().filter(|newer| newer.is_readable).take(retain);
        let has_had_grace = |newer: &&&Recorded| newer.completed + retention.grace <= now;
        newer.filter(has_had_grace).count() == retain
    };
    (0..ours.len()).filter(is_due).map(|at| ours[at]).collect()
}

/// Returns the files that these checkpoints need.
pub fn files_of<'a>(recorded: impl IntoIterator<Item = &'a Recorded>) -> BTreeSet<&'a str> {
    recorded.into_iter().flat_map(|checkpoint| &checkpoint.files).map(String::as_str).collect()
}

/// Returns the files of these checkpoints whose paths have a later number. They are from early uploads, and look like spare ones.
pub fn early_files(recorded: &[&Recorded]) -> BTreeSet<String> {
    let newest = recorded.iter().map(|checkpoint| checkpoint.id).max();
    let files = files_of(recorded.iter().copied()).into_iter();
    files.filter(|path| uploaded_for(path) > newest).map(str::to_owned).collect()
}

/// Returns the shared files that a new checkpoint names, but has not uploaded itself.
fn taken_over(metadata: &CheckpointMetadata) -> Vec<String> {
    metadata
        .all_subtasks()
        .flat_map(|subtask| subtask.index.shared())
        .filter(|file| file.since != metadata.id)
        .map(|file| file.file.path.clone())
        .chain(metadata.base.iter().flat_map(BaseCheckpoint::paths))
        .collect()
}

/// Returns the shared files that a new checkpoint takes over from earlier ones and that no recorded
/// checkpoint holds any more. If there are any, it must not become complete.
pub fn lost_files(
    registry: &dyn CheckpointRegistry,
    metadata: &CheckpointMetadata,
) -> Result<Vec<String>, CheckpointError> {
    let mut files = taken_over(metadata);
    drop_held(&mut files, &registry.recorded()?);
    Ok(files)
}

fn drop_held(files: &mut Vec<String>, recorded: &[Recorded]) {
    let held = files_of(recorded);
    files.retain(|path| !held.contains(path.as_str()));
}

/// Returns the files that a new checkpoint names and that are gone or about to go. Unlike [`lost_files`], it accepts spare
/// files. `doomed` has the [`early_files`] of the checkpoints that are being deleted.
pub fn missing_files(
    storage: &dyn CheckpointStorage,
    registry: &dyn CheckpointRegistry,
    metadata: &CheckpointMetadata,
    doomed: &BTreeSet<String>,
) -> Result<Vec<String>, CheckpointError> {
    let mut files = taken_over(metadata);

    // At short intervals, the storage has hundreds of checkpoints in their grace period. Usually the newest one is enough.
    if !files.is_empty()
        && let Some(newest) = registry.newest()
    {
        files.retain(|path| !newest.files.contains(path));
        drop_spare(&mut files, storage, newest.id, doomed)?;
    }
    if !files.is_empty() {
        let recorded = registry.recorded()?;
        drop_held(&mut files, &recorded);
        drop_spare(&mut files, storage, newest_of(&recorded), doomed)?;
    }
    Ok(files)
}

/// Removes the paths of stored files that were uploaded for a checkpoint after the `newest` one, and are not `doomed`.
fn drop_spare(
    files: &mut Vec<String>,
    storage: &dyn CheckpointStorage,
    newest: CheckpointId,
    doomed: &BTreeSet<String>,
) -> Result<(), CheckpointError> {
    if files.is_empty() {
        return Ok(());
    }

    let is_spare = |path: &String| uploaded_for(path) > Some(newest) && !doomed.contains(path);
    let stored = storage.list(SHARED)?.into_iter().map(|file| file.path);
    let spare: BTreeSet<String> = stored.filter(is_spare).collect();
    files.retain(|path| !spare.contains(path));
    Ok(())
}

/// Returns the number of the newest checkpoint; 0 if there is none.
fn newest_of(recorded: &[Recorded]) -> CheckpointId {
    let ours = recorded.iter().filter(|checkpoint| checkpoint.kind == BarrierKind::Checkpoint);
    ours.map(|checkpoint| checkpoint.id).max().unwrap_or_default()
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
    let recorded = registry.recorded()?;
    let mut old = subsumed(&recorded, retention, now);
    old.retain(|checkpoint| !held.contains(&checkpoint.id));
    if old.is_empty() {
        return Ok(DeletedFiles::default());
    }
    delete_checkpoints(storage, registry, &recorded, &old, storage.list("")?)
}

/// Deletes the `old` ones among the `recorded` checkpoints, the files that only they name, and spare files that have had their
/// chance. Checkpoints may be published meanwhile, if the `old` ones no longer count as holders of their files.
/// `files` is a listing of the storage that was made after `recorded`.
pub fn delete_checkpoints(
    storage: &dyn CheckpointStorage,
    registry: &dyn CheckpointRegistry,
    recorded: &[Recorded],
    old: &[&Recorded],
    mut files: Vec<Stored>,
) -> Result<DeletedFiles, CheckpointError> {
    if old.is_empty() {
        return Ok(DeletedFiles::default());
    }

    // Metadata first: a crash on the way leaves orphans, not a checkpoint without its files.
    old.iter().try_for_each(|checkpoint| registry.forget(checkpoint))?;

    // A checkpoint that was published since `recorded` may have taken over files of the old ones.
    let remaining = registry.recorded()?;
    let needed = files_of(&remaining);
    let named = files_of(old.iter().copied());
    let newest = newest_of(recorded);
    files.retain(|Stored { path, .. }| {
        let folder = path.split('/').next().unwrap_or_default();
        // The whole folder goes: it may hold temporary files that no metadata names.
        let is_of_old = named.contains(path.as_str()) || old.iter().any(|old| old.folder == folder);
        let is_outdated = uploaded_for(path).is_some_and(|id| id <= newest);
        (is_of_old || is_outdated) && !needed.contains(path.as_str())
    });
    delete_listed(storage, &files)?;

    // The job never resumes from a stop savepoint that is older than all remaining checkpoints.
    let kept = remaining.iter().filter(|checkpoint| checkpoint.kind == BarrierKind::Checkpoint);
    let oldest = kept.map(|checkpoint| checkpoint.id).min();
    for id in stopped::recorded(storage)? {
        if Some(id) < oldest {
            storage.delete(&stopped::path(id))?;
        }
    }
    Ok(DeletedFiles { checkpoints: old.iter().map(|checkpoint| checkpoint.id).collect(), files })
}

/// Lists the shared files that were uploaded for checkpoint `first` or a later one, and that no recorded checkpoint names.
pub fn spare_files(
    storage: &dyn CheckpointStorage,
    registry: &dyn CheckpointRegistry,
    first: CheckpointId,
) -> Result<Vec<Stored>, CheckpointError> {
    let mut files = storage.list(SHARED)?;
    files.retain(|file| uploaded_for(&file.path) >= Some(first));
    if !files.is_empty() {
        let recorded = registry.recorded()?;
        let needed = files_of(&recorded);
        files.retain(|file| !needed.contains(file.path.as_str()));
    }
    Ok(files)
}

/// Deletes files in any order.
pub fn delete_listed(
    storage: &dyn CheckpointStorage,
    files: &[Stored],
) -> Result<(), CheckpointError> {
    let paths: Vec<&str> = files.iter().map(|file| file.path.as_str()).collect();
    storage.delete_all(&paths)
}

/// Deletes the files that subtasks have written for an aborted checkpoint, but for spare ones. Its folder
/// may also hold the checkpoint of a later attempt, which reuses the number, or files of a user.
pub fn delete_aborted<'a>(
    storage: &dyn CheckpointStorage,
    folder: &str,
    files: impl IntoIterator<Item = &'a SubtaskFile>,
) -> Result<(), CheckpointError> {
    let mut paths = Vec::new();
    for file in files {
        let index = &file.index;
        // The shared files of a savepoint are in its own folder, and belong to it alone.
        if index.barrier.kind != BarrierKind::Checkpoint {
            paths.extend(index.shared().map(|shared| join(folder, &shared.file.path)));
        }
        paths.extend(file.path_in(folder));
    }

    let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
    storage.delete_all(&paths)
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
    delete_listed(storage, &storage.list(folder)?)
}

/// Deletes all checkpoints of a job that has ended for good, with the files that they share. Savepoints
/// stay, as they need none of these files.
pub fn discard_all(storage: &dyn CheckpointStorage) -> Result<(), CheckpointError> {
    let all = checkpoints(storage)?;
    for listed in all.iter().filter(|listed| listed.kind == BarrierKind::Checkpoint) {
        discard(storage, &listed.folder)?;
    }

    for folder in [SHARED, CLAIMS] {
        delete_listed(storage, &storage.list(folder)?)?;
    }

    // Without a savepoint here or elsewhere, only the id of the job is left.
    let left = storage.list("")?;
    let of_savepoint =
        |file: &Stored| file.path.contains('/') || stopped::parse(&file.path).is_some();
    if !left.iter().any(of_savepoint) {
        delete_listed(storage, &left)?;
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
        // One by one, because their order matters.
        files.iter().try_for_each(|file| storage.delete(&file.path))?;
    }
    Ok(DeletedFiles { checkpoints: Vec::new(), files })
}

#[cfg(test)]
mod tests;
