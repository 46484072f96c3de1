//! Shared libraries for the programs of jobs. A program can be linked to the published RocksDB instead of containing it, and
//! the machine that built the program may be the only other one with that file.

use std::env;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

/// The name by which programs find RocksDB.
const ROCKSDB: &str = "librocksdb.so";

/// The variable with the folders that Linux searches for shared libraries.
const SEARCH_PATH: &str = "LD_LIBRARY_PATH";

/// Returns the variable that lets a program find the RocksDB of this TaskManager, after the folders that are set already;
/// `None` if the TaskManager has no such file.
pub(super) fn search_path(environment: &[(String, String)]) -> Option<(&'static str, OsString)> {
    let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
    let folders = folders(&env::current_exe().unwrap_or_default(), &maps);

    // The last value of a variable counts.
    let set = environment
        .iter()
        .rev()
        .find(|(name, _)| name == SEARCH_PATH)
        .map(|(_, value)| OsString::from(value))
        .or_else(|| env::var_os(SEARCH_PATH));
    Some((SEARCH_PATH, join(set, &folders)?))
}

/// Returns the folders with RocksDB: `lib` in a release archive, and the one from which this process has loaded it.
fn folders(program: &Path, maps: &str) -> Vec<PathBuf> {
    let archive = program
        .ancestors()
        .nth(2)
        .map(|root| root.join("lib"))
        .filter(|folder| folder.join(ROCKSDB).is_file());
    // The sixth field is the path, which may contain spaces.
    let loaded = maps
        .lines()
        .filter_map(|line| line.find('/').map(|at| Path::new(&line[at..])))
        .find(|file| file.file_name().is_some_and(|name| name == ROCKSDB))
        .and_then(Path::parent)
        .map(Path::to_owned);

    let mut folders: Vec<PathBuf> = archive.into_iter().chain(loaded).collect();
    folders.dedup();
    folders
}

/// Appends folders to a search path.
fn join(set: Option<OsString>, folders: &[PathBuf]) -> Option<OsString> {
    // An empty entry would be the current folder.
    let set = set.filter(|set| !set.is_empty());
    // Names with a separator can't be written into a search path.
    let added: Vec<OsString> = folders
        .iter()
        .filter(|folder| env::join_paths([folder]).is_ok())
        .map(|folder| folder.clone().into_os_string())
        .collect();
    if added.is_empty() {
        return None;
    }

    let all: Vec<OsString> = set.into_iter().chain(added).collect();
    Some(all.join(":".as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rocksdb_is_found_in_a_release_archive_and_where_it_was_loaded() {
        let root = tempfile::tempdir().unwrap();
        let program = root.path().join("bin/tidegate");
        let maps = "7f0-7f1 r-xp 00000000 08:01 42                  /opt/tide gate/librocksdb.so\n\
                    7f2-7f3 r-xp 00000000 08:01 43                  /usr/lib/libc.so.6\n";
        let loaded = Path::new("/opt/tide gate");
        assert_eq!(folders(&program, maps), [loaded]);

        let archive = root.path().join("lib");
        fs::create_dir(&archive).unwrap();
        fs::write(archive.join(ROCKSDB), "").unwrap();
        assert_eq!(folders(&program, maps), [archive.as_path(), loaded]);
        assert_eq!(folders(&program, ""), [archive.as_path()]);

        let same = format!("7f0-7f1 r-xp 0 08:01 42 {}/{ROCKSDB}\n", archive.display());
        assert_eq!(folders(&program, &same), [archive]);
    }

    #[test]
    fn folders_that_are_set_come_first() {
        let lib = [PathBuf::from("/opt/lib")];
        assert_eq!(join(None, &lib), Some("/opt/lib".into()));
        assert_eq!(join(Some("".into()), &lib), Some("/opt/lib".into()));
        let set = Some("/mine:/yours".into());
        assert_eq!(join(set.clone(), &lib), Some("/mine:/yours:/opt/lib".into()));
        assert_eq!(join(set.clone(), &[]), None, "it stays as it is");
        assert_eq!(join(set, &["/a:b".into()]), None);
    }
}
