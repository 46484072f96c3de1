//! Frames against a model that looks at all rows for each one.

use super::*;
use crate::aggregator::{Count, Retract, avg, distinct, filtered, max, min, sum, top};
use crate::testing::OperatorHarness;
use crate::testing::cut::{Case, Kept, Numbered, Step, cuts, script};
use proptest::prelude::*;

fn over<A: Retract<Numbered>>(
    frame: Frame,
    aggregator: A,
) -> impl Operator<Keyed<u8, Numbered>, Out = (Numbered, A::Out)> {
    let function = with_aggregate::<u8, _, _>(&aggregator, frame.start != Bound::Unbounded);
    OverFactory { frame, function, late_output: None }.operator()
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

/// Returns each row with the rows of its frame.
fn model(script: &[Step<Numbered>], frame: Frame) -> Vec<(Numbered, Vec<Numbered>)> {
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

            results.push((*row, inside.map(|index| life[index].1).collect()));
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
        let expected = model(&script, frame).into_iter().map(|(row, rows)| {
            let count = rows.len() as u64;
            (row, (count, rows.iter().map(position).sum::<u32>(), count))
        });
        prop_assert_eq!(results, Vec::from_iter(expected));
        case.holds(&script, &cuts)?;
    }

    #[test]
    fn extremes_are_those_of_the_frame_through_restarts(script in script(), cuts in cuts(), frame in frames()) {
        let score = |row: &Numbered| row.1 * 7919 % 151;
        let is_wanted = |row: &Numbered| !row.1.is_multiple_of(3);
        let make = || over(frame, (filtered(is_wanted, (min(score), max(score))), top(5, score)));
        let case = Case { make: &make, key: key_of, tag: &SideOutput::<()>::new("late") };

        let emitted = case.run(&script, &[], Kept::InMemory).emitted;
        let mut results: Vec<_> = emitted.into_iter().map(|(_, result)| result).collect();
        results.sort_unstable();
        let expected = model(&script, frame).into_iter().map(|(row, mut rows)| {
            let wanted = rows.iter().filter(|row| is_wanted(row)).map(score);
            let extremes = wanted.clone().min().zip(wanted.max());
            rows.sort_by_key(|row| std::cmp::Reverse(score(row)));
            rows.truncate(5);
            (row, (extremes, rows))
        });
        prop_assert_eq!(results, Vec::from_iter(expected));
        case.holds(&script, &cuts)?;
    }

    /// Without an aggregator that rereads rows, the accumulator is never built again.
    #[test]
    fn partial_results_last_through_restarts(script in script(), cuts in cuts(), frame in frames()) {
        let score = |row: &Numbered| row.1 * 7919 % 151;
        let make = || over(frame, (sum(|row: &Numbered| row.1), top(3, score)));
        let case = Case { make: &make, key: key_of, tag: &SideOutput::<()>::new("late") };

        let emitted = case.run(&script, &[], Kept::InMemory).emitted;
        let mut results: Vec<_> = emitted.into_iter().map(|(_, result)| result).collect();
        results.sort_unstable();
        let expected = model(&script, frame).into_iter().map(|(row, mut rows)| {
            let total = rows.iter().map(|row| row.1).sum::<u32>();
            rows.sort_by_key(|row| std::cmp::Reverse(score(row)));
            rows.truncate(3);
            (row, (total, rows))
        });
        prop_assert_eq!(results, Vec::from_iter(expected));
        case.holds(&script, &cuts)?;
    }
}

/// Returns the results of the rows 0, 1, 2 and so on of one key, each in its own millisecond.
fn results<A: Retract<Numbered>>(frame: Frame, aggregator: A, rows: u32) -> Vec<A::Out> {
    let mut harness = OperatorHarness::keyed(over(frame, aggregator), key_of);
    (0..rows).for_each(|number| harness.push(number.into(), (0, number)).unwrap());
    harness.end().unwrap();
    harness.values().into_iter().map(|(_, result)| result).collect()
}

#[test]
fn a_value_that_has_left_leaves_no_trace() {
    for outlier in [9.9e37, f64::INFINITY, f64::NAN] {
        for place in 0..8 {
            let value = move |(_, n): &Numbered| if *n == place { outlier } else { f64::from(*n) };
            let means = results(Frame::time(Duration::from_millis(3)), avg(value), 20);
            for (mean, n) in means.into_iter().zip(0..).skip(place as usize + 4) {
                assert_eq!(mean, f64::from(n) - 1.5, "{outlier} at {place}");
            }
        }
    }
}

#[test]
fn only_the_sum_of_the_whole_frame_must_fit() {
    const LARGE: i32 = 1_500_000_000;
    let value = |(_, n): &Numbered| [-LARGE, LARGE, LARGE][*n as usize % 3];
    assert_eq!(results(Frame::rows(3), sum(value), 12)[2..], [LARGE; 10]);
    let value = |(_, n): &Numbered| [i128::MAX, -i128::MAX, -i128::MAX][*n as usize % 3];
    assert_eq!(results(Frame::rows(3), sum(value), 12)[2..], [-i128::MAX; 10]);

    let too_large =
        crate::error::catch(|| Ok(results(Frame::rows(2), sum(|_: &Numbered| 200_u8), 2)));
    assert!(too_large.unwrap_err().to_string().contains("overflow of u8"));
}

#[test]
fn an_unbounded_frame_keeps_only_its_results() {
    let saved_bytes = |rows: u32| {
        let value = |row: &Numbered| row.1;
        let aggregator = (min(value), max(value), sum(value), top(3, value));
        let mut harness =
            OperatorHarness::keyed(over(Frame::unbounded().processing_time(), aggregator), key_of);
        (1000..1000 + rows).for_each(|number| harness.push(0, (0, number)).unwrap());
        let states = harness.save().unwrap().states;
        states.iter().map(|state| state.data.bytes()).max().unwrap()
    };
    assert!(saved_bytes(5000) <= saved_bytes(500) + 8, "{}", saved_bytes(5000));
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
