//! Reads Parquet and CSV by columns, and does the first work of a query on them: it skips rows, and sums up groups.

use super::labels::{Labelling, Record};
use crate::calc::Formula;
use crate::row::RowChange;
use crate::row::batch::Batch;
use crate::row::layout::{Layout, TableRow};
use crate::row::read_rows::{BATCH_SIZES, kept};
use arrow::array::{AsArray, BooleanArray};
use arrow::datatypes::{DataType, Fields};
use serde::{Deserialize, Deserializer};
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use tidegate::prelude::*;
use tidegate_connectors::files::{ColumnReader, Columns};
use tidegate_connectors::format::text::{CsvColumns, CsvLines};

/// The work that a source may do for its only reader. That reader still does all of it for the rows that it gets.
#[derive(Clone, Default)]
pub struct Pushdown {
    /// It reads the least value of each column, and then the greatest. If it is false, no row between them passes the filters.
    pub may_match: Option<Arc<Formula>>,
    pub summarizer: Option<NewSummarizer>,
    /// The column that is the whole key of the summarizer's groups.
    pub key_column: Option<usize>,
}

pub type NewSummarizer = Arc<dyn Fn() -> Box<dyn Summarize> + Send + Sync>;

/// Replaces rows of a source with [summaries](RowChange::summary) of their groups.
pub trait Summarize {
    /// Takes all rows of a batch, or returns `false` and takes none.
    fn add(&mut self, batch: &Batch) -> bool;

    /// Returns `true` if it must take no further rows.
    fn is_full(&self) -> bool;

    /// Returns the numbers of its rows and its groups.
    fn counts(&self) -> (u64, u64);

    /// Returns `true` if a result would be rounded in another way if its rows were in several summaries.
    fn rounds(&self) -> bool;

    fn into_summaries(self: Box<Self>) -> Box<dyn Iterator<Item = Result<RowChange>>>;
}

/// A record of a source that can read columns.
pub(super) enum Scanned {
    Row(TableRow),
    Batch(Batch, Places),
}

/// The places of a batch's rows, from the present position of its source.
pub(super) enum Places {
    /// Rows in Parquet. The mask tells which of them these are.
    Rows(Option<BooleanArray>),
    /// Lines, with the distance of each in bytes.
    Lines(Vec<u32>),
}

impl Places {
    fn distances(self, rows: usize) -> Vec<[u64; 2]> {
        let all = |rows: usize| Vec::from_iter((0..rows as u64).map(|row| [row, 0]));
        match self {
            Places::Rows(None) => all(rows),
            Places::Rows(Some(mask)) => kept(&all(mask.len()), &mask),
            Places::Lines(offsets) => {
                (0..).zip(offsets).map(|(line, offset)| [line, offset.into()]).collect()
            }
        }
    }
}

impl<'de> Deserialize<'de> for Scanned {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        TableRow::deserialize(input).map(Scanned::Row)
    }
}

impl Record for Scanned {
    #[inline]
    fn emit(self, at: Timestamp, out: &mut Labelling<'_, impl Collector<RowChange>>) -> Result {
        match self {
            Scanned::Row(row) => {
                out.interrupt_summaries()?;
                row.emit(at, out)
            }
            Scanned::Batch(batch, places) => out.emit_batch(batch, |rows| places.distances(rows)),
        }
    }
}

/// Returns the reader for these columns of CSV, unless one has a type that only single rows get.
pub(super) fn of_csv(columns: &Fields) -> Option<CsvColumns<Scanned>> {
    let read = |lines: &CsvLines<'_>| {
        let batch = Batch::of_csv(Layout::current()?, lines)?;
        Some(Scanned::Batch(batch, Places::Lines(lines.offsets().collect())))
    };
    let is_plain = |data_type: &DataType| !data_type.is_nested() && *data_type != DataType::Binary;
    let are_plain = columns.iter().all(|column| is_plain(column.data_type()));
    are_plain.then(|| CsvColumns { read, max_lines: *BATCH_SIZES.end() })
}

/// Gives the columns of files the types of their table.
pub(super) struct TableColumns {
    pub layout: &'static Layout,
    pub may_match: Option<Arc<Formula>>,
    pub key_column: Option<usize>,
}

// A formula has no state that a panic could damage.
impl RefUnwindSafe for TableColumns {}

impl TableColumns {
    fn mask(&self, least: &Batch, greatest: &Batch) -> Option<BooleanArray> {
        let formula = self.may_match.as_ref()?;
        let both =
            Batch { rows: least.rows, columns: [&least.columns[..], &greatest.columns].concat() };
        formula.of_columns(&both)?.as_boolean_opt().cloned()
    }
}

impl ColumnReader<Scanned> for TableColumns {
    fn read(&self, columns: &Columns<'_>) -> Option<Scanned> {
        let batch = Batch::of_file(self.layout, columns).filter(|_| !BATCH_SIZES.is_empty())?;
        Some(match self.mask(&batch, &batch) {
            Some(mask) => Scanned::Batch(batch.filter(&mask)?, Places::Rows(Some(mask))),
            None => Scanned::Batch(batch, Places::Rows(None)),
        })
    }

    fn dictionary_field(&self) -> Option<&str> {
        self.layout.name_at(self.key_column?)
    }

    fn has_filter(&self) -> bool {
        self.may_match.is_some()
    }

    fn needs(&self, least: &Columns<'_>, greatest: &Columns<'_>) -> bool {
        let bounds =
            Batch::of_bounds(self.layout, least).zip(Batch::of_bounds(self.layout, greatest));
        let mask = bounds.and_then(|(least, greatest)| self.mask(&least, &greatest));
        mask.is_none_or(|mask| mask.value(0))
    }
}
