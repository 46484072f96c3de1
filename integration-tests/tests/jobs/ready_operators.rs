//! Four common jobs have the same output with ready operators as with functions written by hand.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Debug;
use tidegate::prelude::*;
use tidegate::process::CoProcessFunction;
use tidegate::state::{ListState, MapState};
use tidegate::testing;
use tidegate::window::{Windowed, top};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

/// A payment, an order, a version of a customer, or a request.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Event {
    key: u64,
    at: i64,
    value: u64,
}

/// Returns events that are up to 5 s out of order.
fn timed(env: &StreamEnv, seed: u64) -> DataStream<Event> {
    let event = move |n: u64| {
        let mut dice = fastrand::Rng::with_seed(seed << 32 | n);
        Event { key: dice.u64(..20), at: (n ^ 31) as i64 * 150, value: dice.u64(..100) }
    };
    let watermarks = WatermarkStrategy::bounded_out_of_orderness(Duration::from_secs(5))
        .timestamps(|event: &Event| event.at);
    env.source(&format!("events {seed}"), Generator::new(3200, event))
        .watermarks(watermarks)
        .boxed()
}

fn events(env: &StreamEnv, seed: u64) -> KeyedStream<u64, Event> {
    timed(env, seed).key_by(|event| event.key).boxed()
}

fn assert_same<T: Ord + Debug + Send + 'static>(
    by_hand: fn(&StreamEnv) -> DataStream<T>,
    ready: fn(&StreamEnv) -> DataStream<T>,
) {
    let [expected, found] =
        [by_hand, ready].map(|job| testing::run(2, job).expect("it runs").sorted());
    assert!(expected.len() > 10, "{expected:?}");
    assert_eq!(found, expected);
}

/// Emits a key once in an hour.
#[derive(Clone)]
struct First;

impl KeyedProcessFunction<u64, Event> for First {
    type Out = u64;
    type State = ValueState<u64, ()>;

    fn open(
        &mut self,
        states: &mut KeyedStates<u64>,
        _: &mut OpenContext<'_>,
    ) -> Result<Self::State> {
        states.value("seen")
    }

    fn process<C: Collector<u64>>(
        &mut self,
        seen: &mut Self::State,
        cx: &ProcessContext<'_, u64>,
        event: Event,
        out: &mut C,
    ) -> Result {
        if seen.set(cx, ()).is_some() {
            return Ok(());
        }
        cx.register_event_timer(cx.timestamp() + HOUR);
        out.collect(cx.timestamp(), event.key)
    }

    fn on_timer<C: Collector<u64>>(
        &mut self,
        seen: &mut Self::State,
        cx: &TimerContext<'_, u64>,
        _: Timestamp,
        _: &mut C,
    ) -> Result {
        seen.clear(cx);
        Ok(())
    }
}

#[test]
fn deduplication() {
    assert_same(
        |env| events(env, 1).process(First).boxed(),
        |env| events(env, 1).first_within(HOUR).map(|event| event.key).boxed(),
    );
}

/// Returns the time of a large payment that follows a small one.
fn alarm(was_small: &mut bool, payment: Event) -> Option<i64> {
    let follows_small = std::mem::replace(was_small, payment.value < 20);
    (follows_small && payment.value > 80).then_some(payment.at)
}

/// Checks the payments of a card in the order of their times.
#[derive(Clone)]
struct Fraud;

impl KeyedProcessFunction<u64, Event> for Fraud {
    type Out = i64;
    type State = (MapState<u64, i64, Vec<Event>>, ValueState<u64, bool>);

    fn open(
        &mut self,
        states: &mut KeyedStates<u64>,
        _: &mut OpenContext<'_>,
    ) -> Result<Self::State> {
        Ok((states.map("waiting")?, states.value("was small")?))
    }

    fn process<C: Collector<i64>>(
        &mut self,
        (waiting, _): &mut Self::State,
        cx: &ProcessContext<'_, u64>,
        payment: Event,
        _: &mut C,
    ) -> Result {
        waiting.update(cx, payment.at, |payments| payments.push(payment));
        cx.register_event_timer(cx.timestamp());
        Ok(())
    }

    fn on_timer<C: Collector<i64>>(
        &mut self,
        (waiting, was_small): &mut Self::State,
        cx: &TimerContext<'_, u64>,
        at: Timestamp,
        out: &mut C,
    ) -> Result {
        for payment in waiting.remove(cx, &at.0).unwrap_or_default() {
            if let Some(alarm) = was_small.update(cx, |was_small| alarm(was_small, payment)) {
                out.collect(at, alarm)?;
            }
        }
        Ok(())
    }
}

#[test]
fn fraud_by_card() {
    assert_same(
        |env| events(env, 1).process(Fraud).boxed(),
        |env| {
            events(env, 1)
                .in_event_time_order()
                .key_by(|payment| payment.key)
                .fold(false, |was_small, _, payment| alarm(was_small, payment))
                .filter_map(|alarm| alarm)
                .boxed()
        },
    );
}

/// Emits the three highest counts of a window.
#[derive(Clone)]
struct Busiest;

impl KeyedProcessFunction<i64, Windowed<u64, u64>> for Busiest {
    type Out = (u64, u64);
    type State = ListState<i64, (u64, u64)>;

    fn open(
        &mut self,
        states: &mut KeyedStates<i64>,
        _: &mut OpenContext<'_>,
    ) -> Result<Self::State> {
        states.list("counts")
    }

    fn process<C: Collector<(u64, u64)>>(
        &mut self,
        counts: &mut Self::State,
        cx: &ProcessContext<'_, i64>,
        path: Windowed<u64, u64>,
        _: &mut C,
    ) -> Result {
        counts.add(cx, (path.value, path.key));
        cx.register_event_timer(path.window.end);
        Ok(())
    }

    fn on_timer<C: Collector<(u64, u64)>>(
        &mut self,
        counts: &mut Self::State,
        cx: &TimerContext<'_, i64>,
        at: Timestamp,
        out: &mut C,
    ) -> Result {
        let mut counts = counts.take(cx);
        counts.sort_unstable();
        counts.into_iter().rev().take(3).try_for_each(|count| out.collect(at, count))
    }
}

#[test]
fn top_paths_per_minute() {
    fn counts(env: &StreamEnv) -> DataStream<Windowed<u64, u64>> {
        events(env, 1).window(Tumbling::event_time(MINUTE)).count().boxed()
    }

    assert_same(
        |env| counts(env).key_by(|path| path.window.end.0).process(Busiest).boxed(),
        |env| {
            counts(env)
                .window_all(SameWindow)
                .aggregate(top(3, |path: &Windowed<u64, u64>| (path.value, path.key)))
                .flat_map(|minute| minute.value)
                .map(|path| (path.value, path.key))
                .boxed()
        },
    );
}

/// Gives each order the version of its customer that was valid at its time.
#[derive(Clone)]
struct Versions;

impl CoProcessFunction<u64, Event, Event> for Versions {
    type Out = (u64, u64);
    type State = (MapState<u64, i64, Vec<u64>>, ValueState<u64, BTreeMap<i64, u64>>);

    fn open(
        &mut self,
        states: &mut KeyedStates<u64>,
        _: &mut OpenContext<'_>,
    ) -> Result<Self::State> {
        Ok((states.map("orders")?, states.value("versions")?))
    }

    fn process1<C: Collector<Self::Out>>(
        &mut self,
        (orders, _): &mut Self::State,
        cx: &ProcessContext<'_, u64>,
        order: Event,
        _: &mut C,
    ) -> Result {
        orders.update(cx, order.at, |orders| orders.push(order.value));
        cx.register_event_timer(cx.timestamp());
        Ok(())
    }

    fn process2<C: Collector<Self::Out>>(
        &mut self,
        (_, versions): &mut Self::State,
        cx: &ProcessContext<'_, u64>,
        version: Event,
        _: &mut C,
    ) -> Result {
        versions.update(cx, |versions| versions.insert(version.at, version.value));
        cx.register_event_timer(cx.timestamp());
        Ok(())
    }

    fn on_timer<C: Collector<Self::Out>>(
        &mut self,
        (orders, versions): &mut Self::State,
        cx: &TimerContext<'_, u64>,
        at: Timestamp,
        out: &mut C,
    ) -> Result {
        let valid = versions.update(cx, |versions| {
            let (&since, &version) = versions.range(..=at.0).next_back()?;
            *versions = versions.split_off(&since);
            Some(version)
        });

        let orders = orders.remove(cx, &at.0).unwrap_or_default();
        orders
            .into_iter()
            .filter_map(|order| Some((order, valid?)))
            .try_for_each(|pair| out.collect(at, pair))
    }
}

#[test]
fn orders_with_the_version_of_their_customer() {
    assert_same(
        |env| {
            timed(env, 1)
                .connect(timed(env, 2))
                .key_by(|order| order.key, |version| version.key)
                .process(Versions)
                .boxed()
        },
        |env| {
            events(env, 1)
                .as_of_join(events(env, 2))
                .map(|order, version| (order.value, version.value))
                .boxed()
        },
    );
}
