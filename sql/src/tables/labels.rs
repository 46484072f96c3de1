//! Turns the records of a connector into rows, batches or summaries, with the values that their place gives them.

use super::columns::{NewSummarizer, Summarize};
use super::folders::FolderColumn;
use super::source::IntoChange;
use crate::row::arrays::to_array;
use crate::row::batch::Batch;
use crate::row::read_rows::{BATCH_SIZES, Label, ReadRows};
use crate::row::zones::{self, LocalZone};
use crate::row::{Origin, RowChange, Value};
use std::sync::Arc;
use tidegate::operator::{RecordOrigin, Signal};
use tidegate::prelude::*;
use tidegate_engine::origin::KeptOrigin;

/// A summary costs about as much as so many rows.
const ROWS_OF_USEFUL_SUMMARY: u64 = 4;

/// A record of a connector, which stands for any number of rows.
pub(super) trait Record {
    fn emit(self, at: Timestamp, out: &mut Labelling<'_, impl Collector<RowChange>>) -> Result;
}

impl<T: IntoChange> Record for T {
    #[inline]
    fn emit(self, at: Timestamp, out: &mut Labelling<'_, impl Collector<RowChange>>) -> Result {
        let mut change = self.into_change()?;
        out.labels.add_to(&mut change, at)?;
        out.out.collect(at, change)
    }
}

/// The values that a row gets from the place at which it was read.
pub(super) struct Labels {
    /// The places in a row that get the time of its record.
    times: Vec<(usize, LocalZone)>,
    folders: Vec<FolderColumn>,
    origin: RecordOrigin,
    input_number: u64,
    input: Arc<KeptOrigin>,
    allows_batches: bool,
}

impl Labels {
    pub fn new(
        times: Vec<(usize, LocalZone)>,
        folders: Vec<FolderColumn>,
        origin: RecordOrigin,
        allows_batches: bool,
    ) -> Self {
        Labels { times, folders, origin, input_number: 0, input: Arc::default(), allows_batches }
    }

    /// Returns the present position of the source, and notes if that is in a new input.
    #[inline]
    fn follow(&mut self) -> Result<Option<[u64; 2]>> {
        let Some((input_number, position)) = self.origin.position() else { return Ok(None) };
        if input_number != self.input_number {
            self.input_number = input_number;
            self.input = Arc::new(self.origin.keep());
            if let Some(file) = self.origin.file() {
                self.folders.iter_mut().try_for_each(|column| column.enter(&file))?;
            }
        }
        Ok(Some(position))
    }

    #[inline]
    fn add_to(&mut self, change: &mut RowChange, at: Timestamp) -> Result {
        if let Some(position) = self.follow()? {
            change.origin = Some(Origin { input: self.input.clone(), position });
        }

        if let Some(row) = &mut change.after {
            // The rows of a database's first snapshot have no time. In Flink, they have that of 1970.
            self.times.iter().for_each(|(index, zone)| {
                row[*index] = zones::to_local(&Value::Time(at.0.max(0)), *zone)
            });
            for FolderColumn { index, value, .. } in &self.folders {
                if let Some(index) = index {
                    row[*index] = value.clone();
                }
            }
        }
        Ok(())
    }

    /// Does the same for rows of a file, which have no times. Returns the position of the first.
    fn add_to_batch(&mut self, batch: &mut Batch) -> Result<[u64; 2]> {
        let position = self.follow()?.unwrap_or_default();
        for FolderColumn { index, value, field } in &self.folders {
            if let Some(index) = index {
                batch.columns[*index] = to_array(&vec![value; batch.rows], field.data_type());
            }
        }
        Ok(position)
    }
}

/// The groups that a source has summed up, and not yet emitted.
pub(super) struct Summaries {
    new: NewSummarizer,
    present: Box<dyn Summarize>,
    is_empty: bool,
    /// Only the first summary of a group gives the sum that its rows would.
    rounds: bool,
}

impl Summaries {
    /// Returns `None` if this job can't have any.
    pub fn open(new: NewSummarizer, context: &OpenContext<'_>) -> Option<Self> {
        let settings = context.checkpoint_settings();
        // A barrier that overtakes a summary would store it.
        if settings.is_some_and(|settings| settings.unaligned) {
            return None;
        }

        let present = new();
        let rounds = present.rounds();
        if rounds && (settings.is_some() || context.restored_from().0 > 0) {
            return None;
        }
        Some(Summaries { new, present, is_empty: true, rounds })
    }

    /// Emits all, and begins new ones.
    pub fn emit(&mut self, out: &mut impl Collector<RowChange>) -> Result {
        self.is_empty = true;
        let finished = std::mem::replace(&mut self.present, (self.new)());
        finished.into_summaries().try_for_each(|summary| out.collect(Timestamp::MIN, summary?))
    }

    fn have_paid_off(&self) -> bool {
        let (rows, groups) = self.present.counts();
        rows >= groups * ROWS_OF_USEFUL_SUMMARY
    }
}

/// Turns records into rows with [`Labels`].
pub(super) struct Labelling<'a, C> {
    pub labels: &'a mut Labels,
    pub summaries: &'a mut Option<Summaries>,
    pub out: &'a mut C,
}

impl<C: Collector<RowChange>> Labelling<'_, C> {
    /// Emits rows of a file. Given their number, `distances` returns how far each is from the present position.
    pub fn emit_batch(
        &mut self,
        mut batch: Batch,
        distances: impl FnOnce(usize) -> Vec<[u64; 2]>,
    ) -> Result {
        let [first, second] = self.labels.add_to_batch(&mut batch)?;
        if let Some(Summaries { present, is_empty, .. }) = self.summaries
            && present.add(&batch)
        {
            *is_empty = false;
            // With so many groups, summaries save little.
            return if present.is_full() { self.end_summaries() } else { Ok(()) };
        }
        self.interrupt_summaries()?;

        let label = |distance: [u64; 2]| Label {
            at: Timestamp::MIN,
            position: [first + distance[0], second + distance[1]],
        };
        let labels = distances(batch.rows).into_iter().map(label).collect();
        let rows = ReadRows { batch, labels, input: self.labels.input.clone() };

        if self.labels.allows_batches && rows.batch.rows >= *BATCH_SIZES.start() {
            return self.out.collect(Timestamp::MIN, RowChange::insert_all(rows));
        }
        rows.for_each(true, |at, row| {
            // An error further down the chain names the present position.
            if let Some(Origin { position: [first, second], .. }) = row.origin {
                self.labels.origin.set(first, second);
            }
            self.out.collect(at, row)
        })
    }

    /// Emits the summaries before a row that is in none. Groups and their rows must keep their order, which shows in results.
    #[inline]
    pub fn interrupt_summaries(&mut self) -> Result {
        match self.summaries {
            None | Some(Summaries { is_empty: true, rounds: false, .. }) => Ok(()),
            Some(summaries) if !summaries.rounds && summaries.have_paid_off() => {
                summaries.emit(self.out)
            }
            Some(_) => self.end_summaries(),
        }
    }

    /// Emits the summaries so far, and makes no further ones.
    pub fn end_summaries(&mut self) -> Result {
        self.summaries.take().map_or(Ok(()), |mut summaries| summaries.emit(self.out))
    }
}

impl<T: Record, C: Collector<RowChange>> Collector<T> for Labelling<'_, C> {
    #[inline]
    fn collect(&mut self, at: Timestamp, record: T) -> Result {
        record.emit(at, self)
    }

    fn has_room(&self) -> bool {
        self.out.has_room()
    }

    fn signal(&mut self, signal: Signal) -> Result {
        self.out.signal(signal)
    }
}
