//! The records that wait for a slow subtask, behind a backlog in which every other record has its key.

use integration_tests::growth::is_long;
use integration_tests::until;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tidegate::checkpoint::{CheckpointSettings, Checkpointing, LocalStorage};
use tidegate::connectors::BlackHole;
use tidegate::prelude::*;

/// The time of one record of the hot key: there are 5,000 in a second at most.
const WORK: Duration = Duration::from_micros(200);

#[test]
fn few_records_wait_for_a_hot_key_and_aligned_checkpoints_complete() {
    for parallelism in if is_long() { vec![3, 32, 320] } else { vec![32] } {
        let folder = tempfile::tempdir().expect("there is room for files");
        let mut env = StreamEnv::with_parallelism(parallelism);
        let settings = env.settings_mut();
        settings.channels = settings.channels.between_processes();
        settings.checkpoints = Some(CheckpointSettings::every(Duration::from_secs(1)));
        let storage = Arc::new(LocalStorage::new(folder.path()));
        env.run_settings_mut().checkpointing = Some(Checkpointing::new(storage));

        let waiting = Arc::new(AtomicU64::new(0));
        let (read, done) = (waiting.clone(), waiting.clone());
        let key_of = move |number: u64| {
            read.fetch_add(1, Relaxed);
            if number.is_multiple_of(2) { 0 } else { number % 100_000 }
        };
        let work = move |key: u64| {
            if key == 0 {
                std::thread::park_timeout(WORK);
            }
            done.fetch_sub(1, Relaxed);
            key
        };
        env.source("numbers", Generator::unbounded(key_of))
            .key_by(|key| *key)
            .reduce(|_, key| key)
            .map(work)
            .sink("nowhere", BlackHole);

        let job = env.start("hot key").expect("it starts");
        let mut most = 0;
        until("two checkpoints are complete", || {
            most = most.max(waiting.load(Relaxed));
            job.telemetry().checkpoints.latest().counts.completed >= 2 || job.ended()
        });
        assert!(!job.ended() && job.attempt() == 1);
        job.cancel();
        drop(job.wait());

        println!("growth: hot key, P = {parallelism}: at most {most} records in flight");
        assert!(most < 3_000 * u64::from(parallelism.max(32)));
    }
}
