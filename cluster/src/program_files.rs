//! The programs on a machine that nothing refers to any more.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The path at which the leader lists the programs that jobs need.
pub(crate) const PATH: &str = "/tidegate/v1/internal/programs";

/// The time for which a program stays after it was stored or requested. Its job may be submitted in this time.
const MIN_AGE: Duration = Duration::from_secs(60);

/// The time after which an incomplete program belongs to an upload that has broken off.
const MAX_UPLOAD_TIME: Duration = Duration::from_secs(24 * 60 * 60);

/// Keeps a program for another while, because a client has asked for it and may submit a job with it.
pub(crate) fn keep(path: &Path) -> io::Result<()> {
    // A program that runs can't be opened for writing.
    File::open(path)?.set_modified(SystemTime::now())
}

/// Returns the programs in a folder that are not among the needed ones. Other files in the folder don't count.
pub(crate) fn find_unneeded(folder: &Path, needed: &BTreeSet<String>) -> Vec<PathBuf> {
    let is_unneeded = |file: &fs::DirEntry| {
        let name = file.file_name().to_string_lossy().into_owned();
        let is_program = name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        let min_age = if name.ends_with(".part") {
            MAX_UPLOAD_TIME
        } else if is_program && !needed.contains(&name) {
            MIN_AGE
        } else {
            return false;
        };
        let changed = file.metadata().and_then(|data| data.modified());
        changed.is_ok_and(|changed| changed.elapsed().is_ok_and(|age| age > min_age))
    };

    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    files.filter(is_unneeded).map(|file| file.path()).collect()
}

/// Deletes programs, and logs which.
pub(crate) fn delete(programs: &[PathBuf]) {
    for path in programs {
        let name = path.display();
        match fs::remove_file(path) {
            Ok(()) => tracing::info!("deleted the program {name}: no job refers to it"),
            // JobManagers and TaskManagers of one machine may share the folder.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => tracing::warn!("could not delete the program {name}: {error}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_programs_that_nothing_needs_are_deleted() {
        let folder = tempfile::tempdir().expect("a folder");
        let names = ["a", "b", "c"].map(|name| name.repeat(64));
        let others = ["notes.txt".to_owned(), "x.part".to_owned()];
        let hour_ago = SystemTime::now() - Duration::from_secs(3600);
        for name in names.iter().chain(&others) {
            let file = File::create(folder.path().join(name)).expect("a file");
            file.set_modified(hour_ago).expect("sets the time");
        }
        let [needed, requested, old] = &names;
        keep(&folder.path().join(requested)).expect("it is there");
        let found = find_unneeded(folder.path(), &BTreeSet::from([needed.clone()]));
        assert_eq!(found, [folder.path().join(old)]);
        delete(&found);
        assert_eq!(fs::read_dir(folder.path()).expect("lists").count(), 4);
    }
}
