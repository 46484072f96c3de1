//! Joins that store both sides: in a window, within an interval, or without an end.
//!
//! A pair is emitted when its second row comes. An outer row without a partner is emitted when its time is over. If that never
//! happens, it is emitted at once, and replaced by its first pair.

use super::pairing::{LEFT, Pairing, RIGHT};
use super::slots::Slots;
use super::stateful::{Context, Logic, Timed};
use crate::calc::Numbered;
use crate::row::{Row, RowChange, Value};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use tidegate::operator::{Either, StateVisitor};
use tidegate::prelude::*;

#[derive(Clone)]
pub struct Join {
    pub pairing: Pairing,
    pub slots: [Slots; 2],
    /// The least and the most by which the right row may be later than the left one.
    pub bounds: Option<[i64; 2]>,
}

#[derive(Serialize, Deserialize)]
pub struct Stored {
    time: Timestamp,
    partners: u64,
    row: Row,
}

/// The rows of one key, each side in the order of their times.
type Sides = [VecDeque<Stored>; 2];

impl Join {
    /// Returns for each side how long after its time a row can get partners.
    pub fn kept_for([lower, upper]: [i64; 2]) -> [i64; 2] {
        [upper, lower.saturating_neg()]
    }

    fn due(&self, side: usize, time: Timestamp, context: &Context) -> Option<Timestamp> {
        match self.bounds {
            Some(bounds) => Some(Timestamp(time.0.saturating_add(Join::kept_for(bounds)[side]))),
            None => context.due(time),
        }
    }

    /// Returns the pairs of a row, each with the index of its partner.
    fn candidates(&self, side: usize, own: &Stored, others: &VecDeque<Stored>) -> Vec<Numbered> {
        let range = self.bounds.map(Join::kept_for).map_or(0..others.len(), |kept| {
            let start = others
                .partition_point(|other| other.time.0.saturating_add(kept[1 - side]) < own.time.0);
            start
                ..others
                    .partition_point(|other| other.time.0 <= own.time.0.saturating_add(kept[side]))
        });

        let pair = |other: &Stored| {
            self.pairing.pair(
                side,
                self.slots[side].load(&own.row),
                self.slots[1 - side].load(&other.row),
            )
        };
        range.map(|index| (index, pair(&others[index]))).collect()
    }

    fn alone(&self, side: usize, stored: &Stored) -> Option<Row> {
        if stored.partners == 0 {
            self.pairing.alone(side, self.slots[side].load(&stored.row))
        } else {
            None
        }
    }

    fn insert(
        &self,
        sides: &mut Sides,
        side: usize,
        row: &[Value],
        context: &mut Context,
    ) -> Result {
        let mut own = Stored {
            time: context.time,
            partners: 0,
            row: self.slots[side].store(self.pairing.values(side, row)),
        };
        let mut pairs = self.candidates(side, &own, &sides[1 - side]);
        self.pairing.check(&mut pairs, &context.rejects)?;
        own.partners = pairs.len() as u64;

        for (index, pair) in pairs {
            let partner = &mut sides[1 - side][index];
            let replaced =
                if context.emits_at_once() { self.alone(1 - side, partner) } else { None };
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
        rows.reserve_exact(rows.is_empty().into());
        match rows.back() {
            Some(last) if last.time > own.time => {
                rows.insert(rows.partition_point(|known| known.time <= own.time), own)
            }
            _ => rows.push_back(own),
        }
        Ok(())
    }

    fn remove(&self, sides: &mut Sides, side: usize, row: &[Value], context: &mut Context) {
        let rows = sides[side].iter().map(|stored| &stored.row).enumerate().rev();
        let found = self.slots[side].find(rows, self.pairing.values(side, row));
        // It is missing only if it has expired.
        let Some(own) = found.and_then(|index| sides[side].remove(index)) else { return };

        // A pair on which the condition fails has been reported when it was new.
        let mut pairs = self.candidates(side, &own, &sides[1 - side]);
        self.pairing.condition.run(&mut pairs);

        for (index, pair) in pairs {
            let partner = &mut sides[1 - side][index];
            partner.partners = partner.partners.saturating_sub(1);
            context.emit(RowChange::new(Some(pair), self.alone(1 - side, partner)));
        }
        if let Some(alone) = self.alone(side, &own) {
            context.emit(RowChange::delete(alone));
        }
    }

    fn schedule(&self, entry: &mut Timed<Sides>, context: &Context) {
        entry.content.take_if(|sides| sides.iter().all(VecDeque::is_empty));
        let sides = entry.content.iter().flatten().enumerate();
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
            Either::First(change) => (LEFT, change),
            Either::Second(change) => (RIGHT, change),
        };
        if !self.pairing.has_key(change.row()) {
            let alone = |row: Option<Row>| {
                self.pairing.alone(side, self.pairing.values(side, &row?).iter().cloned())
            };
            context.emit(RowChange::new(alone(change.before), alone(change.after)));
            return Ok(());
        }

        let sides = entry.content.get_or_insert_default();
        if let Some(old) = &change.before {
            self.remove(sides, side, old, context);
        }
        let deletions = context.results.len();
        if let Some(new) = &change.after {
            self.insert(sides, side, new, context)?;
        }

        if deletions > 0 {
            combine_halves(&mut context.results, deletions);
        }
        self.schedule(entry, context);
        Ok(())
    }

    fn fire(&self, _: &Value, entry: &mut Timed<Sides>, context: &mut Context) -> Result {
        for (side, rows) in entry.content.iter_mut().flatten().enumerate() {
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

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.slots[LEFT].state("left columns", state)?;
        self.slots[RIGHT].state("right columns", state)
    }
}
