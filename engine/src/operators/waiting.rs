//! The records of one key that wait for the watermark.
//!
//! Many records continue in a tail. The heap always has the earliest one, and any of the others.

use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use crate::stage::{Collector, EmitBudget};
use crate::state::paged::{Pages, Tree};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// The tails of all keys, sorted by time and arrival.
pub(super) type WaitingPages<K, T> = Pages<K, (Timestamp, u64), Held<T>>;
type Tail<'a, K, T> = Tree<'a, K, (Timestamp, u64), Held<T>>;

/// Releases records in the order of their times, and equal times in the order of arrival. A sorted list would take
/// quadratic time for a busy key whose records are out of order.
#[derive(Serialize, Deserialize)]
pub(super) struct Waiting<T> {
    records: BinaryHeap<Held<T>>,
    arrivals: u64,
}

impl<T> Default for Waiting<T> {
    fn default() -> Self {
        Waiting { records: BinaryHeap::new(), arrivals: 0 }
    }
}

impl<T: StateValue> Waiting<T> {
    #[inline]
    pub fn push<K: Key>(&mut self, mut tail: Tail<'_, K, T>, at: Timestamp, record: T) -> Result {
        tail.count_new(&record);
        self.records.push(Held { at, arrival: self.arrivals, record });
        self.arrivals += 1;
        if self.records.len() > 2 * tail.head_capacity() { self.cut(tail) } else { Ok(()) }
    }

    /// Moves all but the earliest records into the tail.
    #[cold]
    fn cut<K: Key>(&mut self, mut tail: Tail<'_, K, T>) -> Result {
        let mut in_order = std::mem::take(&mut self.records).into_sorted_vec().into_iter().rev();
        self.records.extend(in_order.by_ref().take(tail.kept_in_head()));
        in_order.try_for_each(|held| tail.insert_new((held.at, held.arrival), held))
    }

    #[inline]
    pub fn earliest(&self) -> Option<Timestamp> {
        self.records.peek().map(|held| held.at)
    }

    /// Removes the earliest record.
    #[inline]
    pub fn pop<K: Key>(&mut self, tail: &mut Tail<'_, K, T>) -> Result<Option<(Timestamp, T)>> {
        if tail.count_after(self.records.len())? > 0 {
            let (_, next) = tail.at(0)?.remove()?;
            self.records.push(next);
        }
        Ok(self.records.pop().map(|held| (held.at, held.record)))
    }

    /// Removes the records up to `watermark`, as far as the budget allows, and emits the `result` of each.
    #[inline]
    pub fn release<K: Key, O, C: Collector<O>>(
        &mut self,
        mut tail: Tail<'_, K, T>,
        watermark: Timestamp,
        budget: &mut EmitBudget,
        out: &mut C,
        mut result: impl FnMut(Timestamp, T) -> Result<Option<O>>,
    ) -> Result {
        while self.earliest().is_some_and(|at| at <= watermark)
            && budget.allows(out)
            && let Some((at, record)) = self.pop(&mut tail)?
        {
            if let Some(result) = result(at, record)? {
                out.collect(at, result)?;
            }
        }

        // The key may stay for ever, and must not keep the memory of its busiest moment.
        if self.records.is_empty() {
            *self = Waiting::default();
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Held<T> {
    at: Timestamp,
    arrival: u64,
    record: T,
}

impl<T> Ord for Held<T> {
    /// The earliest record is the greatest, which the heap has on top.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.arrival).cmp(&(self.at, self.arrival))
    }
}

impl<T> PartialOrd for Held<T> {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> PartialEq for Held<T> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<T> Eq for Held<T> {}
