//! A sink for the rows that an operator rejects, so that they end up beside the bad records of sources.

use super::{BadRecords, OnError};
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::Result;
use tidegate_engine::sink::{Sink, SinkWriter};
use tidegate_engine::time::Timestamp;

/// The thread that writes the file is shared, and wakes no subtask.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A row that could not be processed.
pub struct RejectedRow {
    /// The row as text.
    pub row: String,
    /// The error that it caused.
    pub reason: String,
    /// The place where it was read, or else the operator.
    pub position: String,
}

/// Treats each row as a bad record.
pub struct RejectedRows(pub OnError);

impl Sink<RejectedRow> for RejectedRows {
    type Writer = Writer;

    fn check(&self) -> Result {
        self.0.check()
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Writer> {
        // The operator that rejects a row has logged it.
        self.0.open(context.name()).map(Writer)
    }

    fn keeps_dead_letters(&self) -> bool {
        true
    }
}

pub struct Writer(BadRecords);

impl SinkWriter<RejectedRow> for Writer {
    fn write(&mut self, _at: Timestamp, rejected: RejectedRow) -> Result {
        let RejectedRow { row, reason, position } = rejected;
        self.0.add(&reason, row.as_bytes(), row.len() as u64, || position)
    }

    fn has_room(&self) -> bool {
        self.0.has_room().unwrap_or(false)
    }

    fn turn(&mut self, now: Timestamp) -> Result<Timestamp> {
        self.0.write_buffered()?;
        let is_settled = self.0.has_room()? && self.0.flushed()?;
        Ok(if is_settled { Timestamp::MAX } else { now + POLL_INTERVAL })
    }

    fn flush(&mut self) -> Result {
        self.0.flush()
    }

    fn flushed(&mut self) -> Result<bool> {
        self.0.flushed()
    }

    fn close(&mut self) -> Result {
        self.0.flush()
    }
}
