//! Finds the process groups and the orphans of this machine or container.

use rustix::process::{Pid, WaitOptions, waitpid};
use tidegate_actors::processes::ProcessStatus;

/// Returns the process id and the process group of each running process.
pub(super) fn groups() -> Vec<(u32, u32)> {
    ProcessStatus::all()
        .filter(|process| !process.is_zombie)
        .map(|process| (process.pid, process.group))
        .collect()
}

/// Collects zombies that the first process of a container has inherited. The supervision collects this process's own children,
/// whose exit status it needs.
pub(super) fn collect_orphans(is_own: impl Fn(u32) -> bool) {
    let this = std::process::id();
    if this != 1 {
        return;
    }

    let orphans = ProcessStatus::all()
        .filter(|process| process.is_zombie && process.parent == this && !is_own(process.pid));
    for orphan in orphans {
        if let Some(pid) = Pid::from_raw(orphan.pid as i32) {
            let _ = waitpid(Some(pid), WaitOptions::NOHANG);
        }
    }
}
