//! Gives a name to an open file that has none, so that a checkpoint needs no copy of it.

use rustix::fs::{AtFlags, CWD, Mode, getxattr, linkat};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

/// Links a file as `target` in `folder`. Returns `false` if it must be copied, such as to another file system.
pub(super) fn try_link(file: &File, folder: &Path, target: &Path) -> bool {
    // Files that no checkpoint names are deleted by their age, which must count from now.
    if passes_on_rights(folder) || file.set_modified(SystemTime::now()).is_err() {
        return false;
    }

    let handle = format!("/proc/self/fd/{}", file.as_raw_fd());
    linkat(CWD, handle, CWD, target, AtFlags::SYMLINK_FOLLOW).is_ok()
}

/// Returns `true` if new files get their group or an access list from the folder. Linked ones would not.
fn passes_on_rights(folder: &Path) -> bool {
    let sets_group = folder.metadata().is_ok_and(|data| data.mode() & Mode::SGID.bits() != 0);
    sets_group || getxattr(folder, "system.posix_acl_default", &mut [0_u8; 0]).is_ok()
}
