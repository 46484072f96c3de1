//! Tests for windows over all records, in one and in several subtasks.

use super::super::{Sliding, Tumbling};
use super::*;
use crate::aggregator::Count;
use crate::testing::{Collected, OperatorHarness};
use crate::window::tests::sliced::{Model, Step, steps};
use proptest::prelude::*;

type Merge =
    OperatorHarness<PartialResult<u64, u64>, PartialResult<u64, u64>, FinalAggregation<u64, Count>>;

const NO_LATENESS: Duration = Duration::ZERO;

fn local(spec: AlignedWindows) -> OperatorHarness<u64, u64, PartialAggregation<u64, Count>> {
    OperatorHarness::new(PartialAggregation::new(spec, Count, NO_LATENESS, true))
}

fn merge(
    spec: AlignedWindows,
    late_output: Option<SideOutput<u64>>,
) -> FinalAggregation<u64, Count> {
    FinalAggregation::new(spec, Count, NO_LATENESS, late_output)
}

fn tumbling() -> AlignedWindows {
    Tumbling::event_time(Duration::from_millis(10))
}

#[test]
fn a_slice_is_sent_once_before_the_watermark_that_completes_it() {
    let mut local = local(tumbling());
    for at in [3, 12, 5] {
        local.push(at, 0).expect("counts");
    }
    local.watermark(8).expect("keeps the slice");
    assert_eq!(local.records(), []);
    local.watermark(9).expect("ships the slice");
    assert_eq!(local.records(), [(Timestamp(9), PartialResult::Slice(2))]);
    local.end().expect("ships the rest");
    assert_eq!(local.records(), [(Timestamp(19), PartialResult::Slice(1))]);
}

#[test]
fn late_records_reach_the_side_output() {
    let mut local = local(tumbling());
    local.watermark(20).expect("passes");
    local.push(4, 44).expect("is late");
    assert_eq!(local.stats().late.load(Relaxed), 1);
    let tag = SideOutput::new("late");
    let (mut merge, late) = OperatorHarness::with_side(merge(tumbling(), Some(tag.clone())), &tag);
    for (at, partial) in local.records() {
        merge.push(at.0, partial).expect("passes it on");
    }
    let mut taken = Vec::new();
    late.take(&mut taken);
    assert_eq!(taken, [(Timestamp(4), 44)]);
}

#[test]
fn slices_are_sent_only_while_there_is_room_downstream() {
    let mut local = local(Tumbling::event_time(Duration::from_millis(1)));
    for at in 0..1_000 {
        local.push(at, 0).expect("counts");
    }
    local.set_room(false);
    local.end().expect("suspends");
    assert_eq!(local.records().len(), 256);
    local.set_room(true);
    local.turn().expect("continues");
    assert_eq!(local.records().len(), 744);
}

#[test]
fn a_check_of_the_memory_limit_keeps_the_current_slice() {
    let mut local = PartialAggregation::<u64, _>::new(tumbling(), Count, NO_LATENESS, true);
    let mut out = Collected::default();
    local.process(Timestamp(3), 0, &mut out).expect("counts");
    let mut check = StateVisitor::enforce_memory_limit();
    local.state(&mut check).expect("has no limit");
    assert_eq!((local.length, local.current), (10, 1));
}

#[test]
fn processing_time_windows_follow_the_clock_of_the_merging_subtask() {
    let spec = Tumbling::processing_time(Duration::from_millis(10));
    let (mut local, mut merge) = (local(spec), Merge::new(merge(spec, None)));
    for at in [i64::MIN, 700] {
        local.push(at, 0).expect("passes on");
    }
    for (at, partial) in local.records() {
        merge.push(at.0, partial).expect("counts");
    }
    merge.advance(Duration::from_millis(10)).expect("fires");
    let window = super::super::TimeWindow::new(0, 10);
    assert_eq!(merge.values(), [Windowed { key: (), window, value: 2 }]);
}

proptest! {
    #[test]
    fn two_subtasks_together_emit_the_windows_of_the_model(
        size in 1i64..40, slide in 1i64..40, offset in -50i64..50, steps in steps(),
    ) {
        prop_assume!(slide <= size);
        let ms = |n: i64| Duration::from_millis(n as u64);
        let spec = Sliding::event_time(ms(size), ms(slide)).offset_ms(offset);
        let mut locals = [local(spec), local(spec)];
        let mut merge = Merge::new(merge(spec, None));
        for step in steps.iter().chain([&Step::Watermark(i64::MAX)]) {
            match *step {
                Step::Record(at, key) => locals[key as usize % 2].push(at, key).expect("counts"),
                Step::Watermark(at) => {
                    for local in &mut locals {
                        local.watermark(at).expect("ships");
                        for (at, partial) in local.records() {
                            merge.push(at.0, partial).expect("merges");
                        }
                    }
                    merge.watermark(at).expect("fires");
                }
            }
        }
        let model = Model::run(size, slide, offset, &steps);
        let mut want = std::collections::BTreeMap::new();
        for (start, _, _, records) in model.fired {
            *want.entry(start).or_insert(0) += records.len() as u64;
        }
        let got: Vec<_> =
            merge.values().into_iter().map(|w| (w.window.start.0, w.value)).collect();
        prop_assert_eq!(got, want.into_iter().collect::<Vec<_>>());
        let late = locals.iter().map(|local| local.stats().late.load(Relaxed)).sum::<u64>();
        prop_assert_eq!(late, model.late);
    }
}
