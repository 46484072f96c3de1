//! Deletes old logs, and the oldest ones of too many.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The time between two searches for old logs.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The limits for the logs in a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRetention {
    /// The time after the last change for which a log is kept.
    pub age: Duration,
    /// The size of all logs together.
    pub bytes: u64,
}

struct LogFile {
    path: PathBuf,
    changed: SystemTime,
    bytes: u64,
}

/// Deletes logs beyond the limits, the oldest first, but not those that are in use.
pub(crate) fn delete_old(folder: &Path, limits: LogRetention, is_used: impl Fn(&Path) -> bool) {
    let mut logs = Vec::new();
    find_logs(folder, &mut logs);
    let mut sum: u64 = logs.iter().map(|log| log.bytes).sum();
    logs.retain(|log| !is_used(&log.path));
    logs.sort_by_key(|log| log.changed);

    for log in logs {
        let age = log.changed.elapsed().unwrap_or_default();
        if age < limits.age && sum <= limits.bytes {
            return;
        }

        sum -= log.bytes;
        if let Err(error) = fs::remove_file(&log.path) {
            tracing::warn!("could not delete the old log {}: {error}", log.path.display());
            continue;
        }

        // Remove the folders that have become empty. `remove_dir` fails for all others.
        let mut above = log.path.parent();
        while let Some(parent) = above.filter(|parent| *parent != folder) {
            if fs::remove_dir(parent).is_err() {
                break;
            }
            above = parent.parent();
        }
    }
}

fn find_logs(folder: &Path, found: &mut Vec<LogFile>) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        // Links are neither followed nor deleted.
        let Ok(data) = entry.metadata() else { continue };
        if data.is_dir() {
            find_logs(&entry.path(), found);
        } else if data.is_file() {
            found.push(LogFile {
                path: entry.path(),
                changed: data.modified().unwrap_or(SystemTime::UNIX_EPOCH),
                bytes: data.len(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;

    #[test]
    fn the_oldest_logs_go_first_and_those_in_use_stay() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = |name: &str| folder.path().join(name);
        let write = |name: &str, hours: u64| {
            fs::create_dir_all(path(name).parent().expect("a parent")).expect("a folder");
            fs::write(path(name), [b'x'; 10]).expect("writes");
            let changed = SystemTime::now() - Duration::from_secs(3600 * hours);
            let file = File::options().write(true).open(path(name));
            file.and_then(|file| file.set_modified(changed)).expect("sets the time");
        };
        let all =
            [("a/1/old.log", 9), ("a/1/used.log", 8), ("b/1/x.log", 3), ("c.log", 2), ("d.log", 1)];
        for (name, hours) in all {
            write(name, hours);
        }
        let left = |limits| {
            delete_old(folder.path(), limits, |path| path.ends_with("used.log"));
            let left = all.iter().map(|(name, _)| *name);
            left.filter(|name| path(name).exists()).collect::<Vec<_>>()
        };
        let age = Duration::from_secs(3600 * 7);
        let limits = |bytes| LogRetention { age, bytes };
        assert_eq!(left(limits(40)), ["a/1/used.log", "b/1/x.log", "c.log", "d.log"]);
        assert_eq!(left(limits(25)), ["a/1/used.log", "d.log"]);
        assert!(!path("b").exists(), "an empty folder goes, too");
    }
}
