//! Exports a state as files: a background job ingests the state log, and makes hard links to the database's files.

use super::database::Database;
use super::database::backend::Backend;
use super::integrity::Integrity;
use super::jobs::Jobs;
use super::layout::{LAYOUT_FAMILY, group_of};
use super::local_copies::HeldCopies;
use super::log::Backlog;
use super::manifest::TableChecksums;
use super::shards::Shards;
use crate::system::failpoints::failpoint;
use rocksdb::checkpoint::Checkpoint;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::sync::{Arc, Weak};
use tidegate_engine::checkpoint::backing_store::Export;
use tidegate_engine::checkpoint::incremental::{Local, LocalFiles};
use tidegate_engine::checkpoint::{Checksum, FilesIndex, IncrementalSnapshot, UploadedFiles};
use tidegate_engine::error::Result;

/// Formats of the files: of an undivided state, and of a state with shards.
pub(super) const FORMATS: [&str; 2] = ["rocksdb", "rocksdb-parts"];
/// Bytes that an export needs besides entries, for the manifest and the index.
const OVERHEAD: u64 = 1 << 20;
/// Suffix of the files with entries.
pub(super) const TABLE_FILE: &str = ".sst";
/// Prefix of the manifest's name. The manifest lists the files with entries and their levels.
pub(super) const MANIFEST: &str = "MANIFEST-";

/// A running export of one state.
pub(super) struct ThreadExport {
    result: Receiver<Result<IncrementalSnapshot, String>>,
    database: Arc<Database>,
    allows_writes: bool,
}

impl ThreadExport {
    /// Starts the export, with the `backlog` of a state that has a log. Until it is ready, writes to RocksDB may become part
    /// of it. No entries may move to shards meanwhile: column families are flushed one by one, so the files could miss them.
    pub fn begin(
        shards: &Arc<Shards>,
        backlog: Option<Result<Backlog>>,
        jobs: &mut Jobs,
    ) -> Result<Self> {
        shards.database.integrity.check()?;

        let (send, result) = sync_channel(1);
        let allows_writes = backlog.is_some();
        let exported = shards.clone();
        let database = shards.database.clone();

        let work = move || {
            let backlog = backlog.transpose().map_err(|error| error.to_string());
            // Fails if the export was dropped meanwhile, which is fine.
            let _ = send.send(backlog.and_then(|backlog| export(&exported, backlog)));
            // A failed export only fails its checkpoint.
            Ok(())
        };
        // Compaction comes after the result is sent, so that the checkpoint doesn't wait for it.
        let compact = move || database.compactor.after_checkpoint(&database);

        jobs.start(shards.database.path(), work, compact)?;
        Ok(ThreadExport { result, database: shards.database.clone(), allows_writes })
    }

    /// Returns a snapshot without files. Uploading it fails with `reason`, so the checkpoint is declined and the job
    /// keeps running.
    fn failed_snapshot(&self, reason: String) -> IncrementalSnapshot {
        let path = self.database.path().display();
        let missing = Missing {
            reason: format!("{path}: {reason}"),
            stored: self.database.uploaded_files.clone(),
        };
        IncrementalSnapshot {
            local: Local(Some(Arc::new(missing))),
            ..IncrementalSnapshot::default()
        }
    }
}

impl Export for ThreadExport {
    fn poll(&mut self, wait: bool) -> Result<Option<IncrementalSnapshot>> {
        let received = if wait {
            self.result.recv().map_err(|_| TryRecvError::Disconnected)
        } else {
            self.result.try_recv()
        };

        match received {
            Ok(Ok(image)) => Ok(Some(image)),
            Ok(Err(reason)) => Ok(Some(self.failed_snapshot(reason))),
            Err(TryRecvError::Empty) => Ok(None),
            // The store reports the error of that job in its next turn.
            Err(TryRecvError::Disconnected) => {
                let reason = "a thread that writes state has failed".to_owned();
                Ok(Some(self.failed_snapshot(reason)))
            }
        }
    }

    fn allows_writes(&self) -> bool {
        self.allows_writes
    }
}

/// Hard links to the files of a database at one moment. Deletes them when dropped.
struct Links {
    folder: PathBuf,
    names: Vec<String>,
    checksums: TableChecksums,
    integrity: Arc<Integrity>,
    stored: UploadedFiles,
    copies: Weak<HeldCopies>,
    /// Keeps the parent folder.
    _backend: Arc<Backend>,
}

/// An export that failed.
struct Missing {
    reason: String,
    stored: UploadedFiles,
}

impl LocalFiles for Missing {
    fn names(&self) -> Result<Vec<String>, String> {
        Err(self.reason.clone())
    }

    fn read(&self, _: &str) -> Result<Vec<u8>, String> {
        Err(self.reason.clone())
    }

    fn stored(&self) -> &UploadedFiles {
        &self.stored
    }
}

impl LocalFiles for Links {
    fn names(&self) -> Result<Vec<String>, String> {
        Ok(self.names.clone())
    }

    fn read(&self, name: &str) -> Result<Vec<u8>, String> {
        let path = self.folder.join(name);
        fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))
    }

    fn open(&self, name: &str) -> Result<Box<dyn Read>, String> {
        let path = self.folder.join(name);
        let file = fs::File::open(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Box::new(file))
    }

    fn verify(&self, name: &str, read: Checksum) -> Result<(), String> {
        self.integrity.verify(&self.folder.join(name), read, &self.checksums)
    }

    fn has_uploaded(&self, name: &str, path: &str) {
        if let Some(copies) = self.copies.upgrade() {
            copies.keep(&self.folder, name, path);
        }
    }

    fn stored(&self) -> &UploadedFiles {
        &self.stored
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.folder));
    }
}

/// Returns an error if the disk has no room for the write buffers and for a file with `backlog` bytes of the state log.
/// RocksDB would also fail to flush the buffers, and then reject all further writes.
fn check_room(database: &Database, backlog: u64) -> Result<(), String> {
    let free = database.free_disk_bytes().map_err(|error| error.to_string())?;
    let needed = database.property("rocksdb.cur-size-all-mem-tables") + backlog + OVERHEAD;
    if free < needed {
        return Err(format!(
            "No space left on device: {free} bytes are free and {needed} are needed"
        ));
    }
    Ok(())
}

fn export(shards: &Shards, backlog: Option<Backlog>) -> Result<IncrementalSnapshot, String> {
    let database = &*shards.database;
    database.copies.retain(&database.uploaded_files);
    check_room(database, backlog.as_ref().map_or(0, Backlog::bytes))?;
    if let Some(backlog) = backlog {
        backlog.ingest(shards).map_err(|error| error.to_string())?;
    }

    // Created before its folder, so that a failed export deletes the links that it has created.
    let mut links = Links {
        folder: database.backend.fresh_folder("links").map_err(|error| error.to_string())?,
        names: Vec::new(),
        checksums: TableChecksums::new(),
        integrity: database.integrity.clone(),
        stored: database.uploaded_files.clone(),
        copies: Arc::downgrade(&database.copies),
        _backend: database.backend.clone(),
    };

    // `create_checkpoint` flushes the write buffers first, as there is no write-ahead log.
    failpoint!("state_backend::before_flush");
    // Bytes that are compacted from now on count for the next checkpoint.
    let compacted = database.compactor.written();
    let checkpoint = Checkpoint::new(&database.db).map_err(|error| error.to_string())?;
    checkpoint.create_checkpoint(&links.folder).map_err(|error| error.to_string())?;
    database.compactor.has_files(compacted);
    failpoint!("state_backend::after_links");

    let (name, content) = read_folder(&links.folder, &mut links.names)
        .map_err(|error| format!("{}: {error}", links.folder.display()))?;
    links.checksums = database.integrity.read_manifest(&database.path().join(&name), &content)?;
    let manifest = [name.as_bytes(), b"\n", &content].concat();

    let index = FilesIndex {
        format: FORMATS[usize::from(shards.layout().is_divided())].to_owned(),
        groups: occupied(shards)?,
        entries: shards.estimate(),
        files: Vec::new(),
    };
    Ok(IncrementalSnapshot {
        index,
        manifest,
        local: Local(Some(Arc::new(links))),
        ..Default::default()
    })
}

/// Adds the table files of a folder to `names`. Returns the name and the content of the manifest.
fn read_folder(folder: &Path, names: &mut Vec<String>) -> std::io::Result<(String, Vec<u8>)> {
    let mut manifest = Default::default();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.ends_with(TABLE_FILE) {
            names.push(name);
        } else if name.starts_with(MANIFEST) {
            manifest = (name, fs::read(entry.path())?);
        }
    }

    names.sort_unstable();
    Ok(manifest)
}

/// Returns the first and the last key group in the files. They may include deleted keys, as a search for the first key
/// that is not deleted may take seconds. They may lack keys that were deleted during the export, as its log covers those.
fn occupied(shards: &Shards) -> Result<Option<(u32, u32)>, String> {
    let files = shards.database.db.live_files()?;
    // Files still have the keys of other subtasks that a restore has deleted.
    let (lowest, highest) = shards.groups();

    let occupied = files
        .iter()
        .filter(|file| file.column_family_name != LAYOUT_FAMILY)
        .map(|file| {
            let first = file.start_key.as_deref().map_or(lowest, group_of);
            let last = file.end_key.as_deref().map_or(highest, group_of);
            (first.max(lowest), last.min(highest))
        })
        .filter(|(first, last)| first <= last)
        .reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
    Ok(occupied)
}
