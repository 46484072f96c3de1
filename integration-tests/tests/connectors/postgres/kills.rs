//! Kills the job, or its server, again and again while rows are committed. `TIDEGATE_KILLS=50` asks for more kills;
//! `TIDEGATE_CHAOS_SEED` chooses other moments.

use super::{COUNT, Number, Schema, assert_each_once, control, numbers};
use integration_tests::dice::{Dice, number};
use integration_tests::until;
use integration_tests::victims::{Victim, recovering};
use std::path::Path;
use std::thread;
use tidegate::connectors::{Generator, PostgresSink};
use tidegate::engine::checkpoint::RestartStrategy;
use tidegate::prelude::*;

/// The number of the job's subtasks from one life to the next.
const PARALLELISM: [u32; 3] = [2, 3, 1];

/// Not a test: the process that the test below kills.
#[test]
#[ignore = "it is started by the test below"]
fn victim() {
    let variable = |name: &str| std::env::var(name).expect("the test below sets it");
    let life = number("TIDEGATE_VICTIM_LIFE").expect("the test below sets it");
    let folder = variable("TIDEGATE_VICTIM_FOLDER");
    let parallelism = PARALLELISM[life as usize % PARALLELISM.len()];
    let mut env = recovering(parallelism, Path::new(&folder));
    env.settings_mut().slice = 64;
    let make = |n| Number { n, text: format!("number {n}") };
    let table =
        PostgresSink::table(variable("TIDEGATE_VICTIM_TABLE")).url(variable("TIDEGATE_POSTGRES"));
    env.source("numbers", Generator::new(COUNT, make).per_second(12_000.0)).sink("table", table);
    env.execute("killed").expect("it comes to a good end");
}

#[test]
fn each_row_is_there_once_after_kills() {
    let Some(schema) = Schema::new("kills") else {
        return;
    };
    let kills = number("TIDEGATE_KILLS").unwrap_or(5);
    let mut dice = Dice::new("PostgreSQL");
    let (mut killed, mut rounds) = (0, 0);
    while killed < kills {
        let folder = tempfile::tempdir().expect("a folder");
        // No unique index: a second insert would show.
        let table = schema.table(&format!("numbers{rounds}"), "n bigint, text text");
        let victim = Victim::new(module_path!(), "victim")
            .variable("TIDEGATE_VICTIM_FOLDER", folder.path().to_string_lossy())
            .variable("TIDEGATE_VICTIM_TABLE", &table);
        killed += victim.run(kills - killed, Duration::from_millis(900), &mut dice);
        rounds += 1;
        assert_each_once(&schema, &table);
        println!("{killed} kills so far: table {table} has each of {COUNT} rows once");
    }
}

/// Crashes the server again and again while a job writes into it.
fn crash_server(name: &str, commit_timeout: Duration) {
    let Some(schema) = Schema::new(name) else {
        return;
    };
    if !schema.is_ours() {
        return;
    }
    let most = number("TIDEGATE_KILLS").unwrap_or(2).min(20);
    let mut dice = Dice::new("crashes of PostgreSQL");
    let table = schema.table("numbers", "n bigint, text text");
    let sink = schema.sink(&table).outage_timeout(commit_timeout);
    let (mut env, _folder) = numbers(sink, COUNT as f64 / (3 * most) as f64, 0);
    let checkpointing = env.run_settings_mut().checkpointing.as_mut();
    checkpointing.expect("it was set").restart =
        RestartStrategy::FixedDelay { attempts: 10_000, delay: Duration::from_millis(20) };
    let job = env.start(name).expect("starts");
    let committed = || -> i64 { schema.rows(&format!("SELECT count(*) FROM {table}"))[0].get(0) };
    let mut crashes = 0;
    while crashes < most {
        let before = committed();
        until("more rows arrive", || committed() > before || job.ended());
        thread::park_timeout(Duration::from_millis(dice.below(100)));
        if job.ended() {
            break;
        }
        crashes += 1;
        control("kill");
        assert_eq!(control("start"), schema.url);
    }
    assert!(crashes > 0, "the job was to run longer");
    until("the job ends", || job.ended());
    let attempts = job.attempt();
    job.wait().expect("comes to a good end");
    assert_each_once(&schema, &table);
    println!("{crashes} crashes, {attempts} attempts: each of {COUNT} rows is there once");
    // A patient job waits for the server, any other one restarts by itself.
    assert_eq!(attempts > 1, commit_timeout.is_zero(), "{attempts} attempts");
}

#[test]
fn each_row_is_there_once_after_crashes_of_the_server() {
    crash_server("crashes", Duration::from_secs(60));
}

#[test]
fn a_job_that_does_not_wait_for_the_server_restarts_until_it_is_back() {
    crash_server("restarts", Duration::ZERO);
}
