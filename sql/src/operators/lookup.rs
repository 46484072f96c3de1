//! Joins rows with those of a database or file. The operator is that of the connectors' kit.

use super::pairing::{Pairing, Side};
use super::rejects::Rejects;
use crate::row::{Row, RowChange, Value};
use crate::tables::Rows;
use crate::tables::lookup::RowFinder;
use std::ops::Range;
use tidegate::prelude::*;
use tidegate_connectors::kit::lookup::{Join, add_lookup};

/// A join that asks a table for the partners of each row.
#[derive(Clone)]
pub struct Lookup {
    finder: RowFinder,
    pairing: Pairing,
    pub rejects: Rejects,
    /// The columns that identify a left row, if those change. Its results then go to [`super::found_pairs`].
    identity: Option<Range<usize>>,
}

impl Lookup {
    pub fn new(finder: RowFinder, pairing: Pairing, identity: Option<Range<usize>>) -> Self {
        Lookup { finder, pairing, rejects: Rejects::default(), identity }
    }

    fn results(&self, left: &[Value], rows: &[Row]) -> Result<Vec<Row>> {
        let partners =
            rows.iter().map(|right| self.pairing.values(Side::Right, right).iter().cloned());
        self.pairing.complete(self.pairing.values(Side::Left, left), partners, Some(&self.rejects))
    }

    pub fn add_to(self, rows: Rows) -> Rows {
        add_lookup(rows, self.finder.clone(), self).boxed()
    }
}

impl Join<RowChange, Value, Row> for Lookup {
    type Out = RowChange;

    fn open(&mut self, context: &OpenContext<'_>) {
        self.rejects.open(context);
    }

    fn key(&self, left: &RowChange) -> Value {
        left.key(self.pairing.keys)
    }

    fn emit(
        &self,
        at: Timestamp,
        left: RowChange,
        rows: &[Row],
        out: &mut impl Collector<RowChange>,
    ) -> Result {
        let results = left.after.as_ref().map_or(Ok(Vec::new()), |new| self.results(new, rows))?;
        let Some(columns) = &self.identity else {
            return results.into_iter().try_for_each(|row| out.collect(at, RowChange::insert(row)));
        };

        let [mut old, new] =
            [left.before, left.after].map(|row| Some(Value::key(&row?[columns.clone()])));
        if let Some(other) = old.take_if(|old| new.as_ref().is_some_and(|new| new != old)) {
            out.collect(at, RowChange::delete([other].into()))?;
        }

        let results = Value::list(results.into_iter().map(Value::list));
        out.collect(
            at,
            RowChange::new(old.map(|old| [old].into()), new.map(|new| [new, results].into())),
        )
    }
}
