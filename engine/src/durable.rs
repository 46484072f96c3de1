//! Files and folders that survive a loss of power.
//!
//! A sync of a file saves only its content. Its name is part of its folder, which needs its own sync.

use crate::error::accept_unsupported_sync;
use crate::hash::random;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

/// The users who may read a new file or folder.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    /// All whom the umask allows.
    Shared,
    /// Only the user of this process.
    Private,
}

impl Access {
    fn restrict(self, mode: u32) -> u32 {
        match self {
            Access::Shared => mode,
            Access::Private => mode & 0o700,
        }
    }
}

/// Returns the folder that contains a path.
pub fn folder_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}

/// Makes the new and changed names in a folder durable.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    accept_unsupported_sync(File::open(folder)?.sync_all())
}

/// Creates a folder and its missing ancestors, and makes their names durable. So it does if the folder exists: the process that
/// has created it may have died before its sync.
pub fn create_folder(path: &Path, access: Access) -> io::Result<()> {
    // The last ancestor of a relative path is empty, and doesn't exist as a path.
    if path.as_os_str().is_empty() {
        return Ok(());
    }

    // One level after the other, so that only the last folder that exists can lack its sync.
    if !path.is_dir() {
        path.parent().map_or(Ok(()), |parent| create_folder(parent, access))?;
        DirBuilder::new().recursive(true).mode(access.restrict(0o777)).create(path)?;
    }
    sync_name(path)
}

/// Makes the name of a file or folder durable, unless this user may not read the folder that contains it.
pub fn sync_name(path: &Path) -> io::Result<()> {
    match sync_folder(folder_of(path)) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
        synced => synced,
    }
}

/// Writes a small file in `folder`, so that a loss of power leaves all of it or nothing. It has a hidden name at first, and
/// `name` renames or links it to its final one in the same folder.
pub fn write_file(
    folder: &Path,
    content: &[u8],
    access: Access,
    name: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<()> {
    create_folder(folder, access)?;

    let hidden = folder.join(format!(".{:016x}", random()));
    let mode = access.restrict(0o666);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&hidden)?;
    let written = file.write_all(content).and_then(|()| file.sync_all());
    let named = written.and_then(|()| name(&hidden));

    // After a rename, the hidden name is gone already.
    drop(fs::remove_file(&hidden));
    named.and_then(|()| sync_folder(folder))
}

/// Renames or links a file to a name that must be free, or else fails with [`ErrorKind::AlreadyExists`]. The old name may stay.
///
/// A hard link checks and names in one step. File systems without hard links need two, between which another process could
/// take the name.
pub fn name_once(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => {
            if to.exists() {
                return Err(ErrorKind::AlreadyExists.into());
            }
            fs::rename(from, to)
        }
        linked => linked,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_file_gets_its_name_whole_and_leaves_no_hidden_one() {
        let root = tempfile::tempdir().expect("a folder");
        let folder = root.path().join("new/secrets");
        let path = folder.join("token");
        let write = |content: &[u8]| {
            write_file(&folder, content, Access::Private, |hidden| name_once(hidden, &path))
        };

        write(b"first").expect("the name is free");
        let taken = write(b"second").expect_err("the name is taken");

        assert_eq!(taken.kind(), ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).expect("it exists"), b"first");
        assert_eq!(fs::read_dir(&folder).expect("it exists").count(), 1);
        let mode = |path: &Path| fs::metadata(path).expect("it exists").permissions().mode();
        assert_eq!((mode(&folder) & 0o777, mode(&path) & 0o777), (0o700, 0o600));
    }
}
