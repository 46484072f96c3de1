//! Does to jobs what a kill doesn't: a loss of power, damaged files, a full disk and a wrong clock. `make chaos-storage` runs
//! more rounds. Each ends with the exact output, or with an error that names the file while the committed output is untouched.

mod damage;
mod process;
mod round;

use integration_tests::dice::{Dice, number};
use integration_tests::fragile_disk::SyncRecorder;
use integration_tests::processes::ONE_AUTHORITY;
use integration_tests::{servers, this_test};
use round::Round;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;

const DEFAULT_ROUNDS: u64 = 150;
/// A round mostly waits for its job's checkpoints.
const ROUNDS_AT_ONCE: usize = 3;

#[test]
fn random_faults_of_the_storage_cost_no_record() {
    let Some(port) = servers::lake() else { return };

    // A process reads the address of its bucket from the environment.
    let mut rounds = this_test::child(module_path!(), "rounds");
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("AWS_")) {
        rounds.env_remove(name);
    }
    rounds.envs(ONE_AUTHORITY).envs([
        ("AWS_ENDPOINT", format!("http://127.0.0.1:{port}").as_str()),
        ("AWS_REGION", "us-east-1"),
        ("AWS_ACCESS_KEY_ID", "testing"),
        ("AWS_SECRET_ACCESS_KEY", "testing-secret"),
        ("no_proxy", "127.0.0.1"),
    ]);
    assert!(rounds.status().expect("this test can be started again").success());
}

#[test]
#[ignore = "a process of the test above"]
fn rounds() {
    let first = Dice::new("chaos-storage").seed;
    let rounds = number("TIDEGATE_CHAOS_ROUNDS").unwrap_or(DEFAULT_ROUNDS);
    let recorder = SyncRecorder::compile();

    let next = AtomicU64::new(0);
    let outcomes = Mutex::new(BTreeMap::<String, u64>::new());
    let play = || {
        let numbers = std::iter::repeat_with(|| next.fetch_add(1, Relaxed));
        for seed in numbers.take_while(|number| *number < rounds).map(|number| first + number) {
            let mut round = Round::new(seed);
            let outcome = catch_unwind(AssertUnwindSafe(|| round.play(&recorder)));
            let outcome = outcome.unwrap_or_else(|_| {
                println!("{}", round.story());
                format!("FAILED: make chaos-storage ROUNDS=1 SEED={seed}")
            });
            *outcomes.lock().expect("nobody panics with it").entry(outcome).or_default() += 1;
        }
    };
    thread::scope(|scope| (0..ROUNDS_AT_ONCE).for_each(|_| drop(scope.spawn(play))));

    let outcomes = outcomes.into_inner().expect("nobody panics with it");
    outcomes.iter().for_each(|(outcome, count)| println!("chaos-storage: {count:>4} {outcome}"));
    assert!(!outcomes.keys().any(|outcome| outcome.starts_with("FAILED")));
}
