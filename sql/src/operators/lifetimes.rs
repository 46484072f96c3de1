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

    /// Returns `true` if the rows of a side have had a time to live in any run.
    pub fn has_limited(&self, side: Side) -> bool {
        self.periods.iter().any(|(_, rule)| rule.millis[side].is_some())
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
        state.value(STATE, self, Lifetimes::merge)
    }

    /// Combines those of two subtasks, which differ only in their clocks: in the start of the first period, and in their latest
    /// time.
    fn merge(mut self, other: Lifetimes) -> Lifetimes {
        for ((since, _), (other_since, _)) in self.periods.iter_mut().zip(other.periods) {
            *since = other_since.min(*since);
        }
        self.latest = self.latest.max(other.latest);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(millis: i64) -> Rule {
        Rule { millis: [Some(millis); 2], keeps_partners: false }
    }

    fn subtask([first, last]: [i64; 2]) -> Lifetimes {
        let mut lifetimes = Lifetimes::default();
        lifetimes.advance(Timestamp(first), rule(10));
        lifetimes.advance(Timestamp(last), rule(10));
        lifetimes
    }

    #[test]
    fn a_row_that_has_ended_in_any_subtask_stays_so_after_a_merge() {
        for (one, other) in [([100, 150], [120, 200]), ([120, 200], [100, 150])] {
            let mut merged = subtask(one).merge(subtask(other));
            merged.advance(Timestamp(300), rule(1000));

            let ends = [0, 190, 191].map(|time| merged.end(Side::Left, Timestamp(time)));
            assert_eq!(ends, [100, 200, 1191].map(|end| Some(Timestamp(end))));
        }
    }
}
