//! Lets the steps after a join keep its pairs for as long as it can change them.
//!
//! A join changes a pair until the last moment of its rows, and the change takes time to arrive. A later join that had forgotten
//! the pair by then would count both versions, and a group that had begun anew would subtract a row that it never got.

use serde::{Deserialize, Serialize};
use tidegate::operator::StateVisitor;
use tidegate::prelude::*;

const STATE: &str = "sweep pause";

const MAX_MARGIN_MILLIS: i64 = 60 * 60 * 1000;

/// Returns the milliseconds by which a step outlives the join before it.
pub fn margin(time_to_live: i64) -> i64 {
    time_to_live.min(MAX_MARGIN_MILLIS)
}

/// Returns the time to live of rows that have come through so many joins that can change them.
pub fn after_joins(time_to_live: i64, joins: u32) -> i64 {
    time_to_live.saturating_add(margin(time_to_live) * i64::from(joins))
}

/// Stops the sweeps of a sum or a rank when its time to live changes. Its entries are still due by the old one, while the join
/// before it applies the new one at once.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct SweepPause {
    time_to_live: i64,
    /// By this time, the join has ended all rows from before the change.
    until: i64,
}

impl SweepPause {
    /// Notes the time to live that applies now.
    pub fn advance(&mut self, now: Timestamp, time_to_live: i64) {
        if time_to_live != self.time_to_live {
            *self = SweepPause { time_to_live, until: now.0.saturating_add(time_to_live) };
        }
    }

    pub fn lasts(self, now: Timestamp) -> bool {
        now.0 < self.until
    }

    /// Visits the state. A step that no longer needs a pause drops the saved one.
    pub fn state(pause: &mut Option<Self>, state: &mut StateVisitor<'_>) -> Result {
        let later = |one, other| std::cmp::max_by_key(one, other, |pause: &Self| pause.until);
        match pause {
            Some(pause) => state.value(STATE, pause, later),
            None if state.has_saved(STATE) => state.value(STATE, &mut Self::default(), later),
            None => Ok(()),
        }
    }
}
