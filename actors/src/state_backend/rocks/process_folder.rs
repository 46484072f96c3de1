//! The folder in which a process keeps its databases, and the deletion of folders that crashed processes have left.
//!
//! A process holds a lock on a file in its folder as long as it runs. Process ids can't replace the lock: a process in
//! another container may use the same `state_dir`, and isn't visible here.

use crate::system::memory_use::is_running;
use rustix::fs::{Access, FlockOperation, FsWord, access, fcntl_lock, statfs};
use rustix::io::Errno;
use rustix::process::getuid;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{Error, ErrorKind, Result};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;
use tidegate_engine::constants;
use tidegate_engine::hash::random;
use tidegate_engine::state::RocksDbSettings;

/// Prefix of a folder's name; a random number follows. Earlier versions delete no folder with such a name.
const PREFIX: &str = "tidegate-state-";
/// Prefix in earlier versions; the process id and a random number follow.
const EARLIER_PREFIX: &str = "tidegate-";
/// The file that a process locks in its folder.
const LOCK: &str = "lock";
/// Its name if the lock has failed. No process deletes a folder that has files, but no lock file.
const NO_LOCK: &str = "no-lock";
/// The file that RocksDB locks in the folder of an open database.
const DATABASE_LOCK: &str = "LOCK";
/// Time in which a process has opened the database for which it created a folder.
const OPENING_TIME: Duration = Duration::from_secs(60);
/// Time between two searches for the folders of processes that have ended.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// Attempts to create a folder that no other process deletes before it is locked.
const ATTEMPTS: u32 = 10;
/// The types of file systems in memory: tmpfs and ramfs.
const IN_MEMORY: [FsWord; 2] = [0x0102_1994, 0x8584_58f6];

/// The folder of this process. It is deleted when dropped.
#[derive(Debug)]
pub(super) struct ProcessFolder {
    path: PathBuf,
    /// Holds the lock until the folder is deleted.
    _lock: Option<File>,
    /// Keeps systemd-tmpfiles from deleting old files, which skips a locked folder.
    _directory: Option<File>,
    /// Ends the thread of [`start_sweeping`].
    _sweeping: Option<Sender<()>>,
}

impl ProcessFolder {
    /// Creates a folder for state in `state_dir`. Deletes the folders there that no process uses any more.
    pub fn create(state_dir: &Path) -> Result<Self> {
        if state_dir != RocksDbSettings::default().state_dir {
            return Self::create_on_disk(state_dir, None);
        }

        let on_disk = for_this_user(Path::new(constants::DEFAULT_STATE_DIR_ON_DISK));
        Self::create_on_disk(&for_this_user(state_dir), Some(&on_disk))
    }

    /// Creates a folder in `state_dir`, or in `on_disk` if `state_dir` is in memory.
    fn create_on_disk(state_dir: &Path, on_disk: Option<&Path>) -> Result<Self> {
        if !is_in_memory(state_dir) {
            return Self::create_in(state_dir);
        }

        if let Some(on_disk) = on_disk.filter(|folder| !is_in_memory(folder))
            && let Ok(folder) = Self::create_in(on_disk)
        {
            // Earlier versions used `state_dir` even if it was in memory, and may have left folders.
            delete_unused(state_dir);
            let state_dir = state_dir.display();
            let on_disk = on_disk.display();
            tracing::info!("state on disk is kept in {on_disk}, because {state_dir} is in memory");
            return Ok(folder);
        }

        let folder = Self::create_in(state_dir)?;
        tracing::warn!(
            "state on disk takes memory, because {} is in memory (tmpfs); name a folder on a disk with --state-dir",
            state_dir.display()
        );
        Ok(folder)
    }

    fn create_in(state_dir: &Path) -> Result<Self> {
        // Other users may share it, so it isn't private, unlike the folders in it.
        fs::create_dir_all(state_dir)?;
        delete_unused(state_dir);

        for _ in 0..ATTEMPTS {
            let path = state_dir.join(format!("{PREFIX}{:016x}", random()));
            // State may be as confidential as the records.
            DirBuilder::new().mode(0o700).create(&path)?;
            if let Some(folder) = Self::lock(path)? {
                return Ok(folder);
            }
        }
        Err(Error::other("other processes delete each new folder in it"))
    }

    /// Locks a new folder. Returns `None` if another process has deleted it before.
    fn lock(path: PathBuf) -> Result<Option<Self>> {
        let file = path.join(LOCK);
        let lock = match File::create_new(&file) {
            Ok(lock) => lock,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        match lock.try_lock() {
            Ok(()) if file.exists() => {}
            Ok(()) | Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Self::without_lock(path, &error),
        }

        let directory = File::open(&path).ok().filter(|directory| directory.try_lock().is_ok());
        let sweeping = start_sweeping(path.clone(), SWEEP_INTERVAL)?;
        Ok(Some(ProcessFolder {
            _directory: directory,
            path,
            _lock: Some(lock),
            _sweeping: Some(sweeping),
        }))
    }

    /// Keeps a folder whose lock has failed. Locks may work for other processes, now or later, so the lock file must go: they
    /// would take it for that of an ended process. Returns `None` if one has done so already.
    fn without_lock(path: PathBuf, error: &Error) -> Result<Option<Self>> {
        match fs::rename(path.join(LOCK), path.join(NO_LOCK)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            renamed => renamed?,
        }

        tracing::warn!(
            "the folder {} can't be locked: {error}; if this process crashes, delete it by hand",
            path.display()
        );
        Ok(Some(ProcessFolder { path, _lock: None, _directory: None, _sweeping: None }))
    }

    /// Returns the folder with the folders of all processes, for a path in one of them.
    pub fn state_dir_of(path: &Path) -> &Path {
        let is_of_process = |folder: &&Path| {
            folder.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX))
        };
        path.ancestors().find(is_of_process).and_then(Path::parent).unwrap_or(path)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for ProcessFolder {
    fn drop(&mut self) {
        delete(&self.path);
    }
}

/// Returns a default folder, or one beside it with this user's id if another user has created it first.
fn for_this_user(default: &Path) -> PathBuf {
    match access(default, Access::WRITE_OK | Access::EXEC_OK) {
        Err(Errno::ACCESS) => format!("{}-{}", default.display(), getuid().as_raw()).into(),
        _ => default.to_owned(),
    }
}

/// Deletes a folder whose lock this process holds.
fn delete(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        // The lock file goes last: without it, no process would delete what is left.
        if entry.file_name() != LOCK {
            drop(fs::remove_dir_all(entry.path()));
        }
    }
    drop(fs::remove_dir_all(folder));
}

/// Returns `true` if files in this folder take memory. The folder need not exist yet.
fn is_in_memory(folder: &Path) -> bool {
    folder
        .ancestors()
        .find(|folder| folder.exists())
        .and_then(|folder| statfs(folder).ok())
        .is_some_and(|file_system| IN_MEMORY.contains(&file_system.f_type))
}

/// Deletes the unlocked folders beside `own` at each `interval`, until the result is dropped. In an upgrade, the old
/// process ends only after the new one has started, and its whole state would stay on the disk until the next start.
///
/// Folders of earlier versions wait for that start, because we can only guess whether they are in use.
fn start_sweeping(own: PathBuf, interval: Duration) -> Result<Sender<()>> {
    let (sweeping, ended) = channel();
    thread::Builder::new().name("state-sweeper".into()).spawn(move || {
        while ended.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
            // Where locks belong to a process, as with NFS, we could take our own a second time.
            let others = folders_in(ProcessFolder::state_dir_of(&own), PREFIX)
                .filter(|folder| *folder != own);
            others.for_each(|folder| delete_unlocked(&folder));
        }
    })?;
    Ok(sweeping)
}

/// Iterates over the folders whose names have this prefix.
fn folders_in(state_dir: &Path, prefix: &str) -> impl Iterator<Item = PathBuf> {
    let all = fs::read_dir(state_dir).into_iter().flatten().flatten();
    all.filter(move |folder| folder.file_name().to_string_lossy().starts_with(prefix))
        .map(|folder| folder.path())
}

/// Deletes the folders of processes that no longer run.
fn delete_unused(state_dir: &Path) {
    folders_in(state_dir, PREFIX).for_each(|folder| delete_unlocked(&folder));

    for folder in folders_in(state_dir, EARLIER_PREFIX) {
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        if let Some((process, _)) = name[EARLIER_PREFIX.len()..].split_once('-')
            && let Ok(process) = process.parse()
            && !is_running(process)
            && !has_databases_in_use(&folder)
        {
            // This may fail because another process deletes the same folder.
            drop(fs::remove_dir_all(&folder));
        }
    }
}

fn delete_unlocked(folder: &Path) {
    match File::options().write(true).open(folder.join(LOCK)) {
        Ok(lock) if lock.try_lock().is_ok() => delete(folder),
        Ok(_) => {}
        // A process may be about to create the file. It then retries with another folder.
        Err(_) => drop(fs::remove_dir(folder)),
    }
}

/// Returns `true` if a process that isn't visible here may use the databases in a folder of an earlier version, which
/// has no lock file.
fn has_databases_in_use(folder: &Path) -> bool {
    let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();
    let mut databases = entries(folder).flat_map(|backend| entries(&backend.path()));
    databases.any(|database| {
        let lock = database.path().join(DATABASE_LOCK);
        match File::options().write(true).open(lock) {
            Ok(lock) => fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive).is_err(),
            Err(error) if error.kind() == ErrorKind::NotFound => database
                .metadata()
                .and_then(|metadata| metadata.modified())
                .is_ok_and(|at| at.elapsed().is_ok_and(|age| age < OPENING_TIME)),
            Err(_) => true,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(folder: &Path) -> usize {
        fs::read_dir(folder).expect("lists").count()
    }

    #[test]
    fn only_folders_without_a_locked_file_are_deleted() {
        let state_dir = tempfile::tempdir().expect("a folder");
        let first = ProcessFolder::create(state_dir.path()).expect("creates");
        fs::create_dir(first.path().join("state-1")).expect("creates");
        let second = ProcessFolder::create(state_dir.path()).expect("creates");
        assert!(first.path().join("state-1").exists(), "it is in use");
        // What a killed process leaves: a lock file without a lock.
        let left = state_dir.path().join(format!("{PREFIX}{:016x}", 1));
        fs::create_dir_all(left.join("state-1/database-0")).expect("creates");
        fs::write(left.join(LOCK), "").expect("writes");
        let half = state_dir.path().join(format!("{PREFIX}{:016x}", 2));
        fs::create_dir(half).expect("creates");
        let other = state_dir.path().join("tidegate-notes");
        fs::create_dir(&other).expect("creates");
        delete_unused(state_dir.path());
        assert_eq!(count(state_dir.path()), 3, "two in use, and one of others");
        drop((first, second));
        assert_eq!(count(state_dir.path()), 1);
    }

    #[test]
    fn the_folder_of_a_process_that_ends_later_is_deleted_too() {
        let state_dir = tempfile::tempdir().expect("a folder");
        let left = state_dir.path().join(format!("{PREFIX}{:016x}", 1));
        fs::create_dir_all(left.join("state-1")).expect("creates");
        let lock = File::create(left.join(LOCK)).expect("creates");
        lock.lock().expect("locks");
        let own = state_dir.path().join(format!("{PREFIX}{:016x}", 2));
        fs::create_dir(&own).expect("creates");
        let _sweeping = start_sweeping(own.clone(), Duration::from_millis(1)).expect("starts");

        drop(lock);

        let began = std::time::Instant::now();
        while left.exists() {
            assert!(began.elapsed() < Duration::from_secs(60), "the folder is still there");
            thread::yield_now();
        }
        assert!(own.exists(), "its own folder stays even without a lock");
    }

    #[test]
    fn a_folder_whose_lock_has_failed_stays_until_it_is_dropped() {
        let state_dir = tempfile::tempdir().expect("a folder");
        let path = state_dir.path().join(format!("{PREFIX}{:016x}", 1));
        fs::create_dir(&path).expect("creates");
        fs::write(path.join(LOCK), "").expect("writes");
        let folder = ProcessFolder::without_lock(path.clone(), &Errno::NOLCK.into());

        delete_unused(state_dir.path());
        assert!(path.exists(), "it is in use");

        drop(folder);
        assert!(!path.exists());
    }

    #[test]
    fn a_folder_of_an_earlier_version_stays_while_a_database_may_be_opened() {
        let state_dir = tempfile::tempdir().expect("a folder");
        let left = state_dir.path().join("tidegate-4294967295-0000000000000000");
        let database = left.join("state-1/database-0");
        fs::create_dir_all(&database).expect("creates");
        delete_unused(state_dir.path());
        assert!(database.exists(), "it was created just now");
        fs::write(database.join(DATABASE_LOCK), "").expect("writes");
        delete_unused(state_dir.path());
        assert!(!left.exists(), "no process has locked its database");
    }

    #[test]
    fn state_goes_to_a_disk_if_the_default_folder_is_in_memory() {
        let memory = tempfile::tempdir_in("/dev/shm").expect("a folder in memory");
        let disk = tempfile::tempdir_in("/var/tmp").expect("a folder on disk");
        assert!(is_in_memory(&memory.path().join("not/yet")));
        assert!(!is_in_memory(disk.path()));
        let state_dir = memory.path().join("flink-state");
        let folder = |on_disk| ProcessFolder::create_on_disk(&state_dir, on_disk).expect("creates");
        assert!(folder(Some(disk.path())).path().starts_with(&disk));
        assert!(folder(None).path().starts_with(&memory), "a chosen folder");
        let unusable = Some(Path::new("/proc/nowhere"));
        assert!(folder(unusable).path().starts_with(&memory), "no other one");
    }

    #[test]
    fn a_default_folder_of_another_user_is_avoided() {
        let as_ordinary_user = || {
            // Root may write anywhere. The call changes only this thread, and fails for other users.
            let _ = rustix::thread::set_thread_uid(rustix::process::Uid::from_raw(65_534));
            let shared = tempfile::tempdir_in("/tmp").unwrap();
            let default = shared.path().join("flink-state");
            assert_eq!(for_this_user(&default), default);

            DirBuilder::new().mode(0o555).create(&default).unwrap();
            let folder = ProcessFolder::create_in(&for_this_user(&default)).unwrap();
            assert!(
                ProcessFolder::state_dir_of(&folder.path().join("a/b"))
                    .ends_with(format!("flink-state-{}", getuid().as_raw()))
            );
        };
        std::thread::spawn(as_ordinary_user).join().unwrap();
    }
}
