//! Top N against sorting the whole table.

use super::*;
use crate::operators::sorting::Order;
use crate::operators::top::Top;

/// Returns the greatest values of each key, with their ranks if they are wanted.
fn greatest(table: &[Numbers], limit: usize, has_rank: bool) -> Vec<Numbers> {
    let mut rows = Vec::new();
    for (key, mut values) in groups(table) {
        values.sort();
        for (rank, value) in (1..).zip(values.into_iter().rev().take(limit)) {
            rows.push([key, value].into_iter().chain(has_rank.then_some(Some(rank))).collect());
        }
    }
    rows
}

/// Without key columns of its own, the step stores and shows whole rows.
fn top(limit: usize) -> Top {
    Top {
        keys: 0,
        slots: slots(2),
        order: vec![Order { column: 1, ascends: false, has_nulls_first: false }],
        limit,
        prefers_newer: false,
        retracts: true,
        only_rises: false,
        has_rank: false,
        passes_deletions: false,
    }
}

/// Returns rows with many ties. Each has its number, and then its value.
fn tied_rows() -> impl Strategy<Value = Vec<Row>> {
    proptest::collection::vec(proptest::option::of(0..3_i64), 0..60).prop_map(|values| {
        (0..).zip(values).map(|(number, value)| row(&[Some(number), value])).collect()
    })
}

fn in_order(mut rows: Vec<Row>, prefers_newer: bool) -> Vec<Row> {
    if prefers_newer {
        rows.reverse();
    }
    rows.sort_by(|one, other| other[1].cmp(&one[1]));
    rows
}

proptest! {
    #[test]
    fn the_first_rows_are_those_of_the_sorted_table(edits in edits(), limit in 1..6_usize, has_rank: bool) {
        check(Top { has_rank, ..top(limit) }, edits, |table| greatest(table, limit, has_rank));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn rising_rows_need_none_beyond_the_limit(
        raises in proptest::collection::vec((0..12_usize, 0..3_i64), 0..80),
        limit in 1..6_usize,
        has_rank: bool,
    ) {
        // The first run keeps all rows, as older versions did.
        let mut step = Step::new(Top { has_rank, ..top(limit) }, AT_ONCE);
        let mut counts = BTreeMap::new();
        let numbers = |count: i64| vec![Some(0), Some(count)];

        for (number, (group, raise)) in raises.into_iter().enumerate() {
            if number == 20 {
                step.operator.logic.only_rises = true;
                step.restart();
            }
            let old = counts.get(&group).copied();
            let new = old.unwrap_or(0) + raise;
            counts.insert(group, new);
            step.push(0, Value::Null, RowChange::new(old.map(|old| row(&numbers(old))), Some(row(&numbers(new)))));

            let table = Vec::from_iter(counts.values().copied().map(numbers));
            prop_assert_eq!(step.result(), sorted(greatest(&table, limit, has_rank)));
        }
    }

    #[test]
    fn merged_runs_are_a_stable_sort(rows in tied_rows(), prefers_newer: bool) {
        let mut step = Step::new(Top { prefers_newer, retracts: false, ..top(usize::MAX) }, Timing::AtEnd);
        for (number, row) in rows.iter().enumerate() {
            if number == 20 {
                step.restart();
            }
            step.push(0, Value::Null, RowChange::insert(row.clone()));
        }
        step.harness.end().unwrap();

        let emitted = Vec::from_iter(step.harness.values().into_iter().filter_map(|change| change.after));
        prop_assert_eq!(emitted, in_order(rows, prefers_newer));
    }

    #[test]
    fn ties_keep_their_order_and_rows_are_found_after_each_edit_of_the_columns(rows in tied_rows(), prefers_newer: bool, seed: usize) {
        let mut step = Step::new(Top { prefers_newer, ..top(1) }, AT_ONCE);
        let mut table = Vec::new();
        let mut first = None;

        for (rows, width) in rows.chunks(15).zip([3, 2, 3, 4]) {
            step.operator.logic.slots = slots(width);
            step.restart();
            let widen = |row: &Row| row.iter().cycle().take(width).cloned().collect();

            for row in rows {
                let removed = (row[0].int() % 3 == 2).then(|| table.remove(seed % table.len()));
                table.push(row.clone());
                step.push(0, Value::Null, RowChange::new(removed.as_ref().map(widen), Some(widen(row))));
            }
            first = step.harness.values().pop().map_or(first, |change| change.after);
        }

        let width = step.operator.logic.slots.names().len();
        for row in in_order(table, prefers_newer) {
            prop_assert_eq!(&first.unwrap()[..2], &row[..]);
            step.push(0, Value::Null, RowChange::delete(row.iter().cycle().take(width).cloned().collect()));
            first = step.harness.values().pop().and_then(|change| change.after);
        }
        prop_assert_eq!(first, None);
    }
}

#[test]
fn a_key_that_expires_leaves_no_pages() {
    let mut step = Step::new(top(1), Timing::AtOnce { time_to_live: Some(1000) });
    for value in 0..20 {
        step.push(0, Value::Null, RowChange::insert(row(&[Some(0), Some(value)])));
    }
    step.assert_pages_expire();
}
