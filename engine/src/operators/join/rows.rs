//! The stored rows of a join of Rust types.

use super::kinds::JoinKind;
use super::matching::{Matching, Pairs, Versions};
use super::side::Side;
use crate::checkpoint::{Key, StateValue, StateVisitor};
use crate::error::Result;
use crate::operators::{Entry, Interval};
use crate::state::paged::{LIMITS, ListOrder, PagedList, Pages, Place};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::VecDeque;
use std::ops::Range;

pub(super) const STATE: &str = "rows";

/// The way to each side in an entry.
const WAYS: [&[u32]; 2] = [&[], &[1]];

/// The rules of one join.
#[derive(Clone)]
pub(crate) struct JoinRules<J> {
    pub kind: J,
    pub is_outer: [bool; 2],
    /// `None` for tables, whose rows stay until they are replaced or deleted.
    pub interval: Option<Interval>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Stored<I, R> {
    /// The event time; `None` in a table.
    time: Option<Timestamp>,
    id: I,
    partners: u64,
    row: R,
}

impl<I, R> Stored<I, R> {
    /// Returns the watermark that excludes further partners. It is never before the row's own time, or its result would be late.
    fn end(&self, side: Side, interval: Option<Interval>) -> Option<Timestamp> {
        let time = self.time?;
        Some(interval?.last_partner(side, time).max(time))
    }
}

/// The entry of a key.
#[derive(Serialize, Deserialize)]
pub(super) struct Sides<I, R> {
    left: VecDeque<Stored<I, R>>,
    right: VecDeque<Stored<I, R>>,
}

impl<I, R> Default for Sides<I, R> {
    fn default() -> Self {
        Sides { left: VecDeque::new(), right: VecDeque::new() }
    }
}

impl<I, R> Sides<I, R> {
    /// Returns the end and the side of the row that ends first.
    pub fn first_end(&self, interval: Option<Interval>) -> Option<(Timestamp, Side)> {
        let end_of = |side: Side| {
            Some(([&self.left, &self.right][side].front()?.end(side, interval)?, side))
        };
        Side::BOTH.into_iter().filter_map(end_of).min_by_key(|(end, _)| *end)
    }
}

impl<I: StateValue, R: StateValue> Entry for Sides<I, R> {
    type Setting = Option<Interval>;

    fn due(&self, interval: Option<Interval>) -> Option<Timestamp> {
        self.first_end(interval).map(|(end, _)| end)
    }

    fn is_empty(&self) -> bool {
        self.left.is_empty() && self.right.is_empty()
    }
}

type Rank<I> = (Option<Timestamp>, I);
type RowPages<K, I, R> = Pages<K, Place<Rank<I>>, Stored<I, R>>;
type Rows<'a, K, I, R> = PagedList<'a, K, Stored<I, R>, ByTimeAndId, ()>;
type StoredOf<K, J> = Stored<<J as JoinKind<K>>::Id, <J as JoinKind<K>>::Row>;
pub(super) type SidesOf<K, J> = Sides<<J as JoinKind<K>>::Id, <J as JoinKind<K>>::Row>;

/// A result, with the later event time of its rows.
type Timed<T> = (Option<Timestamp>, T);

struct ByTimeAndId;

impl<I: StateValue + Clone + Ord, R> ListOrder<Stored<I, R>> for ByTimeAndId {
    type Rank = Rank<I>;

    fn rank(&self, stored: &Stored<I, R>) -> Rank<I> {
        (stored.time, stored.id.clone())
    }

    fn compare_ranks(&self, one: &Rank<I>, other: &Rank<I>) -> Ordering {
        one.cmp(other)
    }

    fn compare(&self, one: &Stored<I, R>, other: &Stored<I, R>) -> Ordering {
        (one.time, &one.id).cmp(&(other.time, &other.id))
    }
}

fn open<'a, K: Key, I: StateValue + Clone + Ord, R: StateValue>(
    pages: &'a mut RowPages<K, I, R>,
    key: &'a K,
    sides: &'a mut Sides<I, R>,
    side: Side,
) -> Result<Rows<'a, K, I, R>> {
    let head = if side == Side::Left { &mut sides.left } else { &mut sides.right };
    PagedList::new(head, pages.tree(key, WAYS[side]), ByTimeAndId, ())
}

/// Applies records to the entries of all keys, and has their pages.
pub(super) struct Joiner<K, J: JoinKind<K>> {
    pub rules: JoinRules<J>,
    pages: RowPages<K, J::Id, J::Row>,
    matching: Matching<StoredOf<K, J>, Timed<J::Joined>>,
}

impl<K: Key, J: JoinKind<K>> Joiner<K, J> {
    pub fn new(rules: JoinRules<J>) -> Self {
        Joiner { rules, pages: Pages::of(STATE, LIMITS), matching: Matching::default() }
    }

    /// Takes the next record. [`Joiner::advance`] then gives its results.
    pub fn begin(
        &mut self,
        key: &K,
        sides: &mut SidesOf<K, J>,
        at: Timestamp,
        record: J::In,
    ) -> Result {
        let (side, id, row) = J::read(record);
        let time = self.rules.interval.map(|_| at);
        let partners = self.partners(key, sides, side, at)?;

        let mut old = None;
        if time.is_none() {
            let mut rows = open(&mut self.pages, key, sides, side)?;
            let index = rows.partition_point(|(_, known)| *known < id)?;
            if rows.get(index)?.is_some_and(|stored| stored.id == id) {
                old = Some(rows.remove(index)?);
            }
        }

        let new = row.map(|row| Stored { time, id, partners: 0, row });
        self.matching.begin(&OfKey(&self.rules, key), side, (old, new), partners);
        Ok(())
    }

    fn partners(
        &mut self,
        key: &K,
        sides: &mut SidesOf<K, J>,
        side: Side,
        at: Timestamp,
    ) -> Result<Range<usize>> {
        let mut others = open(&mut self.pages, key, sides, side.other())?;
        let Some(interval) = self.rules.interval else { return Ok(0..others.len()) };

        interval.partners(side, at, |end| others.partition_point(|(time, _)| *time <= Some(end)))
    }

    /// Emits the next results of the present record. Returns `true` if those were all.
    pub fn advance(
        &mut self,
        key: &K,
        sides: &mut SidesOf<K, J>,
        mut emit: impl FnMut(Option<Timestamp>, Versions<J::Joined>) -> Result,
    ) -> Result<bool> {
        let side = self.matching.side;
        let mut others = open(&mut self.pages, key, sides, side.other())?;
        for (old, new) in self.matching.advance(&OfKey(&self.rules, key), &mut others)? {
            let (time, new) = new.unzip();
            emit(time.flatten(), (old.map(|(_, old)| old), new))?;
        }

        if let Some(new) = self.matching.take_new() {
            open(&mut self.pages, key, sides, side)?.insert(new, Ordering::Greater)?;
        }
        Ok(self.matching.is_finished())
    }

    /// Removes the oldest row of a side, and returns its result if it has had no partner.
    pub fn end_oldest(
        &mut self,
        key: &K,
        sides: &mut SidesOf<K, J>,
        side: Side,
    ) -> Result<Option<J::Joined>> {
        let oldest = open(&mut self.pages, key, sides, side)?.remove(0)?;
        if oldest.partners > 0 || !self.rules.is_outer[side] {
            return Ok(None);
        }
        Ok(OfKey(&self.rules, key).alone(side, &oldest).map(|(_, joined)| joined))
    }

    pub fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.pages.state::<SidesOf<K, J>>(true, state)
    }
}

/// Builds the results of one key.
struct OfKey<'a, K, J>(&'a JoinRules<J>, &'a K);

impl<K, J: JoinKind<K>> OfKey<'_, K, J> {
    fn join(
        &self,
        side: Side,
        own: &StoredOf<K, J>,
        other: Option<&StoredOf<K, J>>,
    ) -> Option<Timed<J::Joined>> {
        let mut both = [other; 2];
        both[side] = Some(own);

        let id = &both[Side::Left].unwrap_or(own).id;
        let joined = self.0.kind.join(self.1, id, both.map(|stored| Some(&stored?.row)))?;
        Some((own.time.max(other.and_then(|other| other.time)), joined))
    }
}

impl<K, J: JoinKind<K>> Pairs for OfKey<'_, K, J> {
    type Stored = StoredOf<K, J>;
    type Joined = Timed<J::Joined>;

    const PARTNERS_AT_ONCE: usize = if cfg!(test) { 3 } else { 256 };

    fn partners(row: &mut Self::Stored) -> &mut u64 {
        &mut row.partners
    }

    fn is_outer(&self, side: Side) -> bool {
        self.0.is_outer[side]
    }

    fn emits_at_once(&self) -> bool {
        self.0.interval.is_none()
    }

    fn pair(&self, side: Side, own: &Self::Stored, other: &Self::Stored) -> Option<Self::Joined> {
        self.join(side, own, Some(other))
    }

    fn alone(&self, side: Side, row: &Self::Stored) -> Option<Self::Joined> {
        self.join(side, row, None)
    }

    /// Without a condition, both versions of a row meet the same partners in the same order.
    fn is_same(_: &Self::Joined, _: &Self::Joined) -> bool {
        true
    }
}
