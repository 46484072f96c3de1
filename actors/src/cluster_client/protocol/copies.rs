//! The orders with which TaskManagers copy checkpoints from other regions, and the folders of a job in each region.

use crate::cluster_client::CheckpointEntry;
use serde::{Deserialize, Serialize};

/// Replaces `{region}` in the location of checkpoints by the name of a region.
pub fn storage_in(storage: &str, region: &str) -> String {
    storage.replace("{region}", region)
}

/// Returns the name of a job's folder after `epoch` moves between regions. Each epoch has its own, so a master that is
/// cut off never writes where the checkpoints of its successor are copied to.
pub fn epoch_folder(job: &str, epoch: u32) -> String {
    match epoch {
        0 => job.to_owned(),
        epoch => format!("{job}-{epoch}"),
    }
}

/// Work on a job's folder in the region of a TaskManager.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyOrder {
    /// Identifies the order. A retry has another key.
    pub key: String,
    /// The parent of the folder.
    pub storage: String,
    /// The name of the folder.
    pub folder: String,
    /// The work.
    pub task: CopyTask,
}

/// The kinds of work on a job's folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyTask {
    /// Fetches a checkpoint from the job's master, and deletes older copies.
    Fetch(FetchTask),
    /// Deletes all checkpoints. Savepoints stay.
    Delete {
        /// `true` if the folder stays if the job itself has written to it, because regions share their storage.
        only_copies: bool,
    },
}

/// A checkpoint to fetch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchTask {
    /// The job's id.
    pub job: String,
    /// The run that took the checkpoint.
    pub run: u64,
    /// The checkpoint's number.
    pub checkpoint: u64,
    /// The URLs of the JobManagers, those of the job's region first.
    pub jobmanagers: Vec<String>,
    /// Older copies that must stay, because the cluster state names them, or soon may.
    pub kept: Vec<u64>,
    /// The highest rate, in bytes per second. It changes while the copy runs.
    pub rate: Option<u64>,
}

/// The progress of a [`CopyOrder`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyReport {
    /// The key of the order.
    pub key: String,
    /// The bytes that were fetched.
    pub fetched_bytes: u64,
    /// The bytes that are still missing.
    pub missing_bytes: u64,
    /// The result; `None` while the work runs.
    pub end: Option<CopyEnd>,
}

/// The result of a [`CopyOrder`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyEnd {
    /// The copy is whole.
    Copied(CheckpointEntry),
    /// The folder has no checkpoints any more.
    Deleted,
    /// The work has failed for this reason.
    Failed(String),
}
