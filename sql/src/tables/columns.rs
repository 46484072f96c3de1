//! Reads Parquet by columns, and does the first work of a query on them: it skips rows, and sums up groups.

use super::source::{Labelling, Record};
use crate::calc::Formula;
use crate::row::RowChange;
use crate::row::batch::Batch;
use crate::row::layout::{Layout, TableRow};
use arrow::array::{AsArray, BooleanArray};
use serde::{Deserialize, Deserializer};
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use tidegate::prelude::*;
use tidegate_connectors::files::{ColumnReader, Columns};

/// The work that a source may do for its only reader. That reader still does all of it for the rows that it gets.
#[derive(Clone, Default)]
pub struct Pushdown {
    /// It reads the least value of each column, and then the greatest. If it is false, no row between them passes the filters.
    pub may_match: Option<Arc<Formula>>,
    pub summarizer: Option<Arc<dyn Fn() -> Box<dyn Summarize> + Send + Sync>>,
    /// The column that is the whole key of the summarizer's groups.
    pub key_column: Option<usize>,
}

/// Replaces the first rows of a source with [summaries](RowChange::summary) of their groups.
pub trait Summarize {
    /// Takes all rows of a batch, or returns `false` and takes none.
    fn add(&mut self, batch: &Batch) -> bool;

    fn into_summaries(self: Box<Self>) -> Box<dyn Iterator<Item = Result<RowChange>>>;
}

/// A record of a Parquet source.
pub(super) enum Scanned {
    Row(TableRow),
    /// The mask tells which of the file's rows these are.
    Batch(Batch, Option<BooleanArray>),
}

impl<'de> Deserialize<'de> for Scanned {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        TableRow::deserialize(input).map(Scanned::Row)
    }
}

impl Record for Scanned {
    fn emit(self, at: Timestamp, out: &mut Labelling<'_, impl Collector<RowChange>>) -> Result {
        if let (Scanned::Batch(batch, _), Some(summarizer)) = (&self, &mut *out.summarizer)
            && summarizer.add(batch)
        {
            return Ok(());
        }
        // Each group gets its rows in their order, on which `LAST_VALUE` and the rounding of a sum depend.
        out.end_summaries()?;

        match self {
            Scanned::Row(row) => row.emit(at, out),
            Scanned::Batch(batch, None) => out.emit_rows(batch.to_rows().enumerate()),
            Scanned::Batch(batch, Some(mask)) => {
                out.emit_rows(mask.values().set_indices().zip(batch.to_rows()))
            }
        }
    }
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
        let batch = Batch::of_file(self.layout, columns)?;
        Some(match self.mask(&batch, &batch) {
            Some(mask) => Scanned::Batch(batch.filter(&mask)?, Some(mask)),
            None => Scanned::Batch(batch, None),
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
