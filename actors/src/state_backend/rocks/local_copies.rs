//! Keeps hard links to the files that checkpoints have of this process's state, so that a restore need not fetch them.
//!
//! A database holds the files of its newest checkpoints. When it is closed, as after a failure, they stay until the next
//! attempt takes a checkpoint.

use super::error::failed;
use super::resources::SharedResources;
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use tidegate_engine::checkpoint::incremental::stream_shared;
use tidegate_engine::checkpoint::{
    CheckpointError, CheckpointStorage, Checksum, FileRef, SharedFile, UploadedFiles, progress,
};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::hash::random;
use tidegate_engine::sync::Mutex;

/// The bytes of a copy that are verified at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// A hard link to the content of a stored file. It is deleted when this is dropped.
struct LocalCopy {
    link: PathBuf,
    /// `false` if the file was here during a failure, whose cause may have been damage on this disk.
    is_trusted: AtomicBool,
}

impl LocalCopy {
    fn is_intact(&self, file: &FileRef) -> bool {
        let is_intact =
            self.is_trusted.load(Relaxed) || self.checksum().ok() == Some(file.checksum);
        self.is_trusted.store(is_intact, Relaxed);
        is_intact
    }

    fn checksum(&self) -> io::Result<Checksum> {
        let mut file = File::open(&self.link)?;
        let mut hash = Checksum::begin();
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            match file.read(&mut chunk)? {
                0 => return Ok(Checksum::end(&hash)),
                read => hash.update(&chunk[..read]),
            }
            progress::step_done();
        }
    }
}

impl Drop for LocalCopy {
    fn drop(&mut self) {
        drop(fs::remove_file(&self.link));
    }
}

/// Copies by the path of their stored file, which is unique.
type ByPath = HashMap<String, Arc<LocalCopy>>;

/// The copies of one job in this process.
pub(crate) struct LocalCopies {
    known: Mutex<HashMap<String, Weak<LocalCopy>>>,
    /// The copies that closed databases have left.
    left: Mutex<ByPath>,
    resources: Arc<SharedResources>,
}

impl LocalCopies {
    pub(super) fn new(resources: Arc<SharedResources>) -> Self {
        LocalCopies { known: Mutex::default(), left: Mutex::default(), resources }
    }

    /// Deletes the copies that no open database holds.
    pub(super) fn release(&self) {
        // Without the lock, because the deletion of large files takes a while.
        let left = std::mem::take(&mut *self.left.lock());
        drop(left);
        self.known.lock().retain(|_, copy| copy.strong_count() > 0);
    }

    /// Creates `target` with the content of a stored file. It is fetched only if there is no intact copy.
    pub(super) fn fetch(
        &self,
        storage: &dyn CheckpointStorage,
        file: &FileRef,
        target: &Path,
    ) -> Result {
        let copy = self.known.lock().get(&file.path).and_then(Weak::upgrade);
        if copy
            .is_some_and(|copy| copy.is_intact(file) && fs::hard_link(&copy.link, target).is_ok())
        {
            return Ok(());
        }

        let unwritable = |error: io::Error| failed("write what was saved", target, error);
        let mut local = File::create(target).map_err(unwritable)?;
        let mut write_error = None;
        let fetched = stream_shared(storage, &file.path, file, &mut |chunk| {
            progress::fetched(chunk.len());
            local.write_all(chunk).map_err(|error| {
                write_error = Some(error);
                // Any error ends the download.
                CheckpointError::Missing { path: String::new() }
            })
        });
        fetched.map_err(|error| write_error.map_or_else(|| Error::user(error), unwritable))
    }

    /// Adds a link to the `local` file, which has the content of the one that is stored at `path`.
    fn link(&self, path: &str, local: &Path) -> Option<Arc<LocalCopy>> {
        let link = self.resources.folder().ok()?.join(format!("copy-{:016x}", random()));
        // Without a copy, a restore only takes longer.
        fs::hard_link(local, &link).ok()?;

        let copy = Arc::new(LocalCopy { link, is_trusted: AtomicBool::new(true) });
        self.known.lock().insert(path.to_owned(), Arc::downgrade(&copy));
        Some(copy)
    }
}

/// The copies that one database holds.
pub(super) struct HeldCopies {
    /// By the name of the file in the database's checkpoints, and the path of the stored one.
    held: Mutex<HashMap<(String, String), Arc<LocalCopy>>>,
    all: Arc<LocalCopies>,
}

impl HeldCopies {
    pub fn new(all: Arc<LocalCopies>) -> Self {
        HeldCopies { held: Mutex::default(), all }
    }

    /// Keeps the file `name` of a folder, which has the content of the one that is stored at `path`.
    pub fn keep(&self, folder: &Path, name: &str, path: &str) {
        if let Some(copy) = self.all.link(path, &folder.join(name)) {
            self.held.lock().insert((name.to_owned(), path.to_owned()), copy);
        }
    }

    /// Keeps files that were fetched into a folder.
    pub fn keep_all(&self, folder: &Path, files: &[SharedFile]) {
        for file in files {
            self.keep(folder, &file.name, &file.file.path);
        }
    }

    /// Takes the copies of a database that this one replaces.
    pub fn take_over(&self, other: &HeldCopies) {
        self.held.lock().extend(other.held.lock().drain());
    }

    /// Deletes the copies that no later restore needs. Called when a checkpoint begins: all subtasks have loaded their state then.
    pub fn retain(&self, uploaded: &UploadedFiles) {
        self.held.lock().retain(|(name, path), _| {
            uploaded.find(name).is_some_and(|found| found.file.path == *path)
        });
        self.all.release();
    }
}

impl Drop for HeldCopies {
    fn drop(&mut self) {
        let mut left = self.all.left.lock();
        for ((_, path), copy) in self.held.lock().drain() {
            copy.is_trusted.store(false, Relaxed);
            left.insert(path, copy);
        }
    }
}
