//! A list whose items are sorted by their times.

use super::list::{ListOrder, PagedList, Place};
use super::tree::{Pages, Tree};
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use crate::time::Timestamp;
use std::cmp::Ordering;
use std::collections::VecDeque;

/// The list of one key.
pub type Timeline<'a, K, T, I = ()> = PagedList<'a, K, (Timestamp, T), ByTime, I>;
/// The tail of such a list.
pub type TimelineTail<'a, K, T> = Tree<'a, K, Place<Timestamp>, (Timestamp, T)>;
/// The tails of all keys.
pub type TimelinePages<K, T> = Pages<K, Place<Timestamp>, (Timestamp, T)>;

/// The order of a [`Timeline`].
pub struct ByTime;

impl<T> ListOrder<(Timestamp, T)> for ByTime {
    type Rank = Timestamp;

    fn rank(&self, (at, _): &(Timestamp, T)) -> Timestamp {
        *at
    }

    fn compare_ranks(&self, one: &Timestamp, other: &Timestamp) -> Ordering {
        one.cmp(other)
    }

    fn compare(&self, (one, _): &(Timestamp, T), (other, _): &(Timestamp, T)) -> Ordering {
        one.cmp(other)
    }
}

impl<K: Key, T: StateValue> TimelineTail<'_, K, T> {
    /// Returns the last item up to a time. Unlike a [`Timeline`], this needs no right to change the entry.
    #[inline]
    pub fn last_until<'a>(
        &'a mut self,
        head: &'a VecDeque<(Timestamp, T)>,
        time: Timestamp,
    ) -> Result<Option<&'a (Timestamp, T)>> {
        let in_head = head.partition_point(|(at, _)| *at <= time);
        if in_head == head.len()
            && self.may_follow(in_head)
            && let in_tail @ 1.. = self.seek(|(at, _)| *at <= time)?.index()
        {
            return Ok(Some(&self.item(in_tail - 1)?.1));
        }
        Ok(head.range(..in_head).next_back())
    }
}
