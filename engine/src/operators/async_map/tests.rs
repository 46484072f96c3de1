//! Calls that answer when the test says so.

use super::*;
use crate::operators::DeadLetter;
use crate::side::SideOutput;
use crate::sync::{Mutex, MutexGuard};
use crate::testing::{Attempt, Collected, OperatorHarness};
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

type Answer = Result<u64, String>;

/// A service whose answers the test gives.
#[derive(Clone, Default)]
struct Service(Arc<Mutex<Answers>>);

#[derive(Default)]
struct Answers {
    ready: HashMap<u64, Vec<Answer>>,
    waiting: HashMap<u64, std::task::Waker>,
    calls: Vec<u64>,
}

struct Asked(Service, u64);

impl Future for Asked {
    type Output = Answer;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Answer> {
        let mut answers = self.0.lock();
        if let Some(answer) = answers.ready.get_mut(&self.1).and_then(Vec::pop) {
            return Poll::Ready(answer);
        }
        answers.waiting.insert(self.1, context.waker().clone());
        Poll::Pending
    }
}

impl Service {
    fn lock(&self) -> MutexGuard<'_, Answers> {
        self.0.lock()
    }

    fn call(&self) -> impl Fn(u64, u32) -> Asked + Clone + Send + 'static {
        let service = self.clone();
        move |n, _| {
            service.lock().calls.push(n);
            Asked(service.clone(), n)
        }
    }

    fn answer(&self, n: u64, answer: Result<u64, &str>) {
        let mut answers = self.lock();
        let answer = answer.map_err(str::to_owned);
        answers.ready.entry(n).or_default().push(answer);
        if let Some(waker) = answers.waiting.remove(&n) {
            drop(answers);
            waker.wake();
        }
    }
}

fn operator(
    settings: AsyncSettings<u64>,
    service: &Service,
) -> AsyncMap<u64, u64, impl Fn(u64, u32) -> Asked + Clone + Send + 'static, Asked> {
    AsyncMap::new(settings, service.call())
}

#[test]
fn ordered_results_wait_for_earlier_ones_and_watermarks_for_their_records() {
    let service = Service::default();
    let mut harness = OperatorHarness::new(operator(AsyncSettings::ordered(), &service));
    for n in 1..=3 {
        harness.push(n as i64, n).expect("it is called");
    }
    harness.watermark(3).expect("it waits");
    service.answer(2, Ok(20));
    harness.turn().expect("a turn");
    assert_eq!(harness.values(), Vec::<u64>::new());
    service.answer(1, Ok(10));
    harness.turn().expect("a turn");
    assert_eq!(harness.values(), [10, 20]);
    service.answer(3, Ok(30));
    harness.turn().expect("a turn");
    let last = harness.records();
    assert_eq!(last, [(Timestamp(3), 30)], "the grammar check sees no late record");
}

#[test]
fn unordered_results_leave_at_once_but_not_across_a_watermark() {
    let service = Service::default();
    let mut harness = OperatorHarness::new(operator(AsyncSettings::unordered(), &service));
    harness.push(1, 1).expect("it is called");
    harness.push(2, 2).expect("it is called");
    harness.watermark(2).expect("it waits");
    harness.push(3, 3).expect("it is called");
    service.answer(3, Ok(30));
    service.answer(2, Ok(20));
    harness.turn().expect("a turn");
    assert_eq!(harness.values(), [20]);
    service.answer(1, Ok(10));
    harness.turn().expect("a turn");
    assert_eq!(harness.values(), [10, 30]);
}

#[test]
fn an_answer_at_hand_needs_no_queue_and_the_capacity_bounds_the_others() {
    let service = Service::default();
    let settings = AsyncSettings::ordered().capacity(2);
    let mut harness = OperatorHarness::new(operator(settings, &service));
    service.answer(1, Ok(10));
    harness.push(1, 1).expect("it is called");
    assert_eq!(harness.values(), [10]);
    harness.push(2, 2).expect("it is called");
    assert!(harness.has_room());
    harness.push(3, 3).expect("it is called");
    assert!(!harness.has_room());
    // A batch may bring more records than there is room for.
    harness.push(4, 4).expect("it waits");
    assert_eq!(service.lock().calls, [1, 2, 3]);
    service.answer(2, Ok(20));
    harness.turn().expect("a turn");
    assert_eq!(service.lock().calls, [1, 2, 3, 4]);
    service.answer(3, Ok(30));
    harness.turn().expect("a turn");
    assert!(harness.has_room());
}

#[test]
fn failed_and_silent_calls_are_made_again_after_a_pause_and_then_given_up() {
    let service = Service::default();
    let tag = SideOutput::new("bad");
    let pause = Duration::from_millis(100);
    let settings = AsyncSettings::ordered()
        .timeout(Duration::from_secs(5))
        .retry(Retry::exponential(3, pause, Duration::from_secs(1)))
        .dead_letters(&tag);
    let (mut harness, letters) = OperatorHarness::with_side(operator(settings, &service), &tag);
    harness.turn().expect("a turn");
    harness.push(1, 1).expect("it is called");
    service.answer(1, Err("503"));
    harness.turn().expect("a turn");
    assert_eq!(service.lock().calls, [1]);
    harness.advance(pause).expect("the second call");
    assert_eq!(service.lock().calls, [1, 1]);
    // It says nothing.
    harness.advance(Duration::from_secs(5)).expect("it is too late");
    harness.advance(pause).expect("too early");
    assert_eq!(service.lock().calls.len(), 2);
    harness.advance(pause).expect("the third call");
    assert_eq!(service.lock().calls.len(), 3);
    service.answer(1, Err("500"));
    harness.turn().expect("a turn");
    let letters = letters.drain();
    assert_eq!(letters.len(), 1);
    let DeadLetter { record, reason, attempts, .. } = &letters[0].1;
    assert_eq!((*record, reason.as_str(), *attempts), (1, "500", 3));
    harness.end().expect("nothing is left");
}

#[test]
fn without_dead_letters_the_last_failure_fails_the_job() {
    let service = Service::default();
    let settings = AsyncSettings::ordered().timeout(Duration::from_secs(1));
    let mut harness = OperatorHarness::new(operator(settings, &service));
    harness.turn().expect("a turn");
    harness.push(1, 1).expect("it is called");
    let late = harness.advance(Duration::from_secs(1)).expect_err("no answer");
    assert!(late.message().contains("timeout: no answer within 1s"), "{late}");
}

#[test]
fn the_timeout_of_a_call_begins_with_the_call_and_not_with_the_last_turn() {
    let service = Service::default();
    let settings = AsyncSettings::ordered().timeout(Duration::from_secs(1));
    let mut operator = operator(settings, &service);
    let clock = Clock::manual(Timestamp(0));
    operator.clock = clock.clone();
    let mut out = Collected::default();
    operator.turn(clock.now());
    clock.advance(Duration::from_secs(60));
    let called = operator.process(Timestamp(1), 1, &mut out);
    called.expect("it is called");
    operator.turn(clock.now());
    let timer = operator.timer(clock.now(), &mut out);
    timer.expect("the call has just begun");
    clock.advance(Duration::from_secs(1));
    operator.turn(clock.now());
    assert!(operator.timer(clock.now(), &mut out).is_err(), "no answer");
}

#[test]
fn a_call_that_wakes_itself_again_and_again_holds_up_neither_its_turn_nor_its_timeout() {
    let settings = AsyncSettings::<u64>::ordered().timeout(Duration::from_secs(1));
    let call = |_: u64, _| {
        let mut polls = 0;
        std::future::poll_fn::<Answer, _>(move |context| {
            polls += 1;
            assert!(polls < 100, "the turn never ends");
            context.waker().wake_by_ref();
            Poll::Pending
        })
    };
    let mut harness = OperatorHarness::new(AsyncMap::new(settings, call));
    harness.push(1, 1).expect("the turn ends");
    let late = harness.advance(Duration::from_secs(1)).expect_err("no answer");
    assert!(late.message().contains("timeout"), "{late}");
}

#[test]
fn a_call_that_panics_leaves_the_others_alone() {
    let tag = SideOutput::new("bad");
    let settings = AsyncSettings::ordered().dead_letters(&tag);
    let call = |n: u64, _| async move {
        assert!(n != 2, "no two");
        Ok::<_, String>(n)
    };
    let operator = AsyncMap::new(settings, call);
    let (mut harness, letters) = OperatorHarness::with_side(operator, &tag);
    for n in 1..=3 {
        harness.push(1, n).expect("the job keeps running");
    }
    harness.turn().expect("a turn");
    assert_eq!(harness.values(), [1, 3]);
    assert!(letters.drain()[0].1.reason.contains("no two"));
}

#[test]
fn records_in_flight_are_part_of_a_checkpoint_and_their_calls_are_made_again() {
    let service = Service::default();
    let mut before = OperatorHarness::new(operator(AsyncSettings::ordered(), &service));
    for n in 1..=3 {
        before.push(n as i64, n).expect("it is called");
    }
    service.answer(1, Ok(10));
    before.turn().expect("a turn");
    assert_eq!(before.values(), [10]);
    let saved = vec![(0, before.save().expect("it is saved"))];
    let service = Service::default();
    let operator = operator(AsyncSettings::ordered(), &service);
    let mut after = Attempt::new().restored(saved).plain(operator).expect("it is restored");
    after.turn().expect("a turn");
    assert_eq!(service.lock().calls, [2, 3]);
    service.answer(3, Ok(30));
    service.answer(2, Ok(20));
    after.turn().expect("a turn");
    assert_eq!(after.values(), [20, 30]);
    after.end().expect("nothing is left");
}
