//! Kills the server again and again while rows are committed. `TIDEGATE_KILLS=50` asks for more kills;
//! `TIDEGATE_CHAOS_SEED` chooses other moments.

use super::{COUNT, Schema, assert_each_once, control, numbers};
use integration_tests::dice::{Dice, number};
use integration_tests::until;
use std::thread;
use tidegate::engine::checkpoint::RestartStrategy;
use tidegate::prelude::*;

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
