//! A file that the local disk has damaged never enters a checkpoint.

use super::super::manifest::table_checksums;
use super::incremental::{export, files, job, save, spilled};
use super::{Model, Table, Traffic, all, coordinator, load, temporary, turn};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tidegate_engine::checkpoint::incremental::upload_files;
use tidegate_engine::checkpoint::{BarrierKind, CheckpointId, CheckpointStorage, StateVisitor};
use tidegate_engine::testing::MemoryStorage;

fn work(table: &mut Table, traffic: &mut Traffic, model: &mut Model) {
    (0..200).for_each(|_| traffic.change(table, model, 20_000));
    turn(table);
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(folder) else { return vec![folder.to_owned()] };
    entries.flatten().flat_map(|entry| files_below(&entry.path())).collect()
}

/// Changes a byte in each file below a folder that has this text in its name.
fn damage(folder: &Path, name: &str) {
    let is_meant =
        |path: &PathBuf| path.file_name().is_some_and(|all| all.to_string_lossy().contains(name));
    for path in files_below(folder).into_iter().filter(is_meant) {
        let file = File::options().write(true).open(path).expect("it is ours");
        file.write_all_at(b"\xfe\xed", 20).expect("it is ours");
    }
}

#[test]
fn a_damaged_file_declines_the_checkpoint_and_fails_the_store() {
    for (name, is_fetched) in [(".sst", false), (".sst", true), ("MANIFEST-", false)] {
        let folder = temporary();
        let state = coordinator(folder.path(), 1 << 20);
        let storage = Arc::new(MemoryStorage::default());
        let ((mut table, _spill), mut model) = (spilled(&state), Model::new());
        work(&mut table, &mut Traffic(7), &mut model);
        let (intact, _) = save(&mut table, 1, 1, &storage, |_| {});
        let restored = job([intact], &storage, false);

        if is_fetched {
            table = spilled(&state).0;
            load(&mut table, &restored, 0, 1);
        }
        // A savepoint uploads all files, as the first checkpoint in another folder does.
        damage(folder.path(), name);
        let mut image = export(&mut table, 2, 1, |_| {});
        image.barrier.kind = BarrierKind::Savepoint;
        let declined = upload_files(&*storage, CheckpointId(2), &mut image).expect_err(name);
        assert!(declined.to_string().contains("it has changed since it was written"), "{declined}");

        let failure =
            StateVisitor::enforce_memory_limit().keyed("values", &mut table).expect_err(name);
        assert!(failure.to_string().contains(name), "{failure}");

        // The restart must not use its local copies of those files.
        drop((table, image));
        let (mut table, _spill) = spilled(&state);
        load(&mut table, &restored, 0, 1);
        assert_eq!(all(&mut table), model);
    }
}

#[test]
fn the_manifest_has_the_checksum_of_each_file_and_shows_each_changed_byte() {
    let folder = temporary();
    let state = coordinator(folder.path(), 60_000);
    let storage = MemoryStorage::default();
    let ((mut table, _spill), mut model, mut traffic) = (spilled(&state), Model::new(), Traffic(7));

    // So many files make RocksDB compact, and begin new manifests.
    let mut manifest = Vec::new();
    for id in 1..=40 {
        work(&mut table, &mut traffic, &mut model);
        let (image, _) = save(&mut table, id, 1, &storage, |_| {});
        let saved = files(&image);
        let name_end =
            saved.manifest.iter().position(|byte| *byte == b'\n').expect("it has a name");
        manifest = saved.manifest[name_end + 1..].to_vec();

        let checksums = table_checksums(&manifest).expect("it is intact");
        assert!(!saved.index.files.is_empty());
        for shared in &saved.index.files {
            let number = shared.name.trim_end_matches(".sst").parse().expect("a number");
            let content = storage.read(&shared.file.path, u64::MAX).expect("it is stored");
            assert_eq!(checksums.get(&number), Some(&crc32c::crc32c(&content)), "{number}");
        }
    }

    for at in (0..manifest.len()).step_by(13) {
        manifest[at] ^= 4;
        assert_eq!(table_checksums(&manifest), None, "byte {at}");
        manifest[at] ^= 4;
    }
}
