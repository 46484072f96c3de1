//! The watermarks of a table with `WATERMARK FOR`.

use super::{Rows, Table};
use crate::row::RowChange;
use tidegate::prelude::*;
use tidegate::stream::WatermarkGenerator;

pub fn assign(rows: Rows, delay: i64, table: &Table, idle_timeout: Option<Duration>) -> Rows {
    let mut strategy = WatermarkStrategy::custom(Delayed { delay, highest: None });
    if let Some(timeout) = table.idle_timeout.or(idle_timeout) {
        strategy = strategy.idle_after(timeout);
    }
    // Input that ends closes its windows itself.
    if let Some(delay) = table.clock_delay.filter(|_| !table.is_bounded()) {
        strategy = strategy.follow_clock(delay);
    }
    rows.watermarks(strategy).boxed()
}

/// Follows the highest time of all rows, at a distance in milliseconds.
#[derive(Clone)]
struct Delayed {
    delay: i64,
    highest: Option<Timestamp>,
}

impl WatermarkGenerator<RowChange> for Delayed {
    fn on_record(&mut self, change: &RowChange, at: Timestamp) -> Option<Timestamp> {
        // A deletion has only its key, and the time of its message may be far ahead of the rows' times.
        if change.after.is_some() || change.batch.is_some() {
            self.highest = self.highest.max(Some(at));
        }
        None
    }

    /// A row that is exactly the delay behind is still in time.
    fn periodic(&mut self) -> Option<Timestamp> {
        Some(Timestamp(self.highest?.0.saturating_sub(self.delay).saturating_sub(1)))
    }
}
