//! Logs of changes, with which a checkpoint costs what has changed since the previous one.
//!
//! Each large keyed state of a subtask has its own log. A checkpoint appends one *piece* to it, and names the log's files with
//! the lengths that they have then. They are shared files like any others, except that they may grow afterwards.
//!
//! The log of a state in memory begins with all its entries. That of a spilled state continues the latest export of its store.

mod exports;
mod manifest;
mod memory;
mod operator;
mod piece;
mod reader;
mod spilled;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use exports::{ExportSchedule, StoreLog};
pub use manifest::LiveSlices;
pub(crate) use manifest::LogManifest;
pub use memory::{FileMark, LogId, LoggedState};
pub(crate) use operator::OperatorLogs;
pub use piece::PieceBuilder;
pub(crate) use reader::{GroupChanges, NewestFirst, replay};
pub(crate) use spilled::{import_with_log, scan_with_log};
pub use writer::{LogSnapshot, name_log_files};

use std::time::Duration;

/// The format of a state that has no other files than those of its log.
pub(super) const FORMAT: &str = "log of changes";

/// The end of the name of a log's file. Scripts that tidy disks up would delete a `.log`.
pub const SUFFIX: &str = ".changes";

/// The rate up to which a state is saved whole each time. Such checkpoints depend on no other, and are the fastest to restore.
const WHOLE_BYTES_PER_MILLISECOND: u64 = 4 << 10;

/// The time between two exports of a backing store whose changes are logged.
const EXPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The checkpoint interval from which each checkpoint exports. The 50 ms of an export hardly delay results then.
const LONG_INTERVAL: Duration = Duration::from_millis(500);

/// The age from which a file is swept even if its state rests. The rules of many buckets delete objects after some days.
const RENEWAL_AGE: Duration = Duration::from_secs(6 * 3600);

/// The sizes that decide which states get a log, and how it is divided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LogLimits {
    /// The size from which a state in memory gets a log.
    pub min_state_bytes: u64,
    /// The size up to which a piece is filled with old entries. Smaller pieces would slow a restore down.
    pub min_piece_bytes: u64,
    /// `false` if each piece must be a new file, as in a bucket.
    pub appends: bool,
    /// The number of checkpoints that share one export of a backing store.
    pub checkpoints_per_export: u64,
    /// The number of checkpoints after which a file is old, at their present pace. The sweep replaces it within as many more.
    pub checkpoints_per_renewal: u64,
}

impl LogLimits {
    /// Returns the limits for a checkpoint interval, and for a storage that `appends` or doesn't. `gap` is the time that has
    /// really passed since the previous checkpoint.
    pub fn new(interval: Duration, gap: Duration, appends: bool) -> Self {
        let millis = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX).max(1);
        // A request to a bucket takes as long as the transfer of a megabyte.
        let min_piece_bytes = if appends { 16 << 10 } else { 1 << 20 };
        let whole_bytes = millis.saturating_mul(WHOLE_BYTES_PER_MILLISECOND);

        let checkpoints_per_export = if appends && interval < LONG_INTERVAL {
            EXPORT_INTERVAL.as_millis() as u64 / millis
        } else {
            1
        };
        LogLimits {
            min_state_bytes: whole_bytes.clamp(4 * min_piece_bytes, 16 << 20),
            min_piece_bytes,
            appends,
            checkpoints_per_export,
            checkpoints_per_renewal: (RENEWAL_AGE.as_millis() / gap.as_millis().max(1)).max(1)
                as u64,
        }
    }
}
