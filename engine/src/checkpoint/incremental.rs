//! Incremental checkpoints: state in files that several checkpoints name, so that each stores only new files.
//!
//! A state in a backing store is a set of files that never change, and a small *manifest* that ties them together. A
//! checkpoint uploads the files that the storage doesn't have yet, each under a random name, and refers to the others.
//! Names in the local store mean nothing to another attempt, so they are never used in the storage.

pub use super::uploads::{EarlyUpload, LocalFiles, SharedFile, UploadedFiles, delete_files};

use super::barrier::{BarrierKind, CheckpointId};
use super::checksum::Checksum;
use super::error::CheckpointError;
use super::log::{self, LogSnapshot};
use super::metadata::FileRef;
use super::progress;
use super::snapshot::{StateData, TaskStateSnapshot};
use super::storage::{CheckpointStorage, Put};
use super::uploads::Uploader;
use crate::error::{Error, Result};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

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

    /// Returns `true` if the state was in memory, and has no other files than those of its log.
    pub fn is_only_log(&self) -> bool {
        self.format == log::FORMAT
    }

    /// Returns `true` if some of the files are a log of changes.
    pub fn has_log(&self) -> bool {
        self.log_files().next().is_some()
    }

    /// Iterates over the files of the state's log, oldest first.
    pub(super) fn log_files(&self) -> impl Iterator<Item = &FileRef> {
        self.files.iter().map(|shared| &shared.file).filter(|file| file.is_log())
    }

    /// Returns `true` if the files may hold entries of these key groups.
    pub(super) fn has_any(&self, groups: &Range<u32>) -> bool {
        self.groups.is_some_and(|(first, last)| {
            first.max(groups.start) < groups.end && last >= groups.start
        })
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
    /// The state's log, until the index names its files.
    #[serde(skip)]
    pub log: LogSnapshot,
    /// The upload of a newer export, for later checkpoints.
    #[serde(skip)]
    pub early_upload: EarlyUpload,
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

/// Tells the stores of a snapshot that the storage has lost these files, so that [`upload_files`] uploads them again.
pub fn forget_uploads(image: &TaskStateSnapshot, lost: &[String]) {
    if lost.is_empty() {
        return;
    }

    let lost = lost.iter().map(String::as_str).collect();
    for state in image.operators.iter().flat_map(|operator| &operator.states) {
        if let StateData::Files(files) = &state.data
            && let Some(local) = &files.local.0
        {
            local.stored().forget(&lost);
        }
    }
}

/// Uploads the files of a snapshot that the storage doesn't have yet, and makes the snapshot name all files. Returns the
/// uploaded ones.
pub fn upload_files(
    storage: &dyn CheckpointStorage,
    id: CheckpointId,
    image: &mut TaskStateSnapshot,
) -> Result<Vec<FileRef>, CheckpointError> {
    let mut uploaded = Vec::new();
    for state in image.operators.iter_mut().flat_map(|operator| &mut operator.states) {
        let StateData::Files(files) = &mut state.data else {
            continue;
        };
        // The handle is dropped after the upload, so that the store can delete the local files.
        let Some(local) = files.local.0.take() else {
            continue;
        };

        let uploader = Uploader::new(storage, &*local, id);
        let upload = match image.barrier.kind {
            BarrierKind::Checkpoint => uploader.for_checkpoint()?,
            BarrierKind::Savepoint | BarrierKind::Stop => {
                uploader.for_savepoint().inspect_err(|_| delete_files(storage, &uploaded))?
            }
        };
        files.index.files.extend(upload.files);
        uploaded.extend(upload.fresh);
    }
    Ok(uploaded)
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
    /// The key groups in them that may hold keys of this subtask.
    pub groups: Range<u32>,
    /// The number of key groups with which the files were saved.
    pub key_groups: u32,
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

    /// Returns the storage of the files.
    pub fn storage(&self) -> Result<&dyn CheckpointStorage> {
        let origin =
            self.origin.ok_or_else(|| Error::internal("restored files without their storage"))?;
        Ok(&*origin.storage)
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
    stream_shared(storage, path, file, &mut |_| Ok(()))
}

/// Hands a file to `put` chunk by chunk. Fails afterwards if it was damaged.
pub fn stream_shared(
    storage: &dyn CheckpointStorage,
    path: &str,
    file: &FileRef,
    put: &mut Put<'_>,
) -> Result<(), CheckpointError> {
    let mut hash = Checksum::begin();
    let mut length = 0;
    // Only a log may grow. Any other file is read until it is longer than it was.
    let end = if file.is_log() { file.length } else { u64::MAX };
    while length <= file.length && length < end {
        let chunk = storage.read_range(path, length, CHUNK_SIZE.min(end - length))?;
        hash.update(&chunk);
        length += chunk.len() as u64;
        put(&chunk)?;
        progress::step_done();

        if (chunk.len() as u64) < CHUNK_SIZE {
            break;
        }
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
