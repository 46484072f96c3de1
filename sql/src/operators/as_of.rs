//! Joins each row with one version of a table's row: that of its event time, or else the newest that has come.
//!
//! The engine's as-of join does the same for Rust types. This one keeps its rows through an edit of their columns.

use super::history::{History, Tails};
use super::initial_content::BEGUN;
use super::pairing::{Pairing, Side};
use super::rejects::Rejects;
use super::slots::Slots;
use super::stateful::{Content, Context, Logic, ROWS_AT_ONCE, Timed};
use crate::row::{Row, RowChange, Value};
use tidegate::operator::{Either, StateVisitor};
use tidegate::prelude::*;

/// A join with one version of the right row.
#[derive(Clone)]
pub struct AsOf {
    pub pairing: Pairing,
    pub slots: [Slots; 2],
    /// It joins in event time, so a key can have many versions.
    pub has_versions: bool,
    pub left_changes: Option<LeftChanges>,
}

/// The rules for left rows that change. An old row must find the partner that it had, so versions stay, and a late one only
/// applies from the watermark on.
#[derive(Clone, Copy)]
pub struct LeftChanges {
    /// The place of the event time in a row.
    pub time: usize,
    /// The milliseconds of event time after which a result no longer changes.
    pub time_to_live: Option<i64>,
}

impl LeftChanges {
    fn end_of(self, time: Timestamp) -> Option<Timestamp> {
        Some(Timestamp(time.0.saturating_add(self.time_to_live?)))
    }

    /// Returns the time of a row, unless its result is final.
    fn time_of(self, row: &[Value], reached: Timestamp) -> Option<Timestamp> {
        let time = Some(&row[self.time]).filter(|time| !time.is_missing())?;
        Some(Timestamp(time.int()))
            .filter(|time| self.end_of(*time).is_none_or(|end| end > reached))
    }
}

impl AsOf {
    fn result(
        &self,
        left: &[Value],
        version: Option<&(Timestamp, Option<Row>)>,
        rejects: Option<&Rejects>,
    ) -> Result<Option<Row>> {
        let partner =
            version.and_then(|(_, row)| row.as_ref()).map(|row| self.slots[Side::Right].load(row));
        Ok(self.pairing.complete(left, partner.into_iter(), rejects)?.pop())
    }

    fn emit(
        &self,
        left: &[Value],
        version: Option<&(Timestamp, Option<Row>)>,
        context: &mut Context,
    ) -> Result {
        context.emit(RowChange::new(None, self.result(left, version, Some(&context.rejects))?));
        Ok(())
    }

    fn change_left(
        &self,
        key: &Value,
        history: &mut History,
        tails: &mut Tails,
        change: RowChange,
        context: &mut Context,
    ) -> Result {
        let timed = |row: Option<Row>| {
            Some((self.left_changes?.time_of(row.as_ref()?, context.reached)?, row?))
        };
        let mut old = timed(change.before);
        let mut new = timed(change.after);

        if let Some((time, row)) = &old {
            let fits = |stored: &Row| {
                self.slots[Side::Left].fits(stored, self.pairing.values(Side::Left, row))
            };
            if history.remove_waiting(key, tails, *time, fits)? {
                old = None;
            }
        }
        if let Some((time, row)) = new.take_if(|(time, _)| *time > context.reached) {
            history.add_waiting(key, tails, time, self.store(Side::Left, &row))?;
        }

        let mut tail = tails.of_versions(key);
        let mut joined = |version: Option<(Timestamp, Row)>, rejects| {
            let Some((time, row)) = version else { return Ok(None) };
            self.result(
                self.pairing.values(Side::Left, &row),
                tail.last_until(&history.versions, time)?,
                rejects,
            )
        };
        let change = RowChange::new(joined(old, None)?, joined(new, Some(&context.rejects))?);
        context.emit(change);
        Ok(())
    }

    /// Returns the time from which no row needs the oldest version.
    fn end_of_oldest(&self, history: &History) -> Option<Timestamp> {
        let end = history.end_of_oldest()?;
        self.left_changes.map_or(Some(end), |changes| changes.end_of(end))
    }

    /// Returns the time at which a row leaves, or the oldest version.
    fn due(&self, history: &History) -> Option<Timestamp> {
        history.earliest().into_iter().chain(self.end_of_oldest(history)).min()
    }

    /// Emits some left rows that have waited, up to a time. Returns `true` if those were all.
    fn emit_waiting(
        &self,
        key: &Value,
        history: &mut History,
        tails: &mut Tails,
        until: Timestamp,
        context: &mut Context,
    ) -> Result<bool> {
        let mut emitted = 0;
        while let Some(time) = history.earliest().filter(|time| *time <= until) {
            if emitted >= ROWS_AT_ONCE {
                return Ok(false);
            }
            let rows = history.take_waiting(key, tails, time)?;
            emitted += rows.len();

            let mut tail = tails.of_versions(key);
            let version = tail.last_until(&history.versions, time)?;
            context.stamp = time;
            for row in rows {
                let left: Row = self.slots[Side::Left].load(&row).collect();
                self.emit(&left, version, context)?;
            }
        }
        Ok(true)
    }

    fn add_left(
        &self,
        key: &Value,
        history: &mut History,
        tails: &mut Tails,
        row: &[Value],
        context: &mut Context,
    ) -> Result {
        let is_ready = if context.emits_at_once() {
            !context.awaits_table
        } else {
            context.time <= context.reached
        };
        if !is_ready {
            return history.add_waiting(key, tails, context.stamp, self.store(Side::Left, row));
        }

        let mut tail = tails.of_versions(key);
        let version = tail.last_until(&history.versions, context.time)?;
        self.emit(self.pairing.values(Side::Left, row), version, context)
    }

    fn store(&self, side: Side, row: &[Value]) -> Row {
        self.slots[side].store(self.pairing.values(side, row))
    }
}

impl Content for History {}

impl Logic for AsOf {
    type Input = Either<RowChange, RowChange>;
    type Content = History;
    type Overflow = Tails;

    fn add(
        &self,
        key: &Value,
        entry: &mut Timed<History>,
        tails: &mut Tails,
        input: Self::Input,
        context: &mut Context,
    ) -> Result {
        let history = entry.content.get_or_insert_default();
        match input {
            Either::First(left) if self.left_changes.is_some() => {
                self.change_left(key, history, tails, left, context)?
            }
            Either::First(left) => self.add_left(key, history, tails, left.row(), context)?,
            Either::Second(right) if self.pairing.has_key(right.row()) => {
                let row = right.after.map(|row| self.store(Side::Right, &row));
                if self.has_versions {
                    let earliest = self
                        .left_changes
                        .map_or(Timestamp::MIN, |_| Timestamp(context.reached.0.saturating_add(1)));
                    history.add_version(key, tails, context.time.max(earliest), row)?;
                } else {
                    // By the clock, only the newest version counts.
                    history.versions =
                        row.into_iter().map(|row| (Timestamp::MIN, Some(row))).collect();
                    entry.due = context.due(context.time);
                }
            }
            Either::Second(_) => {}
        }

        if self.has_versions {
            entry.due = self.due(history);
        } else if !history.waiting.is_empty() {
            entry.due = Some(BEGUN);
        }
        entry.content.take_if(|history| history.is_empty());
        Ok(())
    }

    fn fire(
        &self,
        key: &Value,
        entry: &mut Timed<History>,
        tails: &mut Tails,
        context: &mut Context,
    ) -> Result {
        let history = entry.content.get_or_insert_default();
        if self.has_versions {
            // Rows that wait for room still need their versions.
            if self.emit_waiting(key, history, tails, context.reached, context)? {
                while self.end_of_oldest(history).is_some_and(|end| end <= context.reached) {
                    history.remove_oldest(key, tails)?;
                }
            }
            entry.due = self.due(history);
        } else if history.waiting.is_empty() {
            // Its time to live is over.
            history.versions.clear();
        } else if self.emit_waiting(key, history, tails, Timestamp::MAX, context)? {
            entry.due = context.due(context.time);
        }

        entry.content.take_if(|history| history.is_empty());
        Ok(())
    }

    fn expects_old_rows(&self) -> bool {
        self.left_changes.is_some()
    }

    fn overflow_state(&self, tails: &mut Tails, state: &mut StateVisitor<'_>) -> Result {
        tails.state(self.has_versions, state)
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.slots[Side::Left].state("left columns", state)?;
        self.slots[Side::Right].state("right columns", state)
    }
}
