//! Tables that change equal naive models, through crashes and rescales.

use super::{EVENTS, Event, check, check_summary, event, events, events_in_order, sorted};
use std::collections::{BTreeMap, BTreeSet};
use tidegate::prelude::*;
use tidegate::testing;
use tidegate::window::{Count, avg, count_if, distinct, filtered, max, min, sum, top};

/// Returns the rows that are left. Each `before` must cancel an `after`, so the order of the changes doesn't matter.
fn table<K: Ord + Clone, T: Ord>(changes: Vec<Change<K, T>>) -> Vec<(K, T)> {
    let mut balance = BTreeMap::new();
    for Change { key, before, after } in changes {
        for (row, sign) in [(before, -1), (after, 1)] {
            row.into_iter().for_each(|row| *balance.entry((key.clone(), row)).or_insert(0) += sign);
        }
    }

    balance.retain(|_, count| *count != 0);
    assert!(balance.values().all(|count| *count == 1), "a change has a wrong previous version");
    balance.into_keys().collect()
}

fn change_of(event: Event) -> Change<u64, u64> {
    if event.value < 25 {
        Change::delete(event.key)
    } else {
        Change::upsert(event.key, event.value)
    }
}

#[test]
fn aggregates_of_rows_that_come_go_and_move_between_groups() {
    let rows: BTreeMap<_, _> =
        (0..EVENTS).map(event).map(change_of).map(|change| (change.key, change.after)).collect();
    let mut groups = BTreeMap::<u64, Vec<u64>>::new();
    for value in sorted(rows.into_values().flatten().filter(|value| *value < 95).collect()) {
        groups.entry(value % 11).or_default().push(value);
    }

    let results = groups.into_iter().map(|(group, values)| {
        let total: u64 = values.iter().sum();
        let large: Vec<_> = values.iter().filter(|value| **value > 70).collect();
        let best: Vec<_> = values.iter().rev().take(2).collect();
        let mean = total as f64 / values.len() as f64;
        let all = (
            values.len(),
            total,
            mean,
            values[0],
            best[0],
            BTreeSet::from_iter(&values).len(),
            large.len(),
            large.first(),
            &best,
        );
        (group, format!("{all:?}"))
    });

    check_summary(&results.collect(), table, |env| {
        let value = u64::clone;
        let is_large = |value: &u64| *value > 70;
        let mean = avg(|value: &u64| *value as f64);

        env.source("changes", Generator::new(EVENTS, |n| change_of(event(n))))
            .parallelism(1)
            .with_old_rows()
            .filter_rows(|_, value| *value < 95)
            .group_by(|value| value % 11)
            .aggregate((
                Count,
                sum(value),
                mean,
                min(value),
                max(value),
                distinct(value),
                count_if(is_large),
                filtered(is_large, min(value)),
                top(2, value),
            ))
            .map_rows(|_, all| format!("{all:?}"))
            .boxed()
    });
}

#[test]
fn the_latest_record_of_each_key() {
    let latest: BTreeMap<_, _> =
        events_in_order().iter().map(|event| (event.key, event.at)).collect();

    check_summary(&latest.into_iter().collect(), table, |env| {
        events(env, "events")
            .key_by(|event| event.key)
            .latest()
            .map_rows(|_, event| event.at)
            .boxed()
    });
}

#[test]
fn the_best_records_of_each_key() {
    let ranks = (0..40).flat_map(|key| {
        let scores = (0..EVENTS)
            .map(event)
            .filter(|event| event.key == key)
            .map(|event| (event.value, event.at));
        (1..=3)
            .zip(sorted(scores.collect()).into_iter().rev())
            .map(move |(rank, (_, at))| ((key, rank), at))
    });

    check_summary(&ranks.collect(), table, |env| {
        events(env, "events")
            .key_by(|event| event.key)
            .top(3, |event| (event.value, event.at))
            .map_rows(|_, event| event.at)
            .boxed()
    });
}

#[test]
fn a_deletion_ends_the_version_in_a_join() {
    let mut rows = BTreeMap::new();
    let expected = events_in_order().into_iter().filter_map(|event| {
        if event.at % 3 == 0 {
            rows.insert(event.key, change_of(event).after);
        }
        Some([event.at as u64, event.key, (*rows.get(&event.key)?)?])
    });

    check(expected, |env| {
        let changes = events(env, "versions").filter(|event| event.at % 3 == 0).map(change_of);
        events(env, "events")
            .key_by(|event| event.key)
            .as_of_join(changes.key_by(|change| change.key))
            .map_rows(|event, value| [event.at as u64, event.key, *value])
            .boxed()
    });
}

#[test]
fn groups_without_old_rows_are_refused() {
    let outcome = testing::run(1, |env| {
        events(env, "events").map(change_of).group_by(u64::clone).aggregate(Count)
    });
    assert!(outcome.is_err_and(|error| error.to_string().contains("add .with_old_rows()")));
}
