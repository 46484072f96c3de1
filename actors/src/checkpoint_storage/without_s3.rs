//! Replaces S3 in builds without it: a location in a bucket is an error that names the missing feature.

use super::{LocalStorage, Storage};
use tidegate_engine::checkpoint::CheckpointError;

/// A storage that can't exist in this build.
pub enum Absent {}

impl Absent {
    /// Never called.
    pub fn below(&self, _folder: &str) -> LocalStorage {
        match *self {}
    }

    /// Never called.
    pub fn folders(&self) -> Result<Vec<String>, CheckpointError> {
        match *self {}
    }
}

impl From<Absent> for Storage {
    fn from(absent: Absent) -> Storage {
        match absent {}
    }
}

/// Returns an error that names the missing feature.
pub fn open(location: &str) -> Result<Absent, CheckpointError> {
    Err(CheckpointError::Failed {
        action: "open",
        path: location.to_owned(),
        reason: "this tidegate was built without S3 and other object stores".to_owned(),
        advice: "build it with the feature `s3`, or name a folder",
    })
}
