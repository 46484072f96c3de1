//! TaskManagers in a real Docker engine. `make platforms` starts one, and runs these tests.

use super::kubernetes::platforms;
use super::{Flights, taskmanagers};
use integration_tests::cluster::Cluster;
use integration_tests::processes::{root, run_command};
use integration_tests::until;
use std::process::Command;
use std::time::Instant;

const DOCKER: (&str, &str) = ("TASKMANAGER_DEPLOYMENT_TYPE", "container");

fn docker(words: &str) -> String {
    let ended = run_command(Command::new("docker").args(words.split(' ')));
    assert_eq!(ended.code, Some(0), "{ended:#?}");
    ended.stdout
}

fn containers() -> Vec<String> {
    let listed = docker("ps --all --filter label=tidegate.cluster --format {{.Names}}");
    listed.lines().map(str::to_owned).collect()
}

#[test]
#[ignore = "needs `make platforms`"]
fn a_job_has_the_right_answer_while_containers_come_and_go() {
    platforms();
    let volumes =
        format!("{},{}", std::env::temp_dir().display(), root().join("examples/data").display());
    let cluster = Cluster::start_with(
        &[DOCKER, ("TIDEGATE__DOCKER__VOLUMES", &volumes)],
        ["--taskmanagers", "0"],
    );
    let job = Flights::submit(&cluster, &["--parallelism", "1"]).flows();
    let runs = |run: u64| {
        until("the next run has started", || {
            let now = cluster.job(&job.id);
            now["run"].as_u64() >= Some(run) && now["status"] == "RUNNING"
        });
    };
    let first = containers().concat();
    let limits = docker(&format!(
        "inspect --format {{{{.HostConfig.Memory}}}},{{{{.HostConfig.NanoCpus}}}} {first}"
    ));
    assert_eq!(limits, "2147483648,1000000000\n");
    docker(&format!("kill {first}"));
    runs(2);
    let began = Instant::now();
    assert_eq!(cluster.run(["scale", "10"]).well(), "10 TaskManagers, 10 slots\n");
    cluster.run(["rescale", &job.id, "10"]).well();
    runs(3);
    println!("docker: from 1 to 10 TaskManagers that run the job in {:.1?}", began.elapsed());
    assert_eq!(containers().len(), 10);
    let savepoints = cluster.folder().join("savepoints");
    let stopped = cluster.run(["stop", &job.id, "-p", &savepoints.to_string_lossy()]).well();
    let savepoint = stopped.trim().trim_start_matches("savepoint: ");
    Flights::submit(&cluster, &["--restore", savepoint]).ends_well();
    cluster.run(["scale", "1"]).well();
    until("one is left", || containers().len() == 1 && taskmanagers(&cluster).len() == 1);
    drop(cluster);
    assert_eq!(containers(), [""; 0], "they stop with their cluster");
}

#[test]
#[ignore = "needs `make platforms`"]
fn a_missing_image_is_named() {
    platforms();
    let variables = [DOCKER, ("TIDEGATE__DOCKER__IMAGE", "missing:1")];
    let cluster = Cluster::start_with(&variables, ["--jobmanagers", "1", "--taskmanagers", "0"]);
    println!("docker: {}", cluster.run(["scale", "2"]).in_one_line(&["No such image: missing:1"]));
}
