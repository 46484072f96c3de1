//! The first rows of each key by an order.

use super::slots::Slots;
use super::stateful::{Context, Logic, Timed, Timing};
use crate::row::{Row, RowChange, Value};
use std::cmp::Ordering;
use std::collections::VecDeque;
use std::fmt;
use tidegate::Result;
use tidegate::operator::StateVisitor;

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

/// A step that keeps the first rows of each key.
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
    /// Its reader has the same key, and may have a row that this step has forgotten, or never had.
    pub passes_deletions: bool,
}

type Rows = VecDeque<Row>;

/// The effect of a change on sorted rows. Places count from 0.
///
/// If `b` in `[a, b, c]` becomes `z`, it is removed at 1, and `z` is inserted at 2. The rows are `[a, c, z]` then.
struct Shift {
    removed: Option<(usize, Row)>,
    inserted_at: Option<usize>,
}

impl Shift {
    fn removed_at(&self) -> Option<usize> {
        self.removed.as_ref().map(|(place, _)| *place)
    }

    /// Returns the row that was at a place before the change.
    fn old_row<'a>(&'a self, rows: &'a Rows, place: usize) -> Option<&'a Row> {
        let among_others = match &self.removed {
            Some((removed_at, row)) if place == *removed_at => return Some(row),
            Some((removed_at, _)) if place > *removed_at => place - 1,
            _ => place,
        };

        match self.inserted_at {
            Some(inserted_at) if among_others >= inserted_at => rows.get(among_others + 1),
            _ => rows.get(among_others),
        }
    }
}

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
        let forgotten = change.before.as_ref().filter(|_| self.passes_deletions && rows.is_empty());
        let shift = Shift {
            removed: change.before.as_ref().and_then(|row| self.remove(rows, row)),
            inserted_at: change.after.as_ref().map(|row| self.insert(rows, row)),
        };

        match forgotten {
            Some(old) => {
                let old = self.result(&self.slots.store(&old[self.keys..]), 0);
                context
                    .emit(RowChange::new(Some(old), rows.front().map(|new| self.result(new, 0))));
            }
            None => self.emit_shift(rows, &shift, context),
        }

        if !self.retracts {
            rows.truncate(self.limit);
        }
    }

    fn emit_shift(&self, rows: &Rows, shift: &Shift, context: &mut Context) {
        let Some(first) = shift.removed_at().into_iter().chain(shift.inserted_at).min() else {
            return;
        };
        if first >= self.limit {
            return;
        }

        let old = |place| shift.old_row(rows, place).map(|row| self.result(row, place));
        let new = |place| rows.get(place).map(|row| self.result(row, place));
        let last_shown = self.limit - 1;

        if !self.has_rank {
            // Beyond the limit, or without one of the halves, it is the last row shown that comes or goes.
            let shown =
                |place: Option<usize>| place.map_or(last_shown, |place| place.min(last_shown));
            let left = old(shown(shift.removed_at()));
            return context.emit(RowChange::new(left, new(shown(shift.inserted_at))));
        }

        // An update moves the rows between its two places, and anything else all that follow.
        let last_moved = match (shift.removed_at(), shift.inserted_at) {
            (Some(removed_at), Some(inserted_at)) => removed_at.max(inserted_at),
            _ => rows.len(),
        };
        for place in first..=last_moved.min(last_shown) {
            context.emit(RowChange::new(old(place), new(place)));
        }
    }

    /// Keeps the first row by event time until the watermark. An entry without rows says that it has left.
    fn keep_first(&self, entry: &mut Timed<Rows>, row: &[Value], context: &Context) {
        let stored = self.slots.store(&row[self.keys..]);
        let is_first = entry.content.as_ref().is_none_or(|rows| {
            rows.front().is_some_and(|known| self.compare(&stored, known).is_lt())
        });

        if is_first && context.time > context.reached {
            *entry = Timed { due: Some(context.time), content: Some([stored].into()) };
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
            self.keep_first(entry, change.row(), context);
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
