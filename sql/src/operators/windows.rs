//! The windows of a query, and those that a row is in.

use crate::row::time::floor;
use crate::row::zones::{self, LocalZone};
use crate::row::{Row, RowChange, Value};
use std::fmt;
use tidegate::operator::{Operator, StateVisitor};
use tidegate::prelude::*;

/// The windows of one step.
#[derive(Clone, Copy, PartialEq)]
pub struct Window {
    pub shape: Shape,
    pub is_by_clock: bool,
    /// The zone whose clocks the windows follow.
    pub zone: LocalZone,
}

/// All in milliseconds. A tumbling window hops by its size.
#[derive(Clone, Copy, PartialEq)]
pub enum Shape {
    Hop { step: i64, size: i64, offset: i64 },
    Cumulate { step: i64, size: i64, offset: i64 },
    Session { gap: i64 },
}

impl Window {
    /// Returns `window_start` and `window_end`, which are local times, and `window_time`, which is an instant. The engine tells
    /// the bounds of a session as instants, and those of other windows as local times.
    pub fn bounds(self, start: i64, end: i64) -> [Value; 3] {
        if let Shape::Session { .. } = self.shape {
            let local = |instant| zones::to_local(&Value::Time(instant), self.zone);
            return [local(start), local(end), Value::Time(end - 1)];
        }
        let last = self.zone.map_or(end - 1, |zone| zone.last_instant(end - 1).0);
        [start, end, last].map(Value::Time)
    }
}

/// Checkpoints contain this text, in the names of the bounds.
impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.shape {
            Shape::Hop { step, size, offset: 0 } if step == size => write!(f, "TUMBLE({size} ms)"),
            Shape::Hop { step, size, offset } => {
                write!(f, "HOP({step} ms, {size} ms, {offset} ms)")
            }
            Shape::Cumulate { step, size, offset } => {
                write!(f, "CUMULATE({step} ms, {size} ms, {offset} ms)")
            }
            Shape::Session { gap } => write!(f, "SESSION({gap} ms)"),
        }?;
        self.zone.map_or(Ok(()), |zone| write!(f, " in {}", zone.name()))
    }
}

impl Window {
    /// Calls `emit` with the start and the end of each window that has a time.
    fn each(self, at: Timestamp, mut emit: impl FnMut(i64, i64) -> Result) -> Result {
        let local = self.zone.map_or(at.0, |zone| zone.local_time(at));
        match self.shape {
            Shape::Hop { step, size, offset } => {
                let first = floor(local - size - offset, step) + offset + step;
                (first..=local)
                    .step_by(step as usize)
                    .try_for_each(|start| emit(start, start + size))
            }
            Shape::Cumulate { step, size, offset } => {
                let start = floor(local - offset, size) + offset;
                let first_end = floor(local - offset, step) + offset + step;
                (first_end..=start + size)
                    .step_by(step as usize)
                    .try_for_each(|end| emit(start, end))
            }
            Shape::Session { .. } => Err(Error::internal("a row alone doesn't tell its session")),
        }
    }
}

/// Emits a row once for each of its windows, after the bounds of that.
#[derive(Clone)]
pub struct IntoWindows {
    pub window: Window,
    /// The place of the time in a row. An old version leaves the windows of its own time.
    pub time: usize,
}

impl Operator<RowChange> for IntoWindows {
    type Out = RowChange;

    fn process<C: Collector<RowChange>>(
        &mut self,
        at: Timestamp,
        change: RowChange,
        out: &mut C,
    ) -> Result {
        let mut emit = |at, row: &Row, as_change: fn(Row) -> RowChange| {
            self.window.each(at, |start, end| {
                let bounds = self.window.bounds(start, end);
                let last = Timestamp(bounds[2].int());
                let row = bounds.into_iter().chain(row.iter().cloned()).collect();
                out.collect(last, RowChange { origin: change.origin.clone(), ..as_change(row) })
            })
        };

        if let Some(old) = change.before.as_ref().filter(|old| !old[self.time].is_missing()) {
            emit(Timestamp(old[self.time].int()), old, RowChange::delete)?;
        }
        change.after.as_ref().map_or(Ok(()), |new| emit(at, new, RowChange::insert))
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
