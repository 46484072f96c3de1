//! Joins against nested loops.

use super::*;
use crate::operators::join::{Bounds, Expiry, Join, Sides};
use crate::operators::lifetimes::Lifetimes;
use crate::operators::pairing::{Pairing, Side};
use crate::operators::stateful::Timed;
use std::sync::Arc;
use std::time::Duration;
use tidegate::operator::Either;
use tidegate::prelude::Timestamp;
use tidegate_engine::checkpoint::codec::{decode, encode};

pub(super) fn join(is_outer: [bool; 2], bounds: Option<Bounds>) -> Join {
    let pairing = Pairing {
        keys: 1,
        nullable_keys: 0,
        widths: [1, 1],
        is_outer,
        marks: false,
        condition: Arc::default(),
    };
    Join {
        pairing,
        slots: [slots(1), slots(1)],
        bounds,
        retracts: [bounds.is_none(); 2],
        never_expires: [false; 2],
        earlier_joins: [0; 2],
        lifetimes: Lifetimes::default(),
        expiry: if bounds.is_some() { Expiry::Swept } else { Expiry::WithPartners },
    }
}

pub(super) fn push(step: &mut Step<Join>, at: i64, side: Side, change: RowChange) {
    let key = change.key(1);
    step.push(
        at,
        key,
        if side == Side::Left { Either::First(change) } else { Either::Second(change) },
    );
}

/// Returns the values of all pairs that fit, and of the outer rows that are in none.
fn nested_loops(
    [left, right]: &[Vec<Numbers>; 2],
    is_outer: [bool; 2],
    fit: impl Fn(&Numbers, &Numbers) -> bool,
) -> Vec<Row> {
    let mut rows = Vec::new();
    for one in left {
        let partners: Vec<_> = right.iter().filter(|other| fit(one, other)).collect();
        rows.extend(partners.iter().map(|other| vec![one[1], other[1]]));
        rows.extend((partners.is_empty() && is_outer[Side::Left]).then(|| vec![one[1], None]));
    }

    let alone = right.iter().filter(|other| !left.iter().any(|one| fit(one, other)));
    rows.extend(alone.filter(|_| is_outer[Side::Right]).map(|other| vec![None, other[1]]));
    sorted(rows)
}

proptest! {
    #[test]
    fn a_join_of_changes_has_the_pairs_of_its_tables(edits in edits(), is_outer: [bool; 2], sides: u64) {
        let mut step = Step::new(join(is_outer, None), AT_ONCE);
        let mut tables = [Vec::new(), Vec::new()];

        for (number, edit) in edits.into_iter().enumerate() {
            if number == 20 {
                step.restart();
            }
            let side = Side::BOTH[(sides >> number) as usize % 2];
            if let Some(change) = apply(&mut tables[side], edit) {
                push(&mut step, 0, side, change);
            }
            prop_assert_eq!(step.result(), nested_loops(&tables, is_outer, |left, right| left[0] == right[0]));
        }
    }

    #[test]
    fn an_interval_join_pairs_the_rows_within_its_bounds(
        rows in proptest::collection::vec((0..2_usize, 0..2_i64, 0..5_i64), 0..40),
        is_outer: [bool; 2],
        lower in -6..3_i64,
        width in 0..6_i64,
    ) {
        let bounds = Bounds { lower, upper: lower + width };
        let mut step = Step::new(join(is_outer, Some(bounds)), Timing::InEventTime { time_to_live: None });
        let mut tables = [Vec::new(), Vec::new()];

        // The value of a row is its time, which is up to five ahead of the watermark.
        for (watermark, (side, key, ahead)) in (0..).zip(rows) {
            step.harness.watermark(watermark).unwrap();
            let time = watermark + 1 + ahead;
            let numbers = vec![Some(key), Some(time)];
            push(&mut step, time, Side::BOTH[side], RowChange::insert(row(&numbers)));
            tables[side].push(numbers);
        }
        step.harness.end().unwrap();

        let fit = |left: &Numbers, right: &Numbers| {
            left[0] == right[0] && (bounds.lower..=bounds.upper).contains(&(right[1].unwrap() - left[1].unwrap()))
        };
        prop_assert_eq!(step.result(), nested_loops(&tables, is_outer, fit));
    }
}

#[test]
fn an_outer_row_whose_partner_has_expired_counts_once() {
    let timing = Timing::AtOnce { time_to_live: Some(10_000) };
    let of = |key, value| row(&[Some(key), Some(value)]);

    for next_key in [1, 2] {
        let mut step = Step::new(join([true, false], None), timing);
        push(&mut step, 0, Side::Right, RowChange::insert(of(1, 7)));
        step.harness.advance(Duration::from_secs(7)).unwrap();
        push(&mut step, 0, Side::Left, RowChange::insert(of(1, 100)));
        step.harness.advance(Duration::from_secs(7)).unwrap();

        push(&mut step, 0, Side::Left, RowChange::delete(of(1, 100)));
        push(&mut step, 0, Side::Left, RowChange::insert(of(next_key, 101)));

        assert_eq!(step.result(), sorted([vec![Some(101), None]]));
    }
}

proptest! {
    #[test]
    fn a_time_to_live_leaves_no_pair_of_a_deleted_row(
        events in proptest::collection::vec((0..2_usize, 1..5_i64, 0..4_usize), 0..40),
        is_full: bool,
    ) {
        const SECONDS_TO_LIVE: i64 = 10;
        let timing = Timing::AtOnce { time_to_live: Some(SECONDS_TO_LIVE * 1000) };
        let mut step = Step::new(join([true, is_full], None), timing);
        let mut tables: [Vec<Numbers>; 2] = Default::default();
        let mut now = 0;

        // The value of a row is its time. Only left rows are deleted, and only before they expire.
        for (side, seconds, age) in events {
            step.harness.advance(Duration::from_secs(seconds as u64)).unwrap();
            now += seconds;
            let is_alive = |index: &usize| now - tables[0][*index][1].unwrap() < SECONDS_TO_LIVE;
            if let Some(index) = tables[0].len().checked_sub(age + 1).filter(is_alive) {
                push(&mut step, 0, Side::Left, RowChange::delete(row(&tables[0].remove(index))));
            }

            let numbers = vec![Some(1), Some(now)];
            push(&mut step, 0, Side::BOTH[side], RowChange::insert(row(&numbers)));
            tables[side].push(numbers);
        }

        let fit = |left: &Numbers, right: &Numbers| (left[1].unwrap() - right[1].unwrap()).abs() < SECONDS_TO_LIVE;
        prop_assert_eq!(step.result(), nested_loops(&tables, [true, is_full], fit));
    }
}

#[test]
fn of_equal_rows_the_oldest_is_deleted() {
    let timing = Timing::AtOnce { time_to_live: Some(10_000) };
    let mut step = Step::new(join([true, false], None), timing);
    let same = || row(&[Some(1), Some(1)]);

    // Each row is deleted after six seconds, when the next one is there.
    push(&mut step, 0, Side::Left, RowChange::insert(same()));
    for _ in 0..6 {
        step.harness.advance(Duration::from_secs(6)).unwrap();
        push(&mut step, 0, Side::Left, RowChange::insert(same()));
        push(&mut step, 0, Side::Left, RowChange::delete(same()));
    }
    push(&mut step, 0, Side::Left, RowChange::delete(same()));

    assert_eq!(step.result(), sorted([]));
}

#[test]
fn the_pairs_of_an_expired_row_no_longer_change_before_its_sweep() {
    let of = |value| row(&[Some(1), Some(value)]);
    for expiry in [Expiry::Exact, Expiry::WithPartners] {
        let join = Join { expiry, never_expires: [false, true], ..join([true, false], None) };
        let mut step = Step::new(join, Timing::AtOnce { time_to_live: Some(100) });
        push(&mut step, 0, Side::Right, RowChange::insert(of(7)));
        push(&mut step, 0, Side::Left, RowChange::insert(of(100)));
        for millis in [1, 100] {
            step.harness.advance(Duration::from_millis(millis)).unwrap();
        }

        push(&mut step, 0, Side::Right, RowChange::new(Some(of(7)), Some(of(8))));

        assert_eq!(step.result(), sorted([vec![Some(100), Some(7)]]));
    }
}

/// Continues from a checkpoint with another time to live, `now` milliseconds after the first start.
pub(super) fn resume(step: &mut Step<Join>, now: i64, time_to_live: Option<i64>) {
    step.operator.context.timing = Timing::AtOnce { time_to_live };
    step.restart_at(now);
}

#[test]
fn a_longer_time_to_live_revives_no_row_that_has_missed_a_change() {
    let of = |value| row(&[Some(1), Some(value)]);
    for expiry in [Expiry::Exact, Expiry::WithPartners] {
        let join = Join { expiry, never_expires: [false, true], ..join([true, false], None) };
        let mut step = Step::new(join, Timing::AtOnce { time_to_live: Some(100) });
        push(&mut step, 0, Side::Right, RowChange::insert(of(7)));
        push(&mut step, 0, Side::Left, RowChange::insert(of(100)));
        for millis in [1, 100] {
            step.harness.advance(Duration::from_millis(millis)).unwrap();
        }
        push(&mut step, 0, Side::Right, RowChange::new(Some(of(7)), Some(of(8))));

        resume(&mut step, 102, Some(10_000));
        push(&mut step, 0, Side::Right, RowChange::new(Some(of(8)), Some(of(9))));

        assert_eq!(step.result(), sorted([vec![Some(100), Some(7)]]));
    }
}

#[test]
fn a_row_takes_back_the_pairs_that_it_got_under_each_time_to_live() {
    let of = |value| row(&[Some(1), Some(value)]);
    for (longer, expiry) in [(Some(100_000), Expiry::WithPartners), (None, Expiry::Swept)] {
        let mut step =
            Step::new(join([true, false], None), Timing::AtOnce { time_to_live: Some(10_000) });
        push(&mut step, 0, Side::Right, RowChange::insert(of(7)));
        step.harness.advance(Duration::from_secs(12)).unwrap();
        push(&mut step, 0, Side::Left, RowChange::insert(of(100)));

        // The partner is further away than the row that had expired.
        step.operator.logic.expiry = expiry;
        resume(&mut step, 27_000, longer);
        push(&mut step, 0, Side::Right, RowChange::insert(of(8)));
        assert_eq!(step.result(), sorted([vec![Some(100), Some(8)]]));

        resume(&mut step, 28_000, longer);
        push(&mut step, 0, Side::Left, RowChange::delete(of(100)));
        assert_eq!(step.result(), sorted([]));
    }
}

#[test]
fn a_shorter_time_to_live_keeps_the_partners_of_living_rows() {
    let of = |value| row(&[Some(1), Some(value)]);
    for time_to_live in [Some(100_000), None] {
        let mut step = Step::new(join([true, false], None), Timing::AtOnce { time_to_live });
        push(&mut step, 0, Side::Right, RowChange::insert(of(7)));
        step.harness.advance(Duration::from_secs(10)).unwrap();
        push(&mut step, 0, Side::Left, RowChange::insert(of(100)));

        resume(&mut step, 11_000, Some(5000));
        push(&mut step, 0, Side::Right, RowChange::insert(of(8)));
        step.harness.advance(Duration::from_secs(1)).unwrap();
        push(&mut step, 0, Side::Left, RowChange::delete(of(100)));

        assert_eq!(step.result(), sorted([]));
    }
}

#[test]
fn a_row_that_has_expired_in_an_idle_run_stays_so() {
    let of = |value| row(&[Some(1), Some(value)]);
    for time_to_live in [Some(100_000), None] {
        let join =
            Join { expiry: Expiry::Exact, never_expires: [false, true], ..join([false; 2], None) };
        let mut step = Step::new(join, Timing::AtOnce { time_to_live });
        push(&mut step, 0, Side::Right, RowChange::insert(of(7)));
        push(&mut step, 0, Side::Left, RowChange::insert(of(100)));

        resume(&mut step, 3000, Some(2000));
        resume(&mut step, 4000, time_to_live);
        push(&mut step, 0, Side::Right, RowChange::new(Some(of(7)), Some(of(8))));
        push(&mut step, 0, Side::Left, RowChange::insert(of(101)));

        assert_eq!(step.result(), sorted([vec![Some(100), Some(7)], vec![Some(101), Some(8)]]));
    }
}

/// Returns a join of a table with the results of an earlier join, which has paired the row 100 with 7 under the key 1.
fn second_join(expiry: Expiry) -> Step<Join> {
    let plain = join([expiry == Expiry::WithPartners, false], None);
    let join = Join { expiry, never_expires: [false, true], earlier_joins: [1, 0], ..plain };
    let mut step = Step::new(join, Timing::AtOnce { time_to_live: Some(10_000) });

    for (side, key, value) in [(Side::Right, 1, 7), (Side::Right, 2, 8), (Side::Left, 1, 100)] {
        push(&mut step, 0, side, RowChange::insert(row(&[Some(key), Some(value)])));
    }
    step
}

#[test]
fn a_row_outlives_its_origin_in_an_earlier_join() {
    for expiry in [Expiry::Exact, Expiry::WithPartners] {
        for is_restored in [false, true] {
            // The earlier join has sent a change or a barrier in the row's last second, and back pressure has delayed it.
            let mut step = second_join(expiry);
            step.harness.advance(Duration::from_secs(15)).unwrap();
            if is_restored {
                resume(&mut step, 50_000, Some(100_000));
            }

            push(&mut step, 0, Side::Right, RowChange::insert(row(&[Some(1), Some(9)])));
            push(&mut step, 0, Side::Left, RowChange::delete(row(&[Some(1), Some(100)])));
            push(&mut step, 0, Side::Left, RowChange::insert(row(&[Some(2), Some(100)])));

            assert_eq!(step.result(), sorted([vec![Some(100), Some(8)]]));
        }
    }
}

#[test]
fn the_update_of_a_forgotten_row_leaves_its_pairs_as_they_are() {
    let of = |value| row(&[Some(1), Some(value)]);
    for expiry in [Expiry::Exact, Expiry::WithPartners] {
        let mut step = second_join(expiry);
        step.harness.advance(Duration::from_secs(100)).unwrap();

        push(&mut step, 0, Side::Left, RowChange::new(Some(of(100)), Some(of(101))));

        assert_eq!(step.result(), sorted([vec![Some(100), Some(7)]]));
    }
}

#[test]
fn an_expired_row_is_kept_for_a_partner_that_lives_longer() {
    let of = |value| row(&[Some(1), Some(value)]);
    let join = Join { earlier_joins: [1, 0], ..join([true, false], None) };
    let mut step = Step::new(join, Timing::AtOnce { time_to_live: Some(10_000) });
    push(&mut step, 0, Side::Right, RowChange::insert(of(7)));
    step.harness.advance(Duration::from_secs(9)).unwrap();
    push(&mut step, 0, Side::Left, RowChange::insert(of(100)));

    step.harness.advance(Duration::from_secs(19)).unwrap();
    push(&mut step, 0, Side::Left, RowChange::delete(of(100)));

    assert_eq!(step.result(), sorted([]));
}

#[test]
fn a_row_in_its_margin_keeps_its_pairs_when_an_equal_one_is_deleted() {
    let of = |value| row(&[Some(1), Some(value)]);
    let join = Join { earlier_joins: [1, 0], ..join([true, false], None) };
    let mut step = Step::new(join, Timing::AtOnce { time_to_live: Some(10_000) });
    push(&mut step, 0, Side::Right, RowChange::insert(of(7)));
    push(&mut step, 0, Side::Left, RowChange::insert(of(100)));
    step.harness.advance(Duration::from_secs(12)).unwrap();

    push(&mut step, 0, Side::Left, RowChange::insert(of(100)));
    push(&mut step, 0, Side::Left, RowChange::delete(of(100)));

    assert_eq!(step.result(), sorted([vec![Some(100), Some(7)]]));
}

#[test]
fn the_rows_of_a_large_key_end_in_order_once_they_get_a_time_to_live() {
    let of = |value| row(&[Some(1), Some(value)]);
    let join = Join { expiry: Expiry::Swept, ..join([false; 2], None) };
    let mut step = Step::new(join, AT_ONCE);

    // A row's value is its second. The deletions move rows from the tail into the head.
    for second in 0..40 {
        push(&mut step, 0, Side::Left, RowChange::insert(of(second)));
        step.harness.advance(Duration::from_secs(1)).unwrap();
    }
    for second in [0, 1, 30] {
        push(&mut step, 0, Side::Left, RowChange::delete(of(second)));
    }

    resume(&mut step, 40_000, Some(20_500));
    push(&mut step, 0, Side::Left, RowChange::delete(of(31)));
    step.harness.advance(Duration::from_millis(300)).unwrap();

    resume(&mut step, 41_000, None);
    push(&mut step, 0, Side::Left, RowChange::delete(of(32)));
    push(&mut step, 0, Side::Right, RowChange::insert(of(7)));

    let left = (20..30).chain(33..40);
    assert_eq!(step.result(), sorted(left.map(|second| vec![Some(second), Some(7)])));
    let states = step.harness.save().unwrap().states;
    assert!(
        states.iter().all(|state| !state.name.starts_with("$index") || state.data.bytes() == 0)
    );
}

#[test]
fn the_rows_of_a_large_key_are_found_after_each_edit_of_the_columns() {
    let mut step = Step::new(join([false; 2], None), AT_ONCE);
    let of = |value: i64, width: usize| {
        row(&Vec::from_iter(std::iter::once(Some(1)).chain(vec![Some(value / 2); width])))
    };

    // Each run deletes half of the rows that the one before it has stored. Each two rows are equal.
    for (start, width) in [(0, 2), (20, 1), (40, 3), (60, 1)] {
        step.operator.logic.slots[Side::Left] = slots(width);
        step.operator.logic.pairing.widths[Side::Left] = width;
        step.restart();

        for value in start..start + 20 {
            let old = (start > 0 && value % 2 == 0).then(|| of(value - 20, width));
            push(&mut step, 0, Side::Left, RowChange::new(old, Some(of(value, width))));
        }
    }
    push(&mut step, 0, Side::Right, RowChange::insert(of(14, 1)));

    let left = (0..80).filter(|value| *value >= 60 || value % 2 == 1);
    assert_eq!(step.result(), sorted(left.map(|value| vec![Some(value / 2), Some(7)])));
}

#[test]
fn the_rows_of_a_large_key_are_found_after_updates_in_place() {
    let mut step = Step::new(join([false; 2], None), AT_ONCE);
    step.operator.logic.slots[Side::Left] = slots(2);
    step.operator.logic.pairing.widths[Side::Left] = 2;
    step.restart();

    // Rows with the same first column are neighbours, so only some updates keep their place.
    let version = |id: i64, round: i64| vec![Some(id % 40), Some(100 * round + id)];
    let of = |id, round| row(&[vec![Some(1)], version(id, round)].concat());
    for round in 0..6 {
        for id in 0..60 {
            let old = (round > 0).then(|| of(id, round - 1));
            push(&mut step, 0, Side::Left, RowChange::new(old, Some(of(id, round))));
        }
    }

    push(&mut step, 0, Side::Right, RowChange::insert(row(&[Some(1), Some(7)])));
    assert_eq!(step.result(), sorted((0..60).map(|id| [version(id, 5), vec![Some(7)]].concat())));
}

#[test]
fn imported_rows_are_sorted_by_their_times() {
    let rows = [3_i64, 1, 2].map(|time| (Timestamp(time), 0_u64, row(&[])));
    let imported = (None::<Timestamp>, Some([rows.to_vec(), Vec::new()]));

    let entry: Timed<Sides> = decode(&encode(&imported).unwrap()).unwrap();
    let [left, _] = entry.content.unwrap();
    assert!(left.iter().map(|stored| stored.time.0).eq(1..=3));
}

#[test]
fn a_row_meets_its_many_partners_as_there_is_room() {
    const PARTNERS: i64 = 3000;
    let of = |value| row(&[Some(1), Some(value)]);
    let mut step = Step::new(join([true; 2], None), Timing::AtOnce { time_to_live: Some(1000) });
    for value in 0..PARTNERS {
        push(&mut step, 0, Side::Right, RowChange::insert(of(value)));
    }
    step.harness.values();

    step.harness.set_room(false);
    push(&mut step, 0, Side::Left, RowChange::insert(of(7)));
    push(&mut step, 0, Side::Left, RowChange::new(Some(of(7)), Some(of(8))));
    assert!(!step.harness.has_room());
    step.harness.set_room(true);
    step.harness.turn().unwrap();

    let updates = |old, new| {
        (0..PARTNERS).map(move |value| [old, new].map(|left| Some(row(&[left, Some(value)]))))
    };
    let emitted = step.harness.values().into_iter().map(|change| [change.before, change.after]);
    assert!(emitted.eq(updates(None, Some(7)).chain(updates(Some(7), Some(8)))));
    step.assert_pages_expire();
}
