//! Joins each row with one version of a table's row: that of its event time, or else the newest that has come.
//!
//! The engine's as-of join does the same for Rust types. This one keeps its rows through an edit of their columns.

use super::pairing::{LEFT, Pairing, RIGHT};
use super::slots::Slots;
use super::stateful::{Context, Logic, Timed};
use crate::row::{Row, RowChange, Value};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tidegate::operator::{Either, StateVisitor};
use tidegate::prelude::*;

#[derive(Clone)]
pub struct AsOf {
    pub pairing: Pairing,
    pub slots: [Slots; 2],
}

#[derive(Default, Serialize, Deserialize)]
pub struct History {
    /// Left rows, until the watermark says that no earlier version will come.
    waiting: BTreeMap<Timestamp, Vec<Row>>,
    /// In the order of their times. A deletion has no row.
    versions: Vec<(Timestamp, Option<Row>)>,
}

impl History {
    fn begun_at(&self, time: Timestamp) -> usize {
        self.versions.partition_point(|(since, _)| *since <= time)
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
        let version = history
            .and_then(|history| history.versions[..history.begun_at(time)].last()?.1.as_ref());
        for row in self.pairing.complete(
            left,
            version.map(|row| self.slots[RIGHT].load(row)).into_iter(),
            &context.rejects,
        )? {
            context.emit(RowChange::insert(row));
        }
        Ok(())
    }

    fn store(&self, side: usize, row: &[Value]) -> Row {
        self.slots[side].store(self.pairing.values(side, row))
    }
}

impl Logic for AsOf {
    type Input = Either<RowChange, RowChange>;
    type Content = History;

    fn add(
        &self,
        _: &Value,
        entry: &mut Timed<History>,
        input: Self::Input,
        context: &mut Context,
    ) -> Result {
        let time = context.time;
        match input {
            Either::First(left) if context.emits_at_once() || time <= context.reached => {
                return self.emit(
                    self.pairing.values(LEFT, left.row()),
                    entry.content.as_ref(),
                    time,
                    context,
                );
            }
            Either::First(left) => entry
                .content
                .get_or_insert_default()
                .waiting
                .entry(time)
                .or_default()
                .push(self.store(LEFT, left.row())),
            Either::Second(right) if !self.pairing.has_key(right.row()) => return Ok(()),
            Either::Second(right) if context.emits_at_once() => {
                let only = |row: Row| History {
                    versions: vec![(Timestamp::MIN, Some(self.store(RIGHT, &row)))],
                    ..History::default()
                };
                *entry = Timed { due: context.due(time), content: right.after.map(only) };
                return Ok(());
            }
            Either::Second(right) => {
                let history = entry.content.get_or_insert_default();
                history.versions.insert(
                    history.begun_at(time),
                    (time, right.after.map(|row| self.store(RIGHT, &row))),
                );
            }
        }

        entry.due = entry.content.as_ref().and_then(History::due);
        Ok(())
    }

    fn fire(&self, _: &Value, entry: &mut Timed<History>, context: &mut Context) -> Result {
        let mut history = entry.content.take().unwrap_or_default();
        if context.emits_at_once() {
            return Ok(());
        }

        while let Some(first) =
            history.waiting.first_entry().filter(|first| *first.key() <= context.reached)
        {
            let (time, rows) = first.remove_entry();
            context.stamp = time;
            for row in rows {
                self.emit(
                    &Vec::from_iter(self.slots[LEFT].load(&row)),
                    Some(&history),
                    time,
                    context,
                )?;
            }
        }

        // Of the versions before the watermark, only the last one can still be asked for.
        let begun = history.begun_at(context.reached);
        let is_last_valid = matches!(history.versions[..begun], [.., (_, Some(_))]);
        history.versions.drain(..begun - usize::from(is_last_valid));

        if !history.versions.is_empty() || !history.waiting.is_empty() {
            *entry = Timed { due: history.due(), content: Some(history) };
        }
        Ok(())
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.slots[LEFT].state("left columns", state)?;
        self.slots[RIGHT].state("right columns", state)
    }
}
