//! Uploads the local files of one store, and remembers which of them the storage has.
//!
//! A file outlives the checkpoint that it was uploaded for, even if that is aborted: the next one may name it. Once a later
//! checkpoint is complete without it, [`retention`](super::retention) deletes it, and a checkpoint that still names it can't
//! be published.

mod early;

pub use early::EarlyUpload;
pub(crate) use early::PlannedUpload;

use super::barrier::{CheckpointId, Notice};
use super::checksum::Checksum;
use super::error::CheckpointError;
use super::metadata::FileRef;
use super::progress;
use super::storage::{CheckpointStorage, Put, shared_path};
use super::transfers::transfer_all;
use crate::sync::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::io::{Cursor, Read};
use std::sync::Arc;

/// The number of bytes that an upload reads at a time.
const CHUNK_BYTES: u64 = 1 << 20;
/// The files of one store that are uploaded at a time. A small file mostly waits for its answer.
const FILES_AT_ONCE: usize = 4;
/// The size from which files take turns. A storage sends several parts of a large file at a time, and holds them in memory.
const LARGE_FILE_BYTES: u64 = 4 << 20;

/// A stored file that several checkpoints may name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedFile {
    /// The name of the file in the manifest.
    pub name: String,
    /// The checkpoint that the file was uploaded for. After an [`EarlyUpload`], earlier ones may name it too.
    pub since: CheckpointId,
    /// The file; its path is relative to the job's folder.
    pub file: FileRef,
}

/// An open file that a storage on the same disk may [link](CheckpointStorage::link) instead of copying it.
#[derive(Debug)]
pub struct LinkableFile<'a> {
    /// The file, which never changes again.
    pub file: &'a File,
    /// The number of its bytes.
    pub length: u64,
    /// The checksum of its bytes.
    pub checksum: Checksum,
}

/// Files of a running store or sink, which don't change while this handle exists.
pub trait LocalFiles: Send + Sync {
    /// Returns the names of the files, or the reason why they could not be made.
    fn names(&self) -> Result<Vec<String>, String>;

    /// Returns the content of a file.
    fn read(&self, name: &str) -> Result<Vec<u8>, String>;

    /// Opens a file, so that it can be uploaded without being in memory as a whole.
    fn open(&self, name: &str) -> Result<Box<dyn Read>, String> {
        Ok(Box::new(Cursor::new(self.read(name)?)))
    }

    /// Fails if a file has changed since it was written. `read` is the checksum of what an upload has read.
    fn verify(&self, _name: &str, _read: Checksum) -> Result<(), String> {
        Ok(())
    }

    /// Returns a file as it is on the disk, if it has exactly this content and its checksum is known.
    fn linkable(&self, _name: &str) -> Option<LinkableFile<'_>> {
        None
    }

    /// Returns `true` if the copies in checkpoints are hardly ever read, like those of output that is about to be committed.
    fn are_rarely_restored(&self) -> bool {
        false
    }

    /// Is told that a checkpoint has stored a copy of a file at `path`. A store may keep the file, so that a restore need not
    /// fetch it.
    fn has_uploaded(&self, _name: &str, _path: &str) {}

    /// Returns the files of the store that are known to be uploaded.
    fn stored(&self) -> &UploadedFiles;
}

/// The files of a running store that the checkpoint storage has. Clones share their content.
#[derive(Clone, Debug, Default)]
pub struct UploadedFiles(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    index: Mutex<UploadedIndex>,
    /// Held during the uploads of a checkpoint, so that the next one doesn't send the same files beside it.
    uploader: Mutex<()>,
}

type ByName = HashMap<String, SharedFile>;

#[derive(Debug, Default)]
struct UploadedIndex {
    /// The files of the newest complete checkpoint.
    complete: ByName,
    /// The files that were uploaded for later checkpoints, which may be pending or aborted.
    spare: ByName,
    /// All files of each pending checkpoint.
    under_way: BTreeMap<CheckpointId, ByName>,
    /// The newest checkpoint that was aborted.
    aborted: CheckpointId,
    /// The newest checkpoint that is complete.
    completed: CheckpointId,
}

fn by_name(files: &[SharedFile]) -> ByName {
    files.iter().map(|file| (file.name.clone(), file.clone())).collect()
}

impl UploadedFiles {
    /// Sets the files that the store begins with. A complete checkpoint of the same job holds them.
    pub fn begin_with(&self, files: &[SharedFile]) {
        self.0.index.lock().complete = by_name(files);
    }

    /// Forgets all files, so that the next checkpoint uploads its own.
    pub fn clear(&self) {
        *self.0.index.lock() = UploadedIndex::default();
    }

    /// Forgets the files at these paths of the storage, so that the next checkpoint uploads them again.
    pub(super) fn forget(&self, paths: &BTreeSet<&str>) {
        let index = &mut *self.0.index.lock();
        let all = [&mut index.complete, &mut index.spare].into_iter();
        for files in all.chain(index.under_way.values_mut()) {
            files.retain(|_, shared| !paths.contains(shared.file.path.as_str()));
        }
    }

    /// Returns the uploaded file for a local name, if the newest complete checkpoint holds it or a later one has uploaded it.
    pub fn find(&self, name: &str) -> Option<SharedFile> {
        let index = self.0.index.lock();
        index.complete.get(name).or_else(|| index.spare.get(name)).cloned()
    }

    /// Adds the files of a pending checkpoint, which are all uploaded.
    pub fn add(&self, id: CheckpointId, files: &[SharedFile]) {
        let files = by_name(files);
        let mut index = self.0.index.lock();
        // The store has given up the others.
        index.spare.retain(|name, spare| spare.since > id || files.contains_key(name));
        index.under_way.insert(id, files);
    }

    /// Handles the outcome of a checkpoint.
    pub fn notify_checkpoint(&self, notice: Notice) {
        let index = &mut *self.0.index.lock();
        let id = match notice {
            Notice::Completed { id, .. } => {
                // Retention may delete all earlier files that this checkpoint doesn't name.
                if let Some(files) = index.under_way.remove(&id) {
                    index.complete = files;
                }
                // A file of an early upload is no longer spare once a checkpoint holds it: it is deleted with the last one.
                let held = &index.complete;
                index
                    .spare
                    .retain(|name, spare| spare.since > id && held.get(name) != Some(&*spare));
                index.completed = index.completed.max(id);
                id
            }
            Notice::Aborted { id } => {
                index.aborted = index.aborted.max(id);
                id
            }
        };

        // This may drop an older checkpoint that still completes. Then its files are only uploaded again.
        index.under_way.retain(|pending, _| *pending > id);
    }
}

/// The files of a snapshot in the storage.
pub(super) struct Upload {
    pub files: Vec<SharedFile>,
    /// The files that the storage didn't have before.
    pub fresh: Vec<FileRef>,
}

/// Uploads the files of one store for checkpoint or savepoint `id`.
pub(super) struct Uploader<'a> {
    storage: &'a dyn CheckpointStorage,
    local: &'a dyn LocalFiles,
    id: CheckpointId,
    /// Held during the upload of a large file.
    large: Mutex<()>,
    fresh: Mutex<Vec<FileRef>>,
}

impl<'a> Uploader<'a> {
    pub fn new(
        storage: &'a dyn CheckpointStorage,
        local: &'a dyn LocalFiles,
        id: CheckpointId,
    ) -> Self {
        Uploader { storage, local, id, large: Mutex::default(), fresh: Mutex::default() }
    }

    /// Uploads the files that the storage lacks. After an error, those that have arrived stay for the next checkpoint.
    pub fn for_checkpoint(self) -> Result<Upload, CheckpointError> {
        let stored = self.local.stored();
        let _uploading = stored.0.uploader.lock();

        let files = transfer_all(self.storage, &self.names()?, FILES_AT_ONCE, |name| {
            if let Some(known) = stored.find(name) {
                return Ok(known);
            }
            // The next checkpoint knows better which files are still needed.
            if self.id <= stored.0.index.lock().aborted {
                return Err(self.aborted());
            }

            let file = match self.link(name)? {
                Some(linked) => linked,
                None => self.upload(name)?,
            };
            self.local.has_uploaded(name, &file.file.path);
            stored.0.index.lock().spare.insert(name.clone(), file.clone());
            Ok(file)
        })?;

        stored.add(self.id, &files);
        Ok(Upload { files, fresh: self.fresh.into_inner() })
    }

    /// Uploads all files: a savepoint belongs to its user, who may delete it. After an error, they are deleted again.
    pub fn for_savepoint(self) -> Result<Upload, CheckpointError> {
        let files =
            transfer_all(self.storage, &self.names()?, FILES_AT_ONCE, |name| self.upload(name));
        let fresh = self.fresh.into_inner();
        if files.is_err() {
            delete_files(self.storage, &fresh);
        }
        Ok(Upload { files: files?, fresh })
    }

    fn names(&self) -> Result<Vec<String>, CheckpointError> {
        self.local.names().map_err(|reason| CheckpointError::Failed {
            action: "write the files of",
            path: "spilled state or output".to_owned(),
            reason,
            advice: "make room on the disk of its folder, which --state-dir names for state",
        })
    }

    fn aborted(&self) -> CheckpointError {
        CheckpointError::Failed {
            action: "upload all files of",
            path: format!("checkpoint {}", self.id),
            reason: "it was aborted".to_owned(),
            advice: "the next checkpoint continues the upload",
        }
    }

    /// Adds a local file to the storage without a copy. Returns `None` if either of them can't do that.
    fn link(&self, name: &str) -> Result<Option<SharedFile>, CheckpointError> {
        let Some(LinkableFile { file, length, checksum }) = self.local.linkable(name) else {
            return Ok(None);
        };
        let path = shared_path(self.storage, self.id);
        if !self.storage.link(&path, file)? {
            return Ok(None);
        }

        let file = FileRef { path, length, checksum };
        self.fresh.lock().push(file.clone());
        progress::step_done();
        Ok(Some(SharedFile { name: name.to_owned(), since: self.id, file }))
    }

    /// Copies a local file into the storage.
    fn upload(&self, name: &str) -> Result<SharedFile, CheckpointError> {
        let path = shared_path(self.storage, self.id);

        let mut copied = None;
        let mut turn = None;
        self.storage.write_stream(&path, &mut |put| {
            let mut length = 0;
            copied = Some(self.copy(name, &path, &mut |chunk| {
                length += chunk.len() as u64;
                if length > LARGE_FILE_BYTES {
                    turn.get_or_insert_with(|| self.large.lock());
                }
                put(chunk)
            })?);
            Ok(())
        })?;
        let shared = copied.expect("a storage asks for the content of a file that it has written");

        if self.local.are_rarely_restored() {
            self.storage.release_cache(&path);
        }
        self.fresh.lock().push(shared.file.clone());
        Ok(shared)
    }

    /// Hands a local file to `put`, chunk by chunk. Returns its description as the file at `path`.
    fn copy(
        &self,
        name: &str,
        path: &str,
        put: &mut Put<'_>,
    ) -> Result<SharedFile, CheckpointError> {
        let unreadable = |reason| CheckpointError::Failed {
            action: "read the state's file",
            path: name.to_owned(),
            reason,
            advice: "look at the disk of the state's folder",
        };
        let mut local = self.local.open(name).map_err(unreadable)?;

        let mut hash = Checksum::begin();
        let mut length = 0;
        let mut chunk = Vec::new();
        loop {
            chunk.clear();
            let read = local.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk);
            if read.map_err(|error| unreadable(error.to_string()))? == 0 {
                break;
            }

            hash.update(&chunk);
            length += chunk.len() as u64;
            put(&chunk)?;
            progress::step_done();
        }

        // With a fresh checksum, a damaged file would pass for intact until a restore needs it.
        let checksum = Checksum::end(&hash);
        self.local.verify(name, checksum).map_err(unreadable)?;

        let file = FileRef { path: path.to_owned(), length, checksum };
        Ok(SharedFile { name: name.to_owned(), since: self.id, file })
    }
}

/// Deletes the files of a savepoint that has failed, as far as the storage lets it.
pub fn delete_files<'a>(
    storage: &dyn CheckpointStorage,
    files: impl IntoIterator<Item = &'a FileRef>,
) {
    let paths: Vec<&str> = files.into_iter().map(|file| file.path.as_str()).collect();
    drop(storage.delete_all(&paths));
}
