//! Finds the rows of a table by their keys. A file is read once in each process, and a database or store is asked each time.

mod by_key;
mod loaded;
mod settings;

pub(super) use by_key::ByKey;
pub(super) use loaded::Loaded;
pub(super) use settings::{LOOKUP_OPTIONS, settings_of};

use super::Table;
use crate::calc::{Numbered, Program};
use crate::problem::PlanResult;
use crate::row::cast::cast;
use crate::row::{Row, Value, zones};
use arrow::datatypes::DataType;
use std::sync::Arc;
use tidegate::prelude::*;
use tidegate_connectors::kit::Found;
use tidegate_connectors::kit::lookup::Finder;

/// Answers the keys of a join with the rows that it needs.
pub type RowFinder = Arc<dyn Finder<Value, Row>>;

/// A table on the right side of a lookup.
pub struct LookupTable {
    pub table: Arc<Table>,
    pub columns: Vec<usize>,
    /// Turns a row with `columns` into its key and the values that the join needs.
    pub program: Program,
    /// The table's columns that are looked up, each with the type in which it is compared.
    pub keys: Vec<(usize, DataType)>,
    pub on_error: OnError,
}

impl LookupTable {
    pub fn finder(self) -> PlanResult<RowFinder> {
        self.table.clone().connector.finder(self)
    }

    /// Returns the keys in the types of the table's columns that equal a key of the join. Usually there is one, or none if no
    /// row can have it.
    pub(super) fn as_stored(&self, key: &Value) -> Vec<Row> {
        let mut stored = vec![Vec::new()];
        for (value, (column, compared_as)) in
            key.key_columns(self.keys.len()).iter().zip(&self.keys)
        {
            let stored_as = self.table.query_columns[*column].data_type();
            let converted =
                cast(value, compared_as, stored_as).ok().filter(|_| !value.is_missing());
            let Some(usual) = converted.map(Value::without_negative_zero) else {
                return Vec::new();
            };

            let mut others = Vec::new();
            if let Some(skipped) =
                as_skipped(value, compared_as, stored_as).filter(|time| *time != usual)
            {
                others.clone_from(&stored);
                others.iter_mut().for_each(|row| row.push(skipped.clone()));
            }
            stored.iter_mut().for_each(|row| row.push(usual.clone()));
            stored.append(&mut others);
        }
        stored.into_iter().map(Row::from).collect()
    }

    /// Returns the stored keys for some keys of the join, each after the index of that.
    pub(super) fn all_as_stored(&self, keys: &[Value]) -> impl Iterator<Item = (usize, Row)> {
        let of_key = |(index, key)| self.as_stored(key).into_iter().map(move |row| (index, row));
        keys.iter().enumerate().flat_map(of_key)
    }

    /// Computes the rows that the join needs from those of the table. `is_match` gets the index of the key that was asked for,
    /// and the key of the row.
    pub(super) fn compute(
        &self,
        found: impl Iterator<Item = Found<Row>>,
        is_match: impl Fn(usize, &[Value]) -> bool,
    ) -> Vec<Found<Row>> {
        let mut rows: Vec<Numbered> = Vec::new();
        let mut answer = Vec::new();
        for found in found {
            match found {
                Found::Row(index, row) => rows.push((index, row)),
                invalid => answer.push(invalid),
            }
        }

        let failures = self.program.run(&mut rows).into_iter();
        answer.extend(
            failures
                .map(|failure| Found::Invalid { reason: failure.reason, raw: failure.row.into() }),
        );

        rows.retain(|(index, row)| is_match(*index, &row[..self.keys.len()]));
        answer.extend(rows.into_iter().map(|(index, row)| Found::Row(index, row)));
        answer
    }
}

/// Returns the local time that clocks have skipped, and that equals an instant too: 02:30 on a day in spring is taken for 03:30.
fn as_skipped(instant: &Value, compared_as: &DataType, stored_as: &DataType) -> Option<Value> {
    let zone = zones::of(compared_as).filter(|_| zones::of(stored_as).is_none())?;
    cast(&zones::skipped_local(instant, zone)?, &zones::strip(compared_as), stored_as).ok()
}
