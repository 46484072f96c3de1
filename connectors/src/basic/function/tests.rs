//! Functions that emit, wait, fail and continue after a recovery.

use super::*;
use crate::kit::testing::{Attempt, Reading, read_all, read_in_attempts};
use tidegate_engine::channel::Signal;
use tidegate_engine::error::Error;

#[test]
fn records_and_watermarks_keep_their_order_and_watermarks_never_go_back() {
    let mut n = 0i64;
    let source = FunctionSource::new(move |ctx: &mut SourceContext<i64>| {
        n += 1;
        ctx.collect_with_timestamp(n, n * 10);
        ctx.emit_watermark(if n == 3 { 5 } else { n * 10 });
        Ok(if n == 5 { SourceStatus::Done } else { SourceStatus::More })
    });
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    assert!(reading.until(|_| false).unwrap());
    let want: Vec<_> = (1..=5).map(|n| (Timestamp(n * 10), n)).collect();
    assert_eq!(reading.take_records(), want);
    let want = [10, 20, 40, 50].map(|at| Signal::Watermark(Timestamp(at)));
    assert_eq!(reading.signals(), want, "the one that goes back is dropped");
}

#[test]
fn a_source_that_was_idle_is_active_from_its_next_record() {
    let mut calls = 0;
    let source = FunctionSource::new(move |ctx: &mut SourceContext<i64>| {
        calls += 1;
        ctx.emit_watermark(10);
        ctx.mark_idle();
        ctx.collect_with_timestamp(calls, 20);
        ctx.collect_with_timestamp(calls, 20);
        Ok(SourceStatus::Done)
    });
    let mut reading = Reading::open(&source, 0, 1).unwrap();
    assert!(reading.until(|_| false).unwrap());
    let watermark = Signal::Watermark(Timestamp(10));
    assert_eq!(reading.signals(), [watermark, Signal::Idle, watermark]);
}

#[test]
fn the_greatest_watermark_does_not_end_the_stream() {
    let mut calls = 0;
    let source = FunctionSource::new(move |ctx: &mut SourceContext<u32>| {
        calls += 1;
        ctx.emit_watermark(Timestamp::MAX);
        ctx.collect(calls);
        Ok(if calls == 2 { SourceStatus::Done } else { SourceStatus::Idle(Duration::ZERO) })
    });
    let got = read_all(&source, 2);
    assert_eq!((got.values, got.fault), (vec![1, 2, 1, 2], None));
}

#[test]
fn records_beyond_the_budget_wait() {
    let source = FunctionSource::new(|ctx: &mut SourceContext<u64>| {
        assert!(ctx.budget() <= 100);
        (0..1000).for_each(|n| ctx.collect(n));
        Ok(SourceStatus::Done)
    });
    let got = read_all(&source, 1);
    assert_eq!(got.values, (0..1000).collect::<Vec<_>>());
    assert_eq!(got.position, "record 1000 of subtask 0");
}

/// Emits 0 to 99 in bursts; with `sets_position`, sets its position before each.
fn counting(sets_position: bool) -> impl Source<Item = u64> {
    let mut next = None;
    let function = move |ctx: &mut SourceContext<u64>| {
        let from = match next {
            Some(next) => next,
            None => ctx.restored_position::<u64>()?.unwrap_or(0),
        };
        if sets_position {
            ctx.set_position(&from)?;
        }
        let end = (from + 7).min(100);
        (from..end).for_each(|n| ctx.collect(n));
        next = Some(end);
        Ok(if end == 100 { SourceStatus::Done } else { SourceStatus::More })
    };
    FunctionSource::new(function).replayable()
}

#[test]
fn records_that_a_checkpoint_covers_are_not_repeated() {
    for sets_position in [false, true] {
        let cuts = [(1, 10, 4), (1, 3, 20), (1, 0, 1), (1, 25, 0)];
        let got = read_in_attempts(&counting(sets_position), &cuts, 2, 1).unwrap();
        assert_eq!(got, (0..100).collect::<Vec<_>>(), "{sets_position}");
        let other = read_in_attempts(&counting(sets_position), &cuts, 2, 2);
        let error = other.unwrap_err().to_string();
        assert!(error.contains("had a parallelism of 1"), "{error}");
    }
}

#[test]
fn a_finished_function_stays_finished_after_a_recovery() {
    let source = counting(true);
    let attempt = Attempt::after(1, vec![vec![]]);
    let mut reading = Reading::begin(&source, 0, 1, &attempt).unwrap();
    assert!(reading.until(|_| false).unwrap());
    assert_eq!(reading.kept(), 0);
}

#[test]
fn a_function_that_is_replayable_only_since_the_checkpoint_starts_from_the_beginning() {
    let function = |ctx: &mut SourceContext<u64>| {
        (0..3).for_each(|n| ctx.collect(n));
        Ok(SourceStatus::Done)
    };
    let source = FunctionSource::new(function);
    let mut reading = Reading::begin(&source, 0, 1, &Attempt::first()).unwrap();
    reading.some(1, 1).unwrap();
    let attempt = Attempt::after(1, vec![reading.reader.splits().unwrap()]);
    let source = source.replayable();
    let mut reading = Reading::begin(&source, 0, 1, &attempt).unwrap();
    assert!(reading.until(|_| false).unwrap());
    assert_eq!(reading.kept(), 3);
}

#[test]
fn an_error_of_the_function_fails_the_source() {
    let source = FunctionSource::new(|_: &mut SourceContext<()>| Err(Error::user("no more")));
    assert_eq!(read_all(&source, 1).fault.unwrap().to_string(), "no more");
}
