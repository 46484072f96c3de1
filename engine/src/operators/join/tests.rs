//! Both kinds of join against models that compare all rows.

use super::*;
use crate::channel::Signal;
use crate::exchange::Either;
use crate::operators::Interval;
use crate::testing::OperatorHarness;
use crate::testing::cut::{Case, Kept, Step, cuts, script};
use proptest::prelude::*;
use std::collections::BTreeMap;

type Joined = (Option<u32>, Option<u32>);
type Function = fn(Option<&u32>, Option<&u32>) -> Option<Joined>;
const BOTH: Function = |left, right| Some((left.copied(), right.copied()));

fn of_events(interval: Interval) -> Join<u32, JoinFunction<Events<u32, u32>, Function>> {
    let rules =
        JoinRules { kind: JoinFunction::new(BOTH), is_outer: [true; 2], interval: Some(interval) };
    JoinFactory(rules, None).operator()
}

fn key_of((Either::First(number) | Either::Second(number)): &Either<u32, u32>) -> u32 {
    number % 2
}

fn model(
    script: &[Step<Either<u32, u32>>],
    Interval { lower, upper }: Interval,
) -> Vec<(Timestamp, Joined)> {
    let mut watermark = i64::MIN;
    let [mut lefts, mut rights] = [Vec::new(), Vec::new()];
    for step in script {
        match *step {
            Step::Watermark(at) => watermark = at,
            Step::Record(at, Either::First(row)) if at > watermark => lefts.push((at, row)),
            Step::Record(at, Either::Second(row)) if at > watermark => rights.push((at, row)),
            _ => {}
        }
    }

    let meet = |left: &(i64, u32), right: &(i64, u32)| {
        left.1 % 2 == right.1 % 2 && (lower..=upper).contains(&(right.0 - left.0))
    };
    let mut results = Vec::new();
    for left in &lefts {
        let partners = rights.iter().filter(|right| meet(left, right));
        results.extend(
            partners
                .clone()
                .map(|right| (Timestamp(left.0.max(right.0)), (Some(left.1), Some(right.1)))),
        );
        results.extend(
            (partners.count() == 0)
                .then_some((Timestamp(left.0 + upper.max(0)), (Some(left.1), None))),
        );
    }
    for right in rights.iter().filter(|right| !lefts.iter().any(|left| meet(left, right))) {
        results.push((Timestamp(right.0 - lower.min(0)), (None, Some(right.1))));
    }
    results.sort_unstable();
    results
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn events_meet_or_leave_alone_through_restarts(script in script(), cuts in cuts(), lower in -30..10_i64, width in 0..40_i64) {
        let to_side = |(side, number)| if side < 4 { Either::First(number) } else { Either::Second(number) };
        let script: Vec<_> = script.into_iter().map(|step| step.map(to_side)).collect();
        let interval = Interval { lower, upper: lower + width };
        let case = Case { make: &|| of_events(interval), key: key_of, tag: &SideOutput::<()>::new("late") };

        prop_assert_eq!(case.run(&script, &[], Kept::InMemory).emitted, model(&script, interval));
        case.holds(&script, &cuts)?;
    }

    #[test]
    fn each_change_of_a_table_changes_a_result_at_most_once(
        changes in prop::collection::vec((prop::option::weighted(0.8, 0..20_u8), prop::option::weighted(0.7, 0..9_u32)), 0..100),
        is_outer: bool,
    ) {
        let kind = JoinFunction::<Tables<u8, u32, u32>, _>::new(|(): &(), id: Option<&u8>, left: Option<&u32>, right: Option<&u32>| {
            Some((id.copied(), BOTH(left, right)?))
        });
        let join: Join<(), _> = JoinFactory(JoinRules { kind, is_outer: [is_outer, false], interval: None }, None).operator();
        let mut harness = OperatorHarness::keyed(join, |_| ());
        let mut rows = BTreeMap::new();
        let mut results = BTreeMap::new();

        for (id, row) in changes {
            rows.insert(id, row);
            harness.push(0, id.map_or(Either::Second(((), row)), |id| Either::First((((), id), row)))).unwrap();

            let emitted = harness.values();
            prop_assert!(emitted.is_sorted_by(|one, other| one.key < other.key));
            for change in emitted {
                prop_assert_eq!(results.insert(change.key, change.after).flatten(), change.before);
            }

            let right = rows.get(&None).copied().flatten();
            for (id, left) in rows.range(Some(0)..) {
                let expected = (left.is_some() && (is_outer || right.is_some())).then_some((*left, right));
                prop_assert_eq!(results.get(id).copied().flatten(), expected);
            }
        }
    }
}

#[test]
fn pairs_wait_for_room_and_an_idle_signal_for_them() {
    let mut harness = OperatorHarness::keyed(of_events(Interval { lower: 0, upper: 0 }), key_of);
    (0..1000).for_each(|_| harness.push(1, Either::First(0)).unwrap());

    harness.set_room(false);
    harness.push(1, Either::Second(0)).unwrap();
    harness.idle().unwrap();
    let early = harness.values().len();
    assert!(early < 300 && harness.signals().is_empty(), "{early}");

    harness.set_room(true);
    harness.turn().unwrap();
    assert_eq!((early + harness.values().len(), harness.signals()), (1000, vec![Signal::Idle]));
}

#[test]
fn a_late_deletion_under_the_old_foreign_key_keeps_the_new_result() {
    let mut harness = OperatorHarness::keyed(OrderMoves::default(), |_: &(u8, char, Option<u8>)| 7);
    for (foreign, result) in
        [('a', Some(1)), ('b', Some(2)), ('a', Some(3)), ('a', None), ('b', None)]
    {
        harness.push(0, (7, foreign, result)).unwrap();
    }

    let versions: Vec<_> =
        harness.values().into_iter().map(|change| (change.before, change.after)).collect();
    assert_eq!(versions, [(None, Some(1)), (Some(1), Some(2)), (Some(2), None)]);
}
