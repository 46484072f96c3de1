//! A folder that can lose its power. It then has only the data and the names that were synced, which is all that POSIX promises.
//!
//! Processes load a library that replaces their syncs. For each one, it writes a record under the *id* of the file: its inode and
//! the time of its birth. The record of a file is its content. That of a folder has a line `file|folder ID NAME` for each entry.

use crate::processes::compile_library;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use tempfile::TempDir;

const ROOM: &str = "there is room for files";

/// The library that records syncs.
pub struct SyncRecorder {
    _folder: TempDir,
    library: String,
}

impl SyncRecorder {
    /// Compiles the library.
    ///
    /// # Panics
    ///
    /// Panics if there is no C compiler.
    pub fn compile() -> Self {
        let folder = tempfile::tempdir().expect(ROOM);
        let library = compile_library("fragile_disk", folder.path());
        SyncRecorder { _folder: folder, library }
    }

    /// Begins to watch a folder. Its present content counts as durable.
    ///
    /// # Panics
    ///
    /// Panics if the folder can't be read, or if its file system doesn't tell when a file was created.
    pub fn watch(&self, root: &Path) -> FragileDisk<'_> {
        let root = root.canonicalize().expect("the folder exists");
        let disk =
            FragileDisk { library: &self.library, root, records: tempfile::tempdir().expect(ROOM) };
        disk.write_back(&disk.root, &mut || true);
        disk
    }
}

/// A folder that can lose its power.
pub struct FragileDisk<'a> {
    library: &'a str,
    root: PathBuf,
    records: TempDir,
}

impl FragileDisk<'_> {
    /// Returns the environment of a process whose syncs count. It is killed just before the sync with this number, from 1.
    pub fn variables(&self, fatal_sync: u32) -> [(&str, String); 4] {
        [
            ("LD_PRELOAD", self.library.to_owned()),
            ("FRAGILE_DISK", self.root.display().to_string()),
            ("SYNCED_FOLDER", self.records.path().display().to_string()),
            ("FATAL_SYNC", fatal_sync.to_string()),
        ]
    }

    /// Drops all that was not synced. No process may run. `is_written_back` decides for each file and folder if the kernel has
    /// happened to save it anyway.
    ///
    /// # Panics
    ///
    /// Panics if the folder can't be read or written.
    pub fn lose_power(&self, mut is_written_back: impl FnMut() -> bool) {
        self.write_back(&self.root, &mut is_written_back);
        let root = id_of(&self.root);

        fs::remove_dir_all(&self.root).expect("it is ours");
        self.restore_folder(&root, &self.root);
        // The new files have new ids.
        self.write_back(&self.root, &mut || true);
    }

    /// Records some of the files and folders at and below a path, as a sync would.
    fn write_back(&self, path: &Path, is_chosen: &mut dyn FnMut() -> bool) {
        let record = if path.is_dir() {
            let mut lines = String::new();
            for entry in fs::read_dir(path).expect("it is a folder").flatten() {
                let path = entry.path();
                let kind = if path.is_dir() { "folder" } else { "file" };
                lines += &format!("{kind} {} {}\n", id_of(&path), entry.file_name().display());
                self.write_back(&path, is_chosen);
            }
            lines.into_bytes()
        } else {
            fs::read(path).expect("it is a file")
        };

        if is_chosen() {
            fs::write(self.records.path().join(id_of(path)), record).expect(ROOM);
        }
    }

    fn restore_folder(&self, id: &str, path: &Path) {
        fs::create_dir(path).expect(ROOM);
        for line in String::from_utf8_lossy(&self.synced(id)).lines() {
            match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
                ["folder", id, name] => self.restore_folder(id, &path.join(name)),
                ["file", id, name] => fs::write(path.join(name), self.synced(id)).expect(ROOM),
                _ => panic!("the record of a folder has the line '{line}'"),
            }
        }
    }

    /// Returns the record of a file or folder. One that was never synced is empty.
    fn synced(&self, id: &str) -> Vec<u8> {
        fs::read(self.records.path().join(id)).unwrap_or_default()
    }
}

fn id_of(path: &Path) -> String {
    let metadata = path.metadata().expect("it exists");
    let created = metadata.created().expect("the file system tells when a file was created");
    let born = created.duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("{}-{}-{}", metadata.ino(), born.as_secs(), born.subsec_nanos())
}
