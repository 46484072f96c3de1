//! Rows wait in checkpoints until a file is due, so files are large at any checkpoint interval.
//!
//! A *segment* has rows from between two barriers. It waits on the local disk, and checkpoints store it once. A *bundle* is
//! the segments of one subtask that become visible together: once it is closed, and a complete checkpoint covers them all.
//! A recovery closes all bundles of its checkpoint, and the new subtasks publish them while records flow.
//!
//! Uploads that span checkpoints would save writing the rows twice. But they expire, a standby region has no copy of them,
//! and each barrier would end a row group.

mod committable;
mod committer;
mod ledger;
mod partitions;
mod segment;
mod spool;
mod writer;

#[cfg(feature = "iceberg")]
pub(crate) use committable::find_bundles;
pub(crate) use committable::{Committable, Run};
pub(crate) use committer::{Committer, Progress};
pub(crate) use partitions::{Limits, Partitions};
pub(crate) use segment::{Contents, Piece, Segment, SegmentBuilder};
pub use writer::BundleWriter;

use std::time::Duration;
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::error::Result;
use tidegate_engine::metrics::Descriptions;

pub(crate) const METRICS: Descriptions = &[
    ("bundles.file.bytes", "Bytes of the files that a sink for a lake has written."),
    ("bundles.files", "Files that a sink for a lake has written."),
    ("bundles.oldest.seconds", "Age of the oldest row that waits for its file."),
    (
        "bundles.silence.seconds",
        "Seconds for which the bucket or the catalog has failed; 0 while it works.",
    ),
    ("bundles.waiting.bytes", "Bytes of the rows that wait on the local disk for their files."),
];

/// The size of the rows in memory at which they become a segment.
pub(crate) const SEGMENT_BYTES: usize = 4 << 20;

/// The default for the time in which a target that fails is tried again.
pub(crate) const COMMIT_TIMEOUT: Duration = Duration::from_secs(120);

/// Turns rows into a segment. It runs on the spool's thread.
pub(crate) type Pack = Box<dyn FnOnce() -> Result<Vec<u8>> + Send>;

/// Collects the records of one subtask in a format.
pub trait Gather<T>: Rows {
    /// Adds a record. Returns `true` if the rows in memory fill a segment.
    fn add(&mut self, record: T, partitions: &mut Partitions) -> Result<bool>;
}

/// The rows that a subtask has collected.
pub trait Rows: 'static {
    /// Takes the rows in memory; `None` if there are none.
    fn take(&mut self, partitions: &mut Partitions) -> Result<Option<Pack>>;

    /// Forgets the partitions, because the next record begins a new bundle.
    fn end_bundle(&mut self) {}

    /// Takes a step of a reading, between two bundles. Returns a segment without rows if the target must hear of it.
    fn mark(&mut self, _step: Step, _reading: u64) -> Option<Pack> {
        None
    }

    /// Returns the ids of the table's columns that the rows fill.
    fn column_ids(&self) -> Vec<i32> {
        Vec::new()
    }

    /// Returns `true` once the dead letters before the last [`Rows::take`] are written, and more have room.
    fn has_written_letters(&self) -> Result<bool> {
        Ok(true)
    }
}

/// The place in which bundles become visible.
pub(crate) trait Target: Send + 'static {
    /// Makes a bundle visible. An inherited one may be visible already, in whole or in part.
    fn publish(&mut self, bundle: &Bundle, progress: &Progress) -> Result;
}

/// The reason why a bundle was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The clock has reached a multiple of the interval, as it has for all other subtasks.
    Clock,
    /// It is full, or the job ends.
    Subtask,
    /// It is inherited from the restored checkpoint.
    Recovery,
}

/// Segments with consecutive numbers; at least one.
pub(crate) struct Bundle {
    /// The run and the subtask that have received the rows.
    pub run: Run,
    pub subtask: u32,
    /// The number of the first segment.
    pub first: u64,
    pub segments: Vec<Segment>,
    pub cause: Cause,
}

impl Bundle {
    /// Returns the number after that of the last segment.
    pub fn end(&self) -> u64 {
        self.first + self.segments.len() as u64
    }
}
