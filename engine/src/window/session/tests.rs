//! Tests single sessions, and compares random ones with a simple model.

use super::*;
use crate::aggregator::{Count, distinct, distinct_if, filtered};
use crate::hash::{DEFAULT_MAX_PARALLELISM, KeyShare};
use crate::testing::{Attempt, MemorySpill, OperatorHarness};
use proptest::prelude::*;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;

type Windows = SessionWindows<u32, (u32, i64), Count>;
type Harness = OperatorHarness<(u32, i64), Keyed<u32, (u32, i64)>, Windows>;
type Row = (u32, i64, i64, u64);

fn windows(gap: u64) -> Windows {
    SessionWindows::new(Session::event_time(Duration::from_millis(gap)), Count)
}

fn harness(windows: Windows) -> Harness {
    OperatorHarness::keyed(windows, |record| record.0)
}

fn push(harness: &mut Harness, key: u32, times: &[i64]) {
    times.iter().for_each(|t| harness.push(*t, (key, *t)).expect("takes it"));
}

fn rows(harness: &mut Harness) -> Vec<Row> {
    let rows = harness.values().into_iter();
    rows.map(|w| (w.key, w.window.start.0, w.window.end.0, w.value)).collect()
}

#[test]
fn a_session_ends_when_no_record_can_touch_it_and_is_not_late_downstream() {
    let mut h = harness(windows(10));
    push(&mut h, 1, &[0]);
    h.watermark(9).expect("waits");
    push(&mut h, 1, &[10]);
    h.watermark(19).expect("waits");
    assert_eq!(rows(&mut h), []);

    h.watermark(20).expect("fires");
    assert_eq!(h.records()[0].0, Timestamp(19));
    assert_eq!(h.signals(), [8, 18, 20].map(|at| Signal::Watermark(Timestamp(at))));
    h.end().expect("ends");
    assert_eq!(rows(&mut h), [], "once");
}

#[test]
fn one_record_joins_three_sessions_and_touching_is_enough() {
    let mut h = harness(windows(10));
    push(&mut h, 1, &[40, 0, 20, 10, 60]);
    h.end().expect("ends");
    assert_eq!(rows(&mut h), [(1, 0, 30, 3), (1, 40, 50, 1), (1, 60, 70, 1)]);
    let mut h = harness(windows(10));
    push(&mut h, 1, &[0, 20, 22, 10]);
    h.end().expect("ends");
    assert_eq!(rows(&mut h), [(1, 0, 32, 4)]);
}

#[test]
fn sessions_are_emitted_in_the_order_of_their_ends() {
    let mut h = harness(windows(10));
    push(&mut h, 1, &[0, 8, 16]);
    push(&mut h, 2, &[3]);
    push(&mut h, 3, &[15]);
    h.watermark(100).expect("fires");
    assert_eq!(rows(&mut h), [(2, 3, 13, 1), (3, 15, 25, 1), (1, 0, 26, 3)]);
}

#[test]
fn a_late_record_is_counted_and_goes_to_the_side_output() {
    let tag = SideOutput::new("late");
    let windows = windows(10).late_output(Some(tag.clone()));
    let (mut h, side) = OperatorHarness::keyed_with_side(windows, |r: &(u32, i64)| r.0, &tag);
    push(&mut h, 1, &[0, 12]);
    h.watermark(15).expect("fires the first");
    assert_eq!(rows(&mut h), [(1, 0, 10, 1)]);
    // Both [1, 11) and [5, 15) have passed, but the second touches a living session.
    push(&mut h, 1, &[1, 5]);
    h.end().expect("ends");
    assert_eq!(rows(&mut h), [(1, 5, 22, 2)]);
    let mut late = Vec::new();
    side.take(&mut late);
    assert_eq!(late, [(Timestamp(1), (1, 1))]);
    assert_eq!(h.stats().late.load(Relaxed), 1);
}

#[test]
fn a_late_record_within_the_lateness_emits_its_session_again() {
    let mut h = harness(windows(10).allowed_lateness(Duration::from_millis(20)));
    push(&mut h, 1, &[0]);
    h.watermark(10).expect("fires");
    push(&mut h, 1, &[0]);
    assert_eq!(rows(&mut h), [(1, 0, 10, 1), (1, 0, 10, 2)]);
    push(&mut h, 1, &[8]);
    assert_eq!(rows(&mut h), [], "it lives again until 18");
    h.watermark(18).expect("fires");
    assert_eq!(rows(&mut h), [(1, 0, 18, 3)]);
    h.watermark(37).expect("keeps");
    push(&mut h, 1, &[1]);
    assert_eq!(rows(&mut h), [(1, 0, 18, 4)]);
    h.watermark(38).expect("forgets");
    push(&mut h, 1, &[1]);
    assert_eq!(h.stats().late.load(Relaxed), 1);
    h.end().expect("ends");
    assert_eq!(rows(&mut h), []);
}

#[test]
fn firing_stops_without_room_and_continues_later() {
    let mut h = harness(windows(10));
    (0..1000).for_each(|key| push(&mut h, key, &[0]));
    h.set_room(false);
    h.watermark(100).expect("suspends");
    assert_eq!((h.values().len(), h.signals().len()), (256, 0));
    h.set_room(true);
    h.turn().expect("continues");
    assert_eq!((h.values().len(), h.signals().len()), (744, 1));
}

#[test]
fn the_gap_can_come_from_the_record() {
    let spec = Session::dynamic(|r: &(u32, i64)| Duration::from_millis(r.1 as u64));
    let mut h = OperatorHarness::keyed(SessionWindows::new(spec, Count), |r| r.0);
    for (at, gap) in [(0, 5), (6, 100), (50, 1)] {
        h.push(at, (1, gap)).expect("takes it");
    }
    h.end().expect("ends");
    let ends: Vec<_> = h.values().iter().map(|w| (w.window.end.0, w.value)).collect();
    assert_eq!(ends, [(5, 1), (106, 2)]);
    let error = h.push(200, (1, 0)).expect_err("a gap of nothing").to_string();
    assert!(error.contains("at least 1 ms"), "{error}");
}

#[test]
fn timers_end_processing_time_sessions() {
    let spec = Session::processing_time(Duration::from_millis(10));
    let mut h = harness(SessionWindows::new(spec, Count));
    push(&mut h, 1, &[777]);
    h.advance(Duration::from_millis(6)).expect("waits");
    push(&mut h, 1, &[0]);
    h.advance(Duration::from_millis(9)).expect("waits: its timer moved");
    assert_eq!(rows(&mut h), []);
    h.advance(Duration::from_millis(1)).expect("fires");
    assert_eq!(rows(&mut h), [(1, 0, 16, 2)]);
    push(&mut h, 1, &[0]);
    h.end().expect("the end of the input ends all");
    assert_eq!(rows(&mut h), [(1, 16, 26, 1)]);
}

#[test]
fn a_record_without_timestamp_is_an_error() {
    let error = harness(windows(10)).push(i64::MIN, (1, 0)).expect_err("no timestamp");
    assert!(error.to_string().contains("without event time"), "{error}");
}

#[test]
fn merged_sessions_leave_no_deadlines_behind() {
    let mut h = windows(10);
    let mut out = crate::testing::Collected::default();
    let keyed = |t| Keyed { hash: key_hash(&1u32), key: 1u32, value: (1u32, t) };
    for t in 0..10_000 {
        // Two sessions apart, then the record between them.
        for t in [t * 20, t * 20 + 20, t * 20 + 10] {
            h.process(Timestamp(t), keyed(t), &mut out).expect("takes it");
        }
    }
    assert_eq!(h.live, 1);
    assert!(h.due.len() <= 2 * h.live + 64, "{}", h.due.len());
}

#[test]
fn a_long_session_is_not_copied_into_each_earlier_record() {
    thread_local!(static COPIES: Cell<u64> = const { Cell::new(0) });

    #[derive(PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
    struct Id(i64);

    impl Clone for Id {
        fn clone(&self) -> Self {
            COPIES.set(COPIES.get() + 1);
            Id(self.0)
        }
    }

    let id = |record: &(u32, i64)| Id(record.1);
    let counts =
        (filtered(|_: &(u32, i64)| true, distinct(id)), distinct_if(|_: &(u32, i64)| [true], id));
    let windows = SessionWindows::new(Session::event_time(Duration::from_millis(10)), counts);
    let mut harness = OperatorHarness::keyed(windows, |record: &(u32, i64)| record.0);

    // Every second record opens an earlier session, and the next one closes the gap.
    for time in (0..1000).map(|n| 10_000 - 8 * (n ^ 1)) {
        harness.push(time, (1, time)).expect("takes it");
    }
    harness.watermark(20_000).expect("fires");

    assert_eq!(harness.values()[0].value, (Some(1000), [1000]));
    assert!(COPIES.get() <= 2000, "{}", COPIES.get());
}

#[test]
fn all_sessions_end_after_a_rescale_if_only_one_subtask_had_spilled() {
    let begin = |index, parallelism, saved| -> Harness {
        let spill = MemorySpill::new(100).sharing_files(true);
        let attempt = Attempt::new().subtask(index, parallelism).restored(saved);
        let attempt = attempt.of_same_program(true).spilling(Rc::new(spill));
        let harness = attempt.spill_on_request().keyed(windows(10), |r: &(u32, i64)| r.0);
        harness.expect("begins")
    };
    let saved = [0, 1].map(|me| {
        let share = KeyShare { me, parallelism: 2, max_parallelism: DEFAULT_MAX_PARALLELISM };
        let mut h = begin(me, 2, Vec::new());
        for key in (0..20).filter(|key: &u32| share.owns(key_hash(key))) {
            push(&mut h, key, &[0]);
        }
        if me == 0 {
            h.request_spill();
            h.turn().expect("spills");
        }
        (me, h.save().expect("saves"))
    });
    let mut h = begin(0, 1, saved.into());
    h.end().expect("ends");
    assert_eq!(rows(&mut h).len(), 20);
}

/// Returns the expected sessions: the sorted records of each key, split at gaps.
fn model(records: &[(u32, i64)], gap: i64) -> Vec<Row> {
    let mut sorted = records.to_vec();
    sorted.sort_unstable();
    let mut rows: Vec<Row> = Vec::new();
    for (key, t) in sorted {
        match rows.last_mut() {
            Some(row) if row.0 == key && t <= row.2 => *row = (key, row.1, t + gap, row.3 + 1),
            _ => rows.push((key, t, t + gap, 1)),
        }
    }
    rows
}

proptest! {
    #[test]
    fn out_of_order_records_give_the_sessions_of_the_sorted_records(
        records in prop::collection::vec((0u32..4, 0i64..300), 1..120),
        gap in 1i64..30,
    ) {
        let mut h = harness(windows(gap as u64));
        let mut got = Vec::new();
        for (i, (key, t)) in records.iter().enumerate() {
            push(&mut h, *key, &[*t]);
            // As far as possible without making a record late.
            if let Some(next) = records[i + 1..].iter().map(|r| r.1).min() {
                h.watermark(next - 1).expect("fires");
            }
            got.extend(rows(&mut h));
        }
        h.end().expect("ends");
        got.extend(rows(&mut h));
        got.sort_unstable();
        prop_assert_eq!(got, model(&records, gap));
        prop_assert_eq!(h.stats().late.load(Relaxed), 0);
    }
}
