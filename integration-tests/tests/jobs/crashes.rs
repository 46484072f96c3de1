//! `testing::through_crashes` finds state that no checkpoint has, and the ready operators pass it.

mod changes;

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::panic::catch_unwind;
use tidegate::prelude::*;
use tidegate::state::{RocksDbSettings, StateBackend, key_hash};
use tidegate::testing::{Crashes, through_crashes, through_crashes_with};
use tidegate::window::{Count, Windowed, distinct, top};

fn sorted<T: Ord>(mut records: Vec<T>) -> Vec<T> {
    records.sort();
    records
}

/// Returns the seeds to try. `TIDEGATE_SEEDS` asks for more.
fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("TIDEGATE_SEEDS").map_or(2, |seeds| seeds.parse().expect("a number"))
}

fn letters(env: &StreamEnv) -> KeyedStream<u64, u64> {
    env.source("letters", Generator::new(200, |n| n % 7)).key_by(|letter| *letter).boxed()
}

fn count_in_a_closure(env: &StreamEnv) -> DataStream<(u64, u64)> {
    let mut counts = [0; 7];
    let count = move |(): &mut (), _: &u64, letter: u64| {
        counts[letter as usize] += 1;
        (letter, counts[letter as usize])
    };
    letters(env).fold((), count).boxed()
}

fn count_in_a_skipped_field(env: &StreamEnv) -> DataStream<(u64, u64)> {
    #[derive(Clone, Serialize, Deserialize)]
    struct Forgetful {
        #[serde(skip)]
        count: u64,
    }

    let count = |state: &mut Forgetful, _: &u64, letter| {
        state.count += 1;
        (letter, state.count)
    };
    letters(env).fold(Forgetful { count: 0 }, count).boxed()
}

#[test]
fn lost_state_is_found_with_each_seed() {
    for job in [count_in_a_closure, count_in_a_skipped_field] {
        assert_eq!(tidegate::testing::same_at([1, 3], job).unwrap().len(), 200);

        for seed in seeds() {
            let panic =
                catch_unwind(|| through_crashes_with(Crashes::default().seed(seed), sorted, job))
                    .unwrap_err();
            let message = panic.downcast::<String>().unwrap();
            for part in ["restarts change", &format!("seed {seed},"), "savepoint", "unaligned"] {
                assert!(message.contains(part), "{message}");
            }
        }
    }
}

#[test]
#[should_panic(expected = "and more\nIt adds")]
fn the_message_shows_the_first_records_that_differ() {
    let _ = through_crashes(count_in_a_closure);
}

#[test]
#[should_panic(expected = "proves nothing")]
fn a_job_without_a_restart_does_not_pass() {
    let _ = through_crashes(|env| env.source("nothing", Generator::new(0, |n| n)).boxed());
}

#[test]
fn an_error_after_a_restart_is_returned() {
    let changing = |env: &StreamEnv| {
        let count = 100 + u64::from(env.settings().parallelism);
        env.source("numbers", Generator::new(count, |n| n)).boxed()
    };
    let error = through_crashes(changing).unwrap_err().to_string();
    assert!(error.contains("numbers") && error.contains("102"), "{error}");
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Event {
    at: i64,
    key: u64,
    value: u64,
}

const EVENTS: u64 = 4096;

/// Each time occurs once, less than 64 ms out of order.
fn event(n: u64) -> Event {
    Event {
        at: (n ^ (key_hash(&(n / 64)) % 64)) as i64,
        key: key_hash(&n) % 40,
        value: key_hash(&!n) % 100,
    }
}

fn events_in_order() -> Vec<Event> {
    let mut events: Vec<_> = (0..EVENTS).map(event).collect();
    events.sort_by_key(|event| event.at);
    events
}

fn events(env: &StreamEnv, name: &str) -> DataStream<Event> {
    let watermarks = WatermarkStrategy::bounded_out_of_orderness(Duration::from_millis(64));
    env.source(name, Generator::new(EVENTS, event))
        .watermarks(watermarks.timestamps(|event: &Event| event.at))
        .boxed()
}

/// Checks a job's output through crashes, with its state in memory and in RocksDB.
fn check(
    expected: impl IntoIterator<Item = [u64; 3]>,
    job: fn(&StreamEnv) -> DataStream<[u64; 3]>,
) {
    check_summary(&sorted(expected.into_iter().collect()), sorted, job);
}

fn check_summary<T: Send + 'static, S: PartialEq + Debug>(
    expected: &S,
    summary: fn(Vec<T>) -> S,
    job: fn(&StreamEnv) -> DataStream<T>,
) {
    let in_rocksdb = |env: &mut StreamEnv| {
        let state_dir = std::env::temp_dir().join(format!("crashes-{}", std::process::id()));
        env.settings_mut().state = StateBackend::RocksDb(RocksDbSettings {
            state_dir,
            table_memory: 4096,
            ..RocksDbSettings::default()
        });
    };

    for seed in seeds() {
        let crashes = Crashes::default().seed(seed);
        let crashes = if seed % 2 == 0 { crashes } else { crashes.configure(in_rocksdb) };
        assert_eq!(
            &through_crashes_with(crashes, summary, job).expect("it runs"),
            expected,
            "seed {seed}"
        );
    }
}

#[test]
fn the_top_keys_of_cumulative_windows() {
    let all = events_in_order();
    let expected = (250..=5000).step_by(250).flat_map(|end: i64| {
        let mut keys = BTreeMap::<u64, Vec<u64>>::new();
        for event in all.iter().filter(|event| ((end - 1) / 1000 * 1000..end).contains(&event.at)) {
            keys.entry(event.key).or_default().push(event.value);
        }
        let scores = keys
            .iter()
            .map(|(key, values)| (BTreeSet::from_iter(values).len(), values.len(), *key));
        sorted(scores.collect())
            .into_iter()
            .rev()
            .take(3)
            .map(move |(_, count, key)| [end as u64, key, count as u64])
    });

    check(expected, |env| {
        events(env, "events")
            .key_by(|event| event.key)
            .window(Cumulative::event_time(Duration::from_millis(250), Duration::from_secs(1)))
            .aggregate((distinct(|event: &Event| event.value), Count))
            .window_all(SameWindow)
            .aggregate(top(3, |key: &Windowed<u64, (u64, u64)>| (key.value, key.key)))
            .flat_map(|best| best.value)
            .map(|key| [key.window.end.millis() as u64, key.key, key.value.1])
            .boxed()
    });
}

#[test]
fn a_doubled_stream_without_its_repetitions() {
    check((0..EVENTS).map(event).map(|event| [event.at as u64, event.key, event.value]), |env| {
        events(env, "events")
            .union(events(env, "repetitions"))
            .key_by(|event| event.at % 500)
            .first_within(Duration::from_millis(500))
            .map(|event| [event.at as u64, event.key, event.value])
            .boxed()
    });
}

#[test]
fn each_record_with_its_predecessor_in_event_time() {
    let mut last = BTreeMap::new();
    let with_last = |event: Event| {
        [event.at as u64, event.key, last.insert(event.key, event.value).unwrap_or(0)]
    };

    check(events_in_order().into_iter().map(with_last), |env| {
        events(env, "events")
            .key_by(|event| event.key)
            .in_event_time_order()
            .key_by(|event| event.key)
            .fold(0, |last, key, event| {
                [event.at as u64, *key, std::mem::replace(last, event.value)]
            })
            .boxed()
    });
}

#[test]
fn each_record_with_the_version_of_its_time() {
    let all = events_in_order();
    let expected = all.iter().filter_map(|event| {
        let mut recent = all[..=event.at as usize].iter().rev().take(301);
        let version = recent.find(|version| version.key == event.key && version.value < 20)?;
        Some([event.at as u64, event.key, version.at as u64])
    });

    check(expected, |env| {
        let versions = events(env, "versions").filter(|event| event.value < 20);
        events(env, "events")
            .key_by(|event| event.key)
            .as_of_join(versions.key_by(|version| version.key))
            .max_age(Duration::from_millis(300))
            .map(|event, version| [event.at as u64, event.key, version.at as u64])
            .boxed()
    });
}
