//! The functions with one `OVER`, for the engine's frames.

use super::accumulator::{Accumulator, Call};
use super::arrivals;
use super::slots::Slots;
use super::sorting::{Order, Sorting};
use super::stateful::LIMITS;
use crate::functions::aggregates::Aggregate;
use crate::row::{Row, RowChange, Value};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::cmp::Ordering;
use tidegate::operator::{StateParameters, StateVisitor};
use tidegate::prelude::*;
use tidegate_engine::operators::over::{
    ACCUMULATOR, FrameFunction, Remaining, STATE, Stamped, Target,
};
use tidegate_engine::state::paged::{Edit, ListOrder, PagedMap, Pages, Tree};

/// The name of a state without content. Version 0.1.2 refuses it, instead of keeping the same first values for ever.
const FIRST_VALUES: &str = "$first values";

/// Takes rows with their key, the values that it reads, and those that it passes on. Emits the last of these, and then its
/// results: the aggregates, and both ranks if they are wanted.
#[derive(Clone)]
pub struct Frames {
    pub keys: usize,
    /// The values of the order and the arguments. No edit changes them.
    pub read: Slots,
    pub passed: Slots,
    pub order: Vec<Order>,
    /// The digits that a distance of 1 has in the first column of the order, if that is exact.
    pub unit: i128,
    pub calls: Vec<Call>,
    pub names: Vec<String>,
    pub has_ranks: bool,
    pub parameters: StateParameters,
}

/// The state of one frame. Checkpoints contain it.
#[derive(Serialize, Deserialize)]
pub struct Totals {
    pub accumulators: Box<[Accumulator]>,
    ranks: Option<Box<Ranks>>,
}

#[derive(Default, Serialize, Deserialize)]
struct Ranks {
    /// The values by which the last row was sorted.
    last: Option<Value>,
    rows: i64,
    with_gaps: i64,
    dense: i64,
}

impl Ranks {
    fn add(&mut self, sorted_by: Value) {
        self.rows += 1;
        if self.last.as_ref() != Some(&sorted_by) {
            self.with_gaps = self.rows;
            self.dense += 1;
            self.last = Some(sorted_by);
        }
    }
}

type Tail<'a> = Tree<'a, Value, Value, i64>;

impl Frames {
    /// Adds a row, or takes it back if the `remaining` ones are given.
    fn add(
        &self,
        Target { key, acc, tails }: Target<'_, Value, Self>,
        row: &Row,
        mut remaining: Option<Remaining<'_, Value, Row>>,
    ) -> Result {
        let weight = if remaining.is_some() { -1 } else { 1 };
        for ((call, accumulator), position) in self.calls.iter().zip(&mut acc.accumulators).zip(0..)
        {
            let value = call.argument(row);
            if !call.keeps_counts() {
                call.add(accumulator, value, weight);
                continue;
            }

            let way = [ACCUMULATOR, 0, position];
            if slides_first(call) {
                if let Accumulator::Sorted(head) = accumulator {
                    // Version 0.1.2 has kept an index of all values.
                    if head.len() >= tails.min_head() {
                        tails.clear(key, &way)?;
                    }
                    *accumulator = Accumulator::Single(arrivals::result(head));
                }
                move_first(call, accumulator, value, remaining.as_mut())?;
                continue;
            }

            if value.is_unknown() {
                tails.clear(key, &way)?;
            }
            add_in_turn(call, accumulator, tails.tree(key, &way), value, weight)?;
            if let Some(rows) = remaining.as_mut().filter(|_| !value.is_missing()) {
                move_back(call, accumulator, value, rows)?;
            }
        }
        Ok(())
    }
}

/// Moves a distinct value of `LISTAGG` or `ARRAY_AGG`, whose first row has left, to the place of its next one.
fn move_back(
    call: &Call,
    accumulator: &mut Accumulator,
    value: &Value,
    rows: &mut Remaining<'_, Value, Row>,
) -> Result {
    let (Aggregate::List | Aggregate::Array, Accumulator::Distinct(distinct)) =
        (call.function, accumulator)
    else {
        return Ok(());
    };
    let Accumulator::Texts(values) = &mut distinct.1 else { return Ok(()) };
    let values = values.as_list();
    let Some(start) = values.iter().position(|known| known == value) else { return Ok(()) };

    // The other values are in the order of their first rows. This passes those that come before its next row.
    let end = Cell::new(start + 1);
    rows.find_map(|row| {
        let next = call.argument(row);
        if values.get(end.get()) == Some(next) {
            end.update(|end| end + 1);
        }
        (next == value || end.get() == values.len()).then_some(())
    })?;
    values[start..end.get()].rotate_left(1);
    Ok(())
}

/// Returns `true` for `FIRST_VALUE` in a frame that rows leave.
fn slides_first(call: &Call) -> bool {
    call.function == Aggregate::First && call.retracts
}

/// Keeps only the first value. When that leaves, the frame's own rows have the next one, so each is searched once.
fn move_first(
    call: &Call,
    accumulator: &mut Accumulator,
    value: &Value,
    remaining: Option<&mut Remaining<'_, Value, Row>>,
) -> Result {
    match (accumulator, remaining) {
        (accumulator, None) => call.add(accumulator, value, 1),
        (Accumulator::Single(first), Some(rows)) if !value.is_null() => {
            let next = rows
                .find_map(|row| Some(call.argument(row)).filter(|next| !next.is_null()).cloned())?;
            *first = next.into();
        }
        _ => {}
    }
    Ok(())
}

/// Adds a value, or takes the oldest one back. In that order, a value that a newer one beats can never be the result, so it is
/// dropped early.
fn add_in_turn(
    call: &Call,
    accumulator: &mut Accumulator,
    tail: Tail<'_>,
    value: &Value,
    weight: i64,
) -> Result {
    let head = match accumulator {
        Accumulator::Sorted(head) if !value.is_missing() => head,
        _ => return call.add_paged(accumulator, tail, value, weight),
    };

    if call.function == Aggregate::Last {
        // The last value stands for all of them.
        let (last, count) = head.pop_first().unwrap_or_default();
        let last = if weight > 0 { value.clone() } else { last };
        head.extend((count + weight > 0).then_some((last, count + weight)));
        return Ok(());
    }

    let is_max = call.function == Aggregate::Max;
    let mut counts = PagedMap::new(head, tail);
    if weight < 0 {
        let is_best = counts.end(is_max) == Some(value);
        return if is_best { counts.edit(value.clone(), count_down) } else { Ok(()) };
    }

    let is_beaten = |old: &&Value| if is_max { *old < value } else { *old > value };
    while let Some(beaten) = counts.end(!is_max).filter(is_beaten).cloned() {
        counts.remove(&beaten)?;
    }
    counts.update(value.clone(), |count| *count += 1)
}

fn count_down(count: Option<&mut i64>) -> (Edit<i64>, ()) {
    match count {
        Some(1) => (Edit::Remove, ()),
        count => (Edit::Keep, count.into_iter().for_each(|count| *count -= 1)),
    }
}

/// Returns the result of an accumulator in a frame.
pub fn result_of(call: &Call, accumulator: &Accumulator) -> Value {
    match accumulator {
        Accumulator::Sorted(last) if call.function == Aggregate::Last => {
            last.keys().next().cloned().into()
        }
        _ => call.result(accumulator),
    }
}

impl FrameFunction<Value> for Frames {
    type In = RowChange;
    type Row = Row;
    type Rank = Value;
    type Acc = Totals;
    type EarlierAcc = Totals;
    type Tails = Pages<Value, Value, i64>;
    type Out = RowChange;

    fn store(&self, change: RowChange) -> Row {
        let (read, passed) = change.row()[self.keys..].split_at(self.read.count());
        self.passed.store_after(read, passed)
    }

    fn arguments(&self, row: &Row) -> Row {
        row[..self.read.count()].into()
    }

    fn order(&self) -> impl ListOrder<Row, Rank = Value> {
        Sorting { columns: &self.order, slots: &self.read, tie: Ordering::Greater }
    }

    fn locate(
        &self,
        (time, row): &Stamped<Row>,
        (now, current): &Stamped<Row>,
        distance: i64,
    ) -> Ordering {
        let Some(Order { column, ascends, .. }) = self.order.first() else {
            return time.0.cmp(&now.0.saturating_add(distance));
        };
        let [value, own] = [&row[*column], &current[*column]];
        if distance == 0 || value.is_missing() || own.is_missing() {
            return self.order().compare(row, current);
        }

        let distance = i128::from(if *ascends { distance } else { -distance });
        let ordering = match own {
            Value::Float(_) => value.cmp(&(own.float() + distance as f64).into()),
            Value::Time(_) | Value::Micros(_) => {
                i128::from(value.micros()).cmp(&(i128::from(own.micros()) + 1000 * distance))
            }
            _ => {
                value.digits().cmp(&own.digits().saturating_add(distance.saturating_mul(self.unit)))
            }
        };
        if *ascends { ordering } else { ordering.reverse() }
    }

    fn create(&self) -> Totals {
        Totals {
            accumulators: self.calls.iter().map(Call::create).collect(),
            ranks: self.has_ranks.then(Box::default),
        }
    }

    fn upgrade(totals: Totals) -> Totals {
        totals
    }

    fn insert(&self, target: Target<'_, Value, Self>, row: &Row) -> Result {
        if let Some(ranks) = &mut target.acc.ranks {
            ranks.add(self.order().rank(row));
        }
        self.add(target, row, None)
    }

    fn retract(
        &self,
        target: Target<'_, Value, Self>,
        row: &Row,
        remaining: Remaining<'_, Value, Row>,
    ) -> Result<bool> {
        self.add(target, row, Some(remaining)).map(|()| true)
    }

    fn may_have_traces(&self, totals: &Totals) -> bool {
        totals
            .accumulators
            .iter()
            .any(|accumulator| matches!(accumulator, Accumulator::Absent | Accumulator::Overflow))
    }

    fn result(&self, Target { acc, .. }: Target<'_, Value, Self>, row: Row) -> Result<RowChange> {
        let results = self
            .calls
            .iter()
            .zip(&acc.accumulators)
            .map(|(call, accumulator)| result_of(call, accumulator));
        let ranks =
            acc.ranks.iter().flat_map(|ranks| [ranks.with_gaps, ranks.dense].map(Value::Int));
        Ok(RowChange::insert(
            self.passed.load(&row[self.read.count()..]).chain(results).chain(ranks).collect(),
        ))
    }

    fn tails(&self) -> Self::Tails {
        Pages::at(&[ACCUMULATOR], STATE, LIMITS)
    }

    fn clear(&self, key: &Value, tails: &mut Self::Tails) -> Result {
        tails.clear(key, &[])
    }

    fn state<E: StateValue>(
        &mut self,
        tails: &mut Self::Tails,
        state: &mut StateVisitor<'_>,
    ) -> Result {
        self.passed.state("columns", state)?;
        if self.calls.iter().any(slides_first) {
            state.value(FIRST_VALUES, &mut true, |_, _| true)?;
        }
        tails.state::<E>(self.calls.iter().any(Call::keeps_counts), state)
    }

    fn state_parameters(&self) -> StateParameters {
        self.parameters.clone()
    }
}
