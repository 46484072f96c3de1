//! Each row appears once, however often a job is killed, rescaled or handed over. `TIDEGATE_KILLS` sets the number of kills.

use crate::lake::{Lake, RECORDS, RECOVERING, RELEASE_VARIABLE};
use crate::upkeep;
use integration_tests::cluster::Cluster;
use integration_tests::dice::{Dice, number};
use integration_tests::failpoints;
use integration_tests::processes::{example, root, run_command};
use serde_json::json;
use std::time::Duration;

/// Kills a job at random moments, each time with another parallelism.
pub fn kill_often(lake: &Lake, arguments: &str, kills: u64) {
    let mut dice = Dice::new(arguments);
    for _ in 0..kills {
        let mut job = lake.start(&format!("{arguments} --parallelism={}", 1 + dice.below(3)));
        // Without a checkpoint, the kill hits the start or the recovery.
        lake.await_checkpoints(&mut job, dice.below(4));
        std::thread::park_timeout(Duration::from_millis(dice.below(250)));
    }
}

fn survives_kills(location: &str) {
    let Some(lake) = Lake::new() else { return };
    let kills = number("TIDEGATE_KILLS").unwrap_or(15);
    let records = RECORDS + 500 * kills;
    let job = format!("--to={location} --records={records} --partitions=2 --by=part --roll-ms=300");

    // The limit closes some bundles between two barriers.
    kill_often(&lake, &format!("{job} --roll-bytes=1000"), kills);
    lake.finish(&format!("{job} {RECOVERING}"));
    lake.assert_whole(location, records);
    println!("{location}: each of {records} rows once after {kills} kills");
}

#[test]
fn random_kills_of_text_in_a_bucket() {
    survives_kills("csv=s3://lake/@");
}

#[test]
fn random_kills_of_local_parquet() {
    survives_kills("parquet=out");
}

#[test]
fn a_job_dies_at_each_step() {
    for (location, prefix) in [("parquet=s3://lake/@", "bundle::"), ("iceberg=@.rows", "iceberg::")]
    {
        let Some(lake) = Lake::new() else { return };
        let job =
            format!("--to={location} --partitions=3 --by=part --parallelism=2 --records=50000");

        for point in failpoints::all()
            .iter()
            .filter(|point| point.starts_with(prefix) && !upkeep::STEPS.contains(&point.as_str()))
        {
            // The first time is in the recovery, and the later one while the job runs.
            for times in
                [1, 7].into_iter().filter(|times| *times == 1 || !point.ends_with("inherited"))
            {
                lake.leave_rows_waiting(&job);
                let ended = run_command(
                    lake.held(&format!("{job} --roll-ms=100"))
                        .env("FAILPOINTS", format!("{point}={times}*exit")),
                );
                assert!(ended.code.is_none(), "{point}: {ended:?}");
            }
        }

        lake.finish(&format!("{job} {RECOVERING}"));
        lake.assert_whole(location, 50_000);
    }
}

#[test]
fn a_cluster_rescales_a_job_and_upgrades_it_to_a_new_column() {
    let Some(lake) = Lake::new() else { return };
    let cluster = Cluster::start(["--taskmanagers", "2", "--slots", "4"]);
    let mut arguments = vec![
        lake.expand("--to=iceberg=@.rows"),
        format!("--checkpoint-dir={}", lake.path("checkpoints").display()),
        format!("--env={RELEASE_VARIABLE}={}", lake.path("released").display()),
        "--parallelism=2".to_owned(),
        "--records=50000".to_owned(),
    ];
    arguments.extend(lake.variables().map(|(name, value)| format!("--env={name}={value}")));
    let id = cluster.submit(lake.job("").args(&arguments));
    cluster.until(&id, "RUNNING");

    let upgrade = |option| {
        run_command(
            cluster
                .tidegate(["upgrade", &id])
                .envs(lake.variables())
                .arg(example("lake_rows"))
                .args(&arguments)
                .arg(option),
        )
    };
    let refused = upgrade("--by=part");
    assert!(
        refused.code == Some(1) && refused.stderr.contains("is partitioned by []"),
        "{refused:?}"
    );
    for ended in [cluster.run(["rescale", &id, "3"]), upgrade("--kind=wide")] {
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    lake.release();
    cluster.until(&id, "FINISHED");
    lake.assert_whole("iceberg=@.rows", 50_000);
    let notes = lake.python("show(catalog().load_table('@.rows').scan().to_arrow()['note'].unique().sort().to_pylist())");
    assert_eq!(notes, json!(["new", null]));
}

#[test]
fn the_waiting_rows_of_golden_checkpoints_are_written() {
    for format in ["csv", "parquet"] {
        let Some(lake) = Lake::new() else { return };
        let golden =
            root().join("integration-tests/tests/golden/bundles").join(format).join("chk-2");

        run_command(
            lake.job(&format!("--to={format}=out --records=1000 --partitions=3"))
                .arg("--restore")
                .arg(golden),
        )
        .well();
        lake.assert_whole(&format!("{format}=out"), 1000);
    }
}
