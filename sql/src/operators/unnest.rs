//! `UNNEST`. It has no state: rows whose elements wait for room leave before a barrier does.

use crate::row::{Row, RowChange, Value};
use std::collections::VecDeque;
use tidegate::operator::{Operator, Progress, StateVisitor};
use tidegate::prelude::*;
use tidegate_engine::window::EmitBudget;

/// Takes rows that start with a collection. Emits the columns of each element, its number, and the rest of its row.
#[derive(Clone, Default)]
pub struct Unnest {
    pub shape: Elements,
    waiting: VecDeque<(Timestamp, RowChange)>,
    /// The progress in the old and the new version of the first of those.
    cursors: [Cursor; 2],
    budget: EmitBudget,
}

/// The way in which a collection becomes rows.
#[derive(Clone, Copy, Default)]
pub struct Elements {
    /// The number of fields, if an element is a row or a pair.
    pub fields: Option<usize>,
    pub is_multiset: bool,
    /// An empty collection gives one row of `NULL`s.
    pub is_outer: bool,
    /// The collection is a number, and stands for so many copies of itself.
    pub is_count: bool,
}

#[derive(Clone, Copy, Default)]
struct Cursor {
    item: usize,
    /// The rows so far for that item of a multiset.
    repeats: i64,
    rows: i64,
}

impl Elements {
    fn next_row(self, row: &[Value], cursor: &mut Cursor) -> Option<Row> {
        let element = self.next_element(&row[0], cursor);
        if element.is_none() && (cursor.rows > 0 || !self.is_outer) {
            return None;
        }
        cursor.rows += 1;

        let column = |index| match self.fields {
            Some(_) => element?.items().get(index),
            None => element,
        };
        let columns = (0..self.fields.unwrap_or(1)).map(|index| column(index).cloned().into());
        let number = element.map(|_| Value::Int(cursor.rows)).into();
        Some(columns.chain([number]).chain(row[1..].iter().cloned()).collect())
    }

    /// Returns the number of first rows that both versions of a change have in common, if a count tells that.
    fn count_unchanged(self, change: &RowChange) -> i64 {
        match (&change.before, &change.after) {
            (Some(old), Some(new)) if self.is_count && old[0] != new[0] && old[1..] == new[1..] => {
                old[0].int().min(new[0].int()).max(0)
            }
            _ => 0,
        }
    }

    fn next_element<'a>(self, collection: &'a Value, cursor: &mut Cursor) -> Option<&'a Value> {
        if self.is_count {
            return (cursor.rows < collection.int()).then_some(collection);
        }

        loop {
            let item = collection.items().get(cursor.item)?;
            let (element, count) = match item.items() {
                [element, count] if self.is_multiset => (element, count.int()),
                _ => (item, 1),
            };
            if cursor.repeats < count {
                cursor.repeats += 1;
                return Some(element);
            }
            cursor.item += 1;
            cursor.repeats = 0;
        }
    }
}

impl Operator<RowChange> for Unnest {
    type Out = RowChange;

    fn process<C: Collector<RowChange>>(
        &mut self,
        at: Timestamp,
        change: RowChange,
        out: &mut C,
    ) -> Result {
        self.waiting.push_back((at, change));
        self.resume(out).map(drop)
    }

    /// An update replaces the elements position by position, so the next step drops those that stay the same.
    fn resume<C: Collector<RowChange>>(&mut self, out: &mut C) -> Result<Progress> {
        while let Some((at, change)) = self.waiting.front() {
            if !self.budget.allows(out) {
                return Ok(Progress::Suspended);
            }

            let [old, new] = &mut self.cursors;
            if old.rows == 0 && new.rows == 0 {
                old.rows = self.shape.count_unchanged(change);
                new.rows = old.rows;
            }

            let before = change.before.as_ref().and_then(|row| self.shape.next_row(row, old));
            let after = change.after.as_ref().and_then(|row| self.shape.next_row(row, new));
            if before.is_some() || after.is_some() {
                out.collect(
                    *at,
                    RowChange { origin: change.origin.clone(), ..RowChange::new(before, after) },
                )?;
            } else {
                self.waiting.pop_front();
                self.cursors = Default::default();
            }
        }
        Ok(Progress::Forward)
    }

    fn watermark<C: Collector<RowChange>>(
        &mut self,
        _: Timestamp,
        out: &mut C,
    ) -> Result<Progress> {
        self.resume(out)
    }

    fn room(&self) -> bool {
        self.waiting.is_empty()
    }

    fn emitting(&self) -> bool {
        !self.waiting.is_empty()
    }

    fn next_timer(&self) -> Option<Timestamp> {
        self.emitting().then_some(Timestamp::MIN)
    }

    fn timer<C: Collector<RowChange>>(&mut self, _: Timestamp, out: &mut C) -> Result {
        self.resume(out).map(drop)
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
