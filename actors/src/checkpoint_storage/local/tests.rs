//! Tests the storage in a folder.

use super::*;
use rustix::io::Errno;
use tempfile::TempDir;

fn storage() -> (TempDir, LocalStorage) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let storage = LocalStorage::new(folder.path().join("root/job"));
    (folder, storage)
}

fn paths(storage: &LocalStorage) -> Vec<String> {
    let all = storage.list("").expect("lists");
    all.into_iter().map(|stored| stored.path).collect()
}

#[test]
fn written_files_can_be_read_listed_and_deleted() {
    let (_folder, storage) = storage();
    assert!(paths(&storage).is_empty(), "no folder yet");
    storage.write("chk-1/b", &[b"ti", b"", b"de"]).expect("writes");
    storage.publish("chk-1/_metadata", b"gate").expect("publishes");
    storage.write("a", &[]).expect("writes");
    assert_eq!(storage.read("chk-1/b", 4).expect("reads"), b"tide");
    assert_eq!(paths(&storage), ["a", "chk-1/_metadata", "chk-1/b"]);
    let listed = storage.list("chk-1").expect("lists");
    assert_eq!(listed[1].length, 4);
    assert!(listed[1].modified > Timestamp(1_600_000_000_000));
    for path in ["chk-1/b", "chk-1/b", "chk-1/_metadata"] {
        storage.delete(path).expect("deletes");
    }
    assert!(!storage.root().join("chk-1").exists(), "empty folders go");
    assert_eq!(paths(&storage), ["a"]);
}

#[test]
fn a_folder_that_is_deleted_before_a_file_is_in_it_is_created_again() {
    let (_folder, storage) = storage();
    let temporary = storage.root().join("shared/a.tmp");
    // `store` has created the folder, and then a deletion has removed it.
    let written = storage.write_new("shared/a", &temporary, &mut |put| put(b"tide"));
    written.expect("writes");
    assert_eq!(fs::read(temporary).expect("reads"), b"tide");
}

#[test]
fn a_listing_follows_the_link_to_shared_files_and_no_other() {
    let (folder, storage) = storage();
    storage.write("job-id", &[]).expect("writes");
    for name in ["shared", "chk-1"] {
        let moved = folder.path().join(name);
        fs::create_dir(&moved).expect("it is new");
        std::os::unix::fs::symlink(moved, storage.root().join(name)).expect("it is new");
        storage.write(&format!("{name}/a"), &[]).expect("writes");
    }

    assert_eq!(paths(&storage), ["job-id", "shared/a"]);
    storage.delete("shared/a").expect("deletes");
    assert!(storage.root().join("shared").is_symlink());
}

#[test]
fn a_checkpoint_whose_first_write_fails_leaves_no_folder() {
    let (_folder, storage) = storage();
    let failure = || CheckpointError::Missing { path: "a state".to_owned() };

    storage.write_unpublished("chk-1/a", &mut |_| Err(failure())).expect_err("it fails");
    storage.write_stream("chk-2/a", &mut |_| Err(failure())).expect_err("it fails");
    assert_eq!(fs::read_dir(storage.root()).expect("it exists").count(), 0);
}

#[test]
fn only_the_first_writer_publishes() {
    let (_folder, storage) = storage();
    storage.publish("_metadata", b"first").expect("publishes");
    let error = storage.publish("_metadata", b"second").expect_err("taken");
    assert!(matches!(error, CheckpointError::Exists { .. }), "{error}");
    assert_eq!(storage.read("_metadata", 9).expect("reads"), b"first");
    assert_eq!(paths(&storage), ["_metadata"]);
}

#[test]
fn one_of_several_concurrent_writers_publishes() {
    let (_folder, storage) = storage();
    let all = std::thread::scope(|scope| {
        let publish = |n: u8| {
            let storage = &storage;
            move || storage.publish("chk-1/_metadata", &[n; 1000]).is_ok()
        };
        let threads: Vec<_> = (0..8).map(|n| scope.spawn(publish(n))).collect();
        let done = threads.into_iter().map(|t| t.join().expect("no panic"));
        done.collect::<Vec<bool>>()
    });
    assert_eq!(all.iter().filter(|ok| **ok).count(), 1);
    let winner = all.iter().position(|ok| *ok).expect("one") as u8;
    let bytes = storage.read("chk-1/_metadata", 1000).expect("reads");
    assert_eq!(bytes, [winner; 1000]);
}

#[test]
fn a_missing_file_and_a_file_that_is_too_long_are_errors() {
    let (_folder, storage) = storage();
    storage.write("a", &[b"tide"]).expect("writes");
    let missing = storage.read("b", 9).expect_err("missing");
    assert!(matches!(missing, CheckpointError::Missing { .. }), "{missing}");
    let longer = storage.read("a", 3).expect_err("longer").to_string();
    assert!(longer.contains("has 4 bytes where at most 3"), "{longer}");
}

#[test]
fn paths_outside_of_the_storage_are_refused() {
    let (_folder, storage) = storage();
    for path in ["../a", "/a", "a/../../b", "", "a//b", "./a", "a\0"] {
        let error = storage.write(path, &[b"x"]).expect_err("outside");
        assert!(matches!(error, CheckpointError::BadPath { .. }), "{error}");
        assert!(storage.read(path, 9).is_err() && storage.delete(path).is_err());
    }
}

#[test]
fn a_file_in_place_of_a_folder_is_reported() {
    let (folder, storage) = storage();
    fs::write(folder.path().join("root"), "mine").expect("writes");
    let error = storage.write("chk-1/a", &[b"x"]).expect_err("in the way");
    let text = error.to_string();
    assert!(text.contains("root/job/chk-1/a"), "{text}");
    assert!(text.contains("a file is in the way"), "{text}");
}

#[test]
fn a_folder_that_can_not_be_synced_is_accepted() {
    // The kernel answers EINVAL here, as it does for the shared folders of virtual machines.
    let folder = Path::new("/proc");
    let refused = File::open(folder).and_then(|folder| folder.sync_all());
    let refused = refused.expect_err("it can't be synced");
    assert_eq!(refused.raw_os_error(), Some(Errno::INVAL.raw_os_error()));
    sync_folder(folder).expect("the error is ignored");
}

#[test]
fn a_failed_publication_is_looked_up() {
    let (_folder, storage) = storage();
    let resolve = |bytes: &[u8]| storage.resolve_publication("chk-1/_metadata", bytes);
    assert!(!resolve(b"gate").expect("looks"), "it was never written");
    storage.publish("chk-1/_metadata", b"gate").expect("writes");
    assert!(resolve(b"gate").expect("looks"));
    for other in [&b"tide"[..], b"tidegate", b"g"] {
        let error = resolve(other).expect_err("it has other content");
        assert!(matches!(error, CheckpointError::Exists { .. }), "{error}");
    }
}

#[test]
fn only_a_refused_append_gets_the_advice_to_do_without_logs() {
    let (_folder, storage) = storage();
    let missing = storage.append("shared/a", 4, &mut |put| put(b"gate")).expect_err("it is gone");
    assert!(missing.to_string().contains("no other program delete"), "{missing}");

    for refusal in [Errno::PERM, Errno::NOSYS, Errno::NOTSUP, Errno::INVAL] {
        assert!(advice(APPEND, refusal.kind()).contains("state.changelog"), "{refusal}");
        assert!(!advice("create", refusal.kind()).contains("state.changelog"), "{refusal}");
    }
}
