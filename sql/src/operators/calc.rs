//! Gathers rows for a [`Program`]. It emits them before each signal and turn, so it has no state and adds no latency.

mod batches;

use super::held::{Held, Patience};
use super::initial_content::BEGUN;
use super::rejects::Rejects;
use crate::calc::{Failure, Numbered, Program};
use crate::functions::typed::references::MAX_BATCH_BYTES;
use crate::row::read_rows::BATCH_ROWS;
use crate::row::view::RowView;
use crate::row::zones::LocalZone;
use crate::row::{Row, RowChange, Value, time};
use arrow::datatypes::{Field, Fields};
use std::sync::Arc;
use tidegate::operator::{Operator, Progress, RecordTap, Signal, SplitTracker, StateVisitor};
use tidegate::prelude::*;
use tidegate_engine::checkpoint::SavedParameters;
use tidegate_engine::side::gather;

/// The lag of a time without a watermark: only the end of the input says that all of its rows have come.
pub const UNTIL_THE_END: i64 = i64::MAX;

/// The values of the parameter that tells the precision of the times in a step's keys.
pub const MILLISECONDS: &str = "milliseconds";
pub const MICROSECONDS: &str = "microseconds";

/// Three seconds without input, or half a minute. Too little patience would fail the job.
const PATIENCE_WITH_FAILURES: Patience = Patience { when_quiet: 12, at_most: 120 };

/// The column that gives each row its time.
#[derive(Clone)]
pub struct EventTime {
    pub column: usize,
    pub offset: i64,
    /// The zone of a column that is the local end of a window.
    pub zone: LocalZone,
    /// Milliseconds by which watermarks are held back.
    pub lag: i64,
    pub name: String,
}

impl EventTime {
    #[inline]
    fn of(&self, value: &Value) -> Timestamp {
        let at = value.int() + self.offset;
        self.zone.map_or(Timestamp(at), |zone| zone.last_instant(at))
    }
}

/// The fate of an update whose two versions come out the same.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum Repeats {
    #[default]
    Drop,
    /// An unknown value may have changed.
    DropIfKnown,
    /// It renews the time to live of a row, or its old version is only a guess.
    Keep,
}

/// The columns that lose their microseconds if the next step has resumed with keys that lack them.
#[derive(Clone)]
pub struct FineTimes {
    /// The uid of that step, and the name of its parameter.
    pub step: String,
    pub parameter: String,
    pub columns: Vec<usize>,
}

impl FineTimes {
    pub fn are_cut(&self, saved: &SavedParameters) -> bool {
        saved.get(&self.parameter).is_none_or(|unit| unit != MICROSECONDS)
    }
}

/// The filters and expressions between two steps, and what else the later step needs of its rows.
#[derive(Clone)]
pub struct Calc {
    pub program: Arc<Program>,
    is_identity: bool,
    only_chooses: bool,
    suits_columns: bool,
    pub columns: Fields,
    /// Its name, unless it only chooses columns.
    pub clause: Option<String>,
    pub view: RowView,
    tap: RecordTap,
    /// The number of first columns that are the key of the next step.
    pub keys: usize,
    time: Option<EventTime>,
    /// Columns that must not be `NULL`, with their names.
    pub required: Vec<(usize, String)>,
    /// A row that lacks one of them is no error.
    pub drops_incomplete_rows: bool,
    /// Columns whose times must be in the calendar, with their names and the types in which they are shown.
    pub dated: Vec<(usize, Field)>,
    pub repeats: Repeats,
    pub fine_times: Option<FineTimes>,
    /// Its rows leave the query, so unknown values become `NULL`.
    pub is_last: bool,
    /// It belongs to a source, whose readers need the origins of rows and its [empty change](RowChange::is_empty).
    pub is_of_source: bool,
    /// No exchange follows, so later operators can still describe the origin of a row.
    pub keeps_origins: bool,
    /// The operators after it take [batches](RowChange::batch).
    pub keeps_batches: bool,
    /// Its rows are the versions of one total, of which the next step needs only the latest in each turn.
    pub merges_updates: bool,
    merged: Option<(Timestamp, RowChange)>,
    /// It feeds the left side of a join that [awaits its table](super::initial_content).
    pub begins_at_once: bool,
    has_watermark: bool,
    watermark: Timestamp,
    pub rejects: Rejects,
    /// The latest failure was that of a filter.
    fails_in_filter: bool,
    /// The rows that have failed and may yet be taken back, by their text; `None` if each failure counts.
    doubtful: Option<Held<String, Vec<Failure>>>,
    /// The changes whose rows are in `rows`. A row's number is twice its change's index, plus 1 for a new version.
    changes: Vec<(Timestamp, RowChange)>,
    rows: Vec<Numbered>,
    /// An estimate for the results of `rows`.
    result_bytes: usize,
    spare: Row,
    splits: SplitTracker,
    /// The source's split of all gathered rows.
    split: usize,
}

fn is_old_version(number: usize) -> bool {
    number.is_multiple_of(2)
}

impl Calc {
    pub fn new(program: Program, columns: Fields, keys: usize, time: Option<EventTime>) -> Self {
        Calc {
            is_identity: program.is_identity(),
            only_chooses: program.only_chooses(),
            suits_columns: program.suits_columns(&columns),
            program: Arc::new(program),
            clause: None,
            view: RowView { columns: columns.clone(), keys, skipped: 0, has_summaries: false },
            tap: RecordTap::default(),
            columns,
            keys,
            time,
            required: Vec::new(),
            drops_incomplete_rows: false,
            dated: Vec::new(),
            repeats: Repeats::default(),
            fine_times: None,
            is_last: false,
            is_of_source: false,
            keeps_origins: false,
            keeps_batches: false,
            merges_updates: false,
            merged: None,
            begins_at_once: false,
            has_watermark: false,
            watermark: Timestamp::MIN,
            rejects: Rejects::default(),
            fails_in_filter: false,
            doubtful: None,
            changes: Vec::new(),
            rows: Vec::new(),
            result_bytes: 0,
            spare: Row::default(),
            splits: SplitTracker::default(),
            split: 0,
        }
    }

    /// Shows its rows with the names that they have in the result.
    pub fn show_as(&mut self, result: &Fields) {
        self.view.columns = self.columns[..self.keys].iter().chain(result).cloned().collect();
        self.view.skipped = self.keys;
    }

    /// Makes it an error of a row if one of the result's columns has a time beyond the calendar.
    pub fn require_calendar(&mut self, result: &Fields) {
        let columns = (self.keys..).zip(result.iter().map(|column| Field::clone(column)));
        self.dated = columns.filter(|(_, column)| time::has_dates(column.data_type())).collect();
    }

    /// Returns the place of the event time in its rows.
    pub fn time_column(&self) -> Option<usize> {
        Some(self.time.as_ref()?.column)
    }

    /// Lets a row that fails wait, because it may be the result of [half an update](super::held).
    pub fn doubt_failures(&mut self) {
        self.doubtful = Some(Held::new(PATIENCE_WITH_FAILURES));
    }

    fn compute(&mut self, out: &mut impl Collector<RowChange>) -> Result {
        // A target may have an old version of which nobody knows whether it has passed the filters.
        let keeps: fn(usize) -> bool = if self.is_last { is_old_version } else { |_| false };
        let gathered = self.rows.len();
        self.result_bytes = 0;
        let failures = self.program.run_keeping(&mut self.rows, keeps, self.watermark);
        if let Some(latest) = failures.last() {
            self.fails_in_filter = !latest.is_past_filters;
            self.rejects.log.accept(0);
        }
        // A row that a filter drops says nothing about the expressions after it.
        if self.fails_in_filter {
            self.rejects.log.accept((gathered - self.rows.len() - failures.len()) as u64);
        }
        for failure in failures {
            self.handle_failure(failure)?;
        }

        for (number, row) in self.rows.drain(..) {
            let (_, change) = &mut self.changes[number / 2];
            if is_old_version(number) {
                change.before = Some(row);
            } else {
                change.after = Some(row);
            }
        }

        let mut changes = std::mem::take(&mut self.changes);
        changes.drain(..).try_for_each(|(at, change)| self.emit(at, change, out))?;
        self.changes = changes;
        Ok(())
    }

    fn handle_failure(&mut self, failure: Failure) -> Result {
        let Some(doubtful) = &mut self.doubtful else {
            // An old version that fails has been reported when it was new.
            if is_old_version(failure.number) {
                return Ok(());
            }
            let (_, change) = &self.changes[failure.number / 2];
            return self.rejects.add(failure, change.origin.as_ref());
        };

        let row = failure.row.clone();
        let mut same = doubtful.remove(&row).unwrap_or_default();
        if is_old_version(failure.number) {
            same.pop();
        } else {
            same.push(failure);
        }

        if !same.is_empty() {
            doubtful.insert(row, same);
        }
        if doubtful.is_full() { self.report_doubtful(Held::take_all) } else { Ok(()) }
    }

    /// Reports the failures that `take` removes from those that wait.
    fn report_doubtful(
        &mut self,
        take: impl FnOnce(&mut Held<String, Vec<Failure>>) -> Vec<Vec<Failure>>,
    ) -> Result {
        let failures = self.doubtful.as_mut().map(take).unwrap_or_default();
        failures.into_iter().flatten().try_for_each(|failure| self.rejects.add(failure, None))
    }

    /// Checks and emits one result. A batch that stays whole passes by, so [`Calc::are_fit`] must know each check.
    #[inline(always)]
    fn emit(
        &mut self,
        mut at: Timestamp,
        mut change: RowChange,
        out: &mut impl Collector<RowChange>,
    ) -> Result {
        if let (Some(time), Some(row)) = (&self.time, &change.after) {
            if row[time.column].is_missing() {
                self.reject(&mut change, format!("the event time {} is NULL", time.name))?;
            } else {
                at = time.of(&row[time.column]);
            }
        }
        if let Some(FineTimes { columns, .. }) = &self.fine_times {
            for row in change.rows_mut() {
                columns.iter().for_each(|column| row[*column].cut_to_millis());
            }
        }
        if !self.required.is_empty() {
            self.check_required(&mut change)?;
        }
        if !self.dated.is_empty() {
            self.check_dates(&mut change)?;
        }
        self.rejects.log.accept(change.after.is_some().into());
        if self.changes_nothing(&change) {
            return Ok(());
        }

        if self.is_last {
            // A guessed old version only serves to delete a row whose new one doesn't meet the condition.
            let is_update = self.repeats == Repeats::Keep && change.after.is_some();
            change.before.take_if(|row| is_update && row.iter().any(Value::is_unknown));

            for row in change.rows_mut() {
                row.iter_mut()
                    .filter(|value| value.is_unknown())
                    .for_each(|value| *value = Value::Null);
            }
        }
        if !self.keeps_origins {
            change.origin = None;
        }
        if self.tap.is_wanted() {
            self.tap.show(self.view.show(&change).as_bytes(), None);
        }

        if self.merges_updates {
            return self.merge(at, change, out);
        }
        if let (Some(before), Some(after)) = (&change.before, &change.after)
            && before[..self.keys] != after[..self.keys]
        {
            out.collect(at, RowChange::new(change.before.take(), None))?;
        }
        out.collect(at, change)
    }

    /// Holds a change until the turn ends, or until one comes that doesn't continue it.
    #[inline(never)]
    fn merge(
        &mut self,
        at: Timestamp,
        mut change: RowChange,
        out: &mut impl Collector<RowChange>,
    ) -> Result {
        match self.merged.take() {
            Some((_, earlier)) if earlier.after.is_some() && earlier.after == change.before => {
                change.before = earlier.before
            }
            Some((at, earlier)) => out.collect(at, earlier)?,
            None => {}
        }
        self.merged = (!self.changes_nothing(&change)).then_some((at, change));
        Ok(())
    }

    /// Removes the versions that lack a required value, and rejects a new one.
    fn check_required(&mut self, change: &mut RowChange) -> Result {
        change.before.take_if(|row| self.required.iter().any(|(column, _)| row[*column].is_null()));

        let Some(row) = &change.after else { return Ok(()) };
        match self.required.iter().find(|(column, _)| row[*column].is_missing()) {
            Some(_) if self.drops_incomplete_rows => {
                change.after = None;
                Ok(())
            }
            Some((_, name)) => self.reject(change, format!("the column '{name}' can't be NULL")),
            None => Ok(()),
        }
    }

    /// Removes the versions with a time beyond the calendar, and rejects a new one.
    fn check_dates(&mut self, change: &mut RowChange) -> Result {
        let fault_of = |row: &Row| {
            self.dated.iter().find_map(|(index, column)| {
                let reason = time::check_all(&row[*index], column.data_type()).err()?;
                Some(format!("could not compute the column '{}': {reason}", column.name()))
            })
        };

        change.before.take_if(|row| fault_of(row).is_some());
        change
            .after
            .as_ref()
            .and_then(fault_of)
            .map_or(Ok(()), |reason| self.reject(change, reason))
    }

    #[inline]
    fn changes_nothing(&self, change: &RowChange) -> bool {
        match self.repeats {
            _ if change.before != change.after => false,
            _ if change.is_empty() => true,
            Repeats::Drop => true,
            Repeats::DropIfKnown => !change.row().iter().any(Value::is_unknown),
            Repeats::Keep => false,
        }
    }

    #[cold]
    fn reject(&mut self, change: &mut RowChange, reason: String) -> Result {
        let row = change.after.take().unwrap_or_default();
        self.rejects.log.accept(0);
        self.rejects.add(Failure::new(0, &row, &self.columns, reason), change.origin.as_ref())
    }
}

impl Operator<RowChange> for Calc {
    type Out = RowChange;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.splits = context.split_tracker();
        self.rejects.open(context);
        self.tap = context.record_tap();

        self.fine_times.take_if(|times| {
            let saved = context.restored_parameters_of(&times.step);
            saved.is_none_or(|saved| !times.are_cut(saved))
        });
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<RowChange>>(
        &mut self,
        at: Timestamp,
        mut change: RowChange,
        out: &mut C,
    ) -> Result {
        if let Some(rows) = change.batch.take() {
            return self.process_batch(*rows, out);
        }
        if self.is_of_source && change.is_empty() {
            self.emit_gathered(out)?;
            return out.collect(at, change);
        }
        // The source has applied the program to these rows already.
        if self.view.has_summaries
            && let Some((rows, _)) = change.as_summary()
        {
            self.emit_gathered(out)?;
            self.rejects.log.accept(rows);
            return out.collect(at, change);
        }
        if self.only_chooses {
            if !self.is_identity {
                change
                    .rows_mut()
                    .for_each(|row| self.program.choose(row, &mut self.spare, |_| Value::Null));
            }
            return self.emit(at, change, out);
        }
        if self.ignores(&change) {
            return Ok(());
        }
        let is_full = self.rows.len() >= BATCH_ROWS || self.result_bytes > MAX_BATCH_BYTES;
        if is_full || self.split != self.splits.current() {
            self.emit_gathered(out)?;
            self.split = self.splits.current();
        }

        self.result_bytes += self.program.result_bytes(change.row());
        let number = 2 * self.changes.len();
        self.rows.extend(change.before.take().map(|row| (number, row)));
        self.rows.extend(change.after.take().map(|row| (number + 1, row)));
        gather(&mut self.changes, at, change);
        Ok(())
    }

    #[inline]
    fn ignores(&self, change: &RowChange) -> bool {
        match change {
            RowChange { before: None, after: Some(row), .. } => {
                self.doubtful.is_none() && self.program.rules_out(row)
            }
            _ => false,
        }
    }

    fn emit_gathered<C: Collector<RowChange>>(&mut self, out: &mut C) -> Result {
        if !self.changes.is_empty() {
            if let Some(doubtful) = &mut self.doubtful {
                doubtful.note_input();
            }

            // The source may be at another split by now, whose watermark these rows must not move.
            let present = self.splits.current();
            self.splits.enter(self.split);
            let result = self.compute(out);
            self.splits.enter(present);
            result?;
        }
        self.merged.take().map_or(Ok(()), |(at, change)| out.collect(at, change))
    }

    fn watermark<C: Collector<RowChange>>(
        &mut self,
        at: Timestamp,
        out: &mut C,
    ) -> Result<Progress> {
        self.has_watermark = true;
        self.watermark = at;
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

    fn output_watermark(&self, at: Timestamp) -> Timestamp {
        if self.begins_at_once { at.max(BEGUN) } else { at }
    }

    fn turn(&mut self, _: Timestamp) -> Option<Signal> {
        if !self.begins_at_once || self.has_watermark {
            return None;
        }
        self.has_watermark = true;
        Some(Signal::Watermark(BEGUN))
    }

    fn uses_monotonic_time(&self) -> bool {
        true
    }

    fn next_timer(&self) -> Option<Timestamp> {
        self.doubtful.as_ref()?.next_tick()
    }

    fn timer<C: Collector<RowChange>>(&mut self, now: Timestamp, _: &mut C) -> Result {
        self.report_doubtful(|doubtful| doubtful.tick(now))
    }

    /// Makes a barrier wait for [`Operator::resume`].
    fn emitting(&self) -> bool {
        self.doubtful.as_ref().is_some_and(|doubtful| !doubtful.is_empty())
    }

    fn resume<C: Collector<RowChange>>(&mut self, _: &mut C) -> Result<Progress> {
        self.report_doubtful(Held::take_all).map(|()| Progress::Forward)
    }

    fn finish<C: Collector<RowChange>>(&mut self, _: &mut C) -> Result {
        self.report_doubtful(Held::take_all)
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
