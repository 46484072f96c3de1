//! Builds the results of all kinds of join: the columns of the left row, and then those of the right one.

use super::rejects::Rejects;
use crate::calc::{Numbered, Program};
use crate::row::{Row, Value};
use std::sync::Arc;
use tidegate::Result;

pub const LEFT: usize = 0;
pub const RIGHT: usize = 1;

#[derive(Clone)]
pub struct Pairing {
    pub keys: usize,
    pub widths: [usize; 2],
    pub is_outer: [bool; 2],
    /// The condition of an outer join, which must know whether a row has found a partner.
    pub condition: Arc<Program>,
}

impl Pairing {
    /// Returns the columns of an input row that belong into results.
    pub fn values<'a>(&self, side: usize, row: &'a [Value]) -> &'a [Value] {
        &row[self.keys..][..self.widths[side]]
    }

    /// Returns `true` if a row can have partners: `NULL` equals nothing.
    pub fn has_key(&self, row: &[Value]) -> bool {
        !row[..self.keys].iter().any(Value::is_null)
    }

    pub fn pair(
        &self,
        side: usize,
        own: impl Iterator<Item = Value>,
        other: impl Iterator<Item = Value>,
    ) -> Row {
        if side == LEFT { own.chain(other).collect() } else { other.chain(own).collect() }
    }

    /// Returns the result of a row without a partner, if it has one.
    pub fn alone(&self, side: usize, own: impl Iterator<Item = Value>) -> Option<Row> {
        self.is_outer[side]
            .then(|| self.pair(side, own, std::iter::repeat_n(Value::Null, self.widths[1 - side])))
    }

    /// Keeps the pairs that meet the condition.
    pub fn check(&self, pairs: &mut Vec<Numbered>, rejects: &Rejects) -> Result {
        if self.condition.filters.is_empty() {
            return Ok(());
        }
        self.condition.run(pairs).into_iter().try_for_each(|failure| rejects.add(failure, None))
    }

    /// Returns the results of a left row for which no more partners will come.
    pub fn complete(
        &self,
        left: &[Value],
        partners: impl Iterator<Item = impl Iterator<Item = Value>>,
        rejects: &Rejects,
    ) -> Result<Vec<Row>> {
        let mut pairs = Vec::from_iter(
            partners.map(|right| self.pair(LEFT, left.iter().cloned(), right)).enumerate(),
        );
        self.check(&mut pairs, rejects)?;

        if pairs.is_empty() {
            return Ok(self.alone(LEFT, left.iter().cloned()).into_iter().collect());
        }
        Ok(pairs.into_iter().map(|(_, pair)| pair).collect())
    }
}
