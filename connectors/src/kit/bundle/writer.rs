//! Decides when a subtask's rows become a segment, and when its bundle is closed.

use super::ledger::Ledger;
use super::{Cause, Committer, Gather, Limits, Partitions, Rows, Run};
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::checkpoint::{CheckpointId, LocalFiles, UploadedFiles};
use tidegate_engine::error::Result;
use tidegate_engine::metrics::Gauge;
use tidegate_engine::sink::{SinkWriter, TwoPhaseCommit};
use tidegate_engine::time::Timestamp;

/// The thread that writes dead letters wakes nobody.
const LETTERS_INTERVAL: Duration = Duration::from_millis(1);
const METRICS_INTERVAL: Duration = Duration::from_secs(1);

/// Writes the records of one subtask to files that span checkpoints.
pub struct BundleWriter<R> {
    rows: R,
    partitions: Partitions,
    ledger: Ledger,
    /// `true` if the open bundle has a record.
    has_records: bool,
    /// The end of the bundle that the last flush has closed.
    flush_end: u64,
    has_written_letters: bool,
    waiting_bytes: Gauge,
    oldest_seconds: Gauge,
}

impl<R: Rows> BundleWriter<R> {
    pub(crate) fn new(
        rows: R,
        run: Run,
        limits: Limits,
        committer: Committer,
        context: &OpenContext<'_>,
    ) -> Result<Self> {
        let metrics = context.metrics().add_group("bundles");
        Ok(BundleWriter {
            ledger: Ledger::new(run, rows.column_ids(), committer, context)?,
            rows,
            partitions: Partitions::new(limits),
            has_records: false,
            flush_end: 0,
            has_written_letters: true,
            waiting_bytes: metrics.gauge("waiting.bytes"),
            oldest_seconds: metrics.gauge("oldest.seconds"),
        })
    }

    fn end_segment(&mut self) -> Result {
        if let Some(pack) = self.rows.take(&mut self.partitions)? {
            self.ledger.add_segment(pack)?;
        }
        self.has_written_letters = self.rows.has_written_letters()?;
        Ok(())
    }

    fn end_bundle(&mut self, cause: Cause) -> Result<u64> {
        self.end_segment()?;
        self.rows.end_bundle();
        self.partitions = Partitions::new(self.partitions.limits);
        self.has_records = false;
        Ok(self.ledger.close_bundle(cause))
    }

    /// Closes the bundle if the clock has left the interval of its first row. Returns the end of the present interval.
    fn roll_by_clock(&mut self, now: Timestamp) -> Result<Timestamp> {
        let every =
            i64::try_from(self.partitions.limits.every.as_millis()).unwrap_or(i64::MAX).max(1);
        if self.has_records && self.ledger.open_since.get_or_insert(now).0 / every != now.0 / every
        {
            self.end_bundle(Cause::Clock)?;
        }
        Ok(Timestamp((now.0 / every + 1).saturating_mul(every)))
    }

    fn is_flushed(&self) -> bool {
        self.has_written_letters && self.ledger.is_published(self.flush_end)
    }
}

impl<T, R: Gather<T>> SinkWriter<T> for BundleWriter<R> {
    #[inline]
    fn write(&mut self, _at: Timestamp, record: T) -> Result {
        self.has_records = true;
        let fills_segment = self.rows.add(record, &mut self.partitions)?;

        if self.partitions.is_full {
            self.end_bundle(Cause::Subtask)?;
        } else if fills_segment {
            self.end_segment()?;
        }
        Ok(())
    }

    fn has_room(&self) -> bool {
        self.ledger.has_room() && self.has_written_letters
    }

    fn turn(&mut self, now: Timestamp) -> Result<Timestamp> {
        let due = self.roll_by_clock(now)?;
        self.ledger.advance()?;
        self.has_written_letters = self.rows.has_written_letters()?;

        let oldest = self.ledger.oldest_row();
        self.waiting_bytes.set(self.ledger.waiting_bytes() as f64);
        self.oldest_seconds
            .set(oldest.map_or(0.0, |since| (now.0 - since.0).max(0) as f64 / 1000.0));

        Ok(match oldest {
            _ if !self.has_written_letters => now + LETTERS_INTERVAL,
            Some(_) => due.min(now + METRICS_INTERVAL),
            None => Timestamp::MAX,
        })
    }

    fn flush(&mut self) -> Result {
        self.flush_end = self.end_bundle(Cause::Subtask)?;
        self.ledger.advance()
    }

    fn flushed(&mut self) -> Result<bool> {
        Ok(self.is_flushed())
    }

    fn mark(&mut self, step: Step, reading: u64) -> Result {
        self.end_bundle(Cause::Subtask)?;
        if let Some(pack) = self.rows.mark(step, reading) {
            self.ledger.add_segment(pack)?;
            self.ledger.close_bundle(Cause::Subtask);
        }
        Ok(())
    }

    fn two_phase(&mut self) -> Option<&mut dyn TwoPhaseCommit> {
        if self.ledger.is_checkpointed { Some(self) } else { None }
    }

    fn close(&mut self) -> Result {
        self.flush()
    }

    fn closed(&self) -> bool {
        self.ledger.is_checkpointed || self.is_flushed()
    }
}

impl<R: Rows> TwoPhaseCommit for BundleWriter<R> {
    fn prepare_commit(&mut self, _checkpoint: CheckpointId) -> Result {
        self.end_segment()?;
        self.ledger.prepare();
        Ok(())
    }

    fn poll_committable(&mut self) -> Result<Option<Vec<u8>>> {
        if self.has_written_letters { self.ledger.poll_committable() } else { Ok(None) }
    }

    fn commit(&mut self, committable: Vec<u8>, last: bool) -> Result {
        if last {
            self.ledger.close_bundle(Cause::Subtask);
        }
        self.ledger.cover(&committable)
    }

    fn committed(&mut self) -> Result<bool> {
        self.ledger.advance()?;
        Ok(self.ledger.is_committed())
    }

    fn newly_committed(&mut self) -> Result<usize> {
        Ok(self.ledger.take_committed())
    }

    fn files(
        &mut self,
        committables: &[&[u8]],
        stored: &UploadedFiles,
    ) -> Result<Option<Arc<dyn LocalFiles>>> {
        self.ledger.files(committables, stored)
    }
}
