//! A job with parts between which no records flow: a part that fails restarts alone, and the others notice nothing.

use integration_tests::ways::{Cases, Gather, Way};
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tidegate::actors::checkpoint_storage::LocalStorage;
use tidegate::actors::checkpointing::Checkpointing;
use tidegate::engine::checkpoint::{CheckpointSettings, RestartStrategy};
use tidegate::prelude::*;

const RECORDS: u64 = 3_000;
const KEYS: u64 = 7;

/// Fails once for each name, in whatever process.
fn fail_once(folder: &Path, name: &str) {
    let marker = folder.join(format!("failed-{name}"));
    let created = OpenOptions::new().write(true).create_new(true).open(marker);
    assert!(created.is_err(), "{name} fails once");
}

fn env(way: &Way) -> StreamEnv {
    let mut env = way.env(2);
    env.settings_mut().checkpoints = Some(CheckpointSettings {
        min_pause: Some(Duration::ZERO),
        ..CheckpointSettings::every(Duration::from_millis(20))
    });
    let storage = Arc::new(LocalStorage::new(way.path("checkpoints")));
    let mut checkpointing = Checkpointing::new(storage);
    checkpointing.restart =
        RestartStrategy::FixedDelay { attempts: 100, delay: Duration::from_millis(1) };
    env.run_settings_mut().checkpointing = Some(checkpointing);
    env
}

/// Adds a part that counts its records by key. It fails at some of them, and notes each that it sees in a file.
fn add_part(
    env: &StreamEnv,
    way: &Way,
    name: &'static str,
    fails_at: &[u64],
) -> Gather<(u64, u64)> {
    let (folder, fails_at) = (way.path(""), fails_at.to_vec());
    let sums = way.gather(name);
    let seen = way.path(&format!("seen-{name}"));
    env.source(name, Generator::new(RECORDS, |n| n).per_second(3_000.0))
        .parallelism(1)
        .inspect(move |n| note(&seen, *n))
        .key_by(|n| n % KEYS)
        .fold(0, |count, key, _| {
            *count += 1;
            (*key, *count)
        })
        .inspect(move |(key, count)| {
            for at in &fails_at {
                if *key == 0 && count == at {
                    fail_once(&folder, &format!("{name}-{at}"));
                }
            }
        })
        .sink("counts", sums.clone());
    sums
}

fn note(seen: &PathBuf, n: u64) {
    let file = OpenOptions::new().create(true).append(true).open(seen);
    let written = file.and_then(|mut file| file.write_all(format!("{n}\n").as_bytes()));
    written.expect("there is room for files");
}

/// Returns the number of records that a part has read, with those that it read again.
fn read(way: &Way, name: &str) -> usize {
    let seen = fs::read_to_string(way.path(&format!("seen-{name}")));
    seen.expect("it has read some").lines().count()
}

fn assert_counts(counts: &Gather<(u64, u64)>) {
    let mut counts = counts.values();
    counts.sort_unstable();
    let mut expected: Vec<_> = (0..RECORDS).map(|n| (n % KEYS, n / KEYS + 1)).collect();
    expected.sort_unstable();
    assert!(counts == expected, "{} counts", counts.len());
}

#[test]
fn a_part_that_fails_restarts_while_the_other_goes_on() {
    Cases::of_this_test().run(|way| {
        let env = env(way);
        let orders = add_part(&env, way, "orders", &[100, 200, 300]);
        let payments = add_part(&env, way, "payments", &[]);
        let job = env.start("shop").expect("it starts");
        let telemetry = job.telemetry().clone();
        job.wait().expect("it ends well");
        assert_counts(&orders);
        assert_counts(&payments);
        assert_eq!(read(way, "payments"), RECORDS as usize, "it never restarted");
        assert!(read(way, "orders") > RECORDS as usize, "it read some again");
        let events = telemetry.journal.events(0);
        let events: Vec<&str> = events.iter().map(|event| &*event.text).collect();
        let alone = |text: &&&str| text.contains("restart, the others keep running");
        assert_eq!(events.iter().filter(alone).count(), 3, "{events:#?}");
    });
}

#[test]
fn parts_that_fail_together_lose_and_double_nothing() {
    Cases::of_this_test().run(|way| {
        let env = env(way);
        let often: Vec<u64> = (1..12).map(|n| n * 35).collect();
        let orders = add_part(&env, way, "orders", &often);
        let payments = add_part(&env, way, "payments", &often);
        env.execute("shop").expect("it ends well");
        assert_counts(&orders);
        assert_counts(&payments);
    });
}

#[test]
fn a_job_with_a_sequence_of_sources_restarts_as_a_whole() {
    Cases::of_this_test().run(|way| {
        let env = env(way);
        let payments = add_part(&env, way, "payments", &[]);
        let folder = way.path("");
        let numbers = way.gather("numbers");
        let half = |name, start: u64| env.source(name, Generator::new(100, move |n| start + n));
        half("archive", 0)
            .followed_by(half("live", 100))
            .inspect(move |n| {
                if *n == 100 {
                    fail_once(&folder, "live");
                }
            })
            .sink("numbers", numbers.clone());

        let job = env.start("shop").expect("it starts");
        let telemetry = job.telemetry().clone();
        job.wait().expect("it ends well");

        let mut numbers: Vec<u64> = numbers.values();
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(0..200));
        assert_counts(&payments);
        let events = telemetry.journal.events(0);
        assert!(!events.iter().any(|event| event.text.contains("the others keep running")));
    });
}
