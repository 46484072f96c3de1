//! Tells a join by the clock when the table on its right has been read as far as it was there at the start.
//!
//! The join only sees the lowest watermark of its inputs. So the left side has at least [`BEGUN`] from the start, and the right
//! side has no watermark until its source has caught up. Then it becomes idle, and leaves event time to the left side.

use crate::row::RowChange;
use tidegate::operator::{Operator, Progress, Signal, StateVisitor};
use tidegate::prelude::*;

/// The lowest watermark that is one.
pub const BEGUN: Timestamp = Timestamp(i64::MIN + 1);

/// Replaces the watermarks of the right side.
#[derive(Clone)]
pub struct InitialContent;

impl Operator<RowChange> for InitialContent {
    type Out = RowChange;

    fn process<C: Collector<RowChange>>(
        &mut self,
        at: Timestamp,
        change: RowChange,
        out: &mut C,
    ) -> Result {
        if !change.is_empty() {
            return out.collect(at, change);
        }

        out.signal(Signal::Watermark(BEGUN))?;
        out.signal(Signal::Idle)
    }

    fn watermark<C: Collector<RowChange>>(&mut self, at: Timestamp, _: &mut C) -> Result<Progress> {
        Ok(if at == Timestamp::MAX { Progress::Forward } else { Progress::Swallow })
    }

    /// An idle timeout may pass before the table's first row has come.
    fn forwards_idleness(&self) -> bool {
        false
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
