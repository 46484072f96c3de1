//! Upgrades to programs that work, lose state, or crash.

use super::{Visits, arguments, assert_has, start_cluster};
use integration_tests::processes::{example, run_command};
use std::process::Command;

const KEEPS_RUNNING: &str = "The job keeps running as before.";
const ROLLED_BACK: &str = "The job was rolled back";

#[test]
fn a_job_is_upgraded_after_a_trial_and_goes_back_on_request() {
    let cluster = start_cluster();
    let job = Visits::submit(&cluster, &[]);
    let roll_back = || cluster.run(["upgrade", &job.id, "--rollback"]);
    job.flows(1);
    assert_has(&roll_back(), 1, &["it has had no upgrade"]);
    assert_has(&job.upgrade(&[], &[]), 0, &["already runs this program"]);
    assert_has(
        &job.upgrade(&["--check"], &["--release", "2"]),
        0,
        &["can resume from the job's state"],
    );
    assert_has(
        &job.upgrade(&[], &["--release", "2"]),
        0,
        &["trying the program", "has taken over"],
    );
    job.flows(2);
    job.rescale(3);
    assert_has(&roll_back(), 0, &["has taken over"]);
    assert_eq!(cluster.job(&job.id)["slots"], 3, "it keeps its size");
    job.flows(1);
    assert_eq!(job.ends_exactly_once(), [1, 2, 1]);
}

#[test]
fn the_check_names_everything_that_would_be_lost() {
    let cluster = start_cluster();
    let job = Visits::submit(&cluster, &[]);
    job.flows(1);
    let both = ["--change", "removed-operator", "--change", "changed-type"];
    let losses = [
        "'totals' (",
        "has no operator in the new program",
        "customers",
        "'last'",
        "RegionalCustomer",
        KEEPS_RUNNING,
    ];
    assert_has(&job.upgrade(&["--check"], &both), 1, &losses);
    assert_has(&job.upgrade(&[], &both), 1, &losses);
    assert_has(&job.upgrade(&[], &["--no-such-option"]), 1, &["--no-such-option", KEEPS_RUNNING]);
    assert_eq!(cluster.job(&job.id)["attempt"], 1, "the job has not noticed");
    let without = ["--change", "removed-operator", "--allow-non-restored-state", "--release", "2"];
    assert_has(&job.upgrade(&[], &without), 0, &["has taken over"]);
    job.flows(2);
    assert_eq!(job.ends_exactly_once(), [1, 2]);
}

#[test]
fn readers_see_nothing_of_a_program_that_crashes() {
    let cluster = start_cluster();
    // The job can go back until the first checkpoint of the new program.
    let job = Visits::submit(&cluster, &["--checkpoint-interval", "20000"]);
    job.flows(1);
    let crash = |options, time| job.upgrade(options, &["--release", "2", "--crash", time]);
    assert_has(
        &crash(&[], "start"),
        1,
        &["could not read the settings of this release", KEEPS_RUNNING],
    );
    assert_has(
        &crash(&[], "first-record"),
        1,
        &["the trial run failed", "release 2 can't count", KEEPS_RUNNING],
    );
    assert_eq!(cluster.job(&job.id)["attempt"], 1, "the job has not noticed");
    assert_has(
        &crash(&["--trial", "never"], "first-record"),
        1,
        &["release 2 can't count", ROLLED_BACK],
    );
    job.flows(1);
    assert_has(&crash(&[], "later"), 1, &["switched after checkpoint", "SIGABRT", ROLLED_BACK]);
    job.flows(1);
    assert_eq!(job.ends_exactly_once(), [1]);
}

#[test]
fn a_submission_with_job_upgrade_can_be_repeated() {
    let cluster = start_cluster();
    let arguments = arguments(&cluster, &[]);
    let submit = |release: &str| {
        let mut command = Command::new(example("visits"));
        command.args(&arguments).args(["--release", release, "--job-upgrade", "orders"]);
        cluster.prepare(command.args(["--detach", "--jobmanager", &cluster.url(1)]));
        run_command(&mut command)
    };
    let id = submit("1").well().trim().to_owned();
    let job = Visits { cluster: &cluster, id, arguments: Vec::new() };
    job.flows(1);
    assert_has(&submit("1"), 0, &["already runs this program", &job.id]);
    assert_has(&submit("2"), 0, &["has taken over", &job.id]);
    assert_has(&submit("2"), 0, &["already runs this program", &job.id]);
    job.flows(2);
    let jobs = cluster.jobs();
    assert!(jobs.len() == 1 && jobs[0]["name"] == "orders" && jobs[0]["run"] == 2, "{jobs:?}");
    assert_eq!(job.ends_exactly_once(), [1, 2]);
}
