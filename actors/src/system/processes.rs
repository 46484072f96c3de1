//! Reads the processes of this machine or container from `/proc`.

use std::fs;
use std::time::Duration;

/// The clock ticks per second in `/proc`, on every Linux.
pub(super) const TICKS_PER_SECOND: u64 = 100;

/// The kernel's flag `PF_EXITING`.
const EXITING: u64 = 4;

/// The fields of `/proc/PID/stat` that Tidegate uses.
///
/// ```
/// use tidegate::actors::processes::ProcessStatus;
///
/// let this = ProcessStatus::read(std::process::id()).expect("it runs");
/// assert!(ProcessStatus::all().any(|process| process.pid == this.pid && !process.is_zombie));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProcessStatus {
    /// The id of the process.
    pub pid: u32,
    /// The id of its parent.
    pub parent: u32,
    /// The id of its process group.
    pub group: u32,
    /// `true` if its main thread has exited, and its parent has not waited for it.
    pub is_zombie: bool,
    /// `true` if it has begun to exit, and may still hold its ports and locks.
    pub is_exiting: bool,
    /// Its processor time, in the program and in the kernel.
    pub cpu_time: Duration,
}

impl ProcessStatus {
    /// Returns `None` if the process does not exist.
    pub fn read(pid: u32) -> Option<Self> {
        Self::parse(pid, &fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    /// Lists all processes that this one can see.
    pub fn all() -> impl Iterator<Item = Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries.filter_map(|entry| Self::read(entry.file_name().to_str()?.parse().ok()?))
    }

    fn parse(pid: u32, line: &str) -> Option<Self> {
        // The name is in parentheses, and may contain any character. The fields have the numbers of proc_pid_stat(5).
        let (_, after_name) = line.rsplit_once(") ")?;
        let field = |number: usize| after_name.split(' ').nth(number - 3);
        let count = |number: usize| field(number)?.parse::<u64>().ok();

        let is_zombie = field(3)? == "Z";
        let flags = count(9)?;
        let ticks = count(14)? + count(15)?;
        let threads = count(20)?;

        // The main thread may be a zombie before the others have closed the files.
        let has_exited = is_zombie && threads == 1;
        Some(ProcessStatus {
            pid,
            parent: field(4)?.parse().ok()?,
            group: field(5)?.parse().ok()?,
            is_zombie,
            is_exiting: flags & EXITING != 0 && !has_exited,
            cpu_time: Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_look_like_fields() {
        let line = "7 (a) R 1 (b) Z 5 6 0 0 -1 4 0 0 0 0 120 30 0 0 20 0 2 0";
        let expected = ProcessStatus {
            pid: 7,
            parent: 5,
            group: 6,
            is_zombie: true,
            is_exiting: true,
            cpu_time: Duration::from_millis(1500),
        };
        assert_eq!(ProcessStatus::parse(7, line), Some(expected));
    }
}
