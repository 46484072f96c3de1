//! All aggregates of a `GROUP BY`: in the engine's windows, or for each key.

use super::accumulator::{Accumulator, Call};
use super::slots::Slots;
use super::stateful::{CONTENT, Content, Context, ENTRIES, LIMITS, Logic, Timed};
use crate::functions::aggregates::Aggregate;
use crate::row::{Row, RowChange, Value};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tidegate::Result;
use tidegate::operator::{StateParameters, StateVisitor};
use tidegate::window::Aggregator;
use tidegate_engine::aggregator::ValueSets;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::memory::prefetch_start;
use tidegate_engine::state::paged::Pages;

/// The aggregates of one step, each with the slot of its accumulator.
#[derive(Clone)]
pub struct Aggregates {
    pub calls: Vec<Call>,
    pub slots: Slots,
    pub parameters: StateParameters,
}

impl Aggregates {
    fn each(&self) -> impl Iterator<Item = (&Call, usize)> {
        self.calls.iter().zip(self.slots.of_columns().iter().copied())
    }

    /// Iterates over the aggregates of distinct values that can take one back exactly.
    fn each_set(&self) -> impl Iterator<Item = (&Call, usize)> {
        self.each().filter(|(call, _)| {
            let is_sum = matches!(call.function, Aggregate::Sum | Aggregate::Average);
            call.is_distinct
                && (call.function == Aggregate::Count || is_sum && call.argument_type.is_integer())
        })
    }

    fn results(&self, accumulators: &[Accumulator]) -> impl Iterator<Item = Value> {
        self.each().map(|(call, slot)| {
            accumulators.get(slot).map_or(Value::Unknown, |accumulator| call.result(accumulator))
        })
    }
}

impl Aggregator<RowChange> for Aggregates {
    type Acc = Box<[Accumulator]>;
    type Out = Vec<Value>;

    const MAY_HAVE_SETS: bool = true;

    fn create(&self) -> Self::Acc {
        if self.slots.stores_as_given() {
            return self.calls.iter().map(Call::create).collect();
        }

        let mut accumulators = vec![Accumulator::Absent; self.slots.count()];
        for (call, slot) in self.each() {
            accumulators[slot] = call.create();
        }
        accumulators.into()
    }

    fn add(&self, accumulators: &mut Self::Acc, change: RowChange) {
        let row = change.row();
        for (call, slot) in self.each() {
            if let Some(accumulator) = accumulators.get_mut(slot) {
                call.add(accumulator, call.argument(row), 1);
            }
        }
    }

    fn merge(&self, into: &mut Self::Acc, other: &Self::Acc) {
        for (call, slot) in self.each() {
            if let Some(accumulator) = into.get_mut(slot) {
                call.merge(accumulator, other.get(slot).unwrap_or(&Accumulator::Absent));
            }
        }
    }

    fn absorb(&self, into: &mut Self::Acc, mut other: Self::Acc) {
        // The order of values doesn't matter to these, so the smaller set is the one that is copied.
        for (_, slot) in self.each_set() {
            let Some((one, other)) = into.get_mut(slot).zip(other.get_mut(slot)) else { continue };
            let sets = one.distinct().zip(other.distinct());
            if sets.is_some_and(|((few, _), (many, _))| few.len() < many.len()) {
                std::mem::swap(one, other);
            }
        }
        self.merge(into, &other);
    }

    fn result(&self, accumulators: &Self::Acc) -> Vec<Value> {
        self.results(accumulators).collect()
    }

    fn state_parameters(&self) -> StateParameters {
        self.parameters.clone()
    }

    fn shared_state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.slots.state("aggregates", state)
    }

    fn value_sets(&self) -> Option<&dyn ValueSets<Self::Acc>> {
        // Other collections would be copied for each slice, beside the memory limit.
        let collections =
            self.calls.iter().filter(|call| call.is_distinct || call.function.gathers()).count();
        (collections > 0 && collections == self.each_set().count()).then_some(self)
    }
}

impl ValueSets<Box<[Accumulator]>> for Aggregates {
    fn count_values(&self, accumulators: &Box<[Accumulator]>) -> usize {
        let sets = self.each_set().filter_map(|(_, slot)| accumulators.get(slot)?.distinct());
        sets.map(|(counts, _)| counts.len()).sum()
    }

    fn has_all_sets(&self, accumulators: &Box<[Accumulator]>) -> bool {
        self.each_set()
            .all(|(_, slot)| accumulators.get(slot).and_then(Accumulator::distinct).is_some())
    }

    fn add_values(&self, into: &mut Box<[Accumulator]>, other: &Box<[Accumulator]>, sign: i64) {
        for (call, slot) in self.each_set() {
            let Some((counts, _)) = other.get(slot).and_then(Accumulator::distinct) else {
                continue;
            };
            counts.iter().for_each(|(value, count)| call.add(&mut into[slot], value, sign * count));
        }
    }

    fn without_values(&self, accumulators: &Box<[Accumulator]>) -> Box<[Accumulator]> {
        let copy = |accumulator: &Accumulator| match accumulator.distinct() {
            Some((_, result)) => Accumulator::Distinct(Box::new((BTreeMap::new(), result.clone()))),
            None => accumulator.clone(),
        };
        accumulators.iter().map(copy).collect()
    }
}

/// Emits the key of each group, and then its aggregates.
#[derive(Clone)]
pub struct Groups {
    pub aggregates: Aggregates,
    pub keys: usize,
    /// Its input has only new rows, and [summaries](RowChange::summary) of them.
    pub gets_summaries: bool,
}

/// The state of one key.
#[derive(Serialize, Deserialize)]
pub struct Group {
    rows: u64,
    pub accumulators: Box<[Accumulator]>,
}

impl Content for Group {}

/// The position of the accumulators in a [`Group`].
const ACCUMULATORS: u32 = 1;

/// The tails of the accumulators that count each value.
pub struct Tails(Pages<Value, Value, i64>);

impl Default for Tails {
    fn default() -> Self {
        Tails(Pages::of(ENTRIES, LIMITS))
    }
}

impl Tails {
    /// Drops those of a group that ends.
    fn clear(&mut self, key: &Value, group: &mut Group) -> Result {
        let mut heads = group.accumulators.iter_mut().filter_map(Accumulator::counts);
        let min_head = self.0.min_head();
        if heads.any(|head| head.len() >= min_head) { self.0.clear(key, &[]) } else { Ok(()) }
    }
}

impl Groups {
    pub fn new(aggregates: Aggregates, keys: usize) -> Self {
        Groups { aggregates, keys, gets_summaries: false }
    }

    fn add_summary(&self, group: &mut Group, rows: u64, encoded: &[u8]) -> Result {
        let accumulators: Vec<Accumulator> = codec::decode(encoded)?;
        group.rows += rows;
        for ((call, slot), added) in self.aggregates.each().zip(&accumulators) {
            if let Some(accumulator) = group.accumulators.get_mut(slot) {
                call.merge(accumulator, added);
            }
        }
        Ok(())
    }

    fn add_row(
        &self,
        key: &Value,
        group: &mut Group,
        Tails(tails): &mut Tails,
        row: &[Value],
        weight: i64,
    ) -> Result {
        for (call, slot) in self.aggregates.each() {
            let Some(accumulator) = group.accumulators.get_mut(slot) else { continue };
            let value = call.argument(row);
            if !call.keeps_counts() || value.is_null() {
                call.add(accumulator, value, weight);
                continue;
            }

            let way = [CONTENT, ACCUMULATORS, slot as u32];
            if value.is_unknown() {
                tails.clear(key, &way)?;
            }
            call.add_paged(accumulator, tails.tree(key, &way), value, weight)?;
        }
        Ok(())
    }

    fn empty(&self) -> Group {
        Group { rows: 0, accumulators: self.aggregates.create() }
    }

    fn row(&self, key: &Value, group: &Group) -> Row {
        let mut row = Vec::with_capacity(self.keys + self.aggregates.calls.len());
        row.extend_from_slice(key.key_columns(self.keys));
        row.extend(self.aggregates.results(&group.accumulators));
        row.into()
    }
}

impl Logic for Groups {
    type Input = RowChange;
    type Content = Group;
    type Overflow = Tails;

    fn add(
        &self,
        key: &Value,
        entry: &mut Timed<Group>,
        tails: &mut Tails,
        change: RowChange,
        context: &mut Context,
    ) -> Result {
        let result = |group: &Option<Group>| group.as_ref().map(|group| self.row(key, group));
        let before = context.emits_at_once().then(|| result(&entry.content));
        let group = entry.content.get_or_insert_with(|| self.empty());
        entry.due = context.due(context.time);
        if self.gets_summaries
            && let Some((rows, encoded)) = change.as_summary()
        {
            return self.add_summary(group, rows, encoded);
        }

        // The group of an old row is empty only if it has expired.
        if let Some(old) = &change.before
            && group.rows > 0
        {
            self.add_row(key, group, tails, old, -1)?;
            group.rows -= 1;
            if group.rows == 0 {
                tails.clear(key, group)?;
                // Aggregates that an edit has added are known again once the earlier rows are gone.
                *group = self.empty();
            }
        }
        if let Some(new) = &change.after {
            self.add_row(key, group, tails, new, 1)?;
            group.rows += 1;
        }

        entry.content.take_if(|group| group.rows == 0 && self.keys > 0);
        if let Some(before) = before {
            context.emit(RowChange::new(before, result(&entry.content)));
        }
        Ok(())
    }

    fn prefetch(group: &Group) {
        group.accumulators.iter().step_by(2).for_each(|accumulator| prefetch_start(accumulator));
    }

    fn fire(
        &self,
        key: &Value,
        entry: &mut Timed<Group>,
        tails: &mut Tails,
        context: &mut Context,
    ) -> Result {
        let Some(mut group) = entry.content.take() else { return Ok(()) };
        if !context.emits_at_once() {
            context.emit(RowChange::insert(self.row(key, &group)));
        }
        tails.clear(key, &mut group)
    }

    fn result_of_nothing(&self) -> Option<Row> {
        (self.keys == 0).then(|| self.row(Value::NULL, &self.empty()))
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.aggregates.shared_state(state)
    }

    fn overflow_state(&self, Tails(tails): &mut Tails, state: &mut StateVisitor<'_>) -> Result {
        tails.state::<Timed<Group>>(self.aggregates.calls.iter().any(Call::keeps_counts), state)
    }
}
