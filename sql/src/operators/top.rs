//! The first rows of each key by an order.

use super::paged_rows::{Input, PagedRows, RowPages, find};
use super::runs::{self, Merge, Runs};
use super::slots::Slots;
use super::sorting::{Order, Sorting};
use super::stateful::{CONTENT, Content, Context, LIMITS, Logic, ROWS_AT_ONCE, Timed, Timing};
use crate::row::{Row, RowChange, Value};
use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};
use tidegate::Result;
use tidegate::operator::StateVisitor;
use tidegate_engine::state::paged::{ListOrder, MAX_SCANNED_ITEMS};

/// The way to the rows in an entry.
const WAY: &[u32] = &[CONTENT];

/// A step that keeps the first rows of each key.
#[derive(Clone)]
pub struct Top {
    pub keys: usize,
    pub slots: Slots,
    pub order: Vec<Order>,
    pub limit: usize,
    pub prefers_newer: bool,
    /// Rows may be taken back, so those beyond the limit are kept to move up.
    pub retracts: bool,
    /// No change deletes a row or moves it back. Then one beyond the limit can only move up by a change of its own.
    pub only_rises: bool,
    /// Results end with their rank. Then a new row changes all that come after it.
    pub has_rank: bool,
    /// Its reader has the same key, and may have a row that this step has forgotten, or never had.
    pub passes_deletions: bool,
}

type Rows = VecDeque<Row>;
type Sorted<'a> = PagedRows<'a, Row, Sorting<'a>>;

impl Content for Rows {}

/// The rows of large keys. They are sorted if the step emits at once, and else in [runs].
#[derive(Default)]
pub struct Overflow {
    pages: RowPages<Row>,
    merges: BTreeMap<Value, Merge>,
}

/// The effect of a change on sorted rows. Places count from 0.
///
/// If `b` in `[a, b, c]` becomes `z`, it is removed at 1, and `z` is inserted at 2. The rows are `[a, c, z]` then.
struct Shift {
    removed: Option<(usize, Row)>,
    inserted_at: Option<usize>,
}

impl Shift {
    fn removed_at(&self) -> Option<usize> {
        self.removed.as_ref().map(|(place, _)| *place)
    }

    /// Returns the row that was at a place before the change.
    fn old_row<'a>(&'a self, rows: &'a mut Sorted<'_>, place: usize) -> Result<Option<&'a Row>> {
        let among_others = match &self.removed {
            Some((removed_at, row)) if place == *removed_at => return Ok(Some(row)),
            Some((removed_at, _)) if place > *removed_at => place - 1,
            _ => place,
        };

        match self.inserted_at {
            Some(inserted_at) if among_others >= inserted_at => rows.get(among_others + 1),
            _ => rows.get(among_others),
        }
    }
}

impl Top {
    fn sorting(&self) -> Sorting<'_> {
        let tie = if self.prefers_newer { Ordering::Less } else { Ordering::Greater };
        Sorting { columns: &self.order, slots: &self.slots, tie }
    }

    fn is_unlimited(&self) -> bool {
        self.limit == usize::MAX
    }

    fn result(&self, stored: &Row, index: usize) -> Row {
        self.slots
            .load(stored)
            .chain(self.has_rank.then_some(Value::Int(index as i64 + 1)))
            .collect()
    }

    /// Returns the place of the last row with these values.
    fn find(&self, rows: &mut Sorted<'_>, values: &[Value]) -> Result<Option<usize>> {
        let head = rows.head();
        if head.len() == rows.len() {
            let (sorting, stored) = (self.sorting(), self.slots.store(values));
            let start = head.partition_point(|known| sorting.compare(known, &stored).is_lt());
            let end = head.partition_point(|known| sorting.compare(known, &stored).is_le());
            if end - start <= MAX_SCANNED_ITEMS {
                return Ok(self
                    .slots
                    .find((start..end).rev().map(|place| (place, &*head[place])), values));
            }
        }
        rows.shorten_head()?;
        find(rows, values, rows.len())
    }

    fn apply(&self, rows: &mut Sorted<'_>, change: &RowChange) -> Result<Shift> {
        let mut shift = Shift { removed: None, inserted_at: None };
        if let Some(old) = &change.before
            && let Some(place) = self.find(rows, &old[self.keys..])?
        {
            shift.removed = Some((place, rows.remove(place)?));
        }
        if let Some(new) = &change.after {
            shift.inserted_at =
                Some(rows.insert(self.slots.store(&new[self.keys..]), self.sorting().tie)?);
        }
        Ok(shift)
    }

    /// Applies a change to sorted rows, and emits what that does to the first of them.
    fn update(&self, rows: &mut Sorted<'_>, change: &RowChange, context: &mut Context) -> Result {
        let forgotten = change.before.as_ref().filter(|_| self.passes_deletions && rows.is_empty());
        let shift = self.apply(rows, change)?;

        match forgotten {
            Some(old) => {
                let old = self.result(&self.slots.store(&old[self.keys..]), 0);
                context
                    .emit(RowChange::new(Some(old), rows.get(0)?.map(|new| self.result(new, 0))));
            }
            None => self.emit_shift(rows, &shift, context)?,
        }

        if !self.retracts || self.only_rises {
            // Older versions kept all rising rows, which may be millions.
            for _ in (self.limit..rows.len()).take(ROWS_AT_ONCE) {
                rows.remove(rows.len() - 1)?;
            }
        }
        Ok(())
    }

    /// Returns `true` if it is plain from the head that a change concerns none of the rows that are kept.
    fn stays_behind(&self, head: &Rows, change: &RowChange) -> bool {
        let is_full = head.len() == self.limit && self.limit < LIMITS.head;
        let may_skip = is_full && (!self.retracts || self.only_rises);
        let last = head.back().filter(|_| may_skip);
        last.zip(change.after.as_ref())
            .is_some_and(|(last, new)| self.sorting().is_behind(&new[self.keys..], last))
    }

    fn emit_shift(&self, rows: &mut Sorted<'_>, shift: &Shift, context: &mut Context) -> Result {
        let places = shift.removed_at().into_iter().chain(shift.inserted_at);
        let Some(first) = places.min().filter(|first| *first < self.limit) else { return Ok(()) };

        // An update moves the rows between its two places, and anything else all that follow.
        let last_moved = match (shift.removed_at(), shift.inserted_at) {
            (Some(removed_at), Some(inserted_at)) => removed_at.max(inserted_at),
            _ => rows.len(),
        };
        let last_shown = self.limit - 1;

        let mut replace = |old_place, new_place| {
            let old = shift.old_row(rows, old_place)?.map(|row| self.result(row, old_place));
            let new = rows.get(new_place)?.map(|row| self.result(row, new_place));
            context.emit(RowChange::new(old, new));
            Ok(())
        };
        if self.has_rank {
            return (first..=last_moved.min(last_shown))
                .try_for_each(|place| replace(place, place));
        }

        // Beyond the limit, or without one of the halves, it is the last row shown that comes or goes.
        let shown = |place: Option<usize>| place.map_or(last_shown, |place| place.min(last_shown));
        replace(shown(shift.removed_at()), shown(shift.inserted_at))
    }

    /// Keeps the first row by event time until the watermark. An entry without rows says that it has left.
    fn keep_first(&self, entry: &mut Timed<Rows>, row: &[Value], context: &Context) {
        let stored = self.slots.store(&row[self.keys..]);
        let is_first = entry.content.as_ref().is_none_or(|rows| {
            rows.front().is_some_and(|known| self.sorting().compare(&stored, known).is_lt())
        });

        if is_first && context.time > context.reached {
            *entry = Timed { due: Some(context.time), content: Some([stored].into()) };
        }
    }

    /// Adds a row for a result that comes later. Sorting only now and then keeps that quick for any limit.
    fn gather(&self, rows: &mut Rows, runs: &mut Runs<'_>, row: &[Value]) -> Result {
        let stored = self.slots.store(&row[self.keys..]);
        if self.is_unlimited() && runs::is_full(rows.len(), &stored) {
            self.sort(rows);
            runs::add_run(runs, rows)?;
        }

        if self.prefers_newer {
            rows.push_front(stored)
        } else {
            rows.push_back(stored)
        }

        if rows.len() / 2 >= self.limit {
            self.sort(rows);
        }
        Ok(())
    }

    /// Emits the next of the gathered rows. Returns `true` if more are left.
    fn emit_gathered(
        &self,
        key: &Value,
        mut rows: Rows,
        overflow: &mut Overflow,
        context: &mut Context,
    ) -> Result<bool> {
        let sorting = self.sorting();
        let mut runs = overflow.pages.tails.tree(key, WAY);
        let mut emit =
            |(index, row): (usize, Row)| context.emit(RowChange::insert(self.result(&row, index)));
        self.sort(&mut rows);

        let mut merge = match overflow.merges.remove(key) {
            Some(merge) => merge,
            None if runs.count()? == 0 => {
                rows.into_iter().enumerate().for_each(emit);
                return Ok(false);
            }
            None => {
                runs::add_run(&mut runs, &mut rows)?;
                Merge::new(&mut runs, &sorting)?
            }
        };

        for _ in 0..ROWS_AT_ONCE {
            let Some(next) = merge.pop(&mut runs, &sorting)? else { return Ok(false) };
            emit(next);
        }
        overflow.merges.insert(key.clone(), merge);
        Ok(true)
    }

    fn sort(&self, rows: &mut Rows) {
        let sorting = self.sorting();
        rows.make_contiguous().sort_by(|one, other| sorting.compare(one, other));
        rows.truncate(self.limit);
    }
}

impl Logic for Top {
    type Input = RowChange;
    type Content = Rows;
    type Overflow = Overflow;

    fn add(
        &self,
        key: &Value,
        entry: &mut Timed<Rows>,
        Overflow { pages, .. }: &mut Overflow,
        change: RowChange,
        context: &mut Context,
    ) -> Result {
        if let Timing::InEventTime { .. } = context.timing {
            self.keep_first(entry, change.row(), context);
            return Ok(());
        }

        let rows = entry.content.get_or_insert_default();
        if !context.emits_at_once() {
            self.gather(rows, &mut pages.tails.tree(key, WAY), change.row())?;
        } else if !self.stays_behind(rows, &change) {
            let input = Input { way: WAY, slots: &self.slots, needs_index: self.retracts };
            self.update(&mut pages.rows(key, rows, input, self.sorting())?, &change, context)?;
        }

        entry.content.take_if(|rows| rows.is_empty());
        entry.due = context.due(context.time);
        Ok(())
    }

    fn fire(
        &self,
        key: &Value,
        entry: &mut Timed<Rows>,
        overflow: &mut Overflow,
        context: &mut Context,
    ) -> Result {
        let rows = entry.content.take().unwrap_or_default();
        if context.emits_at_once() {
            let may_have_tail = rows.len() >= overflow.pages.tails.min_head();
            return if may_have_tail { overflow.pages.clear(key) } else { Ok(()) };
        }
        if let Timing::InEventTime { .. } = context.timing
            && !rows.is_empty()
        {
            *entry = Timed { due: context.due(context.stamp), content: Some(Rows::new()) };
        }

        if self.emit_gathered(key, rows, overflow, context)? {
            entry.content = Some(Rows::new());
        }
        Ok(())
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.slots.state("columns", state)
    }

    fn overflow_state(&self, overflow: &mut Overflow, state: &mut StateVisitor<'_>) -> Result {
        let has_tails = self.retracts || self.limit > LIMITS.head;
        // An edit may leave the step without tails, and must find its result in the heads then.
        overflow.pages.tails.keep_in_heads(self.limit);
        overflow.pages.state::<Timed<Rows>>(has_tails, self.retracts, state)
    }
}
