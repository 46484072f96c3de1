//! Builds the results of all kinds of join: the columns of the left row, and then those of the right one.

pub use tidegate_engine::operators::join::Side;

use super::rejects::Rejects;
use crate::calc::{Numbered, Program};
use crate::row::{Row, RowChange, Value};
use std::sync::Arc;
use tidegate::Result;

/// The shape of a join's rows. Those of both inputs start with the key.
#[derive(Clone)]
pub struct Pairing {
    pub keys: usize,
    /// The number of last keys in which `NULL` equals `NULL`.
    pub nullable_keys: usize,
    pub widths: [usize; 2],
    pub is_outer: [bool; 2],
    /// The results are the left rows, each once and followed by whether it has a partner. The left side is an outer one.
    pub marks: bool,
    /// The condition of an outer join, which must know whether a row has found a partner.
    pub condition: Arc<Program>,
}

impl Pairing {
    /// Returns the columns of an input row that belong in results.
    pub fn values<'a>(&self, side: Side, row: &'a [Value]) -> &'a [Value] {
        &row[self.keys..][..self.widths[side]]
    }

    /// Returns `true` if a row can have partners: in the other keys, `NULL` equals nothing.
    pub fn has_key(&self, row: &[Value]) -> bool {
        !row[..self.keys - self.nullable_keys].iter().any(Value::is_missing)
    }

    #[inline]
    pub fn pair(
        &self,
        side: Side,
        own: impl Iterator<Item = Value>,
        other: impl Iterator<Item = Value>,
    ) -> Row {
        let mut row = Vec::with_capacity(self.widths.iter().sum());
        if side == Side::Left {
            row.extend(own);
            row.extend(other);
        } else {
            row.extend(other);
            row.extend(own);
        }
        row.into()
    }

    /// Returns the result of a row without a partner, if it has one.
    pub fn alone(&self, side: Side, own: impl Iterator<Item = Value>) -> Option<Row> {
        self.is_outer[side].then(|| {
            if self.marks {
                return own.chain([Value::from(false)]).collect();
            }
            self.pair(side, own, std::iter::repeat_n(Value::Null, self.widths[side.other()]))
        })
    }

    /// Does the same for both versions of an input row.
    pub fn without_partners(&self, side: Side, change: RowChange) -> RowChange {
        let alone = |row: Option<Row>| self.alone(side, self.values(side, &row?).iter().cloned());
        RowChange::new(alone(change.before), alone(change.after))
    }

    /// Returns `true` if the results are just all pairs.
    #[inline]
    pub fn is_plain(&self) -> bool {
        self.is_outer == [false; 2] && self.condition.filters.is_empty()
    }

    /// Keeps the pairs that meet the condition. Those on which it fails go to `rejects`.
    #[inline]
    pub fn check(&self, pairs: &mut Vec<Numbered>, rejects: Option<&Rejects>) -> Result {
        if self.condition.filters.is_empty() {
            return Ok(());
        }
        let failures = self.condition.run(pairs);
        rejects.map_or(Ok(()), |rejects| {
            failures.into_iter().try_for_each(|failure| rejects.add(failure, None))
        })
    }

    /// Returns the results of a left row for which no more partners will come.
    pub fn complete(
        &self,
        left: &[Value],
        partners: impl Iterator<Item = impl Iterator<Item = Value>>,
        rejects: Option<&Rejects>,
    ) -> Result<Vec<Row>> {
        let mut pairs: Vec<_> = partners
            .map(|right| self.pair(Side::Left, left.iter().cloned(), right))
            .enumerate()
            .collect();
        self.check(&mut pairs, rejects)?;

        if pairs.is_empty() {
            return Ok(self.alone(Side::Left, left.iter().cloned()).into_iter().collect());
        }
        Ok(pairs.into_iter().map(|(_, pair)| pair).collect())
    }
}

/// Sets the last column of a result of a join that [marks](Pairing::marks).
pub fn with_mark(mut row: Row, has_partner: bool) -> Row {
    if let Some(mark) = row.last_mut() {
        *mark = Value::from(has_partner);
    }
    row
}

/// Returns what a change of a left row's results means for its mark. Pairs are empty rows, unlike the result without any.
pub fn change_of_mark(before: Option<Row>, after: Option<Row>) -> RowChange {
    let [before, after] = [before, after].map(|result| result.filter(|row| !row.is_empty()));
    match (before, after) {
        (Some(alone), None) => RowChange::new(Some(alone.clone()), Some(with_mark(alone, true))),
        (None, Some(alone)) => RowChange::new(Some(with_mark(alone.clone(), true)), Some(alone)),
        _ => RowChange::new(None, None),
    }
}
