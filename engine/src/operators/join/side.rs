//! The two sides of a join, and the times in which their rows meet.

use crate::error::Result;
use crate::operators::Interval;
use crate::time::Timestamp;
use std::ops::{Index, IndexMut, Range};

/// One of the two inputs of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The first one.
    Left,
    /// The second one.
    Right,
}

impl Side {
    /// The left and the right one.
    pub const BOTH: [Side; 2] = [Side::Left, Side::Right];

    /// Returns the side of its partners.
    #[inline]
    pub fn other(self) -> Side {
        match self {
            Side::Left => Side::Right,
            Side::Right => Side::Left,
        }
    }

    /// Returns the word that checkpoints contain, in the names of columns and parameters.
    pub fn name(self) -> &'static str {
        match self {
            Side::Left => "left",
            Side::Right => "right",
        }
    }
}

impl<T> Index<Side> for [T; 2] {
    type Output = T;

    #[inline]
    fn index(&self, side: Side) -> &T {
        &self[side as usize]
    }
}

impl<T> IndexMut<Side> for [T; 2] {
    #[inline]
    fn index_mut(&mut self, side: Side) -> &mut T {
        &mut self[side as usize]
    }
}

#[doc(hidden)]
impl Interval {
    /// Returns for how long after its time a row can get partners.
    pub fn kept_for(self, side: Side) -> i64 {
        match side {
            Side::Left => self.upper,
            Side::Right => self.lower.saturating_neg(),
        }
    }

    /// Returns the time of the latest partner that a row can get.
    pub fn last_partner(self, side: Side, time: Timestamp) -> Timestamp {
        Timestamp(time.0.saturating_add(self.kept_for(side)))
    }

    /// Returns the indexes of a row's partners. `count_until` returns the number of the other side's rows up to a time.
    pub fn partners(
        self,
        side: Side,
        time: Timestamp,
        mut count_until: impl FnMut(Timestamp) -> Result<usize>,
    ) -> Result<Range<usize>> {
        let first = time.0.saturating_sub(self.kept_for(side.other()));
        Ok(count_until(Timestamp(first.saturating_sub(1)))?
            ..count_until(self.last_partner(side, time))?)
    }
}
