//! A small disk that tests can fill: a file system in memory.

use crate::this_test::skip;
use rustix::io::Errno;
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use std::ffi::CStr;
use std::path::{Path, PathBuf};

/// Mounted until it is dropped.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts a disk at a folder. `size` is an option of the file system, such as `size=1m`.
    ///
    /// Returns `None`, and [skips](skip) the test, if this process may not mount one.
    pub fn at(folder: &Path, size: &CStr) -> Option<Self> {
        match mount("tmpfs", folder, "tmpfs", MountFlags::empty(), size) {
            Ok(()) => Some(SmallDisk(folder.to_owned())),
            Err(Errno::PERM | Errno::ACCESS) => {
                skip("full disks", "run the tests as root, to let them mount one");
                None
            }
            Err(error) => panic!("could not mount {}: {error}", folder.display()),
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        unmount(&self.0, UnmountFlags::DETACH).expect("unmounts what it mounted");
    }
}
