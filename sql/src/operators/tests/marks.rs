//! Joins that mark their left rows, against nested loops.

use super::join::{join, push};
use super::*;
use crate::operators::join::{Bounds, Expiry, Join};
use crate::operators::pairing::Side;
use std::time::Duration;

fn marking(bounds: Option<Bounds>) -> Join {
    let mut join = join([true, false], bounds);
    join.pairing.marks = true;
    join
}

fn marked([left, right]: &[Vec<Numbers>; 2], fit: impl Fn(&Numbers, &Numbers) -> bool) -> Vec<Row> {
    let result = |one: &Numbers| {
        let has_partner = right.iter().any(|other| fit(one, other));
        Row::from([row(one)[1].clone(), Value::from(has_partner)])
    };

    let mut rows: Vec<_> = left.iter().map(result).collect();
    rows.sort();
    rows
}

proptest! {
    #[test]
    fn each_left_row_has_one_mark_through_all_changes(edits in edits(), sides: u64) {
        let mut step = Step::new(marking(None), AT_ONCE);
        let mut tables = [Vec::new(), Vec::new()];

        for (number, edit) in edits.into_iter().enumerate() {
            if number == 20 {
                step.restart();
            }
            let side = Side::BOTH[(sides >> number) as usize % 2];
            if let Some(change) = apply(&mut tables[side], edit) {
                push(&mut step, 0, side, change);
            }
            prop_assert_eq!(step.result(), marked(&tables, |left, right| left[0] == right[0]));
        }
    }

    #[test]
    fn in_an_interval_a_row_is_marked_when_its_time_is_over(
        rows in proptest::collection::vec((0..2_usize, 0..5_i64), 0..40),
        lower in -6..3_i64,
    ) {
        let bounds = Bounds { lower, upper: lower + 2 };
        let mut step = Step::new(marking(Some(bounds)), Timing::InEventTime { time_to_live: None });
        let mut tables = [Vec::new(), Vec::new()];

        // The value of a row is its time.
        for (watermark, (side, ahead)) in (0..).zip(rows) {
            step.harness.watermark(watermark).unwrap();
            let time = watermark + 1 + ahead;
            let numbers = vec![Some(1), Some(time)];
            push(&mut step, time, Side::BOTH[side], RowChange::insert(row(&numbers)));
            tables[side].push(numbers);
        }
        step.harness.end().unwrap();

        let fit = |left: &Numbers, right: &Numbers| {
            (bounds.lower..=bounds.upper).contains(&(right[1].unwrap() - left[1].unwrap()))
        };
        prop_assert_eq!(step.result(), marked(&tables, fit));
    }
}

#[test]
fn a_partner_that_expires_and_comes_again_marks_no_row_twice() {
    let timing = Timing::AtOnce { time_to_live: Some(10_000) };
    let mut step = Step::new(Join { expiry: Expiry::Swept, ..marking(None) }, timing);
    let numbers = vec![Some(1), Some(7)];

    for side in [Side::Right, Side::Left, Side::Right] {
        push(&mut step, 0, side, RowChange::insert(row(&numbers)));
        step.harness.advance(Duration::from_secs(7)).unwrap();
    }

    let changes = step.harness.values();
    assert_eq!(changes.len(), 1);
    assert_eq!(changes[0].after, Some(Row::from([Value::Int(7), Value::from(true)])));
}
