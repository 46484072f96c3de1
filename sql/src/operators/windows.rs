//! The windows of a query, and those that a row is in.

use crate::row::time::floor;
use crate::row::{RowChange, Value};
use std::fmt;
use tidegate::operator::{Operator, StateVisitor};
use tidegate::prelude::*;

/// The windows of one step.
#[derive(Clone, Copy, PartialEq)]
pub struct Window {
    pub shape: Shape,
    pub is_by_clock: bool,
}

/// All in milliseconds. A tumbling window hops by its size.
#[derive(Clone, Copy, PartialEq)]
pub enum Shape {
    Hop { step: i64, size: i64, offset: i64 },
    Cumulate { step: i64, size: i64, offset: i64 },
    Session { gap: i64 },
}

/// Returns `window_start`, `window_end` and `window_time`.
pub fn bounds(start: i64, end: i64) -> [Value; 3] {
    [start, end, end - 1].map(Value::Time)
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
        }
    }
}

/// Emits a row once for each of its windows, after the bounds of that.
impl Operator<RowChange> for Window {
    type Out = RowChange;

    fn process<C: Collector<RowChange>>(
        &mut self,
        at: Timestamp,
        change: RowChange,
        out: &mut C,
    ) -> Result {
        let mut emit = |start: i64, end: i64| {
            let row = bounds(start, end).into_iter().chain(change.row().iter().cloned()).collect();
            out.collect(
                Timestamp(end - 1),
                RowChange { origin: change.origin.clone(), ..RowChange::insert(row) },
            )
        };

        match self.shape {
            Shape::Hop { step, size, offset } => {
                let first = floor(at.0 - size - offset, step) + offset + step;
                (first..=at.0)
                    .step_by(step as usize)
                    .try_for_each(|start| emit(start, start + size))
            }
            Shape::Cumulate { step, size, offset } => {
                let start = floor(at.0 - offset, size) + offset;
                let first_end = floor(at.0 - offset, step) + offset + step;
                (first_end..=start + size)
                    .step_by(step as usize)
                    .try_for_each(|end| emit(start, end))
            }
            Shape::Session { .. } => Err(Error::internal("a row alone doesn't tell its session")),
        }
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
