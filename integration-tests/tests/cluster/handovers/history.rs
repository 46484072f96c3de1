//! A job's history and savepoints, and the fix for a job that keeps restarting.

use super::{Visits, arguments, assert_has, start_cluster};
use integration_tests::cluster::{Cluster, signal};
use integration_tests::processes::example;
use integration_tests::until;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

fn texts<'a>(entries: &'a Value, field: &str) -> Vec<&'a str> {
    let entries = entries.as_array().expect("a list").iter();
    entries.map(|entry| entry[field].as_str().expect("a text")).collect()
}

#[test]
fn a_job_that_keeps_restarting_gets_its_fix() {
    let cluster = start_cluster();
    let first = Visits::submit(&cluster, &[]);
    first.flows(1);
    first.stop();
    let savepoints = cluster.json(["savepoints", &first.id]);

    // This job never has a checkpoint of its own.
    let mut broken = Command::new(example("visits"));
    broken.args(&first.arguments).args(["--restore", texts(&savepoints, "location")[0]]);
    broken.args(["--release", "2", "--crash", "first-record", "--restart", "fixed:100000:60000"]);
    let job = Visits { id: cluster.submit(&mut broken), ..first };
    cluster.until(&job.id, "RESTARTING");

    assert_has(&job.upgrade(&["--check"], &["--release", "3"]), 1, &["not running now"]);
    let wrong = job.upgrade(&[], &["--release", "3", "--crash", "first-record"]);
    assert_has(&wrong, 1, &["release 3 can't count", "rolled back"]);
    assert_has(&job.upgrade(&[], &["--release", "4"]), 0, &["has taken over"]);
    job.flows(4);
    assert_eq!(job.ends_exactly_once(), [1, 4]);
}

#[test]
fn the_history_and_the_savepoints_survive_their_leader() {
    let cluster = start_cluster();
    let id = cluster.submit(Command::new(example("visits")).args(arguments(&cluster, &[])));
    let token = cluster.run(["token", "create", "ann", "--role", "submit"]).well();
    let as_ann = |words: &[&str]| {
        let mut command = cluster.tidegate(words);
        command.env("TIDEGATE_TOKEN", token.trim()).args(["--jobmanager", &cluster.url(2)]);
        assert!(command.status().expect("it starts").success(), "{words:?}");
    };
    cluster.until(&id, "RUNNING");
    as_ann(&["savepoint", &id]);
    as_ann(&["rescale", &id, "1"]);

    let backends = || cluster.get("/tidegate/v1/state-backends");
    until("the state has a size", || backends()[0]["state"]["bytes"].as_u64() > Some(0));
    assert_eq!(
        (&backends()[0]["job"], &backends()[0]["state"]["kind"]),
        (&json!(id), &json!("memory"))
    );

    as_ann(&["stop", &id]);
    signal(cluster.leader(), Signal::KILL);
    let history = cluster.json(["history", &id]);
    assert_eq!(texts(&history, "kind"), ["submission", "savepoint", "rescale", "stop", "end"]);
    assert_eq!(texts(&history, "by"), ["cluster", "token ann", "token ann", "token ann", ""]);
    assert_eq!(texts(&history, "status"), ["done"; 5]);
    assert_has(&cluster.run(["history", &id]), 0, &["from 2 to 1"]);

    let savepoints = cluster.json(["savepoints", &id]);
    let [first, last] = texts(&savepoints, "location")[..] else { panic!("{savepoints}") };
    assert!(
        Path::new(first).join("_metadata").is_file() && savepoints[1]["bytes"].as_u64() > Some(0)
    );
    let disposal = json!({ "savepoint-path": last });
    cluster.managers().post::<_, Value>("/savepoint-disposal", &disposal).expect("it is deleted");
    assert_eq!(texts(&cluster.json(["savepoints", &id]), "location"), [first]);
    assert_has(&cluster.run(["resume", &id]), 1, &["which was deleted"]);
}

#[test]
fn a_rollback_keeps_a_size_that_has_no_room_beside_the_present_run() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "5"]);
    let job = Visits::submit(&cluster, &["--checkpoint-interval", "1000"]);
    assert_has(&job.upgrade(&["--trial", "never"], &["--release", "2"]), 0, &["has taken over"]);
    job.rescale(3);
    job.flows(2);

    assert_has(&cluster.run(["upgrade", &job.id, "--rollback"]), 0, &["has taken over"]);
    assert_eq!(cluster.job(&job.id)["slots"], 3);
    job.flows(1);
    assert!(job.ends_exactly_once().ends_with(&[2, 1]));
    assert_has(&job.upgrade(&[], &[]), 1, &["it has ended", "--job-upgrade"]);
}
