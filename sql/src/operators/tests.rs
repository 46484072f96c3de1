//! Each operator with state against a naive model, which computes its result from whole tables.

mod aggregate;
mod as_of;
mod held_deletions;
mod join;
mod latest;
mod marks;
mod merged_totals;
mod outliving;
mod top;
mod windows;

use super::slots::Slots;
use super::stateful::{Logic, Stateful, Timing};
use crate::row::{Row, RowChange, Value};
use proptest::prelude::*;
use std::collections::BTreeMap;
use tidegate::operator::{Keyed, StateParameters};
use tidegate_engine::hash::key_hash;
use tidegate_engine::testing::{Attempt, OperatorHarness};

const AT_ONCE: Timing = Timing::AtOnce { time_to_live: None };

/// A row of small numbers. Its first column is the key of the step.
type Numbers = Vec<Option<i64>>;

fn row(numbers: &[Option<i64>]) -> Row {
    numbers.iter().map(|number| number.map_or(Value::Null, Value::Int)).collect()
}

fn slots(count: usize) -> Slots {
    Slots::new((0..count).map(|column| column.to_string()).collect())
}

/// One step in the life of a table: it removes the row at a place, if there is one, and adds a row with the same key.
#[derive(Clone, Debug)]
struct Edit {
    removed: usize,
    added: Option<Numbers>,
}

/// Returns the edits of a table with a key and one value, each with few different numbers.
fn edits() -> impl Strategy<Value = Vec<Edit>> {
    let numbers = (0..3_i64, proptest::option::weighted(0.9, 0..5_i64));
    let added =
        proptest::option::weighted(0.8, numbers.prop_map(|(key, value)| vec![Some(key), value]));
    proptest::collection::vec(
        (0..20_usize, added).prop_map(|(removed, added)| Edit { removed, added }),
        0..60,
    )
}

/// Applies an edit to a table, and returns the change. An update keeps its key, as it does on the way to a step.
fn apply(table: &mut Vec<Numbers>, mut edit: Edit) -> Option<RowChange> {
    let before = (edit.removed < table.len()).then(|| table.remove(edit.removed));
    if let (Some(before), Some(after)) = (&before, &mut edit.added) {
        after[0] = before[0];
    }
    table.extend(edit.added.clone());

    let change = RowChange::new(before.as_deref().map(row), edit.added.as_deref().map(row));
    (!change.is_empty()).then_some(change)
}

type Harness<L> =
    OperatorHarness<(Value, <L as Logic>::Input), Keyed<Value, <L as Logic>::Input>, Stateful<L>>;

/// An operator, and the rows that its changes have left.
struct Step<L: Logic> {
    operator: Stateful<L>,
    harness: Harness<L>,
    result: Vec<Row>,
}

impl<L: Logic> Step<L> {
    fn new(logic: L, timing: Timing) -> Self {
        Self::of(Stateful::new(logic, timing, StateParameters::default()))
    }

    fn of(operator: Stateful<L>) -> Self {
        Step { harness: Self::start(Attempt::new(), &operator), operator, result: Vec::new() }
    }

    fn start(attempt: Attempt, operator: &Stateful<L>) -> Harness<L> {
        let keyed = |(key, value): (Value, L::Input)| Keyed { hash: key_hash(&key), key, value };
        attempt.lifted(operator.clone(), keyed).unwrap()
    }

    fn push(&mut self, at: i64, key: Value, input: L::Input) {
        self.harness.push(at, (key, input)).unwrap();
    }

    /// Continues in a new operator, from a checkpoint.
    fn restart(&mut self) {
        self.restart_at(0);
    }

    fn restart_at(&mut self, now: i64) {
        let snapshot = self.harness.save().unwrap();
        self.result();
        self.harness =
            Self::start(Attempt::new().at(now).restored(vec![(0, snapshot)]), &self.operator);
    }

    /// Checks that the step has pages now, and none after a minute.
    fn assert_pages_expire(&mut self) {
        for has_pages in [true, false] {
            let states = self.harness.save().unwrap().states;
            let mut pages = states.iter().filter(|state| state.name.ends_with(" of entries"));
            assert_eq!(pages.any(|state| state.data.bytes() > 0), has_pages);
            self.harness.advance(std::time::Duration::from_secs(60)).unwrap();
        }
    }

    /// Returns the rows so far, in their natural order. Fails if a change takes back a row that isn't there.
    fn result(&mut self) -> Vec<Row> {
        for change in self.harness.values() {
            if let Some(before) = change.before {
                let place = self.result.iter().position(|row| *row == before);
                self.result.remove(place.expect("only a row that was emitted is taken back"));
            }
            self.result.extend(change.after);
        }

        self.result.sort();
        self.result.clone()
    }
}

fn sorted(table: impl IntoIterator<Item = Numbers>) -> Vec<Row> {
    let mut rows: Vec<Row> = table.into_iter().map(|numbers| row(&numbers)).collect();
    rows.sort();
    rows
}

/// Returns the values of each key in a table.
fn groups(table: &[Numbers]) -> BTreeMap<Option<i64>, Vec<Option<i64>>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for numbers in table {
        groups.entry(numbers[0]).or_default().push(numbers[1]);
    }
    groups
}

/// Checks that a step has the rows of its model after each edit of one table, and through a restart.
fn check<L: Logic<Input = RowChange>>(
    logic: L,
    edits: Vec<Edit>,
    model: impl Fn(&[Numbers]) -> Vec<Numbers>,
) {
    let mut step = Step::new(logic, AT_ONCE);
    let mut table = Vec::new();
    let middle = edits.len() / 2;

    for (number, edit) in edits.into_iter().enumerate() {
        if number == middle {
            step.restart();
        }
        if let Some(change) = apply(&mut table, edit) {
            step.push(0, change.key(1), change);
        }
        assert_eq!(step.result(), sorted(model(&table)));
    }
}
