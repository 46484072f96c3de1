//! The stored records of one key, in the order of event time. Equal times are in the order of arrival.

use super::Interval;
use crate::checkpoint::{Key, StateValue, StateVisitor};
use crate::error::Result;
use crate::exchange::Either;
use crate::state::paged::{ByTime, LIMITS, Pages, Timeline, TimelinePages};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::VecDeque;
use std::ops::Range;

pub(super) const STATE: &str = "sides";

/// The ways to the two heads in an entry.
const FIRST: &[u32] = &[];
const SECOND: &[u32] = &[1];

/// The entry of a key.
#[derive(Serialize, Deserialize)]
pub(super) struct Sides<A, B> {
    pub first: VecDeque<(Timestamp, A)>,
    pub second: VecDeque<(Timestamp, B)>,
}

impl<A, B> Sides<A, B> {
    pub fn new() -> Self {
        Sides { first: VecDeque::new(), second: VecDeque::new() }
    }

    /// Returns the time at which the next record expires.
    pub fn expires(&self, interval: &Interval) -> Option<Timestamp> {
        let first = self.first.front().map(|(at, _)| interval.first_expires(*at));
        let second = self.second.front().map(|(at, _)| interval.second_expires(*at));
        first.into_iter().chain(second).min()
    }
}

/// The further records of large keys.
pub(super) struct Tails<K, A, B> {
    first: TimelinePages<K, A>,
    second: TimelinePages<K, B>,
}

impl<K, A, B> Default for Tails<K, A, B> {
    fn default() -> Self {
        Tails { first: Pages::at(FIRST, STATE, LIMITS), second: Pages::at(SECOND, STATE, LIMITS) }
    }
}

impl<K: Key, A: StateValue, B: StateValue> Tails<K, A, B> {
    #[inline(always)]
    pub fn lines<'a>(
        &'a mut self,
        key: &'a K,
        sides: &'a mut Sides<A, B>,
    ) -> Result<Lines<'a, K, A, B>> {
        Ok(Lines {
            first: Timeline::new(&mut sides.first, self.first.tree(key, FIRST), ByTime, ())?,
            second: Timeline::new(&mut sides.second, self.second.tree(key, SECOND), ByTime, ())?,
        })
    }

    pub fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.first.state::<Sides<A, B>>(true, state)?;
        self.second.state::<Sides<A, B>>(true, state)
    }
}

/// All records of a key.
pub(super) struct Lines<'a, K, A, B> {
    pub first: Timeline<'a, K, A>,
    pub second: Timeline<'a, K, B>,
}

impl<K: Key, A: StateValue, B: StateValue> Lines<'_, K, A, B> {
    /// Removes the records that can't find another partner.
    #[inline(always)]
    pub fn prune(&mut self, interval: &Interval, watermark: Timestamp) -> Result {
        while self.first.pop_front_if(|(at, _)| interval.first_expires(*at) <= watermark)?.is_some()
        {
        }
        while self
            .second
            .pop_front_if(|(at, _)| interval.second_expires(*at) <= watermark)?
            .is_some()
        {}
        Ok(())
    }

    /// Stores a record. Returns its index, and those of its partners.
    #[inline(always)]
    pub fn insert(
        &mut self,
        Interval { lower, upper }: Interval,
        at: Timestamp,
        record: Either<A, B>,
    ) -> Result<(Either<usize, usize>, Range<usize>)> {
        Ok(match record {
            Either::First(record) => (
                Either::First(self.first.insert((at, record), Ordering::Greater)?),
                between(&mut self.second, at.0.saturating_add(lower), at.0.saturating_add(upper))?,
            ),
            Either::Second(record) => (
                Either::Second(self.second.insert((at, record), Ordering::Greater)?),
                between(&mut self.first, at.0.saturating_sub(upper), at.0.saturating_sub(lower))?,
            ),
        })
    }
}

/// Returns the indexes of the records from `from` to `to`, both included.
#[inline(always)]
fn between<K: Key, T: StateValue>(
    line: &mut Timeline<'_, K, T>,
    from: i64,
    to: i64,
) -> Result<Range<usize>> {
    Ok(line.partition_point(|at| at.0 < from)?..line.partition_point(|at| at.0 <= to)?)
}
