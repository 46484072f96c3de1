//! Errors of stored checkpoints. Each message names the file, the reason and the remedy.

use super::barrier::CheckpointId;
use crate::error::Error;

/// An error while a checkpoint is stored, found or read.
#[non_exhaustive]
#[derive(Clone, Debug, thiserror::Error)]
pub enum CheckpointError {
    /// A storage operation failed. A retry may succeed.
    #[error("checkpoint storage: could not {action} {path}: {reason}; {advice}")]
    Failed {
        /// The operation, such as "write" or "sync".
        action: &'static str,
        /// The file.
        path: String,
        /// The error that the storage reported.
        reason: String,
        /// Advice for the user.
        advice: &'static str,
    },
    /// The file does not exist.
    #[error(
        "checkpoint storage: {path} is missing; was it deleted or moved by hand? \
         If the checkpoint can't be brought back whole, name an older one with --restore PATH{}", shared_log(.path)
    )]
    Missing {
        /// The file.
        path: String,
    },
    /// The file exists already and is never overwritten.
    #[error(
        "checkpoint storage: {path} exists already and is never overwritten; \
         does the job run twice with the same folder?"
    )]
    Exists {
        /// The file.
        path: String,
    },
    /// The content of the file is not what was written.
    #[error(
        "{path} is damaged ({section}): {reason}; bring the file back from a copy, \
         or name an older checkpoint with --restore PATH{}", shared_log(.path)
    )]
    Damaged {
        /// The file.
        path: String,
        /// The damaged section.
        section: String,
        /// The difference that was found.
        reason: String,
    },
    /// The file was written by a later version of Tidegate.
    #[error(
        "{path} was written in format {found} and this tidegate reads formats up to {supported}; \
         use the version that wrote it{}", written_by(.writer)
    )]
    TooNew {
        /// The file.
        path: String,
        /// The oldest format that a reader must know.
        found: u32,
        /// The newest format that this version reads.
        supported: u32,
        /// The version that wrote the file; empty if it is unknown.
        writer: String,
    },
    /// The keys were assigned to key groups by another version of the hash function.
    #[error(
        "{path}: its keys were hashed by version {found} and this tidegate hashes by version \
         {supported}, so its key groups mean something else; use the version that wrote it"
    )]
    OtherHash {
        /// The file.
        path: String,
        /// The hash version of the file.
        found: u32,
        /// The hash version of this program.
        supported: u32,
    },
    /// The location has no complete checkpoint.
    #[error(
        "{location}: there is no complete checkpoint; check the path, or start without --restore"
    )]
    NoCheckpoint {
        /// The location.
        location: String,
    },
    /// The latest checkpoint was requested, but no checkpoint folder is known.
    #[error(
        "could not restore the latest checkpoint: it is looked for in the folder of the job's checkpoints, and none \
         is named; add --checkpoint-dir DIR, or name the folder of one checkpoint or savepoint with --restore PATH"
    )]
    LatestWithoutFolder,
    /// The savepoint that ended the job is not in the job's checkpoint storage.
    #[error("the job was stopped with the savepoint {location}: name it with --restore {location}")]
    OtherStorage {
        /// The location of the savepoint.
        location: String,
    },
    /// The path is invalid or leads out of the checkpoint's folder.
    #[error("'{path}' can't be the path of a checkpoint's file: {reason}")]
    BadPath {
        /// The path.
        path: String,
        /// The reason why the path is invalid.
        reason: &'static str,
    },
    /// The newest checkpoint can't be restored. An older one is only used if the user names it.
    #[error(
        "the newest {what}, {newest} ({folder}), can't be restored: {cause}. {}", older(.others, .cause)
    )]
    NewestUnusable {
        /// The kind: a checkpoint, or the savepoint that ended the job.
        what: &'static str,
        /// The number of the checkpoint.
        newest: CheckpointId,
        /// The folder of the checkpoint.
        folder: String,
        /// The reason why it can't be restored.
        cause: Box<CheckpointError>,
        /// The folders of older complete checkpoints, newest first.
        others: Vec<String>,
    },
    /// The location is a URL of a storage that Tidegate doesn't have.
    #[error(
        "could not use {location} for checkpoints: this kind of URL is not supported; give a path, or a URL with \
         file://, s3://, gs:// or abfss://"
    )]
    UnsupportedUrl {
        /// The URL.
        location: String,
    },
    /// An earlier version took the URL for a local folder, and has stored the job's state there.
    #[error(
        "could not use {location}: an earlier version took this URL for a local folder, and the job's state is there; \
         resume with --restore {path}, and another --checkpoint-dir"
    )]
    StoredLocally {
        /// The URL.
        location: String,
        /// The newest checkpoint or savepoint in the local folder.
        path: String,
    },
}

fn written_by(writer: &str) -> String {
    match writer {
        "" => String::new(),
        writer => format!(" ({writer})"),
    }
}

fn shared_log(path: &str) -> &'static str {
    if path.ends_with(super::log::SUFFIX) {
        ". Older checkpoints may share this log, so run `tidegate checkpoint verify` on the folder of one before you restore it"
    } else {
        ""
    }
}

pub(super) fn older(others: &[String], cause: &CheckpointError) -> String {
    let is_of_log = matches!(
        cause,
        CheckpointError::Missing { path } | CheckpointError::Damaged { path, .. } if path.ends_with(super::log::SUFFIX)
    );

    match others.first() {
        None => "No older one was found".to_owned(),
        Some(next) if is_of_log => format!(
            "The next one is {next}; resuming from it or from a savepoint repeats or loses output"
        ),
        Some(next) => format!(
            "Starting from an older one repeats or loses output, so you must choose it yourself: \
             --restore {next} is the next one"
        ),
    }
}

impl CheckpointError {
    pub(super) fn damaged(path: &str, section: &str, reason: impl ToString) -> Self {
        CheckpointError::Damaged {
            path: path.to_owned(),
            section: section.to_owned(),
            reason: reason.to_string(),
        }
    }
}

impl From<CheckpointError> for Error {
    fn from(error: CheckpointError) -> Self {
        Error::external(error)
    }
}
