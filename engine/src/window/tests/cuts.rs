//! Restores windows from checkpoints at any point, into any number of subtasks. The results must
//! not change.

use crate::aggregator::Aggregator;
use crate::checkpoint::OperatorSnapshot;
use crate::exchange::{Either, Keyed};
use crate::graph::JobSettings;
use crate::hash::{key_group, key_hash, owner_of_group};
use crate::operator::Operator;
use crate::side::SideOutput;
use crate::testing::cut::{Case, Cuts, Kept, Numbered, Step, cuts, script};
use crate::testing::{Attempt, OperatorHarness, short_or_long};
use crate::window::*;
use proptest::prelude::*;
use std::fmt::Debug;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

type Met = Either<Numbered, Numbered>;
type All = FinalAggregation<Numbered, RecordNumbers>;

fn ms(n: i64) -> Duration {
    Duration::from_millis(n as u64)
}

/// Collects the numbers of the records in a window.
#[derive(Clone)]
struct RecordNumbers;

impl Aggregator<Numbered> for RecordNumbers {
    type Acc = Vec<u32>;
    type Out = Vec<u32>;

    fn create(&self) -> Vec<u32> {
        Vec::new()
    }

    fn add(&self, acc: &mut Vec<u32>, record: Numbered) {
        acc.push(record.1);
    }

    fn merge(&self, into: &mut Vec<u32>, other: &Vec<u32>) {
        into.extend(other);
    }

    fn result(&self, acc: &Vec<u32>) -> Vec<u32> {
        let mut all = acc.clone();
        all.sort_unstable();
        all
    }
}

fn list(
    context: &WindowContext<'_, u8>,
    elements: &Elements<Numbered>,
    out: &mut WindowOutput<(u8, i64, Vec<u32>)>,
) {
    let numbers = elements.iter().map(|(_, record)| record.1).collect();
    out.emit((*context.key, context.window.end.0, numbers));
}

fn check<Op>(
    make: impl Fn(SideOutput<Numbered>) -> Op,
    script: &[Step<Numbered>],
    cuts: &Cuts,
) -> Result<(), TestCaseError>
where
    Op: Operator<Keyed<u8, Numbered>>,
    Op::Out: Ord + Debug,
{
    let tag = SideOutput::new("late");
    let case = Case { make: &|| make(tag.clone()), key: |record: &Numbered| record.0, tag: &tag };
    case.holds(script, cuts)
}

fn check_general<As, Tr, Fun>(
    of: (As, Tr, Fun),
    lateness: i64,
    script: &[Step<Numbered>],
    cuts: &Cuts,
) -> Result<(), TestCaseError>
where
    As: WindowAssigner<Numbered>,
    Tr: Trigger<Numbered>,
    Fun: PaneFunction<u8, Numbered>,
    Fun::Out: Ord + Debug,
{
    let make = |tag| {
        let (assigner, trigger, function) = of.clone();
        GeneralWindows::new(assigner, trigger, function)
            .allowed_lateness(ms(lateness))
            .late_output(Some(tag))
    };
    check(make, script, cuts)
}

fn aligned(by_clock: bool, size: i64, slide: i64, offset: i64) -> AlignedWindows {
    let (size, slide) = (ms(size), ms(slide.min(size)));
    let spec = if by_clock {
        Sliding::processing_time(size, slide)
    } else {
        Sliding::event_time(size, slide)
    };
    spec.offset_ms(offset)
}

fn owner(record: &Numbered, parallelism: u32) -> u32 {
    let groups = JobSettings::default().max_parallelism;
    owner_of_group(key_group(key_hash(&record.0), groups), groups, parallelism)
}

/// Each case runs an operator many times, so only `make test LONG=1` has the usual number.
fn cases() -> u32 {
    short_or_long(32, 256)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases()))]

    #[test]
    fn aligned_windows(
        script in script(), cuts in cuts(), by_clock: bool,
        size in 1i64..40, slide in 1i64..40, offset in -50i64..50, lateness in 0i64..30,
    ) {
        let make = |tag| {
            SlicedWindows::new(aligned(by_clock, size, slide, offset), RecordNumbers)
                .allowed_lateness(ms(lateness))
                .late_output(Some(tag))
        };
        check(make, &script, &cuts)?;
    }

    #[test]
    fn cumulative_windows(
        script in script(), cuts in cuts(), step in 1i64..15, steps in 1i64..6, offset in -50i64..50, lateness in 0i64..30,
    ) {
        let spec = Cumulative::event_time(ms(step), ms(step * steps)).offset_ms(offset);
        let windows = SlicedWindows::new(spec, RecordNumbers);
        check(|tag| windows.clone().allowed_lateness(ms(lateness)).late_output(Some(tag)), &script, &cuts)?;

        // Each record belongs to the windows of its period that end after it and have not fired.
        let mut model = std::collections::BTreeMap::<_, Vec<u32>>::new();
        let mut watermark = i64::MIN;
        for input in &script {
            match *input {
                Step::Watermark(at) => watermark = at,
                Step::Advance(_) => {}
                Step::Record(at, (key, number)) => {
                    let start = at - (at - offset).rem_euclid(step * steps);
                    for end in (1..=steps).map(|n| start + n * step).filter(|end| *end > at.max(watermark + 1)) {
                        model.entry((TimeWindow::new(start, end), key)).or_default().push(number);
                    }
                }
            }
        }

        let case = Case { make: &|| windows.clone(), key: |record: &Numbered| record.0, tag: &SideOutput::<()>::new("") };
        let emitted = case.run(&script, &[], Kept::InMemory).emitted;
        let found: Vec<_> = emitted.into_iter().map(|(_, result)| ((result.window, result.key), result.value)).collect();
        prop_assert_eq!(found, Vec::from_iter(model));
    }

    #[test]
    fn sessions(
        script in script(), cuts in cuts(), by_clock: bool, gap in 1i64..30, lateness in 0i64..30,
    ) {
        let make = |tag| {
            let gap = move |record: &Numbered| ms(gap + i64::from(record.0 % 3));
            let spec = Session::dynamic(gap);
            let spec = if by_clock { spec.in_processing_time() } else { spec };
            SessionWindows::new(spec, RecordNumbers).allowed_lateness(ms(lateness)).late_output(Some(tag))
        };
        check(make, &script, &cuts)?;
    }

    #[test]
    fn count_windows(script in script(), cuts in cuts(), size in 1u64..9, slide in 1u64..9) {
        let make = |_| CountWindows::new(CountWindow::sliding(size, slide), RecordNumbers);
        check(make, &script, &cuts)?;
    }

    #[test]
    fn windows_with_triggers(
        script in script(), cuts in cuts(), by_clock: bool,
        size in 1i64..40, slide in 1i64..40, lateness in 0i64..30, every in 1i64..20,
    ) {
        let spec = aligned(by_clock, size, slide, 0);
        let aggregated = || Aggregated(RecordNumbers);
        let trigger = ContinuousEventTimeTrigger::of(ms(every));
        check_general((spec, trigger, aggregated()), lateness, &script, &cuts)?;
        let trigger = ContinuousProcessingTimeTrigger::of(ms(every));
        check_general((spec, trigger, aggregated()), lateness, &script, &cuts)?;
        let trigger = PurgingTrigger::of(CountTrigger::of(every as u64 / 4 + 1));
        check_general((spec, trigger, aggregated()), lateness, &script, &cuts)?;
        let spec = Session::event_time(ms(size));
        let trigger = PurgingTrigger::of(CountTrigger::of(3));
        check_general((spec, trigger, aggregated()), lateness, &script, &cuts)?;
        let trigger = ContinuousEventTimeTrigger::of(ms(every));
        check_general((spec, trigger, aggregated()), lateness, &script, &cuts)?;
    }

    #[test]
    fn windows_with_evictors(
        script in script(), cuts in cuts(), size in 1i64..40, keep in 1usize..5,
    ) {
        let function = || Buffered::new(CountEvictor::of(keep).and_after(keep), ProcessFn::new(list));
        let trigger = CountTrigger::of(3);
        check_general((GlobalWindows, trigger, function()), 0, &script, &cuts)?;
        let delta = |a: &Numbered, b: &Numbered| f64::from(b.1) - f64::from(a.1);
        let trigger = DeltaTrigger::of(keep as f64 * 4.0, delta);
        check_general((GlobalWindows, trigger, function()), 0, &script, &cuts)?;
        let trigger = EventTimeTrigger::new();
        let function = Buffered::new(TimeEvictor::after(ms(size / 2)), ProcessFn::new(list));
        let spec = Session::event_time(ms(size));
        check_general((spec, trigger, function), 20, &script, &cuts)?;
    }

    #[test]
    fn groups_of_two_streams(
        script in script(), cuts in cuts(),
        size in 1i64..40, slide in 1i64..40, offset in -50i64..50, lateness in 0i64..30,
    ) {
        let script: Vec<Step<Met>> = script.into_iter().map(|step| step.map(either)).collect();
        let tag = SideOutput::new("late");
        let make = || {
            let group = |key: &u8, window: TimeWindow, a: &[Numbered], b: &[Numbered], out: &mut Vec<_>| {
                out.push((*key, window, a.to_vec(), b.to_vec()));
            };
            CoGroupWindows::new(aligned(false, size, slide, offset), Groups::new(group))
                .allowed_lateness(ms(lateness))
                .late_output(Some(tag.clone()))
        };
        let key = |record: &Met| match record {
            Either::First((key, _)) | Either::Second((key, _)) => *key,
        };
        Case { make: &make, key, tag: &tag }.holds(&script, &cuts)?;
    }

    #[test]
    fn windows_over_all_records(
        script in script(), at: prop::sample::Index, old in 1u32..4, new in 1u32..4, by_clock: bool,
        size in 1i64..40, slide in 1i64..40, offset in -50i64..50, lateness in 0i64..30,
    ) {
        let spec = aligned(by_clock, size, slide, offset);
        let at = at.index(script.len() + 1);
        let cut = run_all(spec, lateness, &script, Some((at, new)), old);
        prop_assert_eq!(cut, run_all(spec, lateness, &script, None, old));
    }

    /// Subtasks may have different watermarks. After the restore, all begin with the lowest.
    #[test]
    fn no_window_fires_twice_after_a_restore_from_different_watermarks(
        scripts in [script(), script()], tail in script(), parallelism in 1u32..4,
        size in 1i64..40, slide in 1i64..40, lateness in 0i64..2,
    ) {
        let make = || {
            SlicedWindows::new(aligned(false, size, slide, 0), RecordNumbers).allowed_lateness(ms(20 * lateness))
        };
        let key = |record: &Numbered| record.0;
        let reached = scripts.iter().flatten().filter_map(|step| match step {
            Step::Watermark(at) => Some(*at),
            _ => None,
        });
        let reached = reached.max().unwrap_or(0);
        let play = |all: &mut Vec<OperatorHarness<_, _, _>>, me: Option<usize>, script: &[Step<Numbered>], by| {
            for step in script {
                match step {
                    Step::Record(at, record) => {
                        let owner = owner(record, all.len() as u32) as usize;
                        if me.is_none_or(|me| me == owner) {
                            all[owner].push(at + by, *record).expect("takes it");
                        }
                    }
                    Step::Watermark(at) => for (i, harness) in all.iter_mut().enumerate() {
                        if me.is_none_or(|me| me == i) {
                            harness.watermark(at + by).expect("fires");
                        }
                    },
                    Step::Advance(_) => {}
                }
            }
        };
        let run = |cut: bool| {
            let attempt = |me| Attempt::new().subtask(me, 2).keyed(make(), key).expect("begins");
            let mut all: Vec<_> = (0..2).map(attempt).collect();
            let mut emitted = Vec::new();
            for (me, script) in scripts.iter().enumerate() {
                play(&mut all, Some(me), script, 0);
            }
            if cut {
                let images = all.iter_mut().zip(0..).map(|(h, me)| (me, h.save().expect("saves")));
                let images: Vec<_> = images.collect();
                all.iter_mut().for_each(|h| emitted.extend(h.records()));
                let attempt = |me| {
                    let attempt = Attempt::new().subtask(me, parallelism).restored(images.clone());
                    attempt.keyed(make(), key).expect("begins")
                };
                all = (0..parallelism).map(attempt).collect();
            }
            play(&mut all, None, &[Step::Watermark(reached)], 0);
            play(&mut all, None, &tail, reached + 25);
            for harness in &mut all {
                harness.end().expect("ends");
                emitted.extend(harness.records());
            }
            emitted.sort_unstable();
            emitted
        };
        prop_assert_eq!(run(true), run(false));
    }
}

#[test]
fn no_window_fires_again_after_two_restores_with_one_subtask_ahead() {
    let record: Numbered = (7, 1);
    let ahead = owner(&record, 2) as usize;
    let mut snapshots: Vec<(u32, OperatorSnapshot)> = Vec::new();
    let mut ends = Vec::new();
    // After the first restore, the subtask advances less than before.
    for reached in [49, 39, 69] {
        let begin = |me| {
            let windows = SlicedWindows::new(aligned(false, 40, 10, 0), RecordNumbers);
            let attempt = Attempt::new().subtask(me, 2).restored(snapshots.clone());
            let harness = attempt.keyed(windows, |record: &Numbered| record.0);
            harness.expect("begins")
        };
        let mut all: Vec<_> = (0..2).map(begin).collect();
        if snapshots.is_empty() {
            all[ahead].push(35, record).expect("takes it");
        }
        all[ahead].watermark(reached).expect("fires");
        ends.extend(all[ahead].values().iter().map(|w| w.window.end.0));
        let saved = all.iter_mut().zip(0..);
        snapshots = saved.map(|(harness, me)| (me, harness.save().expect("saves"))).collect();
    }
    assert_eq!(ends, [40, 50, 60, 70]);
}

#[test]
fn a_clock_that_goes_back_does_not_reopen_a_fired_window() {
    let make = || SlicedWindows::new(aligned(true, 10, 10, 0), RecordNumbers);
    let key = |record: &Numbered| record.0;
    let mut before = OperatorHarness::keyed(make(), key);
    before.push(0, (1, 1)).expect("takes it");
    before.advance(ms(12)).expect("fires");
    assert_eq!(before.values().len(), 1);
    let saved = vec![(0, before.save().expect("saves"))];
    let mut after = Attempt::new().at(3).restored(saved).keyed(make(), key).expect("loads");
    after.push(0, (1, 2)).expect("takes it");
    after.end().expect("ends");
    let windows: Vec<_> = after.values().iter().map(|w| w.window.start.0).collect();
    assert_eq!(windows, [10]);
}

/// Sets a timer for a time that has passed.
#[derive(Clone)]
struct Backwards;

impl Trigger<Numbered> for Backwards {
    type State = ();

    fn on_element(
        &mut self,
        _value: &Numbered,
        _at: Timestamp,
        _window: TimeWindow,
        _state: &mut (),
        context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        context.register_event_time(Timestamp(0));
        TriggerResult::Continue
    }

    fn on_event_time(
        &mut self,
        _at: Timestamp,
        _window: TimeWindow,
        _state: &mut (),
        _context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        TriggerResult::Fire
    }
}

#[test]
fn a_timer_in_the_past_fires_at_the_next_watermark_not_at_the_restore() {
    let make = || GeneralWindows::new(GlobalWindows, Backwards, Aggregated(RecordNumbers));
    let key = |record: &Numbered| record.0;
    let mut before = OperatorHarness::keyed(make(), key);
    before.watermark(5).expect("passes");
    before.push(7, (1, 1)).expect("takes it");
    assert_eq!(before.values().len(), 0);
    let saved = vec![(0, before.save().expect("saves"))];
    let mut after = Attempt::new().restored(saved).keyed(make(), key).expect("loads");
    assert_eq!(after.values().len(), 0);
    after.watermark(6).expect("fires");
    assert_eq!(after.values().len(), 1);
}

fn either(record: Numbered) -> Met {
    if record.1.is_multiple_of(2) { Either::First(record) } else { Either::Second(record) }
}

type Local = PartialAggregation<Numbered, RecordNumbers>;

fn count_late(locals: &[OperatorHarness<Numbered, Numbered, Local>]) -> u64 {
    let late = locals.iter().map(|h| h.stats().late.load(Relaxed));
    late.sum()
}

/// Runs both phases of windows over all records, the first in several subtasks. `cut` holds the
/// step of a restore and the new parallelism. Returns the results and the number of late records.
fn run_all(
    spec: AlignedWindows,
    lateness: i64,
    script: &[Step<Numbered>],
    cut: Option<(usize, u32)>,
    parallelism: u32,
) -> (Vec<Windowed<(), Vec<u32>>>, u64) {
    let local = || PartialAggregation::new(spec, RecordNumbers, ms(lateness), true);
    let merge = || -> All { FinalAggregation::new(spec, RecordNumbers, ms(lateness), None) };
    let begin = |me, parallelism| Attempt::new().subtask(me, parallelism);
    let mut locals: Vec<_> =
        (0..parallelism).map(|me| begin(me, parallelism).plain(local()).expect("begins")).collect();
    let mut merged = begin(0, 1).plain(merge()).expect("begins");
    let (mut now, mut results, mut late) = (0, Vec::new(), 0);
    for (index, step) in script.iter().chain([&Step::Watermark(i64::MAX)]).enumerate() {
        if let Some((_, parallelism)) = cut.filter(|(at, _)| *at == index) {
            let saved = locals.iter_mut().zip(0..).map(|(h, me)| (me, h.save().expect("saves")));
            let (saved, last) =
                (saved.collect::<Vec<_>>(), vec![(0, merged.save().expect("saves"))]);
            late += count_late(&locals);
            results.extend(merged.values());
            let again = |me| begin(me, parallelism).at(now).restored(saved.clone());
            locals = (0..parallelism).map(|me| again(me).plain(local()).expect("begins")).collect();
            merged = begin(0, 1).at(now).restored(last).plain(merge()).expect("begins");
        }
        match step {
            Step::Record(at, record) => {
                let subtask = record.1 as usize % locals.len();
                locals[subtask].push(*at, *record).expect("takes it");
            }
            Step::Watermark(at) => locals.iter_mut().for_each(|h| h.watermark(*at).expect("ships")),
            Step::Advance(by) => {
                now += *by as i64;
                merged.advance(Duration::from_millis(*by)).expect("fires");
            }
        }
        for local in &mut locals {
            for (at, partial) in local.records() {
                merged.push(at.0, partial).expect("merges");
            }
        }
        if let Step::Watermark(at) = step {
            merged.watermark(*at).expect("fires");
        }
    }
    results.extend(merged.values());
    results.sort_unstable();
    (results, late + count_late(&locals))
}
