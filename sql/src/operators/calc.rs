//! Gathers rows for a [`Program`]. It emits them before each signal and turn, so it has no state and adds no latency.

use super::rejects::Rejects;
use crate::calc::{BATCH_ROWS, Failure, Numbered, Program};
use crate::row::RowChange;
use crate::row::text::{self, Style};
use arrow::datatypes::Fields;
use std::sync::Arc;
use tidegate::operator::{Operator, Progress, Signal, SplitTracker, StateVisitor};
use tidegate::prelude::*;

/// The lag of a time without a watermark: only the end of the input says that all of its rows have come.
pub const UNTIL_THE_END: i64 = i64::MAX;

/// The column that gives each row its time.
#[derive(Clone)]
pub struct EventTime {
    pub column: usize,
    pub offset: i64,
    /// Milliseconds by which watermarks are held back.
    pub lag: i64,
    pub name: String,
}

#[derive(Clone)]
pub struct Calc {
    program: Arc<Program>,
    is_identity: bool,
    pub columns: Fields,
    /// The number of first columns that are the key of the next step.
    pub keys: usize,
    time: Option<EventTime>,
    /// Columns that must not be `NULL`, with their names.
    pub required: Vec<(usize, String)>,
    pub rejects: Rejects,
    /// The changes whose rows are in `rows`. A row's number is twice its change's index, plus 1 for a new version.
    changes: Vec<(Timestamp, RowChange)>,
    rows: Vec<Numbered>,
    splits: SplitTracker,
    /// The source's split of all gathered rows.
    split: usize,
    /// No exchange follows, so later operators can still describe the origin of a row.
    pub keeps_origins: bool,
}

impl Calc {
    pub fn new(program: Program, columns: Fields, keys: usize, time: Option<EventTime>) -> Self {
        Calc {
            is_identity: program.is_identity(),
            program: Arc::new(program),
            columns,
            keys,
            time,
            required: Vec::new(),
            rejects: Rejects::default(),
            changes: Vec::new(),
            rows: Vec::new(),
            splits: SplitTracker::default(),
            split: 0,
            keeps_origins: false,
        }
    }

    fn compute(&mut self, out: &mut impl Collector<RowChange>) -> Result {
        // An old version that fails has been reported when it was new.
        for failure in
            self.program.run(&mut self.rows).into_iter().filter(|failure| failure.number % 2 == 1)
        {
            let (_, change) = &self.changes[failure.number / 2];
            self.rejects.add(failure, change.origin.as_ref())?;
        }
        for (number, row) in self.rows.drain(..) {
            let (_, change) = &mut self.changes[number / 2];
            *(if number % 2 == 1 { &mut change.after } else { &mut change.before }) = Some(row);
        }

        let mut changes = std::mem::take(&mut self.changes);
        changes.drain(..).try_for_each(|(at, change)| self.emit(at, change, out))?;
        self.changes = changes;
        Ok(())
    }

    #[inline]
    fn emit(
        &self,
        mut at: Timestamp,
        mut change: RowChange,
        out: &mut impl Collector<RowChange>,
    ) -> Result {
        if let (Some(time), Some(row)) = (&self.time, &change.after) {
            if row[time.column].is_null() {
                return self.reject(&mut change, format!("the event time {} is NULL", time.name));
            }
            at = Timestamp(row[time.column].int() + time.offset);
        }
        for (column, name) in &self.required {
            change.before.take_if(|row| row[*column].is_null());
            if change.after.as_ref().is_some_and(|row| row[*column].is_null()) {
                self.reject(&mut change, format!("the column '{name}' can't be NULL"))?;
            }
        }
        if !self.keeps_origins {
            change.origin = None;
        }

        match (&change.before, &change.after) {
            (before, after) if before == after => Ok(()),
            (Some(before), Some(after)) if before[..self.keys] != after[..self.keys] => {
                out.collect(at, RowChange::new(change.before.take(), None))?;
                out.collect(at, change)
            }
            _ => out.collect(at, change),
        }
    }

    #[cold]
    fn reject(&self, change: &mut RowChange, reason: String) -> Result {
        let types = self.columns.iter().map(|column| column.data_type());
        let row = text::show_all(&change.after.take().unwrap_or_default(), types, Style::Output);
        self.rejects.add(Failure { number: 0, row, reason }, change.origin.as_ref())
    }
}

impl Operator<RowChange> for Calc {
    type Out = RowChange;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.splits = context.split_tracker();
        self.rejects.open(context);
        Ok(())
    }

    fn process<C: Collector<RowChange>>(
        &mut self,
        at: Timestamp,
        mut change: RowChange,
        out: &mut C,
    ) -> Result {
        if self.is_identity {
            return self.emit(at, change, out);
        }
        if self.split != self.splits.current() || self.rows.len() >= BATCH_ROWS {
            self.emit_gathered(out)?;
            self.split = self.splits.current();
        }

        let number = 2 * self.changes.len();
        self.rows.extend(change.before.take().map(|row| (number, row)));
        self.rows.extend(change.after.take().map(|row| (number + 1, row)));
        self.changes.push((at, change));
        Ok(())
    }

    fn emit_gathered<C: Collector<RowChange>>(&mut self, out: &mut C) -> Result {
        if self.changes.is_empty() {
            return Ok(());
        }

        // The source may be at another split by now, whose watermark these rows must not move.
        let present = self.splits.current();
        self.splits.enter(self.split);
        let result = self.compute(out);
        self.splits.enter(present);
        result
    }

    fn watermark<C: Collector<RowChange>>(
        &mut self,
        at: Timestamp,
        out: &mut C,
    ) -> Result<Progress> {
        let lag = self.time.as_ref().map_or(0, |time| time.lag);
        if lag == 0 || at == Timestamp::MAX {
            return Ok(Progress::Forward);
        }

        // Even the lowest watermark says that an idle stream has rows again.
        let held_back =
            if lag == UNTIL_THE_END { Timestamp::MIN } else { Timestamp(at.0.saturating_sub(lag)) };
        out.signal(Signal::Watermark(held_back))?;
        Ok(Progress::Swallow)
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
