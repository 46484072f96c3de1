//! Jobs whose checkpoints are moved, or whose folder has the path of another job's.

use super::{Number, Schema};
use std::path::Path;
use std::sync::Arc;
use tidegate::actors::checkpoint_storage::LocalStorage;
use tidegate::actors::checkpointing::{Checkpointing, Restore};
use tidegate::connectors::Values;
use tidegate::engine::checkpoint::{CheckpointSettings, RestartStrategy};
use tidegate::prelude::*;

fn run(schema: &Schema, table: &str, checkpoints: &Path) -> Result<()> {
    let mut env = StreamEnv::with_parallelism(2);
    env.settings_mut().checkpoints = Some(CheckpointSettings::every(Duration::from_secs(60)));
    let mut checkpointing = Checkpointing::new(Arc::new(LocalStorage::new(checkpoints)));
    checkpointing.restore = Restore::Latest;
    checkpointing.restart = RestartStrategy::None;
    env.run_settings_mut().checkpointing = Some(checkpointing);
    let numbers = (0..1_000).map(|n| Number { n, text: String::new() });
    env.source("numbers", Values::new(numbers)).sink("table", schema.sink(table));
    env.execute("moved").map(drop)
}

#[test]
fn a_job_whose_checkpoints_were_moved_commits_nothing_again() {
    let Some(schema) = Schema::new("moved") else {
        return;
    };
    // No unique index: a second insert would show.
    let (first, second) = (
        schema.table("first", "n bigint, text text"),
        schema.table("second", "n bigint, text text"),
    );
    let folder = tempfile::tempdir().expect("a folder");
    let (old, new) = (folder.path().join("old"), folder.path().join("new"));
    let scenario = fail::FailScenario::setup();
    // Both subtasks commit, and the job never learns it.
    fail::cfg("postgres_sink::committed", "return").expect("it exists");
    run(&schema, &first, &old).expect_err("the answer was lost");
    scenario.teardown();
    let rows = |table: &str| schema.text(&format!("SELECT count(*)::text FROM {table}"));
    let committed = rows(&first);
    assert_ne!(committed, "0");
    std::fs::rename(&old, &new).expect("moves");
    // Two days later, another job of the same name takes its checkpoints at the old path.
    schema.execute("UPDATE tidegate_commits SET committed_at = now() - interval '2 days' WHERE sink LIKE 'moved/%'");
    run(&schema, &second, &old).expect("it is another job");
    assert_eq!(rows(&second), "1000");
    run(&schema, &first, &new).expect("resumes");
    assert_eq!(rows(&first), "1000", "{committed} rows were there before");
}
