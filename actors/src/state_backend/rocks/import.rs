//! Restores a state from the files of a checkpoint, at any parallelism.
//!
//! The files of the largest old subtask become the new database. Entries of key groups that belong to other subtasks
//! are deleted from it. Entries of further old subtasks are ingested. If keys may have moved to other key groups, all
//! files are read entry by entry instead.

use super::database::backend::Backend;
use super::database::{Database, Db, read_layout};
use super::error::failed;
use super::export::{FORMATS, MANIFEST, TABLE_FILE};
use super::ingest::ingest;
use super::layout::{BEHIND_ALL, ShardLayout, first_key};
use super::shards::{Shards, write_options};
use super::sorted_run::{Change, SortedRun};
use crate::system::failpoints::failpoint;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tidegate_engine::checkpoint::{IncrementalSnapshot, RestoredFiles, progress, transfer_all};
use tidegate_engine::error::{Error, Result};

/// Bytes of entries that are copied at a time.
const COPY_BATCH_SIZE: usize = 1 << 20;
/// Files that a subtask fetches at a time. Each has a chunk in memory.
const FETCHED_AT_ONCE: usize = 4;

/// Returns the restored state, which replaces `empty`; `None` if there are no files.
pub(super) fn import(empty: &Shards, files: &RestoredFiles<'_>) -> Result<Option<Arc<Shards>>> {
    let Some(largest) = (0..files.images.len()).max_by_key(|n| files.images[*n].index.bytes())
    else {
        return Ok(None);
    };

    let image = files.images[largest];
    let folder = fetch_database(empty, files, image)?;
    // Before the database is open, and compacts them.
    let copies = &empty.database.copies;
    copies.keep_all(&folder, &image.index.files);
    let (database, layout) = open(empty, files, folder)?;
    database.copies.take_over(copies);
    database.integrity.begin_with(&image.index.files);

    failpoint!("state_backend::before_clip");
    clip(&database, &layout, files, image)?;
    failpoint!("state_backend::after_clip");

    // Files that this job has uploaded before need not be uploaded again.
    if files.is_same_job() {
        database.uploaded_files.begin_with(&image.index.files);
    }

    let shards = Shards::new(database, layout, files.groups.clone());
    for (n, image) in files.images.iter().enumerate() {
        if n != largest {
            failpoint!("state_backend::before_copy");
            copy(&shards, files, image)?;
            failpoint!("state_backend::after_copy");
        }
    }

    shards.growth.count_restored(shards.estimate());
    Ok(Some(shards))
}

/// Writes the files of a snapshot into the folder of a new database, and returns that.
pub(super) fn fetch_database(
    current: &Shards,
    files: &RestoredFiles<'_>,
    image: &IncrementalSnapshot,
) -> Result<PathBuf> {
    let backend = &current.database.backend;
    let folder = backend.fresh_folder("database")?;
    failpoint!("state_backend::before_fetch");
    fetch(backend, files, image, &folder)?;
    failpoint!("state_backend::after_fetch");
    Ok(folder)
}

/// Opens fetched files as a database like the current one. Returns it with its layout.
pub(super) fn open(
    current: &Shards,
    files: &RestoredFiles<'_>,
    folder: PathBuf,
) -> Result<(Arc<Database>, ShardLayout)> {
    let current = &current.database;
    let database =
        Database::open(current.backend.clone(), folder, current.state(), current.is_filtered())?;
    let layout = database.layout(files.key_groups)?;
    Ok((database, layout))
}

/// Writes the files of a snapshot into `folder`, under the names that RocksDB expects.
fn fetch(
    backend: &Backend,
    files: &RestoredFiles<'_>,
    image: &IncrementalSnapshot,
    folder: &Path,
) -> Result {
    let index = &image.index;
    if !FORMATS.contains(&index.format.as_str()) {
        return Err(Error::user(format_args!(
            "this state was saved as files of {}, which this backend can't read",
            index.format
        )));
    }

    let io = |error: std::io::Error| failed("write what was saved", folder, error);
    fs::create_dir_all(folder).map_err(io)?;
    let storage = files.storage()?;
    transfer_all(storage, &index.files, FETCHED_AT_ONCE, |file| {
        // The name comes from the checkpoint, and must not lead out of the folder.
        let number = file.name.strip_suffix(TABLE_FILE).unwrap_or_default();
        if number.is_empty() || !number.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(failed("use", folder, format!("a file named {}", file.name)));
        }
        backend.copies.fetch(storage, &file.file, &folder.join(&file.name))
    })?;

    // The manifest follows a line with its name.
    let end = image.manifest.iter().position(|byte| *byte == b'\n');
    let (name, bytes) = image.manifest.split_at(end.unwrap_or_default());
    let name = std::str::from_utf8(name).unwrap_or_default();
    let number = name.strip_prefix(MANIFEST).unwrap_or_default();
    if number.is_empty() || !number.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(failed("use", folder, "a manifest without a name"));
    }

    fs::write(folder.join(name), &bytes[1..]).map_err(io)?;
    fs::write(folder.join("CURRENT"), format!("{name}\n")).map_err(io)
}

/// Deletes the entries of key groups that belong to other subtasks.
fn clip(
    database: &Database,
    layout: &ShardLayout,
    files: &RestoredFiles<'_>,
    image: &IncrementalSnapshot,
) -> Result {
    let owned = &files.groups;
    // Without any entries, there is nothing to delete.
    let (first, last) = image.index.groups.unwrap_or((owned.start, owned.start));

    if first < owned.start {
        delete(database, layout, first_key(0), first_key(owned.start))?;
    }
    if last >= owned.end {
        delete(database, layout, first_key(owned.end), BEHIND_ALL)?;
    }
    Ok(())
}

/// Deletes a range of keys.
fn delete(database: &Database, layout: &ShardLayout, from: [u8; 2], until: [u8; 2]) -> Result {
    let db = &database.db;
    let write = &write_options();

    for piece in layout.family_ranges(&from, &until) {
        let Some(family) = database.family_to_read(piece.family) else {
            continue;
        };
        if piece.complete && piece.family != layout.whole {
            // Cheaper than deleting its entries, which would also leave tombstones.
            database.drop_family(piece.family)?;
            continue;
        }

        // Deletes files that are completely in the range; the tombstone covers the rest.
        db.delete_file_in_range_cf(&family, &piece.from, &piece.until)
            .and_then(|()| db.delete_range_cf_opt(&family, &piece.from, &piece.until, write))
            .map_err(|error| failed("delete a range", database.path(), error))?;
    }
    Ok(())
}

/// Copies the entries of this subtask from the files of a snapshot.
fn copy(shards: &Shards, files: &RestoredFiles<'_>, image: &IncrementalSnapshot) -> Result {
    let database = &shards.database;
    let folder = database.backend.fresh_folder("import")?;
    let _cleanup = TemporaryFolder(&folder);
    fetch(&database.backend, files, image, &folder)?;
    database.copies.keep_all(&folder, &image.index.files);

    let error = |error: rocksdb::Error| failed("read what was saved", &folder, error);
    let options = database.backend.resources.database_options();
    let families = Db::list_cf(&options, &folder).map_err(error)?;
    let old = Db::open_cf_for_read_only(&options, &folder, families, false).map_err(error)?;
    let undivided = ShardLayout::new(database.state(), shards.layout().groups);
    let old_layout = read_layout(&old, undivided)
        .map_err(|error| failed("read what was saved", &folder, error))?;

    let owned = (first_key(files.groups.start), first_key(files.groups.end));
    ingest(shards, 0, |into| {
        let mut run = SortedRun::default();
        for piece in old_layout.family_ranges(&owned.0, &owned.1) {
            let Some(from) = old.cf_handle(piece.family) else {
                continue;
            };

            let mut entries = old.raw_iterator_cf_opt(&from, piece.range());
            entries.seek_to_first();
            while let Some((key, value)) = entries.item() {
                run.push(key, Change::Put(value));
                if run.bytes() >= COPY_BATCH_SIZE {
                    into.add(&run)?;
                    run.clear();
                    progress::step_done();
                }
                entries.next();
            }
            entries.status().map_err(error)?;
        }
        into.add(&run)
    })
    .map(drop)
}

/// A folder that is deleted when this is dropped.
struct TemporaryFolder<'a>(&'a Path);

impl Drop for TemporaryFolder<'_> {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(self.0));
    }
}
