//! Tests of keyed process functions and their timers.

mod restore;

use super::*;
use crate::process::{ChainLimit, ProcessContext, TimeDomain, TimerContext};
use crate::state::ValueState;
use crate::testing::OperatorHarness;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Order of a test to its function.
#[derive(Clone, Copy, Debug)]
enum Do {
    Count,
    Event(i64),
    DeleteEvent(i64),
    Processing(i64),
    DeleteProcessing(i64),
    Clear,
}

/// Follows orders and emits `(key, number)`: the count, or the time of a timer that fires. A
/// timer at a multiple of 100 sets another one, 10 ms later.
#[derive(Clone)]
struct Obedient;

impl KeyedProcessFunction<u64, (u64, Do)> for Obedient {
    type Out = (u64, i64);
    type State = ValueState<u64, i64>;

    fn open(
        &mut self,
        states: &mut KeyedStates<u64>,
        _: &mut OpenContext<'_>,
    ) -> Result<Self::State> {
        states.value("count")
    }

    fn process<C: Collector<Self::Out>>(
        &mut self,
        count: &mut Self::State,
        cx: &ProcessContext<'_, u64>,
        (key, order): (u64, Do),
        out: &mut C,
    ) -> Result {
        match order {
            Do::Count => {
                let n = count.update(cx, |n| {
                    *n += 1;
                    *n
                });
                return out.collect(cx.timestamp(), (key, n));
            }
            Do::Event(at) => cx.register_event_timer(Timestamp(at)),
            Do::DeleteEvent(at) => cx.delete_event_timer(Timestamp(at)),
            Do::Processing(at) => cx.register_processing_timer(Timestamp(at)),
            Do::DeleteProcessing(at) => cx.delete_processing_timer(Timestamp(at)),
            Do::Clear => count.take(cx).is_some(),
        };
        Ok(())
    }

    fn on_timer<C: Collector<Self::Out>>(
        &mut self,
        _: &mut Self::State,
        cx: &TimerContext<'_, u64>,
        at: Timestamp,
        out: &mut C,
    ) -> Result {
        if at.0 % 100 == 0 {
            match cx.domain() {
                TimeDomain::Event => cx.register_event_timer(Timestamp(at.0 + 10)),
                TimeDomain::Processing => cx.register_processing_timer(Timestamp(at.0 + 10)),
            };
        }
        out.collect(at, (*cx.key(), at.0))
    }
}

type Harness =
    OperatorHarness<(u64, Do), Keyed<u64, (u64, Do)>, KeyedProcess<u64, (u64, Do), Obedient>>;

fn harness(orders: impl IntoIterator<Item = (u64, Do)>) -> Harness {
    let mut harness = OperatorHarness::keyed(KeyedProcess::new(Obedient), |r: &(u64, Do)| r.0);
    for order in orders {
        harness.push(3, order).expect("obeys");
    }
    harness
}

#[test]
fn a_value_belongs_to_its_key() {
    let (count, clear) = (Do::Count, Do::Clear);
    let mut h = harness([(1, count), (1, count), (2, count), (1, clear), (1, count)]);
    assert_eq!(h.values(), [(1, 1), (1, 2), (2, 1), (1, 1)]);
}

#[test]
fn event_timers_fire_once_in_order_and_before_the_watermark() {
    use Do::{DeleteEvent, Event};
    let mut h = harness([(1, Event(30)), (2, Event(10)), (1, Event(30)), (1, Event(20))]);
    h.push(3, (1, DeleteEvent(20))).expect("obeys");
    assert_eq!(h.stats().timers.load(Relaxed), 2);
    h.watermark(9).expect("fires");
    assert_eq!(h.values(), []);
    h.watermark(30).expect("fires");
    assert_eq!(h.values(), [(2, 10), (1, 30)]);
    h.watermark(90).expect("fires");
    assert_eq!(h.values(), []);
    assert_eq!(h.stats().timers.load(Relaxed), 0);
    h.push(91, (1, Event(5))).expect("obeys");
    assert_eq!(h.values(), [], "a timer for the past waits for the next watermark");
    h.watermark(91).expect("fires");
    assert_eq!(h.values(), [(1, 5)]);
}

#[test]
fn a_timer_may_set_the_next_one() {
    let mut h = harness([(1, Do::Event(100)), (2, Do::Event(105)), (3, Do::Event(200))]);
    h.watermark(150).expect("fires");
    assert_eq!(h.values(), [(1, 100), (2, 105), (1, 110)]);
    h.watermark(205).expect("fires");
    assert_eq!(h.values(), [(3, 200)]);
    h.end().expect("fires");
    assert_eq!(h.values(), [(3, 210)]);
}

#[test]
fn timers_wait_for_room_and_fire_before_the_watermark() {
    let mut h = harness((0..1000).map(|key| (key, Do::Event(key as i64 * 2 + 1))));
    h.set_room(false);
    h.watermark(5000).expect("is suspended");
    assert_eq!(h.records().len(), 0);
    assert_eq!(h.signals(), []);
    h.set_room(true);
    h.turn().expect("fires");
    assert_eq!(h.values(), (0..1000).map(|k| (k, k as i64 * 2 + 1)).collect::<Vec<_>>());
    assert_eq!(h.signals(), [Signal::Watermark(Timestamp(5000))]);
}

#[test]
fn more_timers_than_fire_at_once_all_fire() {
    let mut h = harness((0..10_000).map(|key| (key, Do::Event(1))));
    h.watermark(1).expect("fires");
    assert_eq!(h.records().len(), 10_000);
    assert_eq!(h.signals(), [Signal::Watermark(Timestamp(1))]);
}

#[test]
fn processing_timers_follow_the_clock() {
    use Do::{DeleteProcessing, Processing};
    let mut h = harness([(1, Processing(30)), (2, Processing(100)), (1, Processing(20))]);
    h.push(3, (1, DeleteProcessing(20))).expect("obeys");
    h.watermark(1000).expect("fires nothing");
    h.advance(Duration::from_millis(30)).expect("fires");
    assert_eq!(h.values(), [(1, 30)]);
    h.advance(Duration::from_millis(70)).expect("fires");
    assert_eq!(h.values(), [(2, 100)]);
    h.advance(Duration::from_millis(10)).expect("fires");
    assert_eq!(h.values(), [(2, 110)]);
}

/// Sets as many timers, one after the other, as the record says.
#[derive(Clone)]
struct Chain;

impl KeyedProcessFunction<u64, u64> for Chain {
    type Out = u64;
    type State = ValueState<u64, u64>;

    fn open(
        &mut self,
        states: &mut KeyedStates<u64>,
        _: &mut OpenContext<'_>,
    ) -> Result<Self::State> {
        states.value("steps")
    }

    fn process<C: Collector<u64>>(
        &mut self,
        left: &mut Self::State,
        cx: &ProcessContext<'_, u64>,
        steps: u64,
        _: &mut C,
    ) -> Result {
        left.set(cx, steps);
        cx.register_event_timer(cx.timestamp() + Duration::from_secs(1));
        Ok(())
    }

    fn on_timer<C: Collector<u64>>(
        &mut self,
        left: &mut Self::State,
        cx: &TimerContext<'_, u64>,
        at: Timestamp,
        out: &mut C,
    ) -> Result {
        let left = left.update(cx, |left| {
            *left -= 1;
            *left
        });
        if left == 0 {
            return out.collect(at, at.0 as u64 / 1000);
        }
        cx.register_event_timer(at + Duration::from_secs(1));
        Ok(())
    }
}

#[test]
fn a_long_chain_of_timers_runs_to_its_end_and_an_endless_one_fails() {
    let chain = || OperatorHarness::keyed(KeyedProcess::new(Chain), |steps: &u64| *steps);
    let mut long = chain();
    long.push(0, 300_000).expect("sets a timer");
    long.end().expect("all fire");
    assert_eq!(long.values(), [300_000]);

    let mut process = KeyedProcess::new(Chain);
    process.runtime.timers.chains = ChainLimit::of_steps(10_000);
    let mut endless = OperatorHarness::keyed(process, |steps: &u64| *steps);
    for steps in [u64::MAX, 3, 9999] {
        endless.push(0, steps).expect("sets a timer");
    }
    let error = endless.end().expect_err("one never ends");
    assert_eq!(error.operator(), Some("operator"));
    assert!(error.message().contains("`on_timer`"), "{error}");
    assert_eq!(endless.values(), [3, 9999], "the other chains are complete");
}

#[test]
fn a_processing_timer_that_sets_itself_fires_once_a_millisecond() {
    #[derive(Clone)]
    struct Always;
    impl KeyedProcessFunction<u64, u64> for Always {
        type Out = Timestamp;
        type State = ();
        fn open(&mut self, _: &mut KeyedStates<u64>, _: &mut OpenContext<'_>) -> Result {
            Ok(())
        }
        fn process<C: Collector<Timestamp>>(
            &mut self,
            _: &mut (),
            cx: &ProcessContext<'_, u64>,
            _: u64,
            _: &mut C,
        ) -> Result {
            cx.register_processing_timer(cx.processing_time());
            Ok(())
        }
        fn on_timer<C: Collector<Timestamp>>(
            &mut self,
            _: &mut (),
            cx: &TimerContext<'_, u64>,
            at: Timestamp,
            out: &mut C,
        ) -> Result {
            cx.register_processing_timer(cx.processing_time());
            out.collect(at, at)
        }
    }
    let mut h = OperatorHarness::keyed(KeyedProcess::new(Always), |k: &u64| *k);
    h.push(0, 1).expect("sets a timer");
    assert_eq!(h.values(), [Timestamp(0)]);
    h.advance(Duration::from_millis(1)).expect("fires");
    assert_eq!(h.values(), [Timestamp(0)]);
}
