//! Incremental checkpoints: state in files that several checkpoints name, so that each stores only new files.
//!
//! A state in a backing store is a set of files that never change, and a small *manifest* that ties them together. A
//! checkpoint uploads the files that no complete checkpoint holds yet, each under a random name, and refers to the
//! others. Names in the local store mean nothing to another attempt, so they are never used in the storage.
//!
//! A file is reused only if the checkpoint that holds it is known to be complete. If that checkpoint has been deleted
//! meanwhile, a new one that names its files can't be published ([`retention`](super::retention)).

use super::barrier::{BarrierKind, CheckpointId, Notice};
use super::checksum::Checksum;
use super::error::CheckpointError;
use super::metadata::FileRef;
use super::snapshot::{StateData, TaskStateSnapshot};
use super::storage::{CheckpointStorage, SHARED, join};
use crate::error::{Error, Result};
use crate::sync::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::io::{Cursor, Read};
use std::ops::Range;
use std::sync::Arc;

/// The number of bytes that an upload reads at a time.
const UPLOAD_CHUNK_SIZE: u64 = 1 << 20;

/// A stored file that several checkpoints may name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedFile {
    /// The name of the file in the manifest.
    pub name: String,
    /// The checkpoint that the file was uploaded for.
    pub since: CheckpointId,
    /// The file; its path is relative to the job's folder.
    pub file: FileRef,
}

/// A description of a state's files, available without reading them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesIndex {
    /// The format of the files, such as `rocksdb`.
    pub format: String,
    /// The first and the last key group with entries; `None` if there are no entries.
    pub groups: Option<(u32, u32)>,
    /// The estimated number of entries.
    pub entries: u64,
    /// The files.
    pub files: Vec<SharedFile>,
}

impl FilesIndex {
    /// Returns the total size of the files in bytes.
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.file.length).sum()
    }
}

/// A state in files: first those of the running store, then those in a checkpoint storage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncrementalSnapshot {
    /// The description of the files.
    pub index: FilesIndex,
    /// The manifest, in the store's own format.
    pub manifest: Vec<u8>,
    /// The local files that must be uploaded.
    #[serde(skip)]
    pub local: Local,
}

/// A handle of local files; `None` once they are uploaded.
#[derive(Clone, Default)]
pub struct Local(pub Option<Arc<dyn LocalFiles>>);

impl fmt::Debug for Local {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "local" } else { "stored" })
    }
}

impl PartialEq for Local {
    fn eq(&self, other: &Self) -> bool {
        self.0.is_some() == other.0.is_some()
    }
}

impl Eq for Local {}

/// Files of a running store or sink, which don't change while this handle exists.
pub trait LocalFiles: Send + Sync {
    /// Returns the names of the files, or the reason why they could not be made.
    fn names(&self) -> std::result::Result<Vec<String>, String>;

    /// Returns the content of a file.
    fn read(&self, name: &str) -> std::result::Result<Vec<u8>, String>;

    /// Opens a file, so that it can be uploaded without being in memory as a whole.
    fn open(&self, name: &str) -> std::result::Result<Box<dyn Read>, String> {
        Ok(Box::new(Cursor::new(self.read(name)?)))
    }

    /// Returns `true` if the copies in checkpoints are hardly ever read, like those of output that is about to be committed.
    fn are_rarely_restored(&self) -> bool {
        false
    }

    /// Returns the files of the store that are known to be uploaded.
    fn stored(&self) -> &UploadedFiles;
}

/// The files of a running store that a complete checkpoint holds. Clones share their content.
#[derive(Clone, Debug, Default)]
pub struct UploadedFiles(Arc<Mutex<UploadedIndex>>);

type ByName = HashMap<String, SharedFile>;

#[derive(Debug, Default)]
struct UploadedIndex {
    complete: ByName,
    under_way: BTreeMap<CheckpointId, ByName>,
}

fn by_name(files: &[SharedFile]) -> ByName {
    files.iter().map(|file| (file.name.clone(), file.clone())).collect()
}

impl UploadedFiles {
    /// Sets the files that the store begins with. A complete checkpoint of the same job holds them.
    pub fn begin_with(&self, files: &[SharedFile]) {
        self.0.lock().complete = by_name(files);
    }

    /// Forgets all files, so that the next checkpoint uploads its own.
    pub fn clear(&self) {
        *self.0.lock() = UploadedIndex::default();
    }

    /// Returns the uploaded file for a local name, if the newest checkpoint known to be complete holds it.
    pub fn find(&self, name: &str) -> Option<SharedFile> {
        self.0.lock().complete.get(name).cloned()
    }

    /// Adds the files of a pending checkpoint, which are all uploaded.
    pub fn add(&self, id: CheckpointId, files: &[SharedFile]) {
        self.0.lock().under_way.insert(id, by_name(files));
    }

    /// Handles the outcome of a checkpoint: the files of a complete one may be reused.
    pub fn notify_checkpoint(&self, notice: Notice) {
        let mut known = self.0.lock();
        let id = match notice {
            Notice::Completed { id, .. } => {
                if let Some(files) = known.under_way.remove(&id) {
                    // Retention may delete older checkpoints at any time, so their files must not be reused.
                    known.complete = files;
                }
                id
            }
            Notice::Aborted { id } => id,
        };

        // This may drop an older checkpoint that still completes. Then its files are only uploaded again.
        known.under_way.retain(|pending, _| *pending > id);
    }
}

/// Uploads the files of a snapshot that no complete checkpoint holds yet, and makes the snapshot name all files.
/// Returns the uploaded files. If an upload fails, they are deleted again.
pub fn upload_files(
    storage: &dyn CheckpointStorage,
    id: CheckpointId,
    image: &mut TaskStateSnapshot,
) -> Result<Vec<FileRef>, CheckpointError> {
    let mut uploaded = Vec::new();
    // A savepoint shares no files with other checkpoints.
    let is_savepoint = image.barrier.kind != BarrierKind::Checkpoint;

    for state in image.operators.iter_mut().flat_map(|operator| &mut operator.states) {
        let StateData::Files(files) = &mut state.data else {
            continue;
        };
        if let Err(error) = upload_state(storage, id, is_savepoint, files, &mut uploaded) {
            delete_files(storage, &uploaded);
            return Err(error);
        }
    }
    Ok(uploaded)
}

/// Deletes the files of an aborted checkpoint. Garbage collection deletes those that can't be deleted now.
pub fn delete_files<'a>(
    storage: &dyn CheckpointStorage,
    files: impl IntoIterator<Item = &'a FileRef>,
) {
    for file in files {
        drop(storage.delete(&file.path));
    }
}

fn upload_state(
    storage: &dyn CheckpointStorage,
    id: CheckpointId,
    is_savepoint: bool,
    image: &mut IncrementalSnapshot,
    uploaded: &mut Vec<FileRef>,
) -> Result<(), CheckpointError> {
    // The handle is dropped after the upload, so that the store can delete the local files.
    let Some(local) = image.local.0.take() else {
        return Ok(());
    };
    let names = local.names().map_err(|reason| CheckpointError::Failed {
        action: "write the files of",
        path: "spilled state or output".to_owned(),
        reason,
        advice: "make room on the disk of its folder, which --state-dir names for state",
    })?;

    for name in names {
        if !is_savepoint && let Some(known) = local.stored().find(&name) {
            image.index.files.push(known);
            continue;
        }
        let file = upload_file(storage, &*local, &name)?;
        uploaded.push(file.clone());
        image.index.files.push(SharedFile { name, since: id, file });
    }

    // A savepoint belongs to its user, who may delete it. No checkpoint may depend on its files.
    if !is_savepoint {
        local.stored().add(id, &image.index.files);
    }
    Ok(())
}

/// Copies a local file into the storage, chunk by chunk.
fn upload_file(
    storage: &dyn CheckpointStorage,
    local: &dyn LocalFiles,
    name: &str,
) -> Result<FileRef, CheckpointError> {
    let unreadable = |reason| CheckpointError::Failed {
        action: "read the state's file",
        path: name.to_owned(),
        reason,
        advice: "look at the disk of the state's folder",
    };
    let path = join(SHARED, &storage.fresh_name());

    let mut hash = Checksum::begin();
    let mut length = 0;
    let mut chunk = Vec::new();
    storage.write_stream(&path, &mut |put| {
        let mut file = local.open(name).map_err(unreadable)?;
        hash = Checksum::begin();
        length = 0;

        loop {
            chunk.clear();
            let read = file
                .by_ref()
                .take(UPLOAD_CHUNK_SIZE)
                .read_to_end(&mut chunk)
                .map_err(|error| unreadable(error.to_string()))?;
            if read == 0 {
                return Ok(());
            }

            hash.update(&chunk);
            length += chunk.len() as u64;
            put(&chunk)?;
        }
    })?;

    if local.are_rarely_restored() {
        storage.release_cache(&path);
    }
    Ok(FileRef { path, length, checksum: Checksum::end(&hash) })
}

/// The storage that holds the files of restored state.
#[derive(Clone)]
pub struct FilesOrigin {
    /// The storage of the restored checkpoint.
    pub storage: Arc<dyn CheckpointStorage>,
    /// `true` if the job's own checkpoints go to the same storage, so that they may name its files.
    pub is_same_job: bool,
}

impl fmt::Debug for FilesOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.storage.location(""))
    }
}

/// A state in files that a subtask restores.
#[derive(Debug)]
pub struct RestoredFiles<'a> {
    /// The snapshots of former subtasks that have entries for this one.
    pub images: Vec<&'a IncrementalSnapshot>,
    /// The key groups of this subtask.
    pub groups: Range<u32>,
    /// The storage of the files.
    pub origin: Option<&'a FilesOrigin>,
}

impl FilesOrigin {
    /// Reads and verifies a file.
    pub fn read(&self, file: &FileRef) -> Result<Vec<u8>> {
        let storage = &self.storage;
        let bytes = storage.read(&file.path, file.length).map_err(Error::user)?;
        check_shared(&storage.location(&file.path), &bytes, file).map_err(Error::user)?;
        Ok(bytes)
    }
}

impl RestoredFiles<'_> {
    /// Returns `true` if checkpoints of this job may name these files.
    pub fn is_same_job(&self) -> bool {
        self.origin.is_some_and(|origin| origin.is_same_job)
    }

    /// Returns the error for a state that was saved as files and is kept in memory now.
    pub fn in_memory(&self) -> Error {
        let format = self.images.first().map_or("", |image| &image.index.format);
        Error::user(format_args!(
            "this state was saved as files of {format}, and it is kept in memory now; restore it with \
             --state-backend {format}, for which the program needs the feature `{format}` of tidegate, or from a \
             savepoint, which any backend reads"
        ))
    }

    /// Reads and verifies a file.
    pub fn read(&self, file: &FileRef) -> Result<Vec<u8>> {
        match self.origin {
            Some(origin) => origin.read(file),
            None => Err(Error::internal("restored files without their storage")),
        }
    }
}

/// The number of bytes that are verified at a time.
const CHUNK_SIZE: u64 = 8 << 20;

/// Checks the length and the checksum of a file. Only its store knows more about its content.
pub fn check_shared(location: &str, bytes: &[u8], file: &FileRef) -> Result<(), CheckpointError> {
    compare(location, bytes.len() as u64, Checksum::of(bytes), file)
}

/// Checks a file chunk by chunk, so it may be larger than memory.
pub fn verify_shared(
    storage: &dyn CheckpointStorage,
    path: &str,
    file: &FileRef,
) -> Result<(), CheckpointError> {
    let mut hash = Checksum::begin();
    let mut length = 0;
    // A file that has grown is read only until it is longer than it was.
    while length <= file.length {
        let chunk = storage.read_range(path, length, CHUNK_SIZE)?;
        if chunk.is_empty() {
            break;
        }
        hash.update(&chunk);
        length += chunk.len() as u64;
    }

    compare(&storage.location(path), length, Checksum::end(&hash), file)
}

fn compare(
    location: &str,
    length: u64,
    checksum: Checksum,
    file: &FileRef,
) -> Result<(), CheckpointError> {
    if length == file.length && checksum == file.checksum {
        return Ok(());
    }

    let reason = format!(
        "it has {length} bytes with checksum {checksum} and had {} with {} when it was written",
        file.length, file.checksum
    );
    Err(CheckpointError::damaged(location, "the whole file", reason))
}

#[cfg(test)]
mod tests;
