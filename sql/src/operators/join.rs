//! Joins that store both sides: in a window, within an interval, or without an end.
//!
//! A pair is emitted when its second row comes. An outer row without a partner is emitted when its time is over. If that never
//! happens, it is emitted at once, and replaced by its first pair.

use super::lifetimes::{Lifetimes, Rule};
use super::outliving::{after_joins, margin};
use super::pairing::{Pairing, Side};
use super::slots::Slots;
use super::stateful::{Context, Logic, Timed, Timing};
use crate::calc::Numbered;
use crate::row::{Row, RowChange, Value};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use tidegate::operator::{Either, StateVisitor};
use tidegate::prelude::*;

/// A join that stores the rows of both sides.
#[derive(Clone)]
pub struct Join {
    pub pairing: Pairing,
    pub slots: [Slots; 2],
    pub bounds: Option<Bounds>,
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

/// The least and the most milliseconds by which the right row of a pair may be later than the left one.
#[derive(Clone, Copy, PartialEq)]
pub struct Bounds {
    pub lower: i64,
    pub upper: i64,
}

impl Bounds {
    /// Returns for how long after its time a row can get partners.
    pub fn kept_for(self, side: Side) -> i64 {
        match side {
            Side::Left => self.upper,
            Side::Right => self.lower.saturating_neg(),
        }
    }

    /// Returns the time of the latest partner that a row can get.
    fn last_partner(self, side: Side, time: Timestamp) -> Timestamp {
        Timestamp(time.0.saturating_add(self.kept_for(side)))
    }
}

/// A row of one side, with the number of pairs that it is in.
#[derive(Serialize, Deserialize)]
pub struct Stored {
    time: Timestamp,
    partners: u64,
    pub row: Row,
}

/// The rows of one key, each side in the order of their times.
pub type Sides = [VecDeque<Stored>; 2];

impl Join {
    /// Returns for how long the rows of a side get partners, if they end at an exact time.
    fn lifetime(&self, side: Side, time_to_live: i64) -> Option<i64> {
        self.ends_exactly(side).then(|| after_joins(time_to_live, self.earlier_joins[side]))
    }

    fn ends_exactly(&self, side: Side) -> bool {
        self.expiry != Expiry::Swept && !self.never_expires[side]
    }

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

    /// Returns the number of rows at the start of a side that have [ended](Lifetimes::end).
    fn count_ended(&self, sides: &Sides, side: Side, now: Timestamp) -> usize {
        sides[side].partition_point(|row| self.lifetimes.has_ended(side, row.time, now))
    }

    /// Returns the number of rows at the start of a side that a deletion takes only if no later one is equal.
    fn count_settled(&self, sides: &Sides, side: Side, context: &Context) -> usize {
        let time_to_live = match context.timing {
            Timing::AtOnce { time_to_live: Some(millis) } if !self.never_expires[side] => millis,
            _ => return sides[side].len(),
        };

        // Where partners expire, equal rows have different pairs. The earlier join has ended the rows that are in their margin.
        let skips_margin = self.earlier_joins[side] > 0 && self.ends_exactly(side.other());
        let ahead = if skips_margin { margin(time_to_live) } else { 0 };
        self.count_ended(sides, side, Timestamp(context.time.0.saturating_add(ahead)))
    }

    /// Returns the place of a row. Of equal rows that expire, it is the oldest that can still change: the others may stand for
    /// any of them, so they must not expire first.
    fn find(&self, sides: &Sides, side: Side, row: &[Value], context: &Context) -> Option<usize> {
        let rows = &sides[side];
        let start = self.count_settled(sides, side, context);

        let places = (start..rows.len()).chain((0..start).rev());
        self.slots[side]
            .find(places.map(|index| (index, &rows[index].row)), self.pairing.values(side, row))
    }

    /// Returns the pairs of a row, each with the index of its partner.
    fn candidates(&self, side: Side, own: &Stored, others: &VecDeque<Stored>) -> Vec<Numbered> {
        let mut range = 0..others.len();
        if let Some(bounds) = self.bounds {
            let is_over = |other: &Stored| bounds.last_partner(side.other(), other.time) < own.time;
            let latest = bounds.last_partner(side, own.time);
            range = others.partition_point(is_over)
                ..others.partition_point(|other| other.time <= latest);
        }

        let have_met = |other: &Stored| {
            !self.lifetimes.has_ended(side, own.time, other.time)
                && !self.lifetimes.has_ended(side.other(), other.time, own.time)
        };
        let pair = |other: &Stored| {
            self.pairing.pair(
                side,
                self.slots[side].load(&own.row),
                self.slots[side.other()].load(&other.row),
            )
        };
        range
            .filter(|index| have_met(&others[*index]))
            .map(|index| (index, pair(&others[index])))
            .collect()
    }

    fn alone(&self, side: Side, stored: &Stored) -> Option<Row> {
        if stored.partners == 0 {
            self.pairing.alone(side, self.slots[side].load(&stored.row))
        } else {
            None
        }
    }

    fn insert(
        &self,
        sides: &mut Sides,
        side: Side,
        row: &[Value],
        context: &mut Context,
    ) -> Result {
        let mut own = Stored {
            time: context.time,
            partners: 0,
            row: self.slots[side].store(self.pairing.values(side, row)),
        };
        let mut pairs = self.candidates(side, &own, &sides[side.other()]);
        self.pairing.check(&mut pairs, &context.rejects)?;
        own.partners = pairs.len() as u64;

        for (index, pair) in pairs {
            let partner = &mut sides[side.other()][index];
            let replaced =
                if context.emits_at_once() { self.alone(side.other(), partner) } else { None };
            partner.partners += 1;
            context.emit(RowChange::new(replaced, Some(pair)));
        }
        if context.emits_at_once()
            && let Some(alone) = self.alone(side, &own)
        {
            context.emit(RowChange::insert(alone));
        }

        let rows = &mut sides[side];
        // Most keys never get a second row, for which an insertion would reserve room.
        if rows.is_empty() {
            rows.reserve_exact(1);
        }
        match rows.back() {
            Some(last) if last.time > own.time => {
                rows.insert(rows.partition_point(|known| known.time <= own.time), own)
            }
            _ => rows.push_back(own),
        }
        Ok(())
    }

    /// Takes back a row and its results. Returns `false` if it is missing, because it has expired.
    fn remove(&self, sides: &mut Sides, side: Side, row: &[Value], context: &mut Context) -> bool {
        let found = self.find(sides, side, row, context);
        let Some(own) = found.and_then(|index| sides[side].remove(index)) else { return false };

        // A pair on which the condition fails has been reported when it was new.
        let mut pairs = self.candidates(side, &own, &sides[side.other()]);
        self.pairing.condition.run(&mut pairs);

        for (index, pair) in pairs {
            let partner = &mut sides[side.other()][index];
            partner.partners = partner.partners.saturating_sub(1);
            context.emit(RowChange::new(Some(pair), self.alone(side.other(), partner)));
        }
        if let Some(alone) = self.alone(side, &own) {
            context.emit(RowChange::delete(alone));
        }
        true
    }

    fn schedule(&self, entry: &mut Timed<Sides>, context: &Context) {
        entry.content.take_if(|sides| sides.iter().all(VecDeque::is_empty));
        let sides = Side::BOTH.into_iter().zip(entry.content.iter().flatten());
        entry.due =
            sides.filter_map(|(side, rows)| self.due(side, rows.front()?.time, context)).min();
    }
}

/// Turns the deletions and insertions of an updated row into updates, so that a reader never sees its results missing.
fn combine_halves(results: &mut VecDeque<(Timestamp, RowChange)>, middle: usize) {
    let (deletions, insertions) = results.make_contiguous().split_at_mut(middle);
    let do_continue = deletions
        .iter()
        .zip(&*insertions)
        .all(|((_, first), (_, second))| first.after == second.before);

    if deletions.len() == insertions.len() && do_continue {
        deletions
            .iter_mut()
            .zip(insertions)
            .for_each(|((_, first), (_, second))| first.after = second.after.take());
        results.truncate(middle);
    }
}

impl Logic for Join {
    type Input = Either<RowChange, RowChange>;
    type Content = Sides;

    fn add(
        &self,
        _: &Value,
        entry: &mut Timed<Sides>,
        input: Self::Input,
        context: &mut Context,
    ) -> Result {
        let (side, change) = match input {
            Either::First(change) => (Side::Left, change),
            Either::Second(change) => (Side::Right, change),
        };
        if !self.pairing.has_key(change.row()) {
            let alone = |row: Option<Row>| {
                self.pairing.alone(side, self.pairing.values(side, &row?).iter().cloned())
            };
            context.emit(RowChange::new(alone(change.before), alone(change.after)));
            return Ok(());
        }

        let sides = entry.content.get_or_insert_default();
        if !self.lifetimes.keeps_partners() {
            // Their pairs must stay as they are, however late the sweep is.
            let expired = self.count_ended(sides, side.other(), context.time);
            sides[side.other()].drain(..expired);
        }

        let was_forgotten =
            change.before.is_some_and(|old| !self.remove(sides, side, &old, context));
        let deletions = context.results.len();

        // The results of a forgotten row still count, so those of its next version must not.
        let would_count_twice = was_forgotten && self.ends_exactly(side);
        if let Some(new) = &change.after
            && !would_count_twice
        {
            self.insert(sides, side, new, context)?;
        }

        if deletions > 0 {
            combine_halves(&mut context.results, deletions);
        }
        self.schedule(entry, context);
        Ok(())
    }

    fn fire(&self, _: &Value, entry: &mut Timed<Sides>, context: &mut Context) -> Result {
        for (side, rows) in Side::BOTH.into_iter().zip(entry.content.iter_mut().flatten()) {
            while let Some(over) = rows.pop_front_if(|row| {
                self.due(side, row.time, context).is_some_and(|due| due <= context.reached)
            }) {
                if !context.emits_at_once()
                    && let Some(alone) = self.alone(side, &over)
                {
                    context.emit(RowChange::insert(alone));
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
}
