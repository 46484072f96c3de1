//! Joins each row with one version of a table's row: that of its event time, or else the newest that has come.
//!
//! The engine's as-of join does the same for Rust types. This one keeps its rows through an edit of their columns.

use super::initial_content::BEGUN;
use super::pairing::{Pairing, Side};
use super::slots::Slots;
use super::stateful::{Context, Logic, Timed};
use crate::row::{Row, RowChange, Value};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tidegate::operator::{Either, StateVisitor};
use tidegate::prelude::*;

/// A join with one version of the right row.
#[derive(Clone)]
pub struct AsOf {
    pub pairing: Pairing,
    pub slots: [Slots; 2],
}

/// The state of one key.
#[derive(Default, Serialize, Deserialize)]
pub struct History {
    /// Left rows by their event time, until the watermark says that their version has come.
    pub waiting: BTreeMap<Timestamp, Vec<Row>>,
    /// In the order of their times. A deletion has no row.
    pub versions: Vec<(Timestamp, Option<Row>)>,
}

impl History {
    fn begun_at(&self, time: Timestamp) -> usize {
        self.versions.partition_point(|(since, _)| *since <= time)
    }

    /// Adds a version. A deletion has the time of its message, which says little about the times in rows. So it ends exactly
    /// those versions that have arrived before it.
    fn add_version(&mut self, time: Timestamp, row: Option<Row>) {
        if row.is_none() {
            let end = self.versions.last().map_or(time, |(since, _)| time.max(*since));
            return self.versions.push((end, None));
        }

        let place = self.begun_at(time);
        let deleted = self.versions[place..].iter().rposition(|(_, row)| row.is_none());
        let replaced = place..deleted.map_or(place, |last| place + last + 1);
        self.versions.splice(replaced, [(time, row)]);
    }

    /// Returns the time at which a row leaves, or the oldest version ends.
    fn due(&self) -> Option<Timestamp> {
        let end = match &self.versions[..] {
            [(end, None), ..] | [_, (end, _), ..] => Some(end),
            _ => None,
        };
        self.waiting.keys().next().into_iter().chain(end).min().copied()
    }
}

impl AsOf {
    fn emit(
        &self,
        left: &[Value],
        history: Option<&History>,
        time: Timestamp,
        context: &mut Context,
    ) -> Result {
        let version = history.and_then(|history| history.versions[..history.begun_at(time)].last());
        let partner =
            version.and_then(|(_, row)| row.as_ref()).map(|row| self.slots[Side::Right].load(row));

        for row in self.pairing.complete(left, partner.into_iter(), &context.rejects)? {
            context.emit(RowChange::insert(row));
        }
        Ok(())
    }

    /// Emits the left rows that have waited, up to a time.
    fn emit_waiting(
        &self,
        history: &mut History,
        until: Timestamp,
        context: &mut Context,
    ) -> Result {
        while let Some(first) = history.waiting.first_entry().filter(|first| *first.key() <= until)
        {
            let (time, rows) = first.remove_entry();
            context.stamp = time;
            for row in rows {
                let left: Row = self.slots[Side::Left].load(&row).collect();
                self.emit(&left, Some(history), time, context)?;
            }
        }
        Ok(())
    }

    fn add_left(&self, entry: &mut Timed<History>, row: &[Value], context: &mut Context) -> Result {
        let is_ready = if context.emits_at_once() {
            !context.awaits_table
        } else {
            context.time <= context.reached
        };
        if is_ready {
            let left = self.pairing.values(Side::Left, row);
            return self.emit(left, entry.content.as_ref(), context.time, context);
        }

        let history = entry.content.get_or_insert_default();
        history.waiting.entry(context.stamp).or_default().push(self.store(Side::Left, row));
        entry.due = if context.awaits_table { Some(BEGUN) } else { history.due() };
        Ok(())
    }

    fn add_right(&self, entry: &mut Timed<History>, change: RowChange, context: &Context) {
        let row = change.after.map(|row| self.store(Side::Right, &row));
        let history = entry.content.get_or_insert_default();
        if !context.emits_at_once() {
            history.add_version(context.time, row);
            entry.due = history.due();
            return;
        }

        // By the clock, only the newest version counts.
        history.versions = row.into_iter().map(|row| (Timestamp::MIN, Some(row))).collect();
        if history.waiting.is_empty() {
            entry.due = context.due(context.time);
            entry.content.take_if(|history| history.versions.is_empty());
        }
    }

    fn store(&self, side: Side, row: &[Value]) -> Row {
        self.slots[side].store(self.pairing.values(side, row))
    }
}

impl Logic for AsOf {
    type Input = Either<RowChange, RowChange>;
    type Content = History;
    type Overflow = ();

    fn add(
        &self,
        _: &Value,
        entry: &mut Timed<History>,
        (): &mut (),
        input: Self::Input,
        context: &mut Context,
    ) -> Result {
        match input {
            Either::First(left) => self.add_left(entry, left.row(), context)?,
            Either::Second(right) if self.pairing.has_key(right.row()) => {
                self.add_right(entry, right, context)
            }
            Either::Second(_) => {}
        }
        Ok(())
    }

    fn fire(
        &self,
        _: &Value,
        entry: &mut Timed<History>,
        (): &mut (),
        context: &mut Context,
    ) -> Result {
        let mut history = entry.content.take().unwrap_or_default();
        if context.emits_at_once() {
            // The table has been read, or else the version has expired.
            let has_expired = history.waiting.is_empty();
            self.emit_waiting(&mut history, Timestamp::MAX, context)?;
            if !has_expired && !history.versions.is_empty() {
                *entry = Timed { due: context.due(context.time), content: Some(history) };
            }
            return Ok(());
        }
        self.emit_waiting(&mut history, context.reached, context)?;

        // Of the versions before the watermark, only the last one can still be asked for.
        let begun = history.begun_at(context.reached);
        let obsolete = match history.versions[..begun] {
            [.., (_, Some(_))] => begun - 1,
            _ => begun,
        };
        history.versions.drain(..obsolete);

        if !history.versions.is_empty() || !history.waiting.is_empty() {
            *entry = Timed { due: history.due(), content: Some(history) };
        }
        Ok(())
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.slots[Side::Left].state("left columns", state)?;
        self.slots[Side::Right].state("right columns", state)
    }
}
