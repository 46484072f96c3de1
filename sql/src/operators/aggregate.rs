//! All aggregates of a `GROUP BY`: in the engine's windows, or for each key.

use super::accumulator::{Accumulator, Call};
use super::slots::Slots;
use super::stateful::{Context, Logic, Timed};
use crate::row::{Row, RowChange, Value};
use serde::{Deserialize, Serialize};
use tidegate::Result;
use tidegate::operator::{StateParameters, StateVisitor};
use tidegate::window::Aggregator;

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

    #[inline]
    fn add_row(&self, accumulators: &mut [Accumulator], row: &[Value], weight: i64) {
        for (call, slot) in self.each() {
            if let Some(accumulator) = accumulators.get_mut(slot) {
                call.add(
                    accumulator,
                    call.column.map_or(&Value::Int(1), |column| &row[column]),
                    weight,
                );
            }
        }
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

    fn create(&self) -> Self::Acc {
        let mut accumulators = vec![Accumulator::Absent; self.slots.count()];
        for (call, slot) in self.each() {
            accumulators[slot] = call.create();
        }
        accumulators.into()
    }

    fn add(&self, accumulators: &mut Self::Acc, change: RowChange) {
        self.add_row(accumulators, change.row(), 1);
    }

    fn merge(&self, into: &mut Self::Acc, other: &Self::Acc) {
        for (call, slot) in self.each() {
            if let Some(accumulator) = into.get_mut(slot) {
                call.merge(accumulator, other.get(slot).unwrap_or(&Accumulator::Absent));
            }
        }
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
}

/// Emits the key of each group, and then its aggregates.
#[derive(Clone)]
pub struct Groups {
    pub aggregates: Aggregates,
    pub keys: usize,
}

/// The state of one key.
#[derive(Serialize, Deserialize)]
pub struct Group {
    rows: u64,
    pub accumulators: Box<[Accumulator]>,
}

impl Groups {
    fn empty(&self) -> Group {
        Group { rows: 0, accumulators: self.aggregates.create() }
    }

    fn row(&self, key: &Value, group: &Group) -> Row {
        key.key_columns(self.keys)
            .iter()
            .cloned()
            .chain(self.aggregates.results(&group.accumulators))
            .collect()
    }
}

impl Logic for Groups {
    type Input = RowChange;
    type Content = Group;

    fn add(
        &self,
        key: &Value,
        entry: &mut Timed<Group>,
        change: RowChange,
        context: &mut Context,
    ) -> Result {
        let result = |group: &Option<Group>| group.as_ref().map(|group| self.row(key, group));
        let before = context.emits_at_once().then(|| result(&entry.content));
        let group = entry.content.get_or_insert_with(|| self.empty());

        // The group of an old row is empty only if it has expired.
        if let Some(old) = &change.before
            && group.rows > 0
        {
            self.aggregates.add_row(&mut group.accumulators, old, -1);
            group.rows -= 1;
            if group.rows == 0 {
                // Aggregates that an edit has added are known again once the earlier rows are gone.
                *group = self.empty();
            }
        }
        if let Some(new) = &change.after {
            self.aggregates.add_row(&mut group.accumulators, new, 1);
            group.rows += 1;
        }

        entry.content.take_if(|group| group.rows == 0 && self.keys > 0);
        entry.due = context.due(context.time);
        if let Some(before) = before {
            context.emit(RowChange::new(before, result(&entry.content)));
        }
        Ok(())
    }

    fn fire(&self, key: &Value, entry: &mut Timed<Group>, context: &mut Context) -> Result {
        if let Some(group) = entry.content.take()
            && !context.emits_at_once()
        {
            context.emit(RowChange::insert(self.row(key, &group)));
        }
        Ok(())
    }

    fn result_of_nothing(&self) -> Option<Row> {
        (self.keys == 0).then(|| self.row(Value::NULL, &self.empty()))
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.aggregates.shared_state(state)
    }
}
