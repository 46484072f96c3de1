//! A table whose markers show that the job has lost checkpoints.

use super::{Number, Schema};
use integration_tests::until;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use tidegate::RunningJob;
use tidegate::checkpoint::{
    CheckpointSettings, Checkpointing, LocalStorage, RestartStrategy, Restore,
};
use tidegate::engine::checkpoint::storage::checkpoints;
use tidegate::engine::checkpoint::{CheckpointSelector, load};
use tidegate::prelude::*;

fn start(schema: &Schema, table: &str, folder: &Path, restore: Restore) -> Result<RunningJob> {
    let mut env = StreamEnv::with_parallelism(1);
    let often = CheckpointSettings::every(Duration::from_millis(10));
    env.settings_mut().checkpoints = Some(CheckpointSettings { retained: 100_000, ..often });
    let mut checkpointing = Checkpointing::new(Arc::new(LocalStorage::new(folder)));
    checkpointing.restore = restore;
    checkpointing.restart = RestartStrategy::None;
    env.run_settings_mut().checkpointing = Some(checkpointing);

    let numbers = Generator::unbounded(|n| Number { n, text: String::new() }).per_second(2000.0);
    env.source("numbers", numbers).sink("table", schema.sink(table)).uid("table");
    env.start("lost")
}

/// Deletes the checkpoints after the first one that holds rows.
fn keep_only_early_checkpoints(folder: &Path) {
    let storage = LocalStorage::new(folder);
    let mut listed = checkpoints(&storage).expect("it lists");
    listed.sort_by_key(|checkpoint| checkpoint.id);

    let has_rows = |folder: &str| {
        let loaded = load(&storage, CheckpointSelector::Folder(folder)).expect("it is whole");
        let mut operators = loaded.metadata.subtasks.iter().flat_map(|file| &file.index.operators);
        operators.any(|operator| operator.uid == "table")
    };
    for later in listed.iter().skip_while(|checkpoint| !has_rows(&checkpoint.folder)).skip(1) {
        fs::remove_dir_all(folder.join(&later.folder)).expect("it exists");
    }
}

#[test]
fn a_job_that_should_resume_does_not_write_its_rows_again() {
    let Some(schema) = Schema::new("lost") else { return };
    let table = schema.table("numbers", "n bigint, text text");
    let count = || schema.text(&format!("SELECT count(*)::text FROM {table}"));
    let folder = tempfile::tempdir().expect("a folder");
    let run_until_commits = |restore| {
        let job = start(&schema, &table, folder.path(), restore).expect("it starts");
        for _ in 0..3 {
            let before = count();
            until("another commit", || count() != before);
        }
        job.cancel();
        job.wait().expect_err("it was cancelled");
    };
    let refusal = || {
        let job = start(&schema, &table, folder.path(), Restore::Latest);
        job.and_then(RunningJob::wait).expect_err("it must not run").to_string()
    };

    run_until_commits(Restore::Latest);
    let committed = count();
    keep_only_early_checkpoints(folder.path());
    assert!(refusal().contains("a later one has committed rows of the table"), "{}", refusal());

    fs::remove_dir_all(folder.path()).expect("it exists");
    assert!(
        refusal().contains("has no checkpoint, but an earlier run has committed"),
        "{}",
        refusal()
    );
    assert_eq!(count(), committed);

    // The markers are not those of another table.
    let other = schema.table("other", "n bigint, text text");
    schema.execute(&format!("INSERT INTO {other} VALUES (-1, '')"));
    let job =
        start(&schema, &other, &folder.path().join("other"), Restore::Latest).expect("it is new");
    until("a commit", || schema.rows(&format!("SELECT FROM {other}")).len() > 1);
    job.cancel();
    job.wait().expect_err("it was cancelled");
    fs::remove_dir_all(folder.path()).expect("it exists");

    // With an empty table, nothing would come twice.
    schema.execute(&format!("TRUNCATE {table}"));
    run_until_commits(Restore::Latest);
}
