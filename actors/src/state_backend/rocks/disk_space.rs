//! The room that state has on its disk. A pod sees the whole disk of its node, and is evicted beyond its own limit.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};
use tidegate_engine::constants::STATE_DISK_VARIABLE;

/// The unit in which the system counts the space of a file.
const BLOCK_BYTES: u64 = 512;

/// Returns the bytes that all processes together may still write below `state_dir`.
pub(super) fn free_bytes(state_dir: &Path) -> io::Result<u64> {
    let budget = std::env::var(STATE_DISK_VARIABLE).ok().and_then(|bytes| bytes.parse().ok());
    free_within(state_dir, budget)
}

fn free_within(state_dir: &Path, budget: Option<u64>) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(state_dir)?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    Ok(budget.map_or(free, |budget| free.min(budget.saturating_sub(used_bytes(state_dir)))))
}

fn used_bytes(state_dir: &Path) -> u64 {
    // Snapshots link the files of their databases.
    let mut blocks_by_inode = HashMap::new();
    let mut folders = vec![state_dir.to_owned()];

    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(found) if found.is_dir() => folders.push(entry.path()),
                Ok(file) => {
                    blocks_by_inode.insert(file.ino(), file.blocks());
                }
                // A compaction has just deleted it.
                Err(_) => {}
            }
        }
    }

    blocks_by_inode.values().sum::<u64>() * BLOCK_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_of_each_process_counts_once_against_the_budget() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("other/1.sst");
        fs::create_dir(file.parent().unwrap()).unwrap();
        fs::write(&file, vec![7; 1 << 20]).unwrap();
        fs::hard_link(&file, folder.path().join("link")).unwrap();
        let used = file.metadata().unwrap().blocks() * BLOCK_BYTES;

        assert_eq!(free_within(folder.path(), Some(used + 100)).unwrap(), 100);
        assert_eq!(free_within(folder.path(), Some(used / 2)).unwrap(), 0);
    }
}
