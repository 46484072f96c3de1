//! The order in which a join stores the rows of one side.

use super::join::Stored;
use super::paged_rows::PagedRows;
use super::slots::Slots;
use crate::row::Value;
use std::cmp::Ordering;
use std::num::NonZeroU64;
use tidegate::prelude::*;
use tidegate_engine::state::paged::ListOrder;

/// The rows of one key and side.
pub type Rows<'a> = PagedRows<'a, Stored, JoinOrder<'a>>;

/// The order of a tail. A head is always in the order of its times.
#[derive(Clone, Copy)]
pub enum JoinOrder<'a> {
    /// Rows end, or find their partners, by their times.
    ByTime,
    /// Rows only end when they are taken back. This order finds them without an index.
    ByFingerprint(&'a Slots),
}

impl ListOrder<Stored> for JoinOrder<'_> {
    type Rank = Value;

    fn rank(&self, stored: &Stored) -> Value {
        match self {
            JoinOrder::ByTime => Value::Time(stored.time.0),
            JoinOrder::ByFingerprint(slots) => {
                Value::Int(slots.clustered_fingerprint(&stored.row) as i64)
            }
        }
    }

    #[inline]
    fn compare_ranks(&self, one: &Value, other: &Value) -> Ordering {
        number_of(one).cmp(&number_of(other))
    }

    fn compare(&self, one: &Stored, other: &Stored) -> Ordering {
        one.time.cmp(&other.time)
    }

    fn separate_ranks(&self) -> Option<NonZeroU64> {
        let JoinOrder::ByFingerprint(slots) = self else { return None };
        let [slots, columns] = slots.version().map(u64::from);
        Some(NonZeroU64::MIN.saturating_add(slots << 32 | columns))
    }

    #[inline]
    fn tag(&self, rank: &Value) -> u64 {
        number_of(rank) as u64
    }
}

/// Returns the number in a rank. [`Value::int`] has a further case, which slows down each step of a search.
#[inline]
pub fn number_of(rank: &Value) -> i64 {
    if let Value::Int(number) | Value::Time(number) = rank { *number } else { 0 }
}

/// Returns the number of rows at the start whose times meet a condition. They must be [sorted by those](JoinOrder::ByTime).
pub fn count_while(rows: &mut Rows<'_>, condition: impl Fn(Timestamp) -> bool) -> Result<usize> {
    rows.partition_point(|time| condition(Timestamp(time.int())))
}

/// Removes the row that a change takes back, from a tail that is [sorted by fingerprints](JoinOrder::ByFingerprint) or its head.
pub fn take(rows: &mut Rows<'_>, slots: &Slots, values: &[Value]) -> Result<Option<Stored>> {
    // Rows from before an edit are shorter.
    let whole = slots.store(values);
    for length in (0..=whole.len()).rev() {
        let fits = |stored: &Stored| stored.row.len() == length && slots.fits(&stored.row, values);
        let rank = Value::Int(slots.clustered_fingerprint(&whole[..length]) as i64);
        if let Some(stored) = rows.take_from_tail(&rank, fits)? {
            return Ok(Some(stored));
        }
        if let Some(index) = rows.head().iter().rposition(fits) {
            return rows.remove(index).map(Some);
        }
    }
    Ok(None)
}

/// Does the same and stores the new version, in one search. Returns `None` and does nothing unless both belong to one place.
pub fn replace(
    rows: &mut Rows<'_>,
    slots: &Slots,
    values: &[Value],
    new: &Stored,
) -> Result<Option<Stored>> {
    if !rows.has_tail() || !slots.stores_as_given() {
        return Ok(None);
    }
    let rank = Value::Int(slots.clustered_fingerprint(values) as i64);
    rows.replace_in_tail(&rank, |stored| *stored.row == *values, new)
}
