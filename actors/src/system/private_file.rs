//! Files and folders that only their user may read, such as tokens, logs and the cluster state.

use rustix::fs::Mode;
use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use tidegate_engine::durable::{self, Access, folder_of};

/// The permissions of the group and of all others.
const OTHERS_MODE: u32 = 0o077;

/// The mode bit of a folder that many users share, such as `/tmp`.
const STICKY_MODE: u32 = 0o1000;

/// Creates a folder that only this user may enter, with the folders above it. Folders that exist keep their
/// permissions, as they may also have other files.
pub fn create_missing_dirs(path: &Path) -> io::Result<()> {
    durable::create_folder(path, Access::Private)
}

/// Creates a folder like [`create_missing_dirs`]. If it exists, other users lose their permissions for it.
///
/// ```
/// use std::os::unix::fs::PermissionsExt;
/// use tidegate::actors::private_file;
///
/// let folder = tidegate::testing::TempDir::new()?;
/// let logs = folder.path().join("new/logs");
/// private_file::create_private_dir_all(&logs)?;
/// assert_eq!(std::fs::metadata(&logs)?.permissions().mode() & 0o777, 0o700);
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn create_private_dir_all(path: &Path) -> io::Result<()> {
    create_missing_dirs(path)?;
    // `metadata` follows links: the folder may be on another disk.
    restrict(path, &fs::metadata(path)?);
    Ok(())
}

/// Removes the permissions of other users for a file or folder, unless another user owns it or many share it.
fn restrict(path: &Path, found: &Metadata) {
    let mode = found.mode();
    let is_shared = found.is_dir() && mode & STICKY_MODE != 0;
    let is_own = found.uid() == rustix::process::geteuid().as_raw();
    if mode & OTHERS_MODE == 0 || is_shared || !is_own {
        return;
    }

    let private = Permissions::from_mode(mode & 0o7777 & !OTHERS_MODE);
    // Some file systems have no permissions, and the cluster must run on them, too.
    if let Err(error) = fs::set_permissions(path, private) {
        warn(path, &error);
    }
}

fn warn(path: &Path, error: &io::Error) {
    // Another process may have removed the file.
    if error.kind() != io::ErrorKind::NotFound {
        let path = path.display();
        tracing::warn!("could not keep other users from reading {path}: {error}");
    }
}

/// Removes the permissions of other users for a file, or for a folder and everything in it. Earlier versions granted
/// them.
///
/// ```
/// use std::os::unix::fs::PermissionsExt;
/// use tidegate::actors::private_file;
///
/// let folder = tidegate::testing::TempDir::new()?;
/// let file = folder.path().join("file");
/// std::fs::write(&file, "secret")?;
/// private_file::restrict_all(folder.path());
/// assert_eq!(std::fs::metadata(&file)?.permissions().mode() & 0o077, 0);
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn restrict_all(path: &Path) {
    let restricted = || -> io::Result<()> {
        let found = fs::metadata(path)?;
        restrict(path, &found);
        if found.is_dir() {
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                // A link may lead to files of other programs.
                if !entry.file_type()?.is_symlink() {
                    restrict_all(&entry.path());
                }
            }
        }
        Ok(())
    };

    if let Err(error) = restricted() {
        warn(path, &error);
    }
}

/// Makes all files private that this process creates from now on, including those of libraries. Must not be called by a
/// process that runs jobs: their output would be private, too, and their child processes would inherit the setting.
pub fn restrict_new_files() {
    rustix::process::umask(Mode::from_raw_mode(OTHERS_MODE));
}

/// Opens a file with these options. Only this user may read it, even if it existed before.
///
/// ```
/// use std::fs::OpenOptions;
/// use std::os::unix::fs::PermissionsExt;
/// use tidegate::actors::private_file;
///
/// let folder = tidegate::testing::TempDir::new()?;
/// let log = folder.path().join("log");
/// private_file::open(&log, OpenOptions::new().create(true).append(true))?;
/// assert_eq!(std::fs::metadata(&log)?.permissions().mode() & 0o777, 0o600);
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn open(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    let file = options.mode(0o600).open(path)?;
    restrict(path, &file.metadata()?);
    Ok(file)
}

/// Writes a file atomically and durably, and replaces an existing one. Only this user may read it.
///
/// ```
/// use std::os::unix::fs::PermissionsExt;
/// use tidegate::actors::private_file;
///
/// let folder = tidegate::testing::TempDir::new()?;
/// let file = folder.path().join("new/token");
/// private_file::write(&file, b"secret")?;
/// assert_eq!(std::fs::read(&file)?, b"secret");
/// assert_eq!(std::fs::metadata(&file)?.permissions().mode() & 0o777, 0o600);
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    // A new file is private from the start, unlike an existing one whose permissions change later.
    durable::write_file(folder_of(path), content, Access::Private, |new| fs::rename(new, path))
}

/// Writes a file like [`write()`], but fails with [`io::ErrorKind::AlreadyExists`] instead of replacing one.
pub fn write_new(path: &Path, content: &[u8]) -> io::Result<()> {
    let name = |new: &Path| durable::name_once(new, path);
    durable::write_file(folder_of(path), content, Access::Private, name)
}
