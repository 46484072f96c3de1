//! Storages for checkpoints: a folder of this machine, or a folder in a bucket of Amazon, Google or Azure.
//!
//! They implement [`tidegate_engine::checkpoint::CheckpointStorage`]. The engine decides which files are written, and when
//! they may be deleted.

#[cfg(feature = "s3")]
mod bucket;
mod local;
mod location;
#[cfg(feature = "s3")]
mod object;
#[cfg(all(test, feature = "s3"))]
pub(crate) mod s3_mock;
#[cfg(not(feature = "s3"))]
mod without_s3;

pub use local::LocalStorage;
pub(crate) use local::is_disk_full;
pub use location::{CheckpointLocation, Location, check_not_stored_locally};
#[cfg(feature = "s3")]
pub use object::ObjectStorage;

use std::path::Path;
use std::sync::Arc;
use tidegate_engine::checkpoint::storage::{ABORTED, METADATA, join};
use tidegate_engine::checkpoint::{
    CheckpointError, CheckpointSelector, CheckpointStorage, Loaded, latest, load,
};

/// Any checkpoint storage. Clones share it.
pub type Storage = Arc<dyn CheckpointStorage>;

/// Opens the storage at a location: a path, or the URL of a folder in a bucket.
pub fn open(location: &Path) -> Result<Storage, CheckpointError> {
    match Location::parse(location)? {
        Location::Bucket(url) => Ok(open_bucket(&url)?.into()),
        Location::Local(path) => Ok(Arc::new(LocalStorage::new(path))),
    }
}

/// Opens the storage of a folder below a location.
pub fn open_below(location: &Path, folder: &str) -> Result<Storage, CheckpointError> {
    match Location::parse(location)? {
        Location::Bucket(url) => Ok(Arc::new(open_bucket(&url)?.below(folder))),
        Location::Local(path) => Ok(Arc::new(LocalStorage::new(path.join(folder)))),
    }
}

/// Opens a storage for each folder directly below a location.
pub fn folders(location: &Path) -> Result<Vec<Storage>, CheckpointError> {
    let location = match Location::parse(location)? {
        Location::Local(path) => path,
        Location::Bucket(url) => {
            let storage = open_bucket(&url)?;
            let below = |folder: String| Arc::new(storage.below(&folder)) as Storage;
            return Ok(storage.folders()?.into_iter().map(below).collect());
        }
    };

    let entries = std::fs::read_dir(location).into_iter().flatten().flatten();
    let mut folders: Vec<_> = entries.map(|entry| entry.path()).collect();
    folders.sort();

    Ok(folders
        .into_iter()
        .filter(|path| path.is_dir())
        .map(|path| Arc::new(LocalStorage::new(path)) as Storage)
        .collect())
}

/// Opens the storage that contains a checkpoint's folder. Returns it with the path of that folder. Files that
/// checkpoints share are next to the folder.
pub fn of_checkpoint(location: &Path) -> Result<(Storage, String), CheckpointError> {
    check_not_stored_locally(location)?;
    let location = match Location::parse(location)? {
        Location::Bucket(url) => url,
        Location::Local(path) => {
            let (storage, folder) = LocalStorage::of_checkpoint(&path);
            return Ok((Arc::new(storage), folder));
        }
    };

    let location = location.trim_end_matches('/');
    match location.rsplit_once('/') {
        // `s3://BUCKET` has no parent: such a checkpoint is at the top of its bucket.
        Some((parent, folder)) if parent.contains("://") => {
            Ok((open_bucket(parent)?.into(), folder.to_owned()))
        }
        _ => Ok((open_bucket(location)?.into(), String::new())),
    }
}

/// Returns `true` if `folder` contains a complete checkpoint or savepoint.
pub fn is_checkpoint(
    storage: &dyn CheckpointStorage,
    folder: &str,
) -> Result<bool, CheckpointError> {
    let stored = storage.list(folder)?;
    let has = |name| {
        let path = join(folder, name);
        stored.iter().any(|file| file.path == path)
    };
    Ok(has(METADATA) && !has(ABORTED))
}

/// Reads and verifies a checkpoint. `path` is the folder of a checkpoint or savepoint, or the folder of a job, whose
/// newest complete checkpoint is read.
pub fn load_path(path: &Path) -> Result<Loaded, CheckpointError> {
    if path.join(METADATA).exists() {
        let (storage, folder) = LocalStorage::of_checkpoint(path);
        return load(&storage, CheckpointSelector::Folder(&folder));
    }
    latest(&LocalStorage::new(path))
}

#[cfg(feature = "s3")]
use bucket::open as open_bucket;
#[cfg(not(feature = "s3"))]
use without_s3::open as open_bucket;

/// Opens the folder `job` of a mock whose requests time out soon.
#[cfg(all(test, feature = "s3"))]
pub(crate) fn open_mock(server: &s3_mock::MockS3) -> ObjectStorage {
    bucket::tests::open(server, &[])
}
