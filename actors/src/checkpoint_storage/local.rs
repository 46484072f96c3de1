//! Checkpoints in a local or mounted folder.
//!
//! A file is written under a temporary name, synced and renamed; then its folder is synced. In this order, a power
//! failure never leaves half a file under its final name. A write that fails is undone. A process that dies meanwhile
//! leaves a `.tmp` file, which no reader opens and which is deleted as an orphan.
//!
//! The files of subtasks need less, as nothing names them before the metadata does. Each takes one sync, and the publication
//! syncs their folder for all of them. For the same reason, a linked file gets its final name at once.

#[cfg(target_os = "linux")]
mod links;

use crate::system::overlap::overlap;
use fail::fail_point;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use tidegate_engine::checkpoint::storage::{
    CLAIMS, METADATA, Make, SHARED, Stored, has_content, join, parse_folder,
};
use tidegate_engine::checkpoint::{BarrierKind, CheckpointError, CheckpointStorage};
use tidegate_engine::durable::{self, Access};
use tidegate_engine::location::{split_url, without_file_scheme, without_login};
use tidegate_engine::time::Timestamp;

/// Suffix of the name of a file that is being written.
const TEMPORARY: &str = ".tmp";

/// Size of the write buffer: the key groups of a small state have a few bytes each.
const BUFFER_SIZE: usize = 32 << 10;

/// The action in the errors of an append.
const APPEND: &str = "append to";

/// The advice for a full disk.
const MAKE_ROOM: &str = "make room there, keep fewer checkpoints, or name another folder";

/// A folder of the file system.
#[derive(Clone, Debug)]
pub struct LocalStorage {
    root: PathBuf,
}

impl LocalStorage {
    /// Creates a storage for a folder. The folder is created with the first file.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        LocalStorage { root: without_file_scheme(root) }
    }

    /// Returns the storage that contains a checkpoint's folder, and the path of that folder. Files that checkpoints
    /// share are next to the folder.
    pub fn of_checkpoint(folder: &Path) -> (Self, String) {
        let absolute = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
        let name = absolute.file_name().and_then(|name| name.to_str());
        match (absolute.parent(), name) {
            (Some(parent), Some(name)) => (LocalStorage::new(parent), name.to_owned()),
            _ => (LocalStorage::new(absolute), String::new()),
        }
    }

    /// Returns the folder.
    pub fn root(&self) -> &Path {
        &self.root
    }

    fn full(&self, path: &str) -> Result<PathBuf, CheckpointError> {
        if split_url(&self.root).is_some() {
            return Err(CheckpointError::BadPath {
                path: without_login(&self.root),
                reason: "a LocalStorage needs a path, not a URL",
            });
        }

        let is_inside = path
            .split('/')
            .all(|name| !matches!(name, "" | "." | "..") && !name.contains(['\\', '\0']));
        if !is_inside {
            return Err(CheckpointError::BadPath {
                path: path.to_owned(),
                reason: "it leads out of the storage's folder",
            });
        }

        Ok(self.root.join(path))
    }

    fn failed(&self, action: &'static str, path: &str, error: &io::Error) -> CheckpointError {
        CheckpointError::Failed {
            action,
            path: self.location(path),
            reason: error.to_string(),
            advice: advice(action, error.kind()),
        }
    }

    /// Writes the bytes that `make` produces to a new file, and syncs it.
    fn write_new(
        &self,
        path: &str,
        full: &Path,
        make: &mut Make<'_>,
    ) -> Result<(), CheckpointError> {
        let create = || OpenOptions::new().write(true).create_new(true).open(full);

        let file = match create() {
            // The caller saw the folder, and then `delete` removed it with its last file.
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.create_folder(path, full.parent().unwrap_or(&self.root))?;
                create()
            }
            created => created,
        };
        let file = file.map_err(|error| self.failed("create", path, &error))?;
        self.write_and_sync("write", path, file, make)
    }

    fn write_and_sync(
        &self,
        action: &'static str,
        path: &str,
        file: File,
        make: &mut Make<'_>,
    ) -> Result<(), CheckpointError> {
        let failed = |action| move |error: io::Error| self.failed(action, path, &error);
        let mut file = BufWriter::with_capacity(BUFFER_SIZE, file);
        make(&mut |bytes| write_bytes(&mut file, bytes).map_err(failed(action)))?;
        let file = file.into_inner().map_err(|error| self.failed(action, path, error.error()))?;
        sync_file(&file).map_err(failed("sync"))
    }

    /// Writes a temporary file, which `rename` then gives its final name. The `unsynced` folders are synced before that.
    /// Undoes everything on failure.
    fn store(
        &self,
        path: &str,
        make: &mut Make<'_>,
        unsynced: &[&Path],
        rename: impl FnOnce(&Path, &Path) -> io::Result<()>,
    ) -> Result<(), CheckpointError> {
        let target = self.full(path)?;
        let folder = target.parent().unwrap_or(&self.root).to_owned();
        self.create_folder(path, &folder)?;

        let mut temporary = target.clone().into_os_string();
        temporary.push(format!(".{}{TEMPORARY}", self.fresh_name()));
        let temporary = PathBuf::from(temporary);
        let (synced, written) = overlap(
            unsynced,
            |folder| sync_folder(folder),
            || self.write_new(path, &temporary, make),
        );

        let stored = written.and_then(|()| {
            let synced: io::Result<()> = synced.into_iter().collect();
            synced.map_err(|error| self.failed("sync the folder of", path, &error))?;
            rename(&temporary, &target).map_err(|error| match error.kind() {
                ErrorKind::AlreadyExists => CheckpointError::Exists { path: self.location(path) },
                _ => self.failed("rename", path, &error),
            })
        });
        if let Err(error) = stored {
            undo_write(&temporary);
            return Err(error);
        }

        sync_folder(&folder).map_err(|error| {
            // The name may not survive a power failure, so no reader may rely on it.
            drop(fs::remove_file(&target));
            self.failed("sync the folder of", path, &error)
        })
    }

    /// Returns the folder of a checkpoint's file, and the one above if that is in the storage too.
    fn folders_of_checkpoint<'a>(&self, file: &'a Path) -> Vec<&'a Path> {
        let is_inside = |folder: &&Path| folder.starts_with(&self.root) && *folder != Path::new("");
        file.ancestors().skip(1).take(2).filter(is_inside).collect()
    }

    /// Creates a folder and its parents. Each parent is synced, so that the new folder survives a power failure.
    ///
    /// [`durable::create_folder`] also syncs the name of the parent that exists, which would delay each checkpoint.
    fn create_folder(&self, path: &str, folder: &Path) -> Result<(), CheckpointError> {
        if folder.is_dir() {
            return Ok(());
        }

        let parent = folder.parent().filter(|parent| !parent.as_os_str().is_empty());
        if let Some(parent) = parent {
            self.create_folder(path, parent)?;
        }

        let created = match fs::create_dir(folder) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            _ => sync_folder(parent.unwrap_or(Path::new("."))),
        };
        created.map_err(|error| self.failed("create the folder of", path, &error))
    }

    fn list_into(&self, folder: &str, into: &mut Vec<Stored>) -> Result<(), CheckpointError> {
        let full = if folder.is_empty() { self.root.clone() } else { self.full(folder)? };
        let failed = |error: io::Error| self.failed("list", folder, &error);
        let entries = match fs::read_dir(full) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries.map_err(failed)?,
        };

        for entry in entries {
            let entry = entry.map_err(failed)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let path = match folder {
                "" => name,
                folder => format!("{folder}/{name}"),
            };

            // A user may move these folders to another disk. Other links may lead to files that the job must not delete.
            let follows_link = path == SHARED || path == CLAIMS;
            let metadata = if follows_link { fs::metadata(entry.path()) } else { entry.metadata() };
            let metadata = match metadata {
                // The file was deleted after the folder was read.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                metadata => metadata.map_err(failed)?,
            };
            if metadata.is_dir() {
                self.list_into(&path, into)?;
            } else if metadata.is_file() {
                let since_epoch =
                    metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
                into.push(Stored {
                    path,
                    length: metadata.len(),
                    modified: Timestamp(since_epoch.map_or(0, |time| time.as_millis() as i64)),
                });
            }
        }
        Ok(())
    }
}

impl CheckpointStorage for LocalStorage {
    fn location(&self, path: &str) -> String {
        match path {
            "" => self.root.display().to_string(),
            path => self.root.join(path).display().to_string(),
        }
    }

    fn permanent_location(&self, path: &str) -> String {
        let full = match path {
            "" => self.root.clone(),
            path => self.root.join(path),
        };
        let full = std::path::absolute(&full).unwrap_or(full);

        // The last folders may not exist yet, and their location must not change once they do.
        let real = full.ancestors().find_map(|above| {
            let real = above.canonicalize().ok()?;
            let rest = full.strip_prefix(above).ok()?;
            Some(real.components().chain(rest.components()).collect())
        });
        real.unwrap_or(full).display().to_string()
    }

    fn open_location(
        &self,
        location: &str,
    ) -> Result<(Arc<dyn CheckpointStorage>, String), CheckpointError> {
        super::of_checkpoint(Path::new(location))
    }

    fn write_stream(&self, path: &str, make: &mut Make<'_>) -> Result<(), CheckpointError> {
        self.store(path, make, &[], rename)
    }

    fn write_unpublished(&self, path: &str, make: &mut Make<'_>) -> Result<(), CheckpointError> {
        let full = self.full(path)?;
        let folders = self.folders_of_checkpoint(&full);
        if let [folder, _] = folders[..] {
            // If this fails, `write_new` tries again with all parents, and reports the cause.
            drop(fs::create_dir(folder));
        }

        self.write_new(path, &full, make).inspect_err(|_| undo_write(&full))
    }

    fn can_append(&self) -> bool {
        true
    }

    fn append(&self, path: &str, offset: u64, make: &mut Make<'_>) -> Result<(), CheckpointError> {
        let file = open_at(&self.full(path)?, offset);
        let file = file.map_err(|error| self.failed(APPEND, path, &error))?;
        self.write_and_sync(APPEND, path, file, make)?;
        fail_point!("storage::after_append");
        Ok(())
    }

    #[cfg(target_os = "linux")]
    fn link(&self, path: &str, file: &File) -> Result<bool, CheckpointError> {
        let target = self.full(path)?;
        let folder = target.parent().unwrap_or(&self.root);
        self.create_folder(path, folder)?;
        if let Err(error) = links::link(file, folder, &target) {
            tracing::debug!("could not link {}, so it is copied: {error}", target.display());
            return Ok(false);
        }

        sync_file(file).and_then(|()| sync_folder(folder)).map_err(|error| {
            // A second sync could succeed although data was lost. Once the file has lost its name, it can only be copied.
            drop(fs::remove_file(&target));
            self.failed("sync", path, &error)
        })?;
        Ok(true)
    }

    #[cfg(target_os = "linux")]
    fn release_cache(&self, path: &str) {
        // The next file then gets the same pages, which is cheaper than fresh ones. A failure only loses that gain.
        if let Ok(Ok(file)) = self.full(path).map(File::open) {
            let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
        }
    }

    fn publish(&self, path: &str, bytes: &[u8]) -> Result<(), CheckpointError> {
        let full = self.full(path)?;
        let unsynced =
            if full.ends_with(METADATA) { self.folders_of_checkpoint(&full) } else { Vec::new() };
        self.store(path, &mut |put| put(bytes), &unsynced, rename_once)
    }

    fn sync_checkpoint(&self, folder: &str) -> Result<(), CheckpointError> {
        let path = join(folder, METADATA);
        let full = self.full(&path)?;
        let synced = durable::create_folder(&self.root, Access::Shared)
            .and_then(|()| self.folders_of_checkpoint(&full).into_iter().try_for_each(sync_folder));
        synced.map_err(|error| self.failed("sync the folder of", &path, &error))
    }

    fn resolve_publication(&self, path: &str, bytes: &[u8]) -> Result<bool, CheckpointError> {
        let is_stored = has_content(self, path, bytes)?;
        if is_stored {
            // `publish` may have failed at this sync, and then the name might not survive a power failure.
            let full = self.full(path)?;
            sync_folder(full.parent().unwrap_or(&self.root))
                .map_err(|error| self.failed("sync the folder of", path, &error))?;
        }
        Ok(is_stored)
    }

    fn read(&self, path: &str, at_most: u64) -> Result<Vec<u8>, CheckpointError> {
        let full = self.full(path)?;
        let failed = |error: io::Error| match error.kind() {
            ErrorKind::NotFound => CheckpointError::Missing { path: self.location(path) },
            _ => self.failed("read", path, &error),
        };

        let file = File::open(full).map_err(failed)?;
        let length = file.metadata().map_err(failed)?.len();
        if length > at_most {
            return Err(CheckpointError::Damaged {
                path: self.location(path),
                section: "the whole file".to_owned(),
                reason: format!("it has {length} bytes where at most {at_most} can be right"),
            });
        }

        let mut bytes = Vec::with_capacity(length as usize);
        file.take(at_most).read_to_end(&mut bytes).map_err(failed)?;
        Ok(bytes)
    }

    fn read_range(&self, path: &str, offset: u64, length: u64) -> Result<Vec<u8>, CheckpointError> {
        let full = self.full(path)?;
        let failed = |error: io::Error| match error.kind() {
            ErrorKind::NotFound => CheckpointError::Missing { path: self.location(path) },
            _ => self.failed("read", path, &error),
        };

        let mut file = File::open(full).map_err(failed)?;
        let whole = file.metadata().map_err(failed)?.len();
        file.seek(SeekFrom::Start(offset)).map_err(failed)?;

        let length = length.min(whole.saturating_sub(offset));
        let mut bytes = Vec::with_capacity(length as usize);
        file.take(length).read_to_end(&mut bytes).map_err(failed)?;
        Ok(bytes)
    }

    fn list(&self, folder: &str) -> Result<Vec<Stored>, CheckpointError> {
        let mut all = Vec::new();
        self.list_into(folder, &mut all)?;
        all.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(all)
    }

    fn delete(&self, path: &str) -> Result<(), CheckpointError> {
        let full = self.full(path)?;
        fail_point!("storage::before_delete");
        match fs::remove_file(&full) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(self.failed("delete", path, &error));
            }
            _ => {}
        }

        if full.file_name().is_some_and(|name| name == METADATA) {
            // The files to which it refers are deleted next. Without a sync, a power failure could bring back the
            // metadata alone.
            match full.parent().map_or(Ok(()), sync_folder) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(self.failed("sync the folder of", path, &error));
                }
                _ => {}
            }
        }

        if let Some(folder) = full.parent() {
            // Removes the folder only if it is empty, so a job's folder disappears with its last file.
            drop(fs::remove_dir(folder));
        }
        fail_point!("storage::after_delete");
        Ok(())
    }
}

/// Deletes a file whose write has failed, and the folder of its checkpoint if that is empty: no listing would show it.
fn undo_write(file: &Path) {
    // If this fails too, the file is deleted as an orphan later.
    drop(fs::remove_file(file));

    let folder = durable::folder_of(file);
    let parsed = folder.file_name().and_then(|name| parse_folder(name.to_str()?));
    if matches!(parsed, Some((_, BarrierKind::Checkpoint))) {
        drop(fs::remove_dir(folder));
    }
}

/// Returns `true` if an operation has failed because its disk is full.
pub(crate) fn is_disk_full(error: &CheckpointError) -> bool {
    matches!(error, CheckpointError::Failed { advice, .. } if *advice == MAKE_ROOM)
}

/// Returns the advice for an error.
fn advice(action: &str, kind: ErrorKind) -> &'static str {
    match kind {
        // This process has created the file, so it doesn't lack the right. Mounts of buckets answer in these ways.
        ErrorKind::PermissionDenied | ErrorKind::Unsupported | ErrorKind::InvalidInput
            if action == APPEND =>
        {
            "if its file system can't append, set state.changelog.enabled to false"
        }
        ErrorKind::NotFound if action == APPEND => "let no other program delete files there",
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => MAKE_ROOM,
        ErrorKind::FileTooLarge => "raise the limit on the size of files, or the parallelism",
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            "let the job's user write there, or name another folder"
        }
        ErrorKind::NotADirectory => "a file is in the way: remove it, or name another folder",
        _ => "check the disk that it is on",
    }
}

/// A failpoint whose `return(text)` becomes an error. Points after a rename use `fail_point!`: a file under its final
/// name must not be reported as failed.
macro_rules! may_fail {
    ($name:literal) => {
        fail_point!($name, |text| Err(injected(text)))
    };
}

#[cfg_attr(not(feature = "failpoints"), expect(dead_code))]
fn injected(text: Option<String>) -> io::Error {
    match text.as_deref() {
        Some("full") => io::Error::from(ErrorKind::StorageFull),
        text => io::Error::other(text.unwrap_or("a failpoint").to_owned()),
    }
}

/// Opens a file to write after its first `offset` bytes.
fn open_at(path: &Path, offset: u64) -> io::Result<File> {
    may_fail!("storage::before_append");
    let mut file = OpenOptions::new().write(true).open(path)?;

    let length = file.metadata()?.len();
    if length < offset {
        return Err(io::Error::other(format!("it has {length} bytes and had {offset}")));
    }
    file.seek(SeekFrom::Start(offset))?;
    Ok(file)
}

fn write_bytes(file: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    may_fail!("storage::before_write");
    file.write_all(bytes)?;
    may_fail!("storage::after_write");
    Ok(())
}

fn sync_file(file: &File) -> io::Result<()> {
    may_fail!("storage::before_sync");
    file.sync_all()?;
    may_fail!("storage::after_sync");
    Ok(())
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    may_fail!("storage::before_folder_sync");
    durable::sync_folder(folder)?;
    may_fail!("storage::after_folder_sync");
    Ok(())
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    may_fail!("storage::before_rename");
    fs::rename(from, to)?;
    fail_point!("storage::after_rename");
    Ok(())
}

/// Renames a file unless the new name is taken.
fn rename_once(from: &Path, to: &Path) -> io::Result<()> {
    may_fail!("storage::before_publish");
    durable::name_once(from, to)?;
    fail_point!("storage::between_publish");
    // If the old name stays, it is deleted as an orphan later.
    drop(fs::remove_file(from));
    fail_point!("storage::after_publish");
    Ok(())
}

#[cfg(test)]
mod tests;
