//! A step keeps its rows for as long as the joins before it can change them, and no longer.

use super::aggregate::call;
use super::join::{join, push, resume};
use super::*;
use crate::functions::aggregates::Aggregate;
use crate::operators::aggregate::{Aggregates, Groups};
use crate::operators::join::{Expiry, Join};
use crate::operators::pairing::Side;
use crate::plan::Node;
use crate::script::{Extensions, Reader, Script};
use arrow::datatypes::DataType;
use std::time::Duration;

fn sum_after_two_joins(seconds_to_live: Option<i64>) -> Stateful<Groups> {
    let calls = [call(Aggregate::Sum, DataType::Int64)].into();
    let aggregates = Aggregates { calls, slots: slots(1), parameters: StateParameters::default() };
    let timing = Timing::AtOnce { time_to_live: seconds_to_live.map(|seconds| seconds * 1000) };
    Stateful::new(Groups::new(aggregates, 1), timing, StateParameters::default()).outliving(2)
}

/// Returns `true` if a group of the first moment is still there at a later second. Its time to live is 10 seconds, and each of
/// the later runs has its first second and its own time to live.
fn is_kept(later_runs: &[(i64, Option<i64>)], second: i64) -> bool {
    let mut step = Step::of(sum_after_two_joins(Some(10)));
    let insertion = || RowChange::insert(row(&[Some(1), Some(5)]));
    step.push(0, insertion().key(1), insertion());

    for (start, seconds_to_live) in later_runs {
        step.operator = sum_after_two_joins(*seconds_to_live);
        step.restart_at(start * 1000);
        step.harness.advance(Duration::from_millis(1)).unwrap();
    }
    let last_start = later_runs.last().map_or(0, |(start, _)| *start);
    for _ in last_start..second {
        step.harness.advance(Duration::from_secs(1)).unwrap();
    }

    step.push(0, insertion().key(1), insertion());
    step.result() == sorted([vec![Some(1), Some(10)]])
}

#[test]
fn a_group_has_a_margin_for_each_join() {
    assert!(is_kept(&[], 29));
    assert!(!is_kept(&[], 32));
}

#[test]
fn a_longer_time_to_live_also_keeps_the_groups_of_earlier_runs() {
    for between in [None, Some(100)] {
        let runs = [(5, between), (6, Some(100)), (200, Some(100))];
        assert!(is_kept(&runs, 299));
        assert!(!is_kept(&runs, 310), "a restart must not prolong the pause");
    }
}

/// Returns the number of joins before the last join of a query, and the hours to live of the step after it.
fn planned(settings: &str, query: &str) -> ([u32; 2], i64) {
    let text = format!(
        "SET 'table.exec.state.ttl' = '24 h'; {settings}
        CREATE TABLE e (k BIGINT) WITH ('connector' = 'filesystem', 'path' = 'e', 'format' = 'json',
            'source.monitor-interval' = '1 s');
        CREATE VIEW counts AS SELECT k, count(*) AS n FROM e GROUP BY k;
        CREATE VIEW pairs AS SELECT b.n FROM e JOIN counts a ON e.k = a.k JOIN counts b ON a.n = b.k;
        {query}"
    );
    let script =
        Script::read(&crate::parse::split(&text).unwrap(), &text, Extensions::default()).unwrap();
    let plan = script
        .plan(&Reader::Terminal { has_checkpoints: false }, "", crate::settings::Edition::Present)
        .unwrap();

    let (input, timing) = match *plan.select.unwrap().flow.node {
        Node::Groups(input, step) => (input, step.context.timing),
        Node::Top(input, step) => (input, step.context.timing),
        _ => panic!("the last step neither sums nor ranks"),
    };
    let (Node::Join(_, join), Timing::AtOnce { time_to_live: Some(millis) }) =
        (*input.node, timing)
    else {
        panic!("the last step has no join or no time to live")
    };
    (join.logic.earlier_joins, millis / 3_600_000)
}

#[test]
fn sums_and_ranks_get_an_hour_for_each_join() {
    let forget = "SET 'table.exec.state.ttl.counted-rows' = 'forget';";
    let rank =
        "SELECT * FROM (SELECT n, ROW_NUMBER() OVER (ORDER BY n) AS r FROM pairs) WHERE r <= 3";
    for query in ["SELECT sum(n) FROM pairs", rank] {
        assert_eq!(planned("", query), ([1, 0], 26));
        assert_eq!(planned(forget, query).1, 24);
    }
}

/// Returns a join of events with a table, in which the keys 0 and 1 have the value 0.
fn join_with_table(earlier_joins: u32, is_outer: bool) -> Step<Join> {
    let join = Join {
        expiry: if is_outer && earlier_joins > 0 { Expiry::WithPartners } else { Expiry::Exact },
        never_expires: [false, true],
        earlier_joins: [earlier_joins, 0],
        ..join([is_outer, false], None)
    };
    let mut step = Step::new(join, Timing::AtOnce { time_to_live: Some(5000) });
    for key in 0..2 {
        push(&mut step, 0, Side::Right, RowChange::insert(row(&[Some(key), Some(0)])));
    }
    step
}

/// Turns the value of a key in the table from 0 to 1, or back.
fn flip(step: &mut Step<Join>, key: i64, value: &mut i64) {
    let old = row(&[Some(key), Some(*value)]);
    *value = 1 - *value;
    push(step, 0, Side::Right, RowChange::new(Some(old), Some(row(&[Some(key), Some(*value)]))));
}

/// Sends pairs to the next join, whose key is the value from the first table.
fn pass_on(pairs: Vec<RowChange>, next: &mut Step<Join>) {
    let keyed = |pair: Row| pair.iter().rev().cloned().collect::<Row>();
    for RowChange { before, after, .. } in pairs {
        let halves =
            [before.map(keyed).map(RowChange::delete), after.map(keyed).map(RowChange::insert)];
        for half in halves.into_iter().flatten() {
            push(next, 0, Side::Left, half);
        }
    }
}

proptest! {
    #[test]
    fn an_event_counts_once_through_two_joins_despite_delays_and_other_times_to_live(
        turns in proptest::collection::vec(
            (0..3000_i64, 0..2_usize, proptest::bool::weighted(0.25), proptest::option::weighted(0.2, 3000..20_000_i64)),
            0..15,
        ),
        is_outer: bool,
    ) {
        let [mut first, mut second] = [0, 1].map(|earlier| join_with_table(earlier, is_outer));
        let mut of_first = 0;
        let mut of_second = [0; 2];
        let mut now = 0;

        for (event, (delay, key, moves, next_time_to_live)) in (0..).zip(&turns) {
            // A move renews all pairs in the second join, so it must be rare.
            if *moves {
                flip(&mut first, 0, &mut of_first);
            }
            push(&mut first, 0, Side::Left, RowChange::insert(row(&[Some(0), Some(event)])));
            let pairs = first.harness.values();

            // The pairs and the barrier after them reach the second join late.
            now += delay;
            second.harness.advance(Duration::from_millis(*delay as u64)).unwrap();
            flip(&mut second, *key as i64, &mut of_second[*key]);
            pass_on(pairs, &mut second);

            if next_time_to_live.is_some() {
                now += 1;
                resume(&mut first, now, *next_time_to_live);
                resume(&mut second, now, *next_time_to_live);
            } else {
                first.harness.advance(Duration::from_millis(*delay as u64)).unwrap();
            }
        }

        let events: Vec<_> = second.result().iter().map(|pair| pair[0].int()).collect();
        prop_assert_eq!(events, Vec::from_iter(0..turns.len() as i64));
    }
}
