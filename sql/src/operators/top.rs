//! The first rows of each key by an order.

use super::slots::Slots;
use super::stateful::{Context, Logic, Timed, Timing};
use crate::row::{Row, RowChange, Value};
use std::cmp::Ordering;
use std::collections::VecDeque;
use std::fmt;
use tidegate::Result;
use tidegate::operator::StateVisitor;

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

#[derive(Clone)]
pub struct Top {
    pub keys: usize,
    pub slots: Slots,
    pub order: Vec<Order>,
    pub limit: usize,
    pub prefers_newer: bool,
    /// Rows may be taken back, so those beyond the limit are kept to move up.
    pub retracts: bool,
    /// Results end with their rank. Then a new row changes all that come after it.
    pub has_rank: bool,
}

type Rows = VecDeque<Row>;

impl Top {
    fn compare(&self, one: &Row, other: &Row) -> Ordering {
        let mut by_column = self.order.iter().map(|order| {
            let [one, other] = [one, other].map(|row| self.slots.get(row, order.column));
            let is_natural = if one.is_null() || other.is_null() {
                order.has_nulls_first
            } else {
                order.ascends
            };
            if is_natural { one.cmp(other) } else { other.cmp(one) }
        });
        by_column.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
    }

    fn result(&self, stored: &Row, index: usize) -> Row {
        self.slots
            .load(stored)
            .chain(self.has_rank.then_some(Value::Int(index as i64 + 1)))
            .collect()
    }

    fn insert(&self, rows: &mut Rows, row: &[Value]) -> usize {
        let stored = self.slots.store(&row[self.keys..]);
        let tie = if self.prefers_newer { Ordering::Greater } else { Ordering::Less };
        let index = rows.partition_point(|known| self.compare(known, &stored).then(tie).is_lt());
        rows.insert(index, stored);
        index
    }

    fn remove(&self, rows: &mut Rows, row: &[Value]) -> Option<(usize, Row)> {
        let values = &row[self.keys..];
        let stored = self.slots.store(values);
        let start = rows.partition_point(|known| self.compare(known, &stored).is_lt());
        let end = rows.partition_point(|known| self.compare(known, &stored).is_le());

        let index = self.slots.find((start..end).zip(rows.range(start..end)).rev(), values)?;
        Some((index, rows.remove(index)?))
    }

    /// Applies a change to sorted rows, and emits what that does to the first of them.
    fn update(&self, rows: &mut Rows, change: &RowChange, context: &mut Context) {
        let (removed_at, removed) =
            change.before.as_ref().and_then(|row| self.remove(rows, row)).unzip();
        let removed_at = removed_at.unwrap_or(usize::MAX);
        let inserted_at = change.after.as_ref().map_or(usize::MAX, |row| self.insert(rows, row));

        let old = |index: usize| {
            let among_rest = index - usize::from(index > removed_at);
            let row = if index == removed_at {
                removed.as_ref()
            } else {
                rows.get(among_rest + usize::from(among_rest >= inserted_at))
            };
            row.map(|row| self.result(row, index))
        };
        let new = |index: usize| rows.get(index).map(|row| self.result(row, index));

        let first = removed_at.min(inserted_at);
        if first < self.limit {
            let last = self.limit - 1;
            if self.has_rank {
                let moved = first..=removed_at.max(inserted_at).min(last).min(rows.len());
                moved.for_each(|index| context.emit(RowChange::new(old(index), new(index))));
            } else {
                context.emit(RowChange::new(old(removed_at.min(last)), new(inserted_at.min(last))));
            }
        }

        if !self.retracts {
            rows.truncate(self.limit);
        }
    }

    /// Adds a row for a result that comes later. Sorting only now and then keeps that quick for any limit.
    fn gather(&self, rows: &mut Rows, row: &[Value]) {
        let stored = self.slots.store(&row[self.keys..]);
        if self.prefers_newer {
            rows.push_front(stored)
        } else {
            rows.push_back(stored)
        }

        if rows.len() / 2 >= self.limit {
            self.sort(rows);
        }
    }

    fn sort(&self, rows: &mut Rows) {
        rows.make_contiguous().sort_by(|one, other| self.compare(one, other));
        rows.truncate(self.limit);
    }
}

impl Logic for Top {
    type Input = RowChange;
    type Content = Rows;

    fn add(
        &self,
        _: &Value,
        entry: &mut Timed<Rows>,
        change: RowChange,
        context: &mut Context,
    ) -> Result {
        if let Timing::InEventTime { .. } = context.timing {
            // The first row waits for the watermark. An entry without rows says that it has left.
            let is_first = entry
                .content
                .as_ref()
                .is_none_or(|rows| !rows.is_empty() && Some(context.time) < entry.due);
            if is_first && context.time > context.reached {
                *entry = Timed {
                    due: Some(context.time),
                    content: Some([self.slots.store(&change.row()[self.keys..])].into()),
                };
            }
            return Ok(());
        }

        let rows = entry.content.get_or_insert_default();
        if context.emits_at_once() {
            self.update(rows, &change, context)
        } else {
            self.gather(rows, change.row())
        }

        entry.content.take_if(|rows| rows.is_empty());
        entry.due = context.due(context.time);
        Ok(())
    }

    fn fire(&self, _: &Value, entry: &mut Timed<Rows>, context: &mut Context) -> Result {
        let mut rows = entry.content.take().unwrap_or_default();
        if context.emits_at_once() {
            return Ok(());
        }
        if let Timing::InEventTime { .. } = context.timing
            && !rows.is_empty()
        {
            *entry = Timed { due: context.due(context.stamp), content: Some(Rows::new()) };
        }

        self.sort(&mut rows);
        for (index, row) in rows.into_iter().enumerate() {
            context.emit(RowChange::insert(self.result(&row, index)));
        }
        Ok(())
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.slots.state("columns", state)
    }
}
