//! Compares the aggregators with plain loops, for any order of records and any division into slices.

use super::*;
use crate::checkpoint::codec::{decode, encode};
use proptest::prelude::*;
use std::collections::BTreeSet;

fn halves<T: Copy, A: Aggregator<T>>(aggregator: &A, values: &[T], at: usize) -> A::Out {
    let fold = |half: &[T]| {
        let mut acc = aggregator.create();
        half.iter().for_each(|v| aggregator.add(&mut acc, *v));
        encode(&acc).and_then(|saved| decode(&saved)).expect("a checkpoint can hold it")
    };
    let mut acc = fold(&values[..at]);
    aggregator.merge(&mut acc, &fold(&values[at..]));
    aggregator.result(&acc)
}

#[test]
fn merged_accumulators_equal_one_of_all_records() {
    let values = [3, -1, 4, 1, 5];
    for at in 0..=values.len() {
        assert_eq!(halves(&Count, &values, at), 5);
        assert_eq!(halves(&sum(|v: &i64| *v), &values, at), 12);
        assert_eq!(halves(&min(|v: &i64| *v), &values, at), -1);
        assert_eq!(halves(&max(|v: &i64| *v), &values, at), 5);
        assert_eq!(halves(&avg(|v: &i64| *v as f64), &values, at), 2.4);
        assert_eq!(halves(&Reduced::new(|a: &i64, b: i64| a + b), &values, at), 12);
    }
}

#[test]
fn a_mean_of_integers_has_its_fraction() {
    assert_eq!(halves(&avg_int(|v: &i64| *v), &[1, 2], 1), 1.5);
    assert_eq!(halves(&avg_int(|v: &i64| v.to_string().len()), &[1, 22], 1), 1.5);

    let largest = halves(&avg_int(|v: &i64| *v), &[i64::MAX, i64::MAX], 1);
    assert_eq!(largest, i64::MAX as f64);
}

#[test]
fn closures_of_released_programs_leave_their_type_to_avg() {
    assert_eq!(halves(&avg(|v: &i64| (*v as i32).into()), &[1, 2], 1), 1.5);

    let greatest = avg(|v: &i64| [*v as f64, 2.0].iter().fold(0.0, |a, b| a.max(*b)));
    assert_eq!(halves(&greatest, &[1, 3], 1), 2.5);
}

#[test]
fn totals_count_a_repeated_record_also_as_parts_of_other_aggregators() {
    fn counts(aggregator: impl Aggregator<i64>) -> bool {
        aggregator.counts_repetitions()
    }
    let value = |v: &i64| *v;
    let is_odd = |v: &i64| v % 2 != 0;

    assert!(counts(Count) && counts(sum(value)) && counts(avg_int(value)));
    assert!(counts(count_if(is_odd)) && counts(top(3, value)));
    assert!(counts((max(value), filtered(is_odd, sum(value)))));
    assert!(!counts((max(value), filtered(is_odd, min(value)), distinct(value))));
}

#[test]
fn a_sum_that_overflows_is_an_error() {
    let total = sum(|value: &i32| *value);
    let overflows = |compute: &dyn Fn()| {
        let error = crate::error::catch(|| {
            compute();
            Ok(())
        });
        error.is_err_and(|error| error.message().contains("overflow of i32"))
    };

    for at in 0..=2 {
        assert!(overflows(&|| _ = halves(&total, &[1_500_000_000; 2], at)));
        assert_eq!(halves(&total, &[i32::MAX - 1, 1], at), i32::MAX);
    }
    assert!(overflows(&|| {
        let mut running = Default::default();
        for row in [-1, i32::MAX, 1] {
            total.insert(&mut running, &row);
        }
        total.retract(&mut running, &-1);
    }));
}

#[test]
fn top_takes_out_a_row_whose_set_has_another_order() {
    let row = |id: u32| (id, (0..20).collect::<std::collections::HashSet<u32>>());
    let best = top(2, |_: &(u32, std::collections::HashSet<u32>)| 0);
    let mut running = Vec::new();

    (0..9).for_each(|id| best.insert(&mut running, &row(id)));
    // Version 0.1.1 has stored such rows in any order.
    running.swap(2, 6);
    assert!((0..9).all(|id| best.retract(&mut running, &row(id))));
    assert!(!best.retract(&mut running, &row(0)));
}

#[test]
fn min_and_max_do_not_depend_on_the_order_of_records() {
    let (nan, infinity) = (f64::NAN, f64::INFINITY);
    let sets = [
        ([nan, 1.0, -2.0], "-2 NaN"),
        ([nan, -nan, infinity], "inf NaN"),
        ([nan, nan, nan], "NaN NaN"),
        ([0.0, -0.0, 0.0], "-0 0"),
    ];
    for (values, expected) in sets {
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            let values = order.map(|index| values[index]);
            for at in 0..=values.len() {
                let least = halves(&min(|v: &f64| *v), &values, at);
                let greatest = halves(&max(|v: &f64| *v as f32), &values, at);
                assert_eq!(format!("{least} {greatest}"), expected, "{values:?}");
            }
        }
    }
}

type Sale = (u8, i32);

fn shuffled_twice<T: Clone + std::fmt::Debug>(
    records: impl Strategy<Value = Vec<T>>,
) -> impl Strategy<Value = (Vec<T>, Vec<T>, usize)> {
    records
        .prop_flat_map(|all| (Just(all.clone()), Just(all.clone()).prop_shuffle(), 0..=all.len()))
}

proptest! {
    #[test]
    fn a_tuple_has_the_results_of_plain_loops_in_any_order(
        (sales, shuffled, at) in shuffled_twice(prop::collection::vec((0..9_u8, -5..5), 1..40)),
    ) {
        let shop = |sale: &Sale| sale.0;
        let cents = |sale: &Sale| sale.1;
        let is_refund = |sale: &Sale| sale.1 < 0;
        let all = (
            (Count, count_if(is_refund)),
            filtered(is_refund, max(cents)),
            distinct(shop),
            distinct_if(move |sale| [is_refund(sale), false, true], shop),
            top(3, cents),
        );

        let refunds: Vec<Sale> = sales.iter().copied().filter(is_refund).collect();
        let shops = |sales: &[Sale]| sales.iter().map(shop).collect::<BTreeSet<_>>().len() as u64;
        let mut best = sales.clone();
        best.sort_by_key(|sale| (-sale.1, sale.0));
        best.truncate(3);
        let expected = (
            (sales.len() as u64, refunds.len() as u64),
            refunds.iter().map(cents).max(),
            shops(&sales),
            [shops(&refunds), 0, shops(&sales)],
            best,
        );
        prop_assert_eq!(halves(&all, &shuffled, at), expected);
    }
}

#[cfg(feature = "sketches")]
proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn sketches_are_close_and_do_not_depend_on_the_order(
        (mut numbers, shuffled, at) in shuffled_twice(prop::collection::vec(-3000..9000, 1..2000)),
    ) {
        let sketches = (approx_distinct(|n: &i32| *n), quantiles([0.0, 0.5, 1.0], |n: &i32| f64::from(*n)));
        let (count, [least, median, greatest]) = halves(&sketches, &shuffled, at);
        prop_assert_eq!(halves(&sketches, &numbers, 0), (count, [least, median, greatest]));

        numbers.sort_unstable();
        let last = numbers.len() - 1;
        let is_near = |found: f64, index: usize| (found - f64::from(numbers[index])).abs() <= found.abs() * 0.011;
        prop_assert!(is_near(least, 0) && is_near(greatest, last));
        prop_assert!(is_near(median, last / 2) || is_near(median, last.div_ceil(2)));
        numbers.dedup();
        prop_assert!(count.abs_diff(numbers.len() as u64) <= 1 + count / 10);
    }

    #[test]
    fn quantiles_of_extreme_numbers_do_not_depend_on_the_order(
        (numbers, shuffled, at) in shuffled_twice(prop::collection::vec(prop::num::f64::ANY, 0..30)),
    ) {
        let sketch = quantiles([0.0, 0.3, 0.8, 1.0], |number: &f64| *number);
        let bits = |numbers: &[f64], at| halves(&sketch, numbers, at).map(f64::to_bits);
        prop_assert_eq!(bits(&shuffled, at), bits(&numbers, 0));
    }
}

#[test]
fn built_in_aggregators_in_a_tuple_clone_no_record() {
    struct Heavy(u8);
    impl Clone for Heavy {
        fn clone(&self) -> Self {
            panic!("a record was cloned")
        }
    }

    let weight = |record: &Heavy| record.0;
    let all = (Count, sum(weight), filtered(|_| true, min(weight)), distinct(weight));
    let mut acc = all.create();
    all.add(&mut acc, Heavy(7));
    assert_eq!(all.result(&acc), (1, 7, Some(7), 1));
}

#[test]
fn a_changed_part_of_a_tuple_is_named() {
    let own = |n: &u64| *n;
    let saved = (Count, filtered(|_| true, min(own)), top(3, own)).state_parameters().to_saved();
    let changed = (Count, filtered(|_| true, max(own)), top(5, own)).state_parameters();
    assert_eq!(
        changed.differences(&saved),
        [
            "its aggregate in the filter in place 2 was min and is max now",
            "its aggregate in place 3 was top 3 and is top 5 now"
        ]
    );
}
