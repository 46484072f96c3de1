//! The ends of the logs of all processes. They stay after the end of a job, and after the loss of a machine.

use crate::log_file;
use crate::log_retention::{LogRetention, delete_old};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use tidegate_actors::private_file::create_private_dir_all;

/// The size at which a log is rotated. One older file is kept.
const MAX_BYTES: u64 = 256 << 10;

/// The folder of the logs that this JobManager has received.
pub(crate) struct LogStore(PathBuf);

impl LogStore {
    pub fn new(folder: &Path) -> Self {
        LogStore(folder.join("logs"))
    }

    /// Returns the file of a log. Names have the form of process keys, so no other file is reachable.
    fn path(&self, name: &str) -> io::Result<PathBuf> {
        let is_safe = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let is_part =
            |part: &str| !part.is_empty() && part.len() <= 100 && part.chars().all(is_safe);
        if name.split('/').count() <= 3 && name.split('/').all(is_part) {
            Ok(self.0.join(format!("{name}.log")))
        } else {
            let reason = format!("invalid name of a log: '{name}'");
            Err(io::Error::new(io::ErrorKind::InvalidInput, reason))
        }
    }

    /// Adds lines to a log.
    pub fn add(&self, name: &str, text: &str) -> io::Result<()> {
        let path = self.path(name)?;
        if let Some(folder) = path.parent() {
            create_private_dir_all(folder)?;
        }
        log_file::append(&path, 0o600, text.as_bytes(), MAX_BYTES)
    }

    /// Returns the ends of all logs with this name, or whose names begin with it and a slash, sorted by name.
    pub fn read(&self, name: &str, max_bytes: u64) -> Vec<(String, String)> {
        let Ok(path) = self.path(name) else {
            return Vec::new();
        };

        let mut found = Vec::new();
        if path.is_file() {
            let newer = log_file::read_end(&path, max_bytes);
            let missing = max_bytes.saturating_sub(newer.len() as u64);
            let older = log_file::read_end(&path.with_extension("log.1"), missing);
            found.push((name.to_owned(), format!("{older}{newer}")));
        }

        let mut below: Vec<String> = fs::read_dir(path.with_extension(""))
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok())
            .filter_map(|file| match file.split_once('.') {
                None => Some(file),
                Some((name, "log")) => Some(name.to_owned()),
                Some(_) => None,
            })
            .collect();
        below.sort();
        below.dedup();

        found.extend(below.iter().flat_map(|part| self.read(&format!("{name}/{part}"), max_bytes)));
        found
    }

    /// Deletes logs beyond the limits.
    pub fn delete_old(&self, limits: LogRetention) {
        delete_old(&self.0, limits, |_| false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_are_found_by_job_and_invalid_names_are_rejected() {
        let folder = tempfile::tempdir().expect("a folder");
        let store = LogStore::new(folder.path());
        for (name, text) in [
            ("ab/1/master", "one\n"),
            ("ab/2/worker-0-1", "three\n"),
            ("ab/1/master", "two\n"),
            ("tm", "first\nlast\n"),
        ] {
            store.add(name, text).expect("adds");
        }
        let expected = [
            ("ab/1/master".to_owned(), "one\ntwo\n".to_owned()),
            ("ab/2/worker-0-1".to_owned(), "three\n".to_owned()),
        ];
        assert_eq!(store.read("ab", 1000), expected);
        assert_eq!(store.read("tm", 8), [("tm".to_owned(), "last\n".to_owned())]);
        for name in ["", "../x", "a//b", "/etc/passwd", "a/b/c/d", "a.b"] {
            assert!(store.add(name, "x").is_err(), "{name}");
            assert_eq!(store.read(name, 9), []);
        }
    }

    #[test]
    fn a_rotated_log_keeps_its_latest_lines() {
        let folder = tempfile::tempdir().expect("a folder");
        let store = LogStore::new(folder.path());
        let line = |n: u32| format!("{n:099}\n");
        for n in 0..6000 {
            store.add("tm", &line(n)).expect("adds");
        }
        let [(_, text)] = &store.read("tm", 64 << 10)[..] else {
            panic!("one log");
        };
        assert!((64 << 10) - text.len() < 200, "{}", text.len());
        assert!(text.ends_with(&line(5999)));
    }
}
