//! Checkpoint storage: the operations that a store must offer, and the layout of its folders.
//!
//! ```text
//! <root>/<job>/chk-7/<random>            a subtask's file, unless the metadata holds it
//! <root>/<job>/chk-7/_metadata           published last: with it the checkpoint is complete
//! <root>/<job>/chk-7/_aborted            the checkpoint never counts, even if its metadata arrive late
//! <root>/<job>/savepoint-8-<random>/...  a savepoint, the same inside, and its shared/<random>
//! <root>/<job>/shared/7-<random>         a file that was uploaded for checkpoint 7, and that others may name
//! <root>/<job>/shared/7-<random>.changes the same for a log of changes, to which later ones may append
//! <root>/<job>/stopped-8                 the location of the savepoint that ended the job
//! <root>/<job>/job-id                    the job's id, which moves with its checkpoints
//! <root>/<job>/claims/3                  the fencing token of the third process that runs the job
//! ```
//!
//! The root of a [`CheckpointStorage`] is the job's folder, or the folder of one checkpoint if a
//! user names it. All paths are relative to the root, so a folder can be moved or copied as a
//! whole.

use super::barrier::{BarrierKind, CheckpointId};
use super::error::CheckpointError;
use super::metadata::{CheckpointMetadata, SubtaskFile};
use super::snapshot::TaskStateSnapshot;
use super::writer::write_snapshot_to;
use crate::hash::random;
use crate::time::Timestamp;
use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Arc;

/// The name of a checkpoint's metadata file.
pub const METADATA: &str = "_metadata";
/// The name of the file that marks a checkpoint as aborted for good: see [`abort`].
pub const ABORTED: &str = "_aborted";
/// The folder of files that several checkpoints name.
pub const SHARED: &str = "shared";
/// The folder of the job's fencing tokens: see `tidegate-actors`.
pub const CLAIMS: &str = "claims";
/// The maximum size of a metadata file in bytes.
pub const LARGEST_METADATA: u64 = 1 << 30;

/// A file in the storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The file's path.
    pub path: String,
    /// The number of bytes.
    pub length: u64,
    /// The time at which the file was written, by the storage's clock.
    pub modified: Timestamp,
}

/// Receives consecutive chunks of a file.
pub type Put<'a> = dyn FnMut(&[u8]) -> Result<(), CheckpointError> + 'a;

/// Produces the chunks of a file and hands each to its argument.
pub type Make<'a> = dyn FnMut(&mut Put<'_>) -> Result<(), CheckpointError> + 'a;

/// Stores checkpoint files. Its methods block on the disk or the network, so actors must not call
/// them in their turns.
pub trait CheckpointStorage: Send + Sync {
    /// Returns the full location of a path for messages. The empty path is the root of the storage.
    fn location(&self, path: &str) -> String;

    /// Returns a location that is valid in every later process, so that it can be recorded.
    fn permanent_location(&self, path: &str) -> String {
        self.location(path)
    }

    /// Opens a checkpoint at a recorded location, which may be outside of this storage. Returns its
    /// storage and its folder.
    fn open_location(
        &self,
        location: &str,
    ) -> Result<(Arc<dyn CheckpointStorage>, String), CheckpointError> {
        Err(CheckpointError::OtherStorage { location: location.to_owned() })
    }

    /// Writes a file whose chunks `make` produces. After success the file survives a power loss;
    /// after a failure there is no file. Names are never reused.
    fn write_stream(&self, path: &str, make: &mut Make<'_>) -> Result<(), CheckpointError>;

    /// Writes a file from chunks in memory, like [`CheckpointStorage::write_stream`].
    fn write(&self, path: &str, chunks: &[&[u8]]) -> Result<(), CheckpointError> {
        self.write_stream(path, &mut |put| chunks.iter().try_for_each(|chunk| put(chunk)))
    }

    /// Writes a file like [`CheckpointStorage::write_stream`], but readers may see it in part. It need only survive a power
    /// loss once metadata is [published](CheckpointStorage::publish) in the same folder.
    fn write_unpublished(&self, path: &str, make: &mut Make<'_>) -> Result<(), CheckpointError> {
        self.write_stream(path, make)
    }

    /// Returns `true` if the storage offers [`CheckpointStorage::append`].
    fn can_append(&self) -> bool {
        false
    }

    /// Continues a file after its first `offset` bytes, which stay as they are even after a failure. After success the new
    /// bytes survive a power loss. Fails if the file is missing or shorter.
    fn append(
        &self,
        path: &str,
        _offset: u64,
        _make: &mut Make<'_>,
    ) -> Result<(), CheckpointError> {
        Err(CheckpointError::BadPath {
            path: self.location(path),
            reason: "its storage can't append to a file",
        })
    }

    /// Stores an open file of this machine without a copy, if it can. Nobody may change the file afterwards. After `true`,
    /// it survives a power loss; after `false` or a failure, the storage has no such file.
    fn link(&self, _path: &str, _file: &File) -> Result<bool, CheckpointError> {
        Ok(false)
    }

    /// Hints that a file will hardly be read, so it need not stay in any cache.
    fn release_cache(&self, _path: &str) {}

    /// Writes a file atomically: readers see all of it or nothing. Fails with
    /// [`CheckpointError::Exists`] if the file exists.
    fn publish(&self, path: &str, bytes: &[u8]) -> Result<(), CheckpointError>;

    /// Makes the checkpoint in `folder` survive a power loss, or with an empty `folder` the storage's own one. The process that
    /// created it may have died just before that.
    fn sync_checkpoint(&self, _folder: &str) -> Result<(), CheckpointError> {
        Ok(())
    }

    /// Finds out after a failed [`CheckpointStorage::publish`] whether the file was written. Returns
    /// `false` if the file doesn't exist and never will. Fails with [`CheckpointError::Exists`] if
    /// the name has other content, and with another error while the outcome is unknown.
    fn resolve_publication(&self, path: &str, bytes: &[u8]) -> Result<bool, CheckpointError> {
        has_content(self, path, bytes)
    }

    /// Reads a whole file. Fails before it reads anything if the file has more than `at_most`
    /// bytes.
    fn read(&self, path: &str, at_most: u64) -> Result<Vec<u8>, CheckpointError>;

    /// Reads a range of a file. Returns fewer bytes if the file ends before.
    fn read_range(&self, path: &str, offset: u64, length: u64) -> Result<Vec<u8>, CheckpointError> {
        // This reads the whole file for each range, so storages for large files must override it.
        let all = self.read(path, u64::MAX)?;
        let from = usize::try_from(offset).unwrap_or(usize::MAX).min(all.len());
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        Ok(all[from..from.saturating_add(length).min(all.len())].to_vec())
    }

    /// Lists all files in a folder and its subfolders, sorted. A missing folder has no files.
    fn list(&self, folder: &str) -> Result<Vec<Stored>, CheckpointError>;

    /// Deletes a file, and its folder if that is empty then. Does nothing if there is no such file.
    fn delete(&self, path: &str) -> Result<(), CheckpointError>;

    /// Deletes files like [`CheckpointStorage::delete`], in any order and with as few requests as possible.
    fn delete_all(&self, paths: &[&str]) -> Result<(), CheckpointError> {
        paths.iter().try_for_each(|path| self.delete(path))
    }

    /// Calls `work` with each number below `count`. A storage whose requests mostly wait makes several calls at a time.
    fn run_requests(&self, count: usize, work: &(dyn Fn(usize) + Sync)) {
        (0..count).for_each(work);
    }

    /// Returns a unique name: 128 random bits.
    fn fresh_name(&self) -> String {
        format!("{:016x}{:016x}", random(), random())
    }
}

/// Returns `true` if a file has this content, and `false` if it doesn't exist. Fails with
/// [`CheckpointError::Exists`] if it has other content.
pub fn has_content<S: CheckpointStorage + ?Sized>(
    storage: &S,
    path: &str,
    bytes: &[u8],
) -> Result<bool, CheckpointError> {
    match storage.read(path, bytes.len() as u64) {
        Ok(found) if found == bytes => Ok(true),
        // `Damaged` means that the file is longer.
        Ok(_) | Err(CheckpointError::Damaged { .. }) => {
            Err(CheckpointError::Exists { path: storage.location(path) })
        }
        Err(CheckpointError::Missing { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns the folder of a periodic checkpoint.
pub fn checkpoint_folder(id: CheckpointId) -> String {
    format!("chk-{id}")
}

/// Returns a new folder for a savepoint without a given one.
pub fn savepoint_folder(storage: &dyn CheckpointStorage, id: CheckpointId) -> String {
    format!("savepoint-{id}-{}", &storage.fresh_name()[..12])
}

/// Returns a new path for a shared file that checkpoint `id` uploads.
pub(super) fn shared_path(storage: &dyn CheckpointStorage, id: CheckpointId) -> String {
    format!("{SHARED}/{id}-{}", storage.fresh_name())
}

/// Returns the checkpoint for which a shared file was uploaded; `None` for other files, and for those of earlier versions.
pub(super) fn uploaded_for(path: &str) -> Option<CheckpointId> {
    let (id, _) = path.strip_prefix(SHARED)?.strip_prefix('/')?.split_once('-')?;
    id.parse().ok().map(CheckpointId)
}

/// Joins a folder and a file name. The empty folder is the root of the storage.
pub fn join(folder: &str, name: &str) -> String {
    if folder.is_empty() {
        return name.to_owned();
    }
    format!("{folder}/{name}")
}

/// Writes a subtask's file of the periodic checkpoint `id`.
pub fn write_image(
    storage: &dyn CheckpointStorage,
    id: CheckpointId,
    image: &TaskStateSnapshot,
) -> Result<SubtaskFile, CheckpointError> {
    write_snapshot_to(storage, &checkpoint_folder(id), image)
}

/// Publishes the metadata of a periodic checkpoint, which makes it complete. All its files must be
/// written.
pub fn publish(
    storage: &dyn CheckpointStorage,
    metadata: &CheckpointMetadata,
) -> Result<(), CheckpointError> {
    publish_to(storage, &checkpoint_folder(metadata.id), metadata)
}

/// Publishes the metadata of a checkpoint or savepoint in `folder`.
pub fn publish_to(
    storage: &dyn CheckpointStorage,
    folder: &str,
    metadata: &CheckpointMetadata,
) -> Result<(), CheckpointError> {
    let path = join(folder, METADATA);
    let bytes = metadata.encode();
    if bytes.len() as u64 > LARGEST_METADATA {
        return Err(CheckpointError::Failed {
            action: "write",
            path: storage.location(&path),
            reason: format!("it has {} bytes and may have {LARGEST_METADATA}", bytes.len()),
            advice: "lower the parallelism or the number of states",
        });
    }

    storage.publish(&path, &bytes)
}

/// Marks the incomplete checkpoint in `folder` as aborted for good. A process that hangs, or a store
/// that is overloaded, may publish its metadata later.
pub fn abort(storage: &dyn CheckpointStorage, folder: &str) -> Result<(), CheckpointError> {
    let reason = "The job resumed from an older checkpoint, so this one never counts.\n";
    match storage.publish(&join(folder, ABORTED), reason.as_bytes()) {
        Err(CheckpointError::Exists { .. }) => Ok(()),
        marked => marked,
    }
}

/// Reads the metadata of the checkpoint in `folder`.
pub fn read_metadata(
    storage: &dyn CheckpointStorage,
    folder: &str,
) -> Result<CheckpointMetadata, CheckpointError> {
    let path = join(folder, METADATA);
    let bytes = storage.read(&path, LARGEST_METADATA)?;
    let metadata = CheckpointMetadata::decode(&storage.location(&path), &bytes)?;

    // Intact metadata may still be that of another checkpoint, for example after a copy by hand.
    match parse_folder(folder) {
        Some((id, _)) if id != metadata.id => {
            let reason = format!("it is that of checkpoint {}", metadata.id);
            Err(CheckpointError::damaged(&storage.location(&path), "the number", reason))
        }
        _ => Ok(metadata),
    }
}

/// A checkpoint folder, as its name and its files describe it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The folder.
    pub folder: String,
    /// The number of the checkpoint.
    pub id: CheckpointId,
    /// Checkpoint or savepoint. A savepoint that stopped the job is listed as
    /// [`BarrierKind::Savepoint`].
    pub kind: BarrierKind,
    /// `true` if the metadata has been published, and the checkpoint was not aborted before.
    pub complete: bool,
    /// The number of files, without the metadata and marks.
    pub files: usize,
    /// The size of these files in bytes.
    pub bytes: u64,
    /// The time at which the newest file was written.
    pub modified: Timestamp,
}

/// Returns the number and the kind in the name of a checkpoint folder, or `None` for another
/// folder.
pub fn parse_folder(folder: &str) -> Option<(CheckpointId, BarrierKind)> {
    let number = |text: &str| {
        let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
        if digits { text.parse().ok().map(CheckpointId) } else { None }
    };

    if let Some(id) = folder.strip_prefix("chk-") {
        return Some((number(id)?, BarrierKind::Checkpoint));
    }
    let (id, _) = folder.strip_prefix("savepoint-")?.split_once('-')?;
    Some((number(id)?, BarrierKind::Savepoint))
}

/// Lists the checkpoints and savepoints in a job's folder, oldest first.
pub fn checkpoints(storage: &dyn CheckpointStorage) -> Result<Vec<Listed>, CheckpointError> {
    let mut found: BTreeMap<String, Listed> = BTreeMap::new();
    let mut aborted = Vec::new();
    for stored in storage.list("")? {
        let Some((folder, name)) = stored.path.split_once('/') else {
            continue;
        };
        let Some((id, kind)) = parse_folder(folder) else {
            continue;
        };

        let listed = found.entry(folder.to_owned()).or_insert_with(|| Listed {
            folder: folder.to_owned(),
            id,
            kind,
            complete: false,
            files: 0,
            bytes: 0,
            modified: stored.modified,
        });
        listed.modified = listed.modified.max(stored.modified);
        match name {
            METADATA => listed.complete = true,
            ABORTED => aborted.push(folder.to_owned()),
            _ => {
                listed.files += 1;
                listed.bytes += stored.length;
            }
        }
    }

    // The mark overrides the metadata, whichever was listed first.
    for folder in aborted {
        if let Some(listed) = found.get_mut(&folder) {
            listed.complete = false;
        }
    }

    let mut all: Vec<Listed> = found.into_values().collect();
    // The map is sorted by name, in which `chk-10` comes before `chk-9`.
    all.sort_by(|a, b| (a.id, &a.folder).cmp(&(b.id, &b.folder)));
    Ok(all)
}
