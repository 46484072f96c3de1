//! Records of the savepoints that stopped a job.
//!
//! The output that such a savepoint covers is visible outside. The job must resume from it and from
//! no older checkpoint, wherever the savepoint is stored. So each savepoint that ends a job leaves
//! a small record in the job's folder:
//!
//! ```text
//! <root>/<job>/stopped-8
//!   tidegate-stop 1
//!   {"id":8,"place":"/backup/savepoint-8-5f0c2a9b1d3e"}
//!   checksum 2d06800538d394c2
//! ```
//!
//! The record is written after the savepoint's metadata and before any sink is notified. A process
//! that dies between the two has committed nothing, and resumes from the checkpoint before. A
//! savepoint after which the job keeps running leaves no record.

use super::barrier::CheckpointId;
use super::checksum::Checksum;
use super::error::CheckpointError;
use super::storage::CheckpointStorage;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The beginning of the name of a record, before the number.
const PREFIX: &str = "stopped-";
const FIRST_LINE: &str = "tidegate-stop 1\n";
/// The maximum size of a record in bytes.
const MAX_RECORD_BYTES: u64 = 64 << 10;

/// The record of a savepoint that ended a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stopped {
    /// The savepoint's number.
    pub id: CheckpointId,
    /// The savepoint's folder, if it is inside of the job's folder: both can be moved together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// The savepoint's location, if it is outside of the job's folder.
    #[serde(default, rename = "place", skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
}

impl Stopped {
    /// Creates the record of a savepoint in `folder` of `storage`, for the job whose folder
    /// `job_storage` is.
    pub fn new(
        job_storage: &dyn CheckpointStorage,
        id: CheckpointId,
        (storage, folder): (&dyn CheckpointStorage, &str),
    ) -> Self {
        // Another process reads the record, perhaps in another working folder.
        let job_location = job_storage.permanent_location("");
        let location = storage.permanent_location(folder);

        match location.strip_prefix(&job_location).and_then(|rest| rest.strip_prefix('/')) {
            Some(folder) => Stopped { id, folder: Some(folder.to_owned()), location: None },
            None => Stopped { id, folder: None, location: Some(location) },
        }
    }

    /// Writes the record into the job's folder. An equal record may exist already.
    pub fn record(&self, job_storage: &dyn CheckpointStorage) -> Result<(), CheckpointError> {
        match job_storage.publish(&path(self.id), &self.encode()) {
            // After an unknown outcome the record is written again, although it may exist already.
            Err(CheckpointError::Exists { .. })
                if Stopped::read(job_storage, self.id)? == *self =>
            {
                Ok(())
            }
            written => written,
        }
    }

    /// Finds out after a failed [`Stopped::record`] whether the record was written, like
    /// [`CheckpointStorage::resolve_publication`].
    pub fn resolve(&self, job_storage: &dyn CheckpointStorage) -> Result<bool, CheckpointError> {
        job_storage.resolve_publication(&path(self.id), &self.encode())
    }

    /// Reads and verifies the record of this savepoint.
    pub fn read(
        job_storage: &dyn CheckpointStorage,
        id: CheckpointId,
    ) -> Result<Self, CheckpointError> {
        let path = path(id);
        let bytes = job_storage.read(&path, MAX_RECORD_BYTES)?;
        let damaged = |reason: &str| {
            CheckpointError::damaged(&job_storage.location(&path), "the record", reason)
        };

        let text = std::str::from_utf8(&bytes).map_err(|_| damaged("it is not UTF-8 text"))?;
        let body =
            text.strip_prefix(FIRST_LINE).ok_or_else(|| damaged("its first line is wrong"))?;
        let (body, _) = body.split_once('\n').unwrap_or((body, ""));
        let stopped: Stopped =
            serde_json::from_str(body).map_err(|error| damaged(&error.to_string()))?;

        // Encodes it again, which also checks the checksum and everything after the body.
        if stopped.encode() != bytes {
            return Err(damaged("its checksum is wrong"));
        }
        if stopped.id != id {
            return Err(damaged(&format!("it is that of savepoint {}", stopped.id)));
        }
        Ok(stopped)
    }

    /// Returns the storage and the folder of the savepoint.
    pub fn savepoint<'a>(
        &'a self,
        job_storage: &'a dyn CheckpointStorage,
    ) -> Result<Located<'a>, CheckpointError> {
        match (&self.folder, &self.location) {
            (Some(folder), _) => Ok(Located::InJobStorage(job_storage, folder)),
            (None, Some(location)) => {
                let (storage, folder) = job_storage.open_location(location)?;
                Ok(Located::InOther(storage, folder))
            }
            (None, None) => {
                let path = job_storage.location(&path(self.id));
                Err(CheckpointError::damaged(&path, "the record", "it names no location"))
            }
        }
    }

    fn encode(&self) -> Vec<u8> {
        let body = serde_json::to_string(self).expect("it has no map and no float");
        let checksum = Checksum::of(body.as_bytes());
        format!("{FIRST_LINE}{body}\nchecksum {checksum}\n").into_bytes()
    }
}

/// The location of a savepoint.
pub enum Located<'a> {
    /// A folder in the job's storage.
    InJobStorage(&'a dyn CheckpointStorage, &'a str),
    /// A folder in another storage.
    InOther(Arc<dyn CheckpointStorage>, String),
}

impl Located<'_> {
    /// Returns the storage and the folder in it.
    pub fn storage_and_folder(&self) -> (&dyn CheckpointStorage, &str) {
        match self {
            Located::InJobStorage(storage, folder) => (*storage, folder),
            Located::InOther(storage, folder) => (&**storage, folder),
        }
    }
}

/// Returns the path of a record.
pub fn path(id: CheckpointId) -> String {
    format!("{PREFIX}{id}")
}

/// Returns the number in the path of a record, or `None` for another file.
pub fn parse(path: &str) -> Option<CheckpointId> {
    let number = path.strip_prefix(PREFIX)?;
    // `parse` alone would also accept `+8`.
    let digits = number.bytes().all(|b| b.is_ascii_digit());
    if digits { number.parse().ok().map(CheckpointId) } else { None }
}

/// Returns the numbers of all records in a job's folder, smallest first.
pub fn recorded(job_storage: &dyn CheckpointStorage) -> Result<Vec<CheckpointId>, CheckpointError> {
    let stored = job_storage.list("")?;
    let mut all: Vec<_> = stored.iter().filter_map(|file| parse(&file.path)).collect();
    all.sort_unstable();
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::MemoryStorage;

    #[test]
    fn a_record_is_read_as_it_was_written_and_may_be_written_twice() {
        let storage = MemoryStorage::default();
        let id = CheckpointId(8);
        let stopped = Stopped::new(&storage, id, (&storage, "savepoint-8-ab"));
        stopped.record(&storage).expect("writes");
        stopped.record(&storage).expect("the same");
        assert_eq!(Stopped::read(&storage, id).expect("reads"), stopped);
        let found = stopped.savepoint(&storage).expect("here");
        assert_eq!(found.storage_and_folder().1, "savepoint-8-ab");
        let other = Stopped::new(&storage, id, (&storage, "savepoint-8-cd"));
        assert!(matches!(other.record(&storage), Err(CheckpointError::Exists { .. })));
        assert_eq!(recorded(&storage).expect("lists"), [id]);
    }

    #[test]
    fn every_changed_byte_and_every_truncation_is_detected() {
        let storage = MemoryStorage::default();
        let id = CheckpointId(8);
        let stopped = Stopped::new(&storage, id, (&storage, "savepoint-8-ab"));
        stopped.record(&storage).expect("writes");
        let good = storage.read("stopped-8", MAX_RECORD_BYTES).expect("reads");
        for at in 0..good.len() {
            storage.damage("stopped-8", |bytes| bytes[at] ^= 1);
            let error = Stopped::read(&storage, id).expect_err("damaged").to_string();
            assert!(error.contains("memory:stopped-8 is damaged"), "{error}");
            storage.damage("stopped-8", |bytes| bytes.truncate(at));
            assert!(Stopped::read(&storage, id).is_err(), "{at} bytes");
            storage.damage("stopped-8", |bytes| *bytes = good.clone());
        }
    }

    #[test]
    fn names_of_other_files_are_not_parsed() {
        assert_eq!(parse("stopped-12"), Some(CheckpointId(12)));
        for path in ["stopped-", "stopped-a", "stopped-1.tmp", "chk-1/stopped-2", "stopped-1/a"] {
            assert_eq!(parse(path), None, "{path}");
        }
    }
}
