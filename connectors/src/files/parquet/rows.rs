//! Collects the records of one subtask as batches of Arrow. A record that doesn't fit never joins a segment.

use crate::files::bundled::Partitioner;
use crate::format::columns::blocks::Batches;
use crate::format::columns::skipped::Converter;
use crate::kit::advice::SET_DEAD_LETTERS;
use crate::kit::bundle::{Gather, Pack, Partitions, Rows, SEGMENT_BYTES, SegmentBuilder};
use crate::kit::dead_letters::{BadRecords, OnError};
use arrow_array::RecordBatch;
use arrow_schema::Fields;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::observe::{RecordTap, SubtaskStats};

/// The limits of the records that are converted together.
const BATCH_RECORDS: usize = 1024;
const BATCH_BYTES: usize = 1 << 20;

/// A typical ratio between the size of rows in memory and in a file.
const COMPRESSION: usize = 4;

/// A table with its own columns and partitions.
pub(crate) trait TableLayout {
    /// Fails if records show that the job would damage the table. No policy for bad records can skip that.
    fn check(&self, _batch: &RecordBatch) -> Result<(), String> {
        Ok(())
    }

    /// Converts rows to the columns of the table, and sets the partition of each in `places`.
    fn fit(
        &self,
        batch: RecordBatch,
        partitions: &mut Partitions,
        places: &mut [usize],
    ) -> Result<RecordBatch, String>;

    /// Returns the description for segments.
    fn description(&self) -> Arc<str>;

    /// Returns the ids of the columns that the records fill.
    fn column_ids(&self) -> Vec<i32>;

    /// Takes a step of a reading. Returns the description of a segment without rows, if the table must hear of it.
    fn mark(&mut self, _step: Step, _reading: u64) -> Option<Arc<str>> {
        None
    }
}

/// The records of one subtask on their way into a segment.
pub struct ArrowRows<T, P> {
    converter: Converter,
    /// The positions of the columns that are written, unless all are.
    pub(super) written: Option<Vec<usize>>,
    partitioner: P,
    pub(crate) table: Option<Box<dyn TableLayout>>,
    /// The records of the next batch, and the partition of each.
    records: Vec<T>,
    places: Vec<usize>,
    batch_records: usize,
    batches: Batches,
    path: String,
    /// `None` if a bad record fails the job.
    bad: Option<BadRecords>,
    has_new_letters: bool,
    target: String,
    stats: Arc<SubtaskStats>,
    tap: RecordTap,
}

impl<T: Serialize + DeserializeOwned, P> ArrowRows<T, P> {
    /// Creates the rows of a subtask. `target` is the position in its dead letters.
    pub(crate) fn new(
        columns: Fields,
        partitioner: P,
        on_error: &OnError,
        target: String,
        context: &OpenContext<'_>,
    ) -> Result<Self> {
        Ok(ArrowRows {
            converter: Converter::new(columns),
            written: None,
            partitioner,
            table: None,
            records: Vec::new(),
            places: Vec::new(),
            // The first batch tells how large records are.
            batch_records: 1,
            batches: Batches::default(),
            path: String::new(),
            bad: match on_error {
                OnError::Fail => None,
                policy => Some(policy.open_in(context)?),
            },
            has_new_letters: false,
            target,
            stats: context.stats(),
            tap: context.record_tap(),
        })
    }

    fn end_batch(&mut self, partitions: &mut Partitions) -> Result {
        if self.records.is_empty() {
            return Ok(());
        }

        let records = std::mem::replace(&mut self.records, Vec::with_capacity(self.batch_records));
        let mut places =
            std::mem::replace(&mut self.places, Vec::with_capacity(self.batch_records));
        self.convert(&records, &mut places, partitions)
    }

    /// Adds records as a batch. One bad record spoils a batch, so each half is tried again.
    fn convert(
        &mut self,
        records: &[T],
        places: &mut [usize],
        partitions: &mut Partitions,
    ) -> Result {
        let mut converted = self.converter.convert(records);
        if let (Ok(batch), Some(written)) = (&mut converted, &self.written) {
            *batch = batch.project(written).map_err(Error::internal)?;
        }
        if let Some(table) = &self.table {
            if let Ok(Err(reason)) = converted.as_ref().map(|batch| table.check(batch)) {
                let message = format_args!("could not write to {}: {reason}", self.target);
                return Err(Error::user(message).without_record());
            }
            converted = converted.and_then(|batch| table.fit(batch, partitions, places));
        }

        let batch = match (converted, records) {
            (Ok(batch), _) => batch,
            (Err(reason), [record]) => return self.reject(record, &reason),
            (Err(_), _) => {
                let half = records.len() / 2;
                self.convert(&records[..half], &mut places[..half], partitions)?;
                return self.convert(&records[half..], &mut places[half..], partitions);
            }
        };

        let record_bytes = batch.get_array_memory_size().div_ceil(records.len());
        self.batch_records = (BATCH_BYTES / record_bytes).clamp(1, BATCH_RECORDS);
        for run in places.chunk_by(PartialEq::eq) {
            partitions.grow(run[0], 0, (run.len() * record_bytes).div_ceil(COMPRESSION) as u64);
        }
        self.batches.add(batch, places);
        Ok(())
    }

    #[cold]
    fn reject(&mut self, record: &T, reason: &str) -> Result {
        let Some(bad) = &mut self.bad else {
            return Err(Error::user(format_args!(
                "a record can't be written to {}: {reason}; to continue without such records, {SET_DEAD_LETTERS}",
                self.target
            ))
            .without_record());
        };

        let json = serde_json::to_vec(record).map_err(|error| {
            Error::user(format_args!(
                "a record can't be written: {reason}; nor can it be kept as JSON: {error}"
            ))
        })?;
        self.has_new_letters = true;
        self.stats.dead_letters.fetch_add(1, Relaxed);
        bad.add(reason, &json, json.len() as u64, || self.target.clone())
    }
}

impl<T: Serialize + DeserializeOwned + 'static, P: Partitioner<T>> Gather<T> for ArrowRows<T, P> {
    #[inline]
    fn add(&mut self, record: T, partitions: &mut Partitions) -> Result<bool> {
        self.tap.offer(&record);
        self.path.clear();
        if let Err(reason) = self.partitioner.append_folders(&record, &mut self.path) {
            return self.reject(&record, &reason).map(|()| false);
        }

        let partition = partitions.find(&self.path);
        partitions.grow(partition, 1, 0);
        self.places.push(partition);
        self.records.push(record);

        if self.records.len() >= self.batch_records {
            self.end_batch(partitions)?;
        }
        Ok(self.batches.bytes >= SEGMENT_BYTES)
    }
}

impl<T: Serialize + DeserializeOwned + 'static, P: 'static> Rows for ArrowRows<T, P> {
    fn take(&mut self, partitions: &mut Partitions) -> Result<Option<Pack>> {
        self.end_batch(partitions)?;
        if std::mem::take(&mut self.has_new_letters)
            && let Some(bad) = &mut self.bad
        {
            bad.flush()?;
        }

        let description = self.table.as_ref().map(|table| table.description()).unwrap_or_default();
        Ok(std::mem::take(&mut self.batches).into_pack(partitions, description))
    }

    fn mark(&mut self, step: Step, reading: u64) -> Option<Pack> {
        let description = self.table.as_mut()?.mark(step, reading)?;
        Some(Box::new(|| SegmentBuilder::default().finish(description)))
    }

    fn column_ids(&self) -> Vec<i32> {
        self.table.as_ref().map(|table| table.column_ids()).unwrap_or_default()
    }

    fn has_written_letters(&self) -> Result<bool> {
        self.bad.as_ref().map_or(Ok(true), |bad| Ok(bad.has_room()? && bad.flushed()?))
    }
}
