//! Top N against sorting the whole table.

use super::*;
use crate::operators::top::{Order, Top};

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

proptest! {
    #[test]
    fn the_first_rows_are_those_of_the_sorted_table(edits in edits(), limit in 1..4_usize, has_rank: bool) {
        // Without key columns of its own, the step stores and shows whole rows.
        let top = Top {
            keys: 0,
            slots: slots(2),
            order: vec![Order { column: 1, ascends: false, has_nulls_first: false }],
            limit,
            prefers_newer: false,
            retracts: true,
            has_rank,
            passes_deletions: false,
        };
        check(top, edits, |table| greatest(table, limit, has_rank));
    }
}
