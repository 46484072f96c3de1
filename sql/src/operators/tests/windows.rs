//! Distinct values in overlapping windows, whose sets are carried from one to the next, against the rows of each window.

use super::*;
use crate::functions::aggregates::Aggregate;
use crate::operators::accumulator::Call;
use crate::operators::aggregate::Aggregates;
use arrow::datatypes::DataType;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tidegate::prelude::{Cumulative, Sliding, Timestamp};
use tidegate_engine::testing::MemorySpill;
use tidegate_engine::window::SlicedWindows;

fn aggregates() -> Aggregates {
    let call = |(function, is_distinct)| Call {
        function,
        column: Some(1),
        argument_type: DataType::Int64,
        result_type: DataType::Int64,
        is_distinct,
        retracts: false,
        separator: Value::Null,
    };
    let calls = [
        (Aggregate::Count, true),
        (Aggregate::Sum, true),
        (Aggregate::Max, false),
        (Aggregate::Count, false),
    ];
    Aggregates {
        calls: calls.map(call).into(),
        slots: slots(4),
        parameters: StateParameters::default(),
    }
}

fn results_of(values: &[i64]) -> Vec<Value> {
    let different = BTreeSet::from_iter(values.iter().copied());
    let greatest = *different.last().unwrap();
    [different.len() as i64, different.iter().sum(), greatest, values.len() as i64]
        .map(Value::Int)
        .into()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn each_window_has_the_rows_that_came_before_its_end(
        rows in proptest::collection::vec((0..2_i64, 0..40_i64, -15..15_i64), 300),
        is_cumulative: bool,
        memory in proptest::option::of(proptest::sample::select(vec![100, 1 << 20])),
    ) {
        let millis = Duration::from_millis;
        let windows = if is_cumulative { Cumulative::event_time(millis(6), millis(60)) } else { Sliding::event_time(millis(40), millis(6)) };
        let attempt = memory.into_iter().fold(Attempt::new(), |attempt, bytes| attempt.spilling(Rc::new(MemorySpill::new(bytes))));
        let mut harness = attempt.keyed(SlicedWindows::new(windows, aggregates()), |change: &RowChange| change.key(1)).unwrap();

        let mut model = BTreeMap::<_, Vec<_>>::new();
        for (number, (key, value, ahead)) in (0..).zip(rows) {
            // Once, all windows run empty.
            let watermark = number / 2 + number / 200 * 100;
            harness.watermark(watermark).unwrap();
            harness.push(watermark + ahead, RowChange::insert(row(&[Some(key), Some(value)]))).unwrap();
            harness.turn().unwrap();

            let open = windows.layout().windows_of(Timestamp(watermark + ahead)).filter(|window| window.max_timestamp().0 > watermark);
            open.for_each(|window| model.entry((window.end, Value::Int(key))).or_default().push(value));
        }
        harness.end().unwrap();

        let mut emitted: Vec<_> = harness.values().into_iter().map(|result| ((result.window.end, result.key), result.value)).collect();
        emitted.sort();
        prop_assert_eq!(emitted, Vec::from_iter(model.into_iter().map(|(window, values)| (window, results_of(&values)))));
    }
}

#[test]
fn a_late_unknown_value_leaves_no_others_behind() {
    let windows = Sliding::event_time(Duration::from_millis(40), Duration::from_millis(10));
    let mut harness =
        OperatorHarness::keyed(SlicedWindows::new(windows, aggregates()), |change: &RowChange| {
            change.key(1)
        });
    let with = |value| RowChange::insert([Value::Null, value].into());
    (0..100).try_for_each(|time| harness.push(time, with(Value::Int(time)))).unwrap();

    harness.watermark(49).unwrap();
    harness.push(45, with(Value::Unknown)).unwrap();
    harness.watermark(99).unwrap();
    assert_eq!(harness.values().pop().unwrap().value[0], Value::Int(40));
}
