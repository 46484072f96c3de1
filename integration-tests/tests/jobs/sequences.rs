//! A source that starts when another has ended, and event time that follows the clock.

use integration_tests::rationed::Rationed;
use integration_tests::until;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use tidegate::checkpoint::{
    CheckpointSettings, Checkpointing, LocalStorage, RestartStrategy, Restore,
};
use tidegate::prelude::*;
use tidegate::testing;

fn numbers(env: &StreamEnv, name: &str, range: std::ops::Range<u64>) -> DataStream<u64> {
    let times = WatermarkStrategy::bounded_out_of_orderness(Duration::from_millis(10))
        .timestamps(|n: &u64| *n as i64);
    let source =
        Generator::new(range.end - range.start, move |n| range.start + n).per_second(5_000.0);
    env.source(name, source).watermarks(times).boxed()
}

fn counts(numbers: DataStream<u64>) -> DataStream<u64> {
    numbers
        .key_by(|_| 0)
        .window(Tumbling::event_time(Duration::from_millis(100)))
        .count()
        .map(|count| count.value)
        .boxed()
}

#[test]
fn the_second_source_waits_for_all_subtasks_of_the_first() {
    let read = Arc::new(AtomicU64::new(0));
    let counter = read.clone();

    let seen = testing::run(3, |env| {
        let first = numbers(env, "first", 0..1000)
            .filter(move |_| counter.fetch_add(1, SeqCst) > 1000)
            .boxed();
        first
            .followed_by(numbers(env, "second", 1000..1009).map(move |_| read.load(SeqCst)).boxed())
    });
    assert_eq!(seen.unwrap().values(), [1000; 9]);
}

#[test]
fn three_sources_in_turn_give_each_record_once_through_crashes() {
    let all = testing::through_crashes(|env| {
        let [first, second, third] =
            [0, 100, 200].map(|start| numbers(env, &format!("from {start}"), start..start + 100));
        first.followed_by(second).boxed().followed_by(third)
    });
    assert_eq!(all.unwrap(), Vec::from_iter(0..300));
}

#[test]
fn a_job_resumes_without_its_archive_after_the_switch() {
    let folder = tempfile::tempdir().unwrap();
    let run = |has_archive: bool| {
        let mut env = StreamEnv::with_parallelism(1);
        env.settings_mut().checkpoints = Some(CheckpointSettings::every(Duration::from_millis(5)));
        let mut checkpointing = Checkpointing::new(Arc::new(LocalStorage::new(folder.path())));
        checkpointing.restart = RestartStrategy::None;
        checkpointing.restore = Restore::Latest;
        checkpointing.allow_non_restored_state = !has_archive;
        env.run_settings_mut().checkpointing = Some(checkpointing);

        let live = env
            .source("live", Rationed(Generator::new(100, |n| 100 + n), 10))
            .watermarks(WatermarkStrategy::monotonous().timestamps(|n: &u64| *n as i64))
            .inspect(move |n| assert!(!has_archive || *n < 190, "a planned failure"))
            .boxed();
        let all = match has_archive {
            true => numbers(&env, "archive", 0..100).followed_by(live).boxed(),
            false => live,
        };

        let output = Collect::new();
        let windows = all.key_by(|_| 0).window(Tumbling::event_time(Duration::from_secs(1)));
        windows.count().uid("counts").map(|count| count.value).sink("output", output.clone());
        env.execute("sequence").map(|_| output.values())
    };

    assert!(run(true).unwrap_err().to_string().contains("a planned failure"));
    assert_eq!(run(false).unwrap(), [200]);
}

#[test]
fn windows_close_while_the_second_source_waits() {
    let env = StreamEnv::with_parallelism(2);
    let output = Collect::new();
    let both = numbers(&env, "first", 0..1 << 40).followed_by(numbers(&env, "second", 0..100));
    counts(both.boxed()).sink("counts", output.clone());

    let job = env.start("sequence").unwrap();
    let mut found = Vec::new();
    until("a window closes", || {
        found = output.values();
        !found.is_empty()
    });
    job.cancel();
    assert_eq!(found[0], 100);
}

#[test]
fn a_source_that_is_out_of_reach_is_refused() {
    let env = StreamEnv::with_parallelism(2);
    let (first, same) = numbers(&env, "first", 0..9).fork();
    let by_clock = WatermarkStrategy::monotonous().follow_clock(Duration::from_secs(1));
    let all = first
        .followed_by(same)
        .boxed()
        .followed_by(numbers(&env, "second", 0..9).rebalance().boxed());
    all.watermarks(by_clock).sink("all", BlackHole);

    let refusal = env.execute("sequence").expect_err("it is refused").to_string();
    for words in
        ["would wait for itself", "has passed an exchange", "'follow_clock': after an exchange"]
    {
        assert!(refusal.contains(words), "{refusal}");
    }
}
