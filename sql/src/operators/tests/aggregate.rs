//! Groups against totals that are computed anew from all rows.

use super::*;
use crate::functions::aggregates::Aggregate;
use crate::operators::accumulator::Call;
use crate::operators::aggregate::{Aggregates, Groups};
use arrow::datatypes::DataType;
use std::collections::BTreeSet;
use tidegate_engine::checkpoint::codec::encode;

pub(super) fn call(function: Aggregate, data_type: DataType) -> Call {
    Call {
        function,
        column: Some(1),
        argument_type: data_type.clone(),
        result_type: data_type,
        is_distinct: false,
        retracts: true,
        separator: Value::Null,
    }
}

fn totals(table: &[Numbers]) -> Vec<Numbers> {
    let of_group = |(key, values): (Option<i64>, Vec<Option<i64>>)| {
        let values: Vec<i64> = values.into_iter().flatten().collect();
        let distinct: BTreeSet<i64> = values.iter().copied().collect();
        let sum = (!values.is_empty()).then(|| values.iter().sum());
        vec![
            key,
            sum,
            distinct.first().copied(),
            distinct.last().copied(),
            Some(distinct.len() as i64),
        ]
    };
    groups(table).into_iter().map(of_group).collect()
}

proptest! {
    #[test]
    fn groups_have_the_totals_of_their_rows(edits in edits()) {
        let mut calls = [Aggregate::Sum, Aggregate::Min, Aggregate::Max, Aggregate::Count]
            .map(|function| call(function, DataType::Int64));
        calls[3].is_distinct = true;

        let aggregates = Aggregates { calls: calls.into(), slots: slots(4), parameters: StateParameters::default() };
        check(Groups::new(aggregates, 1), edits, totals);
    }

    #[test]
    fn a_float_that_is_taken_back_leaves_no_trace(passing in proptest::collection::vec(proptest::num::f64::ANY, 1..5)) {
        let variance = Aggregate::Spread { is_sample: false, is_root: false };
        for (function, expected) in [(Aggregate::Sum, 3.75), (variance, 0.140625)] {
            // Squares of tiny numbers are rounded, so only those are left out.
            let passing = passing.iter().filter(|number| function == Aggregate::Sum || number.abs() > 1e-100);
            let call = call(function, DataType::Float64);
            let mut accumulator = call.create();

            for number in [1.5].iter().chain(passing.clone()).chain(&[2.25]) {
                call.add(&mut accumulator, &(*number).into(), 1);
            }
            for number in passing {
                call.add(&mut accumulator, &(*number).into(), -1);
            }
            prop_assert_eq!(call.result(&accumulator), expected.into());
        }
    }
}

#[test]
fn a_total_over_a_value_that_was_not_stored_is_unknown() {
    let sum = call(Aggregate::Sum, DataType::Int64);
    let mut accumulator = sum.create();

    for value in [Value::Int(1), Value::Unknown, Value::Int(4)] {
        sum.add(&mut accumulator, &value, 1);
    }

    assert_eq!(sum.result(&accumulator), Value::Unknown);
}

#[test]
fn a_group_that_expires_leaves_no_pages() {
    let calls = vec![call(Aggregate::Max, DataType::Int64)];
    let aggregates = Aggregates { calls, slots: slots(1), parameters: StateParameters::default() };
    let mut step =
        Step::new(Groups::new(aggregates, 1), Timing::AtOnce { time_to_live: Some(1000) });

    for value in 0..20 {
        step.push(0, Value::Int(1), RowChange::insert(row(&[Some(1), Some(value)])));
    }
    step.assert_pages_expire();
}

const VAR_POP: Aggregate = Aggregate::Spread { is_sample: false, is_root: false };

/// Returns the result of the `kept` numbers, half of which are merged in, after the `passing` ones have come and gone.
fn result_after(call: &Call, kept: &[i128], passing: &[i128]) -> Value {
    let [mut accumulator, mut other] = [call.create(), call.create()];
    let (first, second) = kept.split_at(kept.len() / 2);
    for number in first.iter().chain(passing) {
        call.add(&mut accumulator, &Value::decimal(*number), 1);
    }
    second.iter().for_each(|number| call.add(&mut other, &Value::decimal(*number), 1));
    call.merge(&mut accumulator, &other);
    passing.iter().for_each(|number| call.add(&mut accumulator, &Value::decimal(*number), -1));
    call.result(&accumulator)
}

#[test]
fn sums_and_spreads_of_exact_numbers_survive_the_largest_values() {
    const LARGEST: i128 = 10_i128.pow(38) - 1;
    let of_decimals = |function| call(function, DataType::Decimal128(38, 6));
    let root = Aggregate::Spread { is_sample: true, is_root: true };
    let cases: [(_, &[i128], _); 6] = [
        (Aggregate::Sum, &[LARGEST, LARGEST, -LARGEST, -7], Some(LARGEST - 7)),
        (Aggregate::Average, &[-LARGEST, -LARGEST, -LARGEST, 2 - LARGEST], Some(-LARGEST)),
        (VAR_POP, &[LARGEST, LARGEST - 3_000_000], Some(2_250_000)),
        (root, &[-LARGEST, 0, LARGEST], Some(LARGEST)),
        (root, &[5], None),
        (VAR_POP, &[], None),
    ];

    for (function, kept, expected) in cases {
        for passing in [&[][..], &[LARGEST; 3], &[-LARGEST; 5]] {
            let result = result_after(&of_decimals(function), kept, passing);
            assert_eq!(result, expected.map(Value::decimal).into(), "{function:?} {kept:?}");
        }
    }
}

#[test]
fn a_variance_that_does_not_fit_its_integer_is_left_to_the_check_of_sums() {
    let variance = |data_type| result_after(&call(VAR_POP, data_type), &[0, 4_000_001], &[]);
    assert!(matches!(variance(DataType::Int64), Value::Int(4_000_002_000_000)));
    assert_eq!(variance(DataType::Int32), Value::decimal(4_000_002_000_000));
}

proptest! {
    #[test]
    fn a_multiset_has_one_stored_form(changes in proptest::collection::vec((0..20_i64, any::<bool>()), 0..100)) {
        let collect = call(Aggregate::Collect, DataType::Int64);
        let mut accumulator = collect.create();
        let mut counts = std::collections::BTreeMap::<i64, i64>::new();
        for (element, leaves) in changes {
            let count = counts.entry(element).or_default();
            let weight = if leaves && *count > 0 { -1 } else { 1 };
            *count += weight;
            collect.add(&mut accumulator, &Value::Int(element), weight);
        }

        counts.retain(|_, count| *count > 0);
        let pairs = Vec::from_iter(counts.into_iter().map(|(element, count)| Value::list([element, count].map(Value::Int))));
        prop_assert_eq!(collect.result(&accumulator), Value::list(pairs.clone()));
        // The variant `Texts` has always been a list.
        prop_assert_eq!(encode(&accumulator).unwrap(), encode(&(6_u32, pairs)).unwrap());
    }
}
