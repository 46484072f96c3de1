//! The records of a query: rows of values, and their changes.
//!
//! Checkpoints contain these types. Values don't know their SQL type, which the plan has as one of Arrow's.

pub mod arrays;
pub mod batch;
pub mod cast;
pub mod decimal;
mod items;
pub mod layout;
pub mod maps;
mod nested;
mod read;
pub mod read_rows;
pub mod text;
pub mod time;
pub mod types;
mod value;
pub mod view;
mod write;
pub mod zones;

pub use value::{Float, Value};

use read_rows::ReadRows;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tidegate_engine::origin::KeptOrigin;

/// The values of the columns that the rest of the query needs.
pub type Row = Box<[Value]>;

/// The result of work on one row, or the reason why that row is bad.
pub type ValueResult<T = Value> = Result<T, String>;

/// An insertion, update or deletion. All streams of a query have this type, so that each operator is compiled once.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct RowChange {
    pub before: Option<Row>,
    pub after: Option<Row>,
    /// Rows are gathered and forked, so each carries its origin, up to the first step with state.
    #[serde(skip)]
    pub origin: Option<Origin>,
    /// Many new rows, in place of the two versions. A batch never leaves the chain of its source, and only goes to those who ask.
    #[serde(skip)]
    pub batch: Option<Box<ReadRows>>,
}

impl RowChange {
    pub fn new(before: Option<Row>, after: Option<Row>) -> Self {
        RowChange { before, after, origin: None, batch: None }
    }

    pub fn insert(row: Row) -> Self {
        RowChange::new(None, Some(row))
    }

    pub fn delete(row: Row) -> Self {
        RowChange::new(Some(row), None)
    }

    pub fn insert_all(rows: ReadRows) -> Self {
        RowChange { batch: Some(Box::new(rows)), ..RowChange::default() }
    }

    /// Returns what stands for many new rows of one group. Only a source sends it, to a `GROUP BY` that expects no old versions,
    /// so the number of rows and their encoded accumulators can take that place. Checkpoints never contain it.
    pub fn summary(key: &[Value], rows: u64, encoded: &[u8]) -> Self {
        RowChange::new(Some([Value::Int(rows as i64), encoded.into()].into()), Some(key.into()))
    }

    /// Returns the rows and accumulators of a [summary](RowChange::summary), in a stream without old versions.
    pub fn as_summary(&self) -> Option<(u64, &[u8])> {
        self.before.as_ref().map(|parts| (parts[0].int() as u64, parts[1].bytes()))
    }

    /// Returns `true` for a change without a row. A source emits one to say that it has read what its table had at the start.
    pub fn is_empty(&self) -> bool {
        self.before.is_none() && self.after.is_none() && self.batch.is_none()
    }

    /// Iterates over the versions of the row that it has.
    #[inline]
    pub fn rows_mut(&mut self) -> impl Iterator<Item = &mut Row> {
        self.before.iter_mut().chain(&mut self.after)
    }

    /// Returns the newest version of the row.
    pub fn row(&self) -> &[Value] {
        self.after.as_deref().or(self.before.as_deref()).unwrap_or_default()
    }

    /// Returns the versions of the row, each with Flink's sign for it.
    pub fn versions(&self) -> impl Iterator<Item = (&'static str, &[Value])> {
        let signs =
            if self.before.is_some() && self.after.is_some() { ["-U", "+U"] } else { ["-D", "+I"] };
        signs
            .into_iter()
            .zip([&self.before, &self.after])
            .filter_map(|(sign, row)| Some((sign, row.as_deref()?)))
    }

    /// Returns the key of a row whose first `count` columns form it.
    #[inline]
    pub fn key(&self, count: usize) -> Value {
        Value::key(&self.row()[..count])
    }
}

/// The place at which a source has read a row.
#[derive(Clone)]
pub struct Origin {
    pub input: Arc<KeptOrigin>,
    pub position: [u64; 2],
}

impl Origin {
    pub fn describe(&self) -> Option<String> {
        match &*self.input {
            KeptOrigin::Position(describe, ..) => {
                Some(describe(self.position[0], self.position[1]))
            }
            other => other.describe(),
        }
    }
}
