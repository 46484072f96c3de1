//! Joins rows with those of a database or file. The operator is that of the connectors' kit.

use super::pairing::{Pairing, Side};
use super::rejects::Rejects;
use crate::row::{Row, RowChange, Value};
use crate::tables::Rows;
use crate::tables::lookup::RowFinder;
use tidegate::prelude::*;
use tidegate_connectors::kit::lookup::{Join, add_lookup};

/// A join that asks a table for the partners of each row.
#[derive(Clone)]
pub struct Lookup {
    finder: RowFinder,
    pairing: Pairing,
    pub rejects: Rejects,
}

impl Lookup {
    pub fn new(finder: RowFinder, pairing: Pairing) -> Self {
        Lookup { finder, pairing, rejects: Rejects::default() }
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
        let left = self.pairing.values(Side::Left, left.row());
        let partners =
            rows.iter().map(|right| self.pairing.values(Side::Right, right).iter().cloned());

        for row in self.pairing.complete(left, partners, &self.rejects)? {
            out.collect(at, RowChange::insert(row))?;
        }
        Ok(())
    }
}
