//! The times to live that a join has had, which tell when each of its rows ends.
//!
//! The next run may have another one. A row that has ended must not come back then, because later steps have forgotten its
//! pairs; and a deletion must take back exactly the pairs that were emitted.

use super::pairing::Side;
use serde::{Deserialize, Serialize};
use tidegate::operator::StateVisitor;
use tidegate::prelude::*;

const STATE: &str = "lifetimes";

/// The way in which rows end in one run. By default, none does.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Rule {
    /// The time to live of each side.
    pub millis: [Option<i64>; 2],
    /// Rows can take back their pairs with partners that have ended.
    pub keeps_partners: bool,
}

/// The rules of all runs so far.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Lifetimes {
    /// Each rule, with the time since which it has applied.
    periods: Vec<(i64, Rule)>,
    /// The latest time under the last rule. After a restore, all subtasks have the same.
    latest: i64,
}

impl Lifetimes {
    /// Notes that a rule applies now.
    pub fn advance(&mut self, now: Timestamp, rule: Rule) {
        match self.periods.last() {
            None if rule != Rule::default() => self.periods.push((now.0, rule)),
            Some((_, last)) if rule != *last => self.periods.push((self.latest + 1, rule)),
            _ => {}
        }
        self.latest = self.latest.max(now.0);
    }

    /// Returns the time from which a row of `time` gets no more partners.
    pub fn end(&self, side: Side, time: Timestamp) -> Option<Timestamp> {
        self.periods.iter().enumerate().find_map(|(index, (since, rule))| {
            let end = time.0.saturating_add(rule.millis[side]?).max(*since);
            let is_within = self.periods.get(index + 1).is_none_or(|(next, _)| end < *next);
            is_within.then_some(Timestamp(end))
        })
    }

    /// Returns `true` if a row of `time` has ended by `now`.
    pub fn has_ended(&self, side: Side, time: Timestamp, now: Timestamp) -> bool {
        self.end(side, time).is_some_and(|end| end <= now)
    }

    /// Returns [`Rule::keeps_partners`] of the last rule under which rows ended.
    pub fn keeps_partners(&self) -> bool {
        let last = self.periods.iter().rfind(|(_, rule)| *rule != Rule::default());
        last.is_some_and(|(_, rule)| rule.keeps_partners)
    }

    /// Visits the state, which most joins never have.
    pub fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        if self.periods.is_empty() && !state.has_saved(STATE) {
            return Ok(());
        }

        // Subtasks differ only in their clocks: in the start of the first period, and in their latest time.
        state.value(STATE, self, |mut all, other| {
            all.periods
                .iter_mut()
                .zip(other.periods)
                .for_each(|((since, _), (other, _))| *since = other.min(*since));
            all.latest = all.latest.max(other.latest);
            all
        })
    }
}
