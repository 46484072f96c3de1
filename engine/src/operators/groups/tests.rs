//! Groups whose accumulators have pages, against a computation from all rows.

use super::*;
use crate::aggregator::{distinct, filtered, max, min, top};
use crate::side::SideOutput;
use crate::testing::cut::{Case, Kept, Step, cuts};
use crate::testing::{Attempt, MemorySpill, OperatorHarness};
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::rc::Rc;

/// A value that shares its hash with another one.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Colliding(u8);

impl Hash for Colliding {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u8(self.0 / 2);
    }
}

type Summary = (u8, Option<u8>, u64, Vec<u8>);

fn summary() -> impl Retract<u8, Out = Summary> {
    let greatest_even = filtered(|row: &u8| row.is_multiple_of(2), max(u8::clone));
    (
        min(u8::clone),
        greatest_even,
        distinct(|row: &u8| Colliding(*row)),
        top(7, |row: &u8| row / 3),
    )
}

fn summary_of(mut rows: Vec<u8>) -> Option<Summary> {
    let least = *rows.iter().min()?;
    let greatest_even = rows.iter().copied().filter(|row| row.is_multiple_of(2)).max();
    let different = BTreeSet::from_iter(&rows).len() as u64;
    rows.sort_by_key(|row| (std::cmp::Reverse(row / 3), *row));
    rows.truncate(7);
    Some((least, greatest_even, different, rows))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn large_groups_are_exact_through_checkpoints(edits in prop::collection::vec((0..60_usize, 0..40_u8), 0..100), cuts in cuts()) {
        let (mut rows, mut script, mut expected) = (Vec::new(), Vec::new(), Vec::new());
        // In the end, all rows leave.
        let edits = edits.iter().map(|(removed, added)| (*removed, Some(*added))).chain([(0, None); 100]);
        for (at, (removed, after)) in (0..).zip(edits) {
            let old = summary_of(rows.clone());
            let before = (removed < rows.len()).then(|| rows.remove(removed));
            rows.extend(after);
            let new = summary_of(rows.clone());

            script.extend(before.or(after).map(|_| Step::Record(at, Change { key: 0, before, after })));
            expected.extend((old != new).then_some((Timestamp(at), Change { key: 0, before: old, after: new })));
        }

        let make = || GroupAggregate::new(summary());
        let case = Case { make: &make, key: |change: &Change<u8, u8>| change.key, tag: &SideOutput::<()>::new("late") };
        prop_assert_eq!(case.run(&script, &[], Kept::InMemory).emitted, expected);
        case.holds(&script, &cuts)?;
    }
}

#[test]
fn a_large_group_notices_a_row_that_it_never_had() {
    fn check(aggregator: impl Retract<u8, Out: Serialize>) -> Result {
        let mut harness = OperatorHarness::keyed(GroupAggregate::new(aggregator), |_| 0_u8);
        (0..20).try_for_each(|row| harness.push(0, Change::upsert(0, 2 * row)))?;
        harness.push(0, Change { key: 0, before: Some(7), after: None })
    }

    for result in [check(min(u8::clone)), check(top(1, u8::clone))] {
        assert!(result.unwrap_err().message().contains("never had it"));
    }
}

#[test]
fn a_minimum_with_pages_follows_another_order_of_its_type() {
    #[derive(Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
    struct TensFirst {
        tens: u8,
        ones: u8,
    }

    #[derive(Clone, PartialEq, PartialOrd, Serialize, Deserialize)]
    struct OnesFirst {
        ones: u8,
        tens: u8,
    }

    let old = GroupAggregate::new(min(|row: &u8| TensFirst { tens: row / 10, ones: row % 10 }));
    let mut harness = OperatorHarness::keyed(old, |_| 0_u8);
    (5..40).try_for_each(|row| harness.push(0, Change::upsert(0, row))).unwrap();

    let new = GroupAggregate::new(min(|row: &u8| OnesFirst { tens: row / 10, ones: row % 10 }));
    let mut harness =
        Attempt::new().restored(vec![(0, harness.save().unwrap())]).keyed(new, |_| 0_u8).unwrap();
    for row in [10, 20, 30] {
        harness.push(0, Change { key: 0, before: Some(row), after: None }).unwrap();
    }

    let number = |least: Option<OnesFirst>| least.map_or(0, |least| 10 * least.tens + least.ones);
    let changes =
        harness.values().into_iter().map(|change| (number(change.before), number(change.after)));
    assert_eq!(Vec::from_iter(changes), [(10, 20), (20, 30), (30, 11)]);
}

#[test]
fn distinct_values_that_become_equal_hide_no_others() {
    /// A number of which only the remainder by `N` counts.
    #[derive(Clone, Serialize, Deserialize)]
    struct Modulo<const N: u8>(u8);

    impl<const N: u8> PartialEq for Modulo<N> {
        fn eq(&self, other: &Self) -> bool {
            self.0 % N == other.0 % N
        }
    }

    impl<const N: u8> Eq for Modulo<N> {}

    impl<const N: u8> Hash for Modulo<N> {
        fn hash<H: Hasher>(&self, hasher: &mut H) {
            hasher.write_u8(self.0 % N);
        }
    }

    // In some of these groups, the two values of the head become equal.
    for first in 0..20 {
        let old = GroupAggregate::new(distinct(|row: &u8| Modulo::<255>(*row)));
        let mut harness =
            Attempt::new().spilling(Rc::new(MemorySpill::new(100))).keyed(old, |_| 0_u8).unwrap();
        (5 * first..5 * first + 20)
            .try_for_each(|row| harness.push(0, Change::upsert(0, row)))
            .unwrap();

        let new = GroupAggregate::new(distinct(|row: &u8| Modulo::<3>(*row)));
        let mut harness = Attempt::new()
            .restored(vec![(0, harness.save().unwrap())])
            .keyed(new, |_| 0_u8)
            .unwrap();
        (0..3).try_for_each(|row| harness.push(0, Change::upsert(0, row))).unwrap();
        assert_eq!(harness.values(), [], "the group had all three values");
    }
}

#[test]
fn an_empty_group_keeps_no_pages_of_a_wider_filter() {
    let below = |end: u8| GroupAggregate::new(filtered(move |row: &u8| *row < end, min(u8::clone)));
    let mut harness = OperatorHarness::keyed(below(20), |_| 0_u8);
    let empty = harness.save().unwrap().states;
    (0..20).try_for_each(|row| harness.push(0, Change::upsert(0, row))).unwrap();

    let mut harness = Attempt::new()
        .restored(vec![(0, harness.save().unwrap())])
        .keyed(below(5), |_| 0_u8)
        .unwrap();
    (0..20)
        .try_for_each(|row| harness.push(0, Change { key: 0, before: Some(row), after: None }))
        .unwrap();
    assert_eq!(harness.save().unwrap().states, empty);
}
