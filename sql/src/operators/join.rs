//! Joins that store both sides: in a window, within an interval, or without an end.
//!
//! The engine finds the results of each change. This step stores the rows, through edits and under a time to live.

pub use tidegate_engine::operators::Interval as Bounds;

use super::join_order::{JoinOrder, Rows, count_while, number_of, replace, take};
use super::lifetimes::{Lifetimes, Rule};
use super::outliving::{after_joins, margin};
use super::paged_rows::{Input, RowPages, find};
use super::pairing::{Pairing, Side, change_of_mark, with_mark};
use super::slots::{Slots, cluster_of};
use super::stateful::{Arrived, CONTENT, Content, Context, Logic, ROWS_AT_ONCE, Timed, Timing};
use crate::calc::Numbered;
use crate::row::{Row, RowChange, Value};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::ops::Range;
use tidegate::operator::{Either, StateVisitor};
use tidegate::prelude::*;
use tidegate_engine::memory::prefetch_start;
use tidegate_engine::operators::join::{Matching, Pairs};
use tidegate_engine::state::paged::{Place, Search};

/// A join that stores the rows of both sides.
#[derive(Clone)]
pub struct Join {
    pub pairing: Pairing,
    pub slots: [Slots; 2],
    pub bounds: Option<Bounds>,
    /// `true` for a side whose rows may be taken back.
    pub retracts: [bool; 2],
    /// `true` for a side whose rows ignore the time to live.
    pub never_expires: [bool; 2],
    /// For each side, the number of joins in a row that may still change its rows.
    pub earlier_joins: [u32; 2],
    pub expiry: Expiry,
    pub lifetimes: Lifetimes,
}

/// The way in which rows end under a time to live.
#[derive(Clone, Copy, PartialEq)]
pub enum Expiry {
    /// A row has its pairs until the next sweep.
    Swept,
    /// The results are summed or ranked. A row's pairs don't change once its time is over, however late the sweep is, because
    /// later steps may have forgotten them.
    Exact,
    /// Besides that, outer rows change, and no pair may stay beside the next version of its row. A row that has expired is kept
    /// until its partners have too, so that they can take their pairs back. Partners that never expire leave those as they are.
    WithPartners,
}

/// A row of one side, with the number of pairs that it is in. That is only kept up to date on an outer side.
#[derive(Serialize, Deserialize)]
pub struct Stored {
    pub time: Timestamp,
    partners: u64,
    pub row: Row,
}

impl Clone for Stored {
    fn clone(&self) -> Self {
        Stored { row: self.row.clone(), ..*self }
    }

    /// Keeps the memory of the row, which a derived `Clone` would not.
    fn clone_from(&mut self, source: &Self) {
        self.time = source.time;
        self.partners = source.partners;
        self.row.clone_from(&source.row);
    }
}

impl AsRef<[Value]> for Stored {
    fn as_ref(&self) -> &[Value] {
        &self.row
    }
}

/// The rows of one key, each side in the order of its times.
pub type Sides = [VecDeque<Stored>; 2];

impl Content for Sides {
    /// An export appends each tail to its head, also one that is [sorted by fingerprints](JoinOrder::ByFingerprint).
    fn put_in_order(&mut self) {
        for rows in self {
            rows.make_contiguous().sort_by_key(|stored| stored.time);
        }
    }
}

/// The way to each side in an entry.
const WAYS: [&[u32]; 2] = [&[CONTENT, 0], &[CONTENT, 1]];

/// A head with a single row has no tail.
fn count_in_head(entry: &Timed<Sides>, side: Side) -> usize {
    entry.content.as_ref().map_or(0, |sides| sides[side].len())
}

/// The rows of large keys, and the change that has not met all of them yet.
#[derive(Default)]
pub struct Overflow {
    pages: RowPages<Stored>,
    matching: Matching<Stored, Row>,
    /// The new version of that change has taken the place of the old one already.
    is_stored: bool,
    /// In a join that marks its left rows, the result of the old version of that change.
    old_result: Option<Row>,
}

impl Join {
    #[inline(always)]
    fn rows<'a>(
        &'a self,
        side: Side,
        key: &'a Value,
        entry: &'a mut Timed<Sides>,
        pages: &'a mut RowPages<Stored>,
        timing: Timing,
    ) -> Result<Rows<'a>> {
        let order = self.order(side, timing);
        let needs_index = self.retracts[side] && matches!(order, JoinOrder::ByTime);
        let input = Input { way: WAYS[side], slots: &self.slots[side], needs_index };
        pages.rows(key, &mut entry.content.get_or_insert_default()[side], input, order)
    }

    #[inline]
    fn order(&self, side: Side, timing: Timing) -> JoinOrder<'_> {
        let Timing::AtOnce { time_to_live } = timing else { return JoinOrder::ByTime };
        let expires = time_to_live.is_some() && !self.never_expires[side];
        let uses_times = expires || self.bounds.is_some() || self.lifetimes.has_limited(side);

        if self.retracts[side] && !uses_times {
            JoinOrder::ByFingerprint(&self.slots[side])
        } else {
            JoinOrder::ByTime
        }
    }

    /// Returns for how long the rows of a side get partners, if they end at an exact time.
    fn lifetime(&self, side: Side, time_to_live: i64) -> Option<i64> {
        self.ends_exactly(side).then(|| after_joins(time_to_live, self.earlier_joins[side]))
    }

    fn ends_exactly(&self, side: Side) -> bool {
        self.expiry != Expiry::Swept && !self.never_expires[side]
    }

    #[inline]
    fn due(&self, side: Side, time: Timestamp, context: &Context) -> Option<Timestamp> {
        match self.bounds {
            Some(bounds) => Some(bounds.last_partner(side, time)),
            None if self.never_expires[side] => None,
            None => match self.expiry {
                Expiry::Swept => context.due(time),
                Expiry::Exact => self.lifetimes.end(side, time),
                Expiry::WithPartners => {
                    let end = self.lifetimes.end(side, time)?;
                    self.lifetimes.end(side, end).max(self.lifetimes.end(side.other(), end))
                }
            },
        }
    }

    /// Returns the number of rows at the start of a side that a deletion takes only if no later one is equal.
    fn count_settled(&self, rows: &mut Rows<'_>, side: Side, context: &Context) -> Result<usize> {
        let time_to_live = match context.timing {
            Timing::AtOnce { time_to_live: Some(millis) } if !self.never_expires[side] => millis,
            _ => return Ok(rows.len()),
        };

        // Where partners expire, equal rows have different pairs. The earlier join has ended the rows that are in their margin.
        let skips_margin = self.earlier_joins[side] > 0 && self.ends_exactly(side.other());
        let ahead = if skips_margin { margin(time_to_live) } else { 0 };
        let soon = Timestamp(context.time.0.saturating_add(ahead));
        count_while(rows, |time| self.lifetimes.has_ended(side, time, soon))
    }

    /// Removes a row, unless it has expired. Of equal rows that expire, it is the oldest that can still change: the others may
    /// stand for any of them, so they must not expire first.
    fn remove(
        &self,
        rows: &mut Rows<'_>,
        side: Side,
        row: &[Value],
        context: &Context,
    ) -> Result<Option<Stored>> {
        rows.shorten_head()?;
        let values = self.pairing.values(side, row);
        if let JoinOrder::ByFingerprint(slots) = self.order(side, context.timing)
            && rows.has_tail()
        {
            return take(rows, slots, values);
        }

        let start = self.count_settled(rows, side, context)?;
        let found = find(rows, values, start)?;
        found.map(|index| rows.remove(index)).transpose()
    }

    /// Returns the indexes of the rows that a change of this time may meet.
    fn partners(&self, others: &mut Rows<'_>, side: Side, now: Timestamp) -> Result<Range<usize>> {
        if !self.lifetimes.keeps_partners() {
            // Their pairs must stay as they are, however late the sweep is.
            let has_ended =
                |other: &Stored| self.lifetimes.has_ended(side.other(), other.time, now);
            while others.pop_front_if(has_ended)?.is_some() {}
        }

        let Some(bounds) = self.bounds else { return Ok(0..others.len()) };
        bounds.partners(side, now, |end| count_while(others, |time| time <= end))
    }

    /// Returns the result of a row in a join that marks the left ones.
    fn marked(&self, side: Side, stored: &Stored) -> Option<Row> {
        let alone = self.pairing.alone(side, self.slots[side].load(&stored.row))?;
        Some(with_mark(alone, stored.partners > 0))
    }

    /// Stores a new version that has met its partners.
    #[inline]
    fn finish(
        &self,
        key: &Value,
        entry: &mut Timed<Sides>,
        overflow: &mut Overflow,
        (side, new): (Side, Option<Stored>),
        context: &Context,
    ) -> Result {
        if let Some(new) = new.filter(|_| !overflow.is_stored) {
            self.rows(side, key, entry, &mut overflow.pages, context.timing)?.add(new)?;
        }
        self.schedule(entry, context);
        Ok(())
    }

    fn schedule(&self, entry: &mut Timed<Sides>, context: &Context) {
        entry.content.take_if(|sides| sides.iter().all(VecDeque::is_empty));
        let sides = Side::BOTH.into_iter().zip(entry.content.iter().flatten());
        entry.due =
            sides.filter_map(|(side, rows)| self.due(side, rows.front()?.time, context)).min();
    }
}

/// Builds the results of a join in one subtask.
struct Results<'a> {
    join: &'a Join,
    context: &'a Context,
}

impl Pairs for Results<'_> {
    type Stored = Stored;
    type Joined = Row;

    const PARTNERS_AT_ONCE: usize = ROWS_AT_ONCE;

    fn partners(stored: &mut Stored) -> &mut u64 {
        &mut stored.partners
    }

    fn is_outer(&self, side: Side) -> bool {
        self.join.pairing.is_outer[side]
    }

    fn emits_at_once(&self) -> bool {
        self.context.emits_at_once()
    }

    fn pair(&self, side: Side, own: &Stored, other: &Stored) -> Option<Row> {
        let Join { lifetimes, pairing, slots, .. } = self.join;
        let have_met = !lifetimes.has_ended(side, own.time, other.time)
            && !lifetimes.has_ended(side.other(), other.time, own.time);
        have_met.then(|| {
            let whole =
                slots[side].as_given(&own.row).zip(slots[side.other()].as_given(&other.row));
            if let Some((own, other)) = whole {
                return pairing.pair(side, own.iter().cloned(), other.iter().cloned());
            }
            pairing.pair(side, slots[side].load(&own.row), slots[side.other()].load(&other.row))
        })
    }

    fn alone(&self, side: Side, stored: &Stored) -> Option<Row> {
        self.join.pairing.alone(side, self.join.slots[side].load(&stored.row))
    }

    fn keep_matches(&self, pairs: &mut Vec<Numbered>, are_new: bool) -> Result {
        // A pair on which the condition fails has been reported when it was new.
        self.join.pairing.check(pairs, are_new.then_some(&self.context.rejects))?;
        if self.join.pairing.marks {
            pairs.iter_mut().for_each(|(_, pair)| *pair = Row::default());
        }
        Ok(())
    }

    fn is_same(one: &Row, other: &Row) -> bool {
        one == other
    }
}

impl Logic for Join {
    type Input = Either<RowChange, RowChange>;
    type Content = Sides;
    type Overflow = Overflow;

    fn add(
        &self,
        key: &Value,
        entry: &mut Timed<Sides>,
        overflow: &mut Overflow,
        input: Self::Input,
        context: &mut Context,
    ) -> Result {
        let (side, change) = match input {
            Either::First(change) => (Side::Left, change),
            Either::Second(change) => (Side::Right, change),
        };
        if !self.pairing.has_key(change.row()) {
            context.emit(self.pairing.without_partners(side, change));
            return Ok(());
        }

        let pages = &mut overflow.pages;
        let partners = match count_in_head(entry, side.other()) {
            0 => 0..0,
            1 if self.bounds.is_none() && !self.lifetimes.has_limited(side.other()) => 0..1,
            _ => {
                let mut others = self.rows(side.other(), key, entry, pages, context.timing)?;
                self.partners(&mut others, side, context.time)?
            }
        };
        let new = change.after.map(|row| Stored {
            time: context.time,
            partners: 0,
            row: self.slots[side].store(self.pairing.values(side, &row)),
        });

        let mut old = None;
        overflow.is_stored = false;
        if let Some(row) = &change.before {
            let mut rows = self.rows(side, key, entry, pages, context.timing)?;
            // An outer row must count its partners before it is stored.
            if let Some(new) = new.as_ref().filter(|_| !self.pairing.is_outer[side])
                && let JoinOrder::ByFingerprint(slots) = self.order(side, context.timing)
            {
                old = replace(&mut rows, slots, self.pairing.values(side, row), new)?;
                overflow.is_stored = old.is_some();
            }
            if old.is_none() {
                old = self.remove(&mut rows, side, row, context)?;
            }
        }

        // The results of a forgotten row still count, so those of its next version must not.
        let was_forgotten = change.before.is_some() && old.is_none();
        let would_count_twice = was_forgotten && self.ends_exactly(side);
        let new = new.filter(|_| !would_count_twice);

        if partners.end > 1 || !self.pairing.is_plain() {
            let marked_row = old.as_ref().filter(|_| self.pairing.marks);
            overflow.old_result = marked_row.and_then(|old| self.marked(side, old));
            overflow.matching.begin(&Results { join: self, context }, side, (old, new), partners);
            return self.proceed(key, entry, overflow, context);
        }

        // Most rows of an inner join have one partner at most, and need nothing else of a `Matching`.
        if let Some(sides) = entry.content.as_ref().filter(|_| !partners.is_empty()) {
            let results = Results { join: self, context };
            let pair =
                |own: &Option<Stored>| results.pair(side, own.as_ref()?, &sides[side.other()][0]);
            context.emit(RowChange::new(pair(&old), pair(&new)));
        }
        self.finish(key, entry, overflow, (side, new), context)
    }

    fn prefetch(sides: &Sides) {
        for rows in sides {
            rows.front().into_iter().chain(rows.back()).for_each(|stored| prefetch_start(stored));
        }
    }

    fn has_many_pages(overflow: &Overflow) -> bool {
        overflow.pages.tails.are_many()
    }

    fn prefetch_pages(&self, overflow: &mut Overflow, rows: &[Arrived<Self>], timing: Timing) {
        for side in Side::BOTH {
            // In the order of times, new rows go to the last page.
            let JoinOrder::ByFingerprint(slots) = self.order(side, timing) else { continue };
            let searches = rows.iter().filter_map(|(_, row)| match (side, &row.value) {
                (Side::Left, Either::First(change)) | (Side::Right, Either::Second(change)) => {
                    let tag = slots.cluster(self.pairing.values(side, change.row()));
                    let is_before = move |(rank, _): &Place<Value>| number_of(rank) < tag as i64;
                    Some(Search { key_hash: row.hash, tag, is_before })
                }
                _ => None,
            });
            overflow.pages.tails.prepare(WAYS[side], searches, |(rank, _), stored, tag| {
                if cluster_of(number_of(rank) as u64) == tag {
                    prefetch_start(stored.row.as_ptr());
                }
            });
        }
    }

    fn proceed(
        &self,
        key: &Value,
        entry: &mut Timed<Sides>,
        overflow: &mut Overflow,
        context: &mut Context,
    ) -> Result {
        let Overflow { pages, matching, old_result, .. } = overflow;
        let side = matching.side;
        let mut others = self.rows(side.other(), key, entry, pages, context.timing)?;
        for (before, after) in matching.advance(&Results { join: self, context }, &mut others)? {
            if !self.pairing.marks {
                context.emit(RowChange::new(before, after));
            } else if side == Side::Right {
                context.emit(change_of_mark(before, after));
            }
        }

        context.is_unfinished = !matching.is_finished();
        let new = matching.take_new();
        if self.pairing.marks && matching.is_finished() && context.emits_at_once() {
            let new_result = new.as_ref().and_then(|new| self.marked(side, new));
            context.emit(RowChange::new(old_result.take(), new_result));
        }
        self.finish(key, entry, overflow, (side, new), context)
    }

    fn fire(
        &self,
        key: &Value,
        entry: &mut Timed<Sides>,
        overflow: &mut Overflow,
        context: &mut Context,
    ) -> Result {
        for side in Side::BOTH {
            if count_in_head(entry, side) == 0 {
                continue;
            }

            let mut rows = self.rows(side, key, entry, &mut overflow.pages, context.timing)?;
            for _ in 0..ROWS_AT_ONCE {
                let is_over = |row: &Stored| {
                    self.due(side, row.time, context).is_some_and(|due| due <= context.reached)
                };
                let Some(over) = rows.pop_front_if(is_over)? else { break };
                if context.emits_at_once() {
                    continue;
                }

                if self.pairing.marks {
                    context.emit(RowChange::new(None, self.marked(side, &over)));
                } else if over.partners == 0 {
                    let alone = Results { join: self, context }.alone(side, &over);
                    context.emit(RowChange::new(None, alone));
                }
            }
        }
        self.schedule(entry, context);
        Ok(())
    }

    fn note_time(&mut self, now: Timestamp, time_to_live: Option<i64>) {
        let millis = Side::BOTH.map(|side| self.lifetime(side, time_to_live?));
        let keeps_partners = self.expiry == Expiry::WithPartners && !millis.contains(&None);
        self.lifetimes.advance(now, Rule { millis, keeps_partners });
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.lifetimes.state(state)?;
        self.slots[Side::Left].state("left columns", state)?;
        self.slots[Side::Right].state("right columns", state)
    }

    fn overflow_state(&self, overflow: &mut Overflow, state: &mut StateVisitor<'_>) -> Result {
        overflow.pages.state::<Timed<Sides>>(true, self.retracts.contains(&true), state)
    }
}
