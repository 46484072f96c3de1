//! The order of stored rows by some of their columns.

use super::slots::Slots;
use crate::row::{Row, Value};
use std::cmp::Ordering;
use std::fmt;
use tidegate_engine::state::paged::ListOrder;

/// One column of an `ORDER BY`.
#[derive(Clone)]
pub struct Order {
    pub column: usize,
    pub ascends: bool,
    pub has_nulls_first: bool,
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.ascends, self.has_nulls_first) {
            (true, true) => "ASC",
            (true, false) => "ASC NULLS LAST",
            (false, false) => "DESC",
            (false, true) => "DESC NULLS FIRST",
        })
    }
}

impl Order {
    fn compare(&self, one: &Value, other: &Value) -> Ordering {
        let is_natural =
            if one.is_null() || other.is_null() { self.has_nulls_first } else { self.ascends };
        if is_natural { one.cmp(other) } else { other.cmp(one) }
    }
}

/// A whole `ORDER BY`.
pub struct Sorting<'a> {
    pub columns: &'a [Order],
    pub slots: &'a Slots,
    /// The order of a newer row against an older one with the same values.
    pub tie: Ordering,
}

impl Sorting<'_> {
    /// Returns `true` if the values of a new row come after a stored one, whatever the rule for ties.
    pub fn is_behind(&self, values: &[Value], stored: &Row) -> bool {
        let compare = |order: &Order| {
            order.compare(&values[order.column], self.slots.get(stored, order.column))
        };
        first_difference(self.columns.iter().map(compare)).is_gt()
    }
}

impl ListOrder<Row> for Sorting<'_> {
    type Rank = Value;

    fn rank(&self, row: &Row) -> Value {
        let value = |order: &Order| self.slots.get(row, order.column).clone();
        match self.columns {
            [] => Value::Null,
            [single] => value(single),
            several => Value::list(several.iter().map(value)),
        }
    }

    fn compare_ranks(&self, one: &Value, other: &Value) -> Ordering {
        let [one, other] = [one, other].map(|rank| rank.key_columns(self.columns.len()));
        let pairs = self.columns.iter().zip(one.iter().zip(other));
        first_difference(pairs.map(|(order, (one, other))| order.compare(one, other)))
    }

    fn compare(&self, one: &Row, other: &Row) -> Ordering {
        first_difference(self.columns.iter().map(|order| {
            order.compare(self.slots.get(one, order.column), self.slots.get(other, order.column))
        }))
    }
}

fn first_difference(mut columns: impl Iterator<Item = Ordering>) -> Ordering {
    columns.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
}
