//! Groups against totals that are computed anew from all rows.

use super::*;
use crate::functions::aggregates::Aggregate;
use crate::operators::accumulator::Call;
use crate::operators::aggregate::{Aggregates, Groups};
use arrow::datatypes::DataType;
use std::collections::BTreeSet;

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
