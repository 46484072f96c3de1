//! A job in RocksDB whose log of changes moves on to an export that no checkpoint has waited for.

use integration_tests::processes::{command, run_command};
use integration_tests::rationed::Rationed;
use integration_tests::until;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use tidegate::RunningJob;
use tidegate::checkpoint::{CheckpointSettings, Checkpointing, LocalStorage, Restore};
use tidegate::connectors::Collect;
use tidegate::engine::checkpoint::{CheckpointMetadata, latest};
use tidegate::prelude::*;
use tidegate::state::{RocksDbSettings, StateBackend};

const KEYS: u64 = 200;

/// These fill a log within 40 checkpoints.
const RECORDS_PER_CHECKPOINT: usize = 20;
const VALUE_BYTES: usize = 20_000;

/// Starts a job that emits each record's number with the number of earlier records of its key.
fn start(folder: &Path, parallelism: u32, output: &Collect<(u64, u64)>) -> RunningJob {
    let mut env = StreamEnv::with_parallelism(parallelism);
    let state = RocksDbSettings { state_dir: folder.join("state"), ..Default::default() };
    env.settings_mut().state = StateBackend::RocksDb(state);
    env.settings_mut().checkpoints = Some(CheckpointSettings::every(Duration::from_millis(5)));

    let storage = LocalStorage::new(folder.join("checkpoints"));
    let mut checkpointing = Checkpointing::new(Arc::new(storage));
    checkpointing.restore = Restore::Latest;
    checkpointing.retention.grace = Duration::ZERO;
    env.run_settings_mut().checkpointing = Some(checkpointing);

    let records = Generator::new(1 << 40, |number| (number, 0_u64, "x".repeat(VALUE_BYTES)));
    env.source("numbers", Rationed(records, RECORDS_PER_CHECKPOINT))
        .parallelism(1)
        .uid("numbers")
        .key_by(|(number, ..)| number % KEYS)
        .reduce(|(_, earlier, _), (number, _, text)| (number, earlier + 1, text))
        .uid("counts")
        .map(|(number, earlier, _)| (number, earlier))
        .sink("out", output.clone());
    env.start("exports").expect("it starts")
}

/// Returns `true` if a checkpoint names a file that was uploaded in the background.
fn has_early_upload(metadata: &CheckpointMetadata) -> bool {
    let mut files = metadata.subtasks.iter().flat_map(|subtask| subtask.index.shared());
    files.any(|file| file.since > metadata.id)
}

#[test]
fn a_job_resumes_from_files_that_were_uploaded_in_the_background() {
    let folder = tempfile::tempdir().expect("a folder");
    let checkpoints = folder.path().join("checkpoints");
    let storage = LocalStorage::new(&checkpoints);

    for (run, parallelism) in [1, 3, 2].into_iter().enumerate() {
        let output = Collect::new();
        let job = start(folder.path(), parallelism, &output);
        let mut counts = Vec::new();
        until("an early upload, and a record of each key", || {
            counts.extend(output.values());
            // The job may delete a checkpoint while it is read.
            let is_uploaded =
                latest(&storage).is_ok_and(|newest| has_early_upload(&newest.metadata));
            (is_uploaded || run > 0) && counts.len() as u64 > 2 * KEYS
        });
        assert_eq!(job.telemetry().checkpoints.latest().counts.failed, 0);
        job.cancel();
        job.wait().expect_err("it was cancelled");

        for (number, earlier) in counts {
            assert_eq!(earlier, number / KEYS, "{number} in run {run}");
            assert!(run == 0 || number > KEYS, "run {run} has not resumed");
        }
        run_command(Command::new(command()).args(["checkpoint", "verify"]).arg(&checkpoints))
            .well();
    }
}
