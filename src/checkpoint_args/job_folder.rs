//! The folder of a job's checkpoints, named after the job.
//!
//! A name such as `orders/eu` can't be a folder name. Its special characters become dashes, and a checksum of the name
//! keeps `orders.eu` apart. Earlier versions wrote no checksum, so the folder without one is used if it holds the job's
//! checkpoints.

use std::path::Path;
use tidegate_actors::checkpoint_storage::{Storage, check_not_stored_locally, folders, open_below};
use tidegate_engine::checkpoint::storage::{CLAIMS, checkpoints, read_metadata};
use tidegate_engine::checkpoint::{
    CheckpointError, CheckpointMetadata, CheckpointStorage, Checksum, Stopped, stopped,
};

/// The longest name without a checksum, in bytes: the limit of most file systems.
const MAX_NAME_BYTES: usize = 255;
/// The longest part of a name before its checksum, in bytes.
const MAX_PREFIX_BYTES: usize = 200;

/// The jobs that have checkpoints below one folder.
#[doc(hidden)]
pub struct SavedJobs<'a>(pub(crate) &'a Path);

impl SavedJobs<'_> {
    /// Returns the checkpoint or savepoint from which `--restore latest` would resume a job with this name.
    pub fn newest(&self, job: &str) -> Result<Option<CheckpointMetadata>, CheckpointError> {
        newest_metadata(&*open_job_folder(self.0, job)?)
    }

    /// Does the same for all jobs whose checkpoints can be read.
    pub fn all(&self) -> Result<Vec<CheckpointMetadata>, CheckpointError> {
        let mut folders = folders(self.0)?;
        // A folder that isn't a job's may be too large to be listed.
        folders.retain(|folder| folder.list(CLAIMS).is_ok_and(|claims| !claims.is_empty()));

        Ok(folders.iter().filter_map(|folder| newest_metadata(&**folder).ok()?).collect())
    }
}

/// Opens the folder of a job below `parent`.
pub(super) fn open_job_folder(parent: &Path, job: &str) -> Result<Storage, CheckpointError> {
    let plain = without_special_characters(job);
    let distinct = distinct_name(job);
    if plain.is_empty() || plain.len() > MAX_NAME_BYTES {
        return open_below(parent, &distinct);
    }

    let shared = open_below(parent, &plain)?;
    let uses_plain = match owner(&*shared) {
        Owner::Job(owner) => owner == job || without_special_characters(&owner) != plain,
        // The job must report the damage instead of starting without state.
        Owner::Unreadable => true,
        // Another job may have had the folder until it was deleted.
        Owner::Nobody => plain == job && !is_used(parent, &distinct)?,
    };
    if uses_plain { Ok(shared) } else { open_below(parent, &distinct) }
}

/// Fails if the job would leave state behind that an earlier version has stored in a local folder named like the URL `parent`.
pub(super) fn check_no_state_is_left(parent: &Path, job: &str) -> Result<(), CheckpointError> {
    let folders = [without_special_characters(job), distinct_name(job)];
    let checked =
        folders.iter().try_for_each(|folder| check_not_stored_locally(&parent.join(folder)));

    // The job has moved once the real location has a checkpoint.
    let has_moved = || {
        open_job_folder(parent, job).is_ok_and(|storage| matches!(owner(&*storage), Owner::Job(_)))
    };
    checked.or_else(|error| if has_moved() { Ok(()) } else { Err(error) })
}

/// Replaces the characters that could lead to another folder by dashes.
fn without_special_characters(job: &str) -> String {
    let safe = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | ' ');
    job.chars().map(|c| if safe(c) { c } else { '-' }).collect()
}

/// Returns a folder name that no other job has.
fn distinct_name(job: &str) -> String {
    let mut name = without_special_characters(job);
    name.truncate(name.floor_char_boundary(MAX_PREFIX_BYTES));
    format!("{name}-{}", Checksum::of(job.as_bytes()))
}

fn is_used(parent: &Path, folder: &str) -> Result<bool, CheckpointError> {
    Ok(!open_below(parent, folder)?.list("")?.is_empty())
}

/// The job whose checkpoints are in a folder.
#[derive(Debug, PartialEq, Eq)]
enum Owner {
    Job(String),
    Nobody,
    /// There are checkpoints, and none of them can be read.
    Unreadable,
}

fn owner(storage: &dyn CheckpointStorage) -> Owner {
    match newest_metadata(storage) {
        Ok(Some(metadata)) => Owner::Job(metadata.job),
        Ok(None) => Owner::Nobody,
        Err(_) => Owner::Unreadable,
    }
}

/// Returns the newest readable checkpoint or savepoint. Fails if there are some and none can be read.
fn newest_metadata(
    storage: &dyn CheckpointStorage,
) -> Result<Option<CheckpointMetadata>, CheckpointError> {
    let mut failed = None;
    for listed in checkpoints(storage)?.iter().rev().filter(|listed| listed.complete) {
        match read_metadata(storage, &listed.folder) {
            Ok(metadata) => return Ok(Some(metadata)),
            Err(error) => failed = Some(error),
        }
    }

    // The savepoint that ended a job may be in another folder, and the checkpoints before it are gone.
    if let Some(id) = stopped::recorded(storage)?.pop() {
        let stopped = Stopped::read(storage, id)?;
        let located = stopped.savepoint(storage)?;
        let (storage, folder) = located.storage_and_folder();
        return Ok(Some(read_metadata(storage, folder)?));
    }

    failed.map_or(Ok(None), Err)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_engine::checkpoint::{BarrierKind, CheckpointId, publish};

    /// Takes a checkpoint of the job, as a version that knows its folder does.
    fn save(storage: &dyn CheckpointStorage, job: &str, id: u64) {
        let metadata = CheckpointMetadata::new(CheckpointId(id), BarrierKind::Checkpoint, job);
        publish(storage, &metadata).expect("writes");
    }

    fn folder_of(parent: &Path, job: &str) -> String {
        let storage = open_job_folder(parent, job).expect("opens");
        let location = storage.location("");
        let (_, name) = location.rsplit_once('/').expect("it is below the parent");
        name.to_owned()
    }

    #[test]
    fn each_job_has_its_own_folder() {
        let parent = tempfile::tempdir().expect("a temporary folder");
        let long = "n".repeat(300);
        let jobs = [
            "orders-eu",
            "orders/eu",
            "orders.eu",
            "orders:eu",
            "../orders",
            "--/orders",
            "",
            ".",
            "..",
            &long,
            "Größe 1",
        ];
        let mut folders: Vec<String> = Vec::new();
        for job in jobs {
            let folder = folder_of(parent.path(), job);
            assert!(folder.len() <= 255 && !folder.contains(['.', '/']), "{folder}");
            assert!(!folders.contains(&folder), "{job} shares {folder}");
            save(&*open_below(parent.path(), &folder).expect("opens"), job, 1);
            assert_eq!(folder_of(parent.path(), job), folder, "after its first checkpoint");
            folders.push(folder);
        }
        assert_eq!(folders[0], "orders-eu");
        assert_eq!(folders[10], "Größe 1");
    }

    #[test]
    fn a_folder_of_an_earlier_version_belongs_to_the_job_that_wrote_it() {
        for owner in ["orders/eu", "orders.eu", "orders-eu"] {
            let parent = tempfile::tempdir().expect("a temporary folder");
            let shared = open_below(parent.path(), "orders-eu").expect("opens");
            save(&*shared, owner, 7);
            for job in ["orders/eu", "orders.eu", "orders-eu"] {
                let folder = folder_of(parent.path(), job);
                assert_eq!(folder == "orders-eu", job == owner, "{job} in {folder}");
            }
        }
    }

    #[test]
    fn a_job_returns_to_its_folder_after_the_other_one_was_deleted() {
        let parent = tempfile::tempdir().expect("a temporary folder");
        let shared = open_below(parent.path(), "orders-eu").expect("opens");
        save(&*shared, "orders/eu", 7);
        let own = open_job_folder(parent.path(), "orders-eu").expect("opens");
        save(&*own, "orders-eu", 1);
        shared.delete("chk-7/_metadata").expect("deletes");
        let again = open_job_folder(parent.path(), "orders-eu").expect("opens");
        assert_eq!(again.location(""), own.location(""));
    }

    #[test]
    fn damaged_checkpoints_and_those_of_a_cluster_are_found() {
        let parent = tempfile::tempdir().expect("a temporary folder");
        let shared = open_below(parent.path(), "orders-eu").expect("opens");
        shared.publish("chk-3/_metadata", b"damaged").expect("writes");
        assert_eq!(folder_of(parent.path(), "orders/eu"), "orders-eu");
        // On a cluster, the folder has the job's id, and its checkpoints name the job.
        let id = "0123456789abcdef0123456789abcdef";
        save(&*open_below(parent.path(), id).expect("opens"), "orders", 1);
        assert_eq!(folder_of(parent.path(), id), id);
    }
}
