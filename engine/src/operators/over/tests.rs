//! Frames against a model that looks at all rows for each one.

use super::*;
use crate::aggregator::{Count, Retract, avg, distinct, sum};
use crate::testing::OperatorHarness;
use crate::testing::cut::{Case, Kept, Numbered, Step, cuts, script};
use proptest::prelude::*;
use std::marker::PhantomData;

fn over<A: Retract<Numbered>>(frame: Frame, aggregator: A) -> Over<u8, WithAggregate<Numbered, A>> {
    OverFactory { frame, function: WithAggregate(aggregator, PhantomData), late_output: None }
        .operator()
}

fn key_of((key, _): &Numbered) -> u8 {
    key % 2
}

fn frames() -> impl Strategy<Value = Frame> {
    let clocks =
        prop::sample::select(&[FrameClock::Event, FrameClock::Processing, FrameClock::End]);
    let reach = (-2..3_i64, prop::option::weighted(0.8, 0..25_i64));

    (clocks, any::<bool>(), reach, prop::option::of(0..20_i64)).prop_map(
        |(clock, is_of_rows, (end, length), lifetime)| {
            let bound = if is_of_rows { Bound::Rows } else { Bound::Range };
            let end = if clock == FrameClock::End { end } else { end.min(0) };
            let start = length.map_or(Bound::Unbounded, |length| bound(end - length));
            Frame { start, end: bound(end), clock, lifetime }
        },
    )
}

/// Returns the rows that are not late, sorted by key, time and arrival.
fn accepted(script: &[Step<Numbered>], clock: FrameClock) -> Vec<(i64, Numbered)> {
    let mut watermark = i64::MIN;
    let mut now = 0;
    let mut rows = Vec::new();

    for step in script {
        match (step, clock) {
            (Step::Watermark(at), _) => watermark = *at,
            (Step::Advance(by), _) => now += *by as i64,
            (Step::Record(at, row), FrameClock::Event) => {
                rows.extend((*at > watermark).then_some((*at, *row)))
            }
            (Step::Record(_, row), FrameClock::Processing) => rows.push((now, *row)),
            (Step::Record(_, row), FrameClock::End) => rows.push((i64::MAX, *row)),
        }
    }
    rows.sort_by_key(|(time, row)| (key_of(row), *time));
    rows
}

fn model(script: &[Step<Numbered>], frame: Frame) -> Vec<(Numbered, (u64, u32, u64))> {
    let rows = accepted(script, frame.clock);
    let lives = rows.chunk_by(|(earlier, one), (later, other)| {
        key_of(one) == key_of(other)
            && frame.lifetime.is_none_or(|lifetime| later - earlier <= lifetime)
    });

    let mut results = Vec::new();
    for life in lives {
        for (current, (time, row)) in life.iter().enumerate() {
            let locate = |index: usize, bound| match bound {
                Bound::Unbounded => std::cmp::Ordering::Equal,
                Bound::Rows(rows) => (index as i64 - current as i64).cmp(&rows),
                Bound::Range(span) => life[index].0.cmp(&time.saturating_add(span)),
            };
            let known =
                if frame.clock == FrameClock::Processing { current + 1 } else { life.len() };
            let inside = (0..known).filter(|index| {
                locate(*index, frame.start).is_ge() && locate(*index, frame.end).is_le()
            });

            let count = inside.clone().count() as u64;
            results.push((*row, (count, inside.map(|index| life[index].1.1).sum(), count)));
        }
    }
    results.sort_unstable();
    results
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn each_row_gets_its_frame_through_restarts(script in script(), cuts in cuts(), frame in frames()) {
        let position = |row: &Numbered| row.1;
        let make = || over(frame, (Count, sum(position), distinct(position)));
        let case = Case { make: &make, key: key_of, tag: &SideOutput::<()>::new("late") };

        let emitted = case.run(&script, &[], Kept::InMemory).emitted;
        let mut results: Vec<_> = emitted.into_iter().map(|(_, result)| result).collect();
        results.sort_unstable();
        prop_assert_eq!(results, model(&script, frame));
        case.holds(&script, &cuts)?;
    }
}

#[test]
fn a_float_leaves_no_trace_after_another_frame() {
    let value = |(_, number): &Numbered| if *number == 5 { f64::NAN } else { 1.0 };
    let mut harness =
        OperatorHarness::keyed(over(Frame::rows(4).processing_time(), avg(value)), key_of);
    (0..20).for_each(|number| harness.push(0, (0, number)).unwrap());

    let averages = harness.values();
    assert!(averages[8].1.is_nan());
    assert!(averages[13..].iter().all(|(_, average)| *average == 1.0));
}

#[test]
fn a_quiet_key_leaves_no_state() {
    let frame = Frame::time(Duration::from_secs(1));
    let mut harness = OperatorHarness::keyed(over(frame, distinct(|row: &Numbered| row.1)), key_of);
    (0..100).for_each(|number| harness.push(number.into(), (0, number)).unwrap());

    for (watermark, has_state) in [(1_098, true), (1_350, false)] {
        harness.watermark(watermark).unwrap();
        assert_eq!(
            harness.save().unwrap().states.iter().any(|state| state.data.bytes() > 0),
            has_state
        );
    }
}
