//! A write to a full disk fails with the reason, and leaves no incomplete file.
//!
//! The disk is real: a file system of one MiB in memory.

mod small_disk;

use small_disk::SmallDisk;
use tidegate_actors::checkpoint_storage::LocalStorage;
use tidegate_engine::checkpoint::CheckpointStorage;

#[test]
fn a_write_to_a_full_disk_fails_with_the_reason_and_leaves_no_incomplete_file() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let Some(_disk) = SmallDisk::at(folder.path(), c"size=1m") else {
        return;
    };
    let storage = LocalStorage::new(folder.path().join("job"));
    let block = vec![7; 300 << 10];
    storage.write("chk-1/a", &[&block]).expect("fits");
    let error = storage.write("chk-1/b", &[&block, &block, &block]);
    let text = error.expect_err("does not fit").to_string();
    assert!(text.contains("No space left on device"), "{text}");
    assert!(text.contains("job/chk-1/b"), "{text}");
    assert!(text.contains("make room there"), "{text}");
    let left = storage.list("").expect("lists");
    let left: Vec<&str> = left.iter().map(|stored| stored.path.as_str()).collect();
    assert_eq!(left, ["chk-1/a"], "no incomplete file, no temporary one");
    storage.write("chk-1/b", &[&block, &block]).expect("fits again");
}
