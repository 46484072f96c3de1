//! No checkpoint begins while subtasks load their state, because it could time out meanwhile.

use super::folder;
use super::job::{Run, env, has_read};
use integration_tests::until;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use tidegate::RunningJob;
use tidegate::connectors::BlackHole;
use tidegate::engine::checkpoint::{RestartStrategy, SavepointKind};
use tidegate::prelude::*;

const KEYS: u64 = 400;

/// The values that each test has loaded.
static LOADED: [AtomicU64; 2] = [const { AtomicU64::new(0) }; 2];

/// A value of one of the tests, which takes 5 ms to load.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "u8")]
struct Slow<const TEST: usize>(u8);

impl<const TEST: usize> From<u8> for Slow<TEST> {
    fn from(byte: u8) -> Self {
        std::thread::park_timeout(Duration::from_millis(5));
        LOADED[TEST].fetch_add(1, SeqCst);
        Slow(byte)
    }
}

/// Defines a job with a value for each key, which fails once whenever `must_fail` is set.
fn define<const TEST: usize>(run: Run, folder: &Path, must_fail: Arc<AtomicBool>) -> StreamEnv {
    let interval = Some(Duration::from_millis(50));
    let env = env(&Run { parallelism: 1, interval, ..run }, folder);
    env.source("events", Generator::unbounded(|n| n % KEYS).per_second(1_000.0))
        .key_by(|n| *n)
        .fold(Slow::<TEST>(0), |_, _, n| n)
        .map(move |_| assert!(!must_fail.swap(false, SeqCst), "it was told to fail"))
        .sink("nowhere", BlackHole);
    env
}

/// Waits until the state is loaded, and fails if a checkpoint is pending meanwhile.
fn watch_the_load(job: &RunningJob, test: usize, before: u64) {
    let loaded = || LOADED[test].load(SeqCst) - before;
    // Types are probed with a few values.
    until("it loads", || loaded() > KEYS / 10);
    until("it has loaded", || {
        let pending = job.telemetry().checkpoints.latest().counts.in_progress;
        let has_loaded = loaded() >= KEYS;
        assert!(has_loaded || pending == 0);
        has_loaded
    });
}

#[test]
fn a_savepoint_waits_for_the_restore() {
    let folder = folder();
    let start =
        |run| define::<0>(run, folder.path(), Arc::default()).start("loading").expect("it starts");
    let job = start(Run::default());
    has_read(&job, KEYS);
    let savepoint = job.take_savepoint(SavepointKind::Stop, None).expect("a savepoint");
    job.wait().expect("it stops");

    let before = LOADED[0].load(SeqCst);
    let job = start(Run::from(savepoint.as_ref()));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            until("it has one", || job.take_savepoint(SavepointKind::Stop, None).is_ok())
        });
        watch_the_load(&job, 0, before);
    });
    job.wait().expect("it stops");
}

#[test]
fn checkpoints_wait_for_a_pipelined_region_that_restarts() {
    let folder = folder();
    let must_fail = Arc::new(AtomicBool::new(false));
    let mut env = define::<1>(Run::default(), folder.path(), must_fail.clone());
    let checkpointing = env.run_settings_mut().checkpointing.as_mut().expect("it takes some");
    checkpointing.restart = RestartStrategy::default();
    env.source("other", Generator::unbounded(|n| n).per_second(1.0)).sink("elsewhere", BlackHole);

    let job = env.start("loading").expect("it starts");
    let completed = || job.telemetry().checkpoints.latest().counts.completed;
    let wait_for_checkpoints = || {
        let earlier = completed();
        until("it takes checkpoints", || completed() > earlier + 1);
    };
    has_read(&job, KEYS);
    wait_for_checkpoints();

    let before = LOADED[1].load(SeqCst);
    must_fail.store(true, SeqCst);
    watch_the_load(&job, 1, before);
    wait_for_checkpoints();
    job.cancel();
    drop(job.wait());
}
