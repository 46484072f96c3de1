//! Reads the locations that users give: paths, and the URLs that Flink accepts for the same storages.

use super::local::LocalStorage;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tidegate_engine::checkpoint::load::Newest;
use tidegate_engine::checkpoint::storage::{METADATA, checkpoint_folder};
use tidegate_engine::checkpoint::{CheckpointError, CheckpointStorage, Stopped, newest};
use tidegate_engine::location::{bucket_scheme, split_url, without_file_scheme, without_login};

/// The place of checkpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A folder of this machine.
    Local(PathBuf),
    /// A URL that starts with `s3://`, `gs://` or `abfss://`.
    Bucket(String),
}

impl Location {
    /// Reads a path or a URL.
    pub fn parse(location: &Path) -> Result<Self, CheckpointError> {
        let location = without_file_scheme(location);
        let Some((scheme, rest)) = split_url(&location) else {
            return Ok(Location::Local(location));
        };

        match bucket_scheme(&scheme) {
            Some(scheme) => Ok(Location::Bucket(format!("{scheme}://{rest}"))),
            None => Err(CheckpointError::UnsupportedUrl { location: without_login(&location) }),
        }
    }

    /// Returns the location for processes in any working directory.
    pub fn into_absolute(self) -> String {
        match self {
            Location::Bucket(url) => url,
            Location::Local(path) => {
                std::path::absolute(&path).unwrap_or(path).to_string_lossy().into_owned()
            }
        }
    }
}

/// Fails if earlier versions treated a URL as a local folder, and that is a checkpoint, or the folder of a job with one.
pub fn check_not_stored_locally(url: &Path) -> Result<(), CheckpointError> {
    let is_url = split_url(url).is_some() || without_file_scheme(url) != url;
    let Ok(folder) = url.canonicalize() else {
        return Ok(());
    };
    if !is_url {
        return Ok(());
    }

    let storage = LocalStorage::new(&folder);
    let path = match newest(&storage)? {
        Some(Newest::Checkpoint(id)) => storage.location(&checkpoint_folder(id)),
        Some(Newest::Stopped(id)) => {
            let stopped = Stopped::read(&storage, id)?;
            let inside = stopped.folder.map(|folder| storage.location(&folder));
            inside.or(stopped.location).unwrap_or_default()
        }
        None if folder.join(METADATA).exists() => storage.location(""),
        None => return Ok(()),
    };
    Err(CheckpointError::StoredLocally { location: without_login(url), path })
}

/// A folder of a checkpoint storage.
#[derive(Clone)]
pub struct CheckpointLocation {
    /// The storage.
    pub storage: Arc<dyn CheckpointStorage>,
    /// The folder in the storage; empty for the storage itself. A savepoint with an empty folder gets a new one.
    pub folder: String,
}

impl CheckpointLocation {
    /// Returns the path or address of the folder, for messages.
    pub fn location(&self) -> String {
        self.storage.location(&self.folder)
    }
}

impl fmt::Debug for CheckpointLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.location())
    }
}
