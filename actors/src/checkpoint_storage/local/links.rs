//! Gives a name to an open file that has none, so that a checkpoint needs no copy of it.

use rustix::fs::{AtFlags, CWD, Mode, OFlags, fgetxattr, linkat};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

/// The extended attributes that decide who may read a file.
const ATTRIBUTES: [&str; 2] = ["system.posix_acl_access", "security.selinux"];

/// The most bytes of an extended attribute on ext4.
const MAX_ATTRIBUTE_BYTES: usize = 4096;

/// Links a file as `target` in `folder`. After an error, such as for another mount, it must be copied.
pub(super) fn link(file: &File, folder: &Path, target: &Path) -> io::Result<()> {
    // A file keeps the rights that it got from its first folder.
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    let new = File::from(rustix::fs::open(folder, flags, Mode::from_raw_mode(0o666))?);
    if Rights::of(file)? != Rights::of(&new)? {
        return Err(io::Error::other("new files in this folder get other rights"));
    }

    // Files that no checkpoint names are deleted by their age, which must count from now.
    file.set_modified(SystemTime::now())?;
    let handle = format!("/proc/self/fd/{}", file.as_raw_fd());
    Ok(linkat(CWD, handle, CWD, target, AtFlags::SYMLINK_FOLLOW)?)
}

/// All that decides who may read a file of this process.
#[derive(PartialEq)]
struct Rights {
    mode: u32,
    group: u32,
    attributes: [Option<Vec<u8>>; 2],
}

impl Rights {
    fn of(file: &File) -> io::Result<Self> {
        let attributes = ATTRIBUTES.map(|name| {
            let mut value = [0; MAX_ATTRIBUTE_BYTES];
            let length = fgetxattr(file, name, &mut value).ok()?;
            Some(value[..length].to_vec())
        });
        let metadata = file.metadata()?;
        Ok(Rights { mode: metadata.mode(), group: metadata.gid(), attributes })
    }
}

#[cfg(test)]
mod tests {
    use super::super::LocalStorage;
    use super::*;
    use std::fs::Permissions;
    use std::io::Write;
    use std::os::unix::fs::PermissionsExt;
    use std::time::UNIX_EPOCH;
    use tidegate_engine::checkpoint::CheckpointStorage;

    /// Returns an old file without a name.
    fn nameless_in(folder: &Path) -> File {
        let mut file = tempfile::tempfile_in(folder).expect("a file");
        file.write_all(b"tide").expect("writes");
        file.set_modified(UNIX_EPOCH).expect("sets the time");
        file
    }

    #[test]
    fn a_linked_file_is_like_a_newly_written_one() {
        let folder = tempfile::tempdir().expect("a folder");
        let storage = LocalStorage::new(folder.path());
        storage.write("shared/written", &[b"gate"]).expect("writes");
        assert!(storage.link("shared/linked", &nameless_in(folder.path())).expect("links"));

        assert_eq!(storage.read("shared/linked", 4).expect("reads"), b"tide");
        let [linked, written] = ["shared/linked", "shared/written"]
            .map(|path| folder.path().join(path).metadata().expect("exists"));
        assert_eq!(linked.permissions(), written.permissions());
        assert!(linked.modified().expect("a time") > UNIX_EPOCH);
    }

    #[test]
    fn a_file_that_can_not_be_linked_leaves_no_trace() {
        let folder = tempfile::tempdir().expect("a folder");
        let storage = LocalStorage::new(folder.path());

        let deleted = nameless_in(folder.path());
        assert!(storage.link("shared/a", &deleted).expect("links"));
        storage.delete("shared/a").expect("deletes");
        assert!(!storage.link("shared/b", &deleted).expect("is no error"));

        let with_other_rights = nameless_in(folder.path());
        with_other_rights.set_permissions(Permissions::from_mode(0o777)).expect("is ours");
        assert!(!storage.link("shared/c", &with_other_rights).expect("is no error"));

        assert!(storage.list("").expect("lists").is_empty());
    }
}
