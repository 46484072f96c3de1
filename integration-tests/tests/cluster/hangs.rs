//! Masters that hang, and programs that crash again and again.

use super::{Flights, taskmanagers, wait};
use integration_tests::cluster::{Cluster, signal};
use integration_tests::processes::{children, example, has_ended};
use integration_tests::until;
use rustix::process::Signal;
use std::fs::File;
use std::process::Command;
use std::time::Duration;

/// Longer than the silence after which a process counts as lost.
const SILENCE: Duration = Duration::from_secs(4);

/// Waits until another run of a job works.
fn runs_again(job: &Flights<'_>, run: u64) {
    until("another master leads it", || {
        let now = job.cluster.job(&job.id);
        now["run"] == run && now["status"] == "RUNNING"
    });
}

#[test]
fn a_master_that_hangs_is_replaced_and_killed() {
    let cluster = Cluster::start(["--slots", "2"]);
    let job = Flights::submit(&cluster, &[]).flows();
    let frozen = job.processes("TIDEGATE_MASTER=")[0];
    signal(frozen, Signal::STOP);
    // The next master takes the savepoint.
    let folder = cluster.folder().join("savepoints");
    let taken = cluster.run(["savepoint", &job.id, &folder.to_string_lossy()]);
    assert!(taken.well().starts_with("savepoint: "));
    runs_again(&job, 2);
    until("it is killed", || has_ended(frozen));
    assert_eq!(job.ends_well(), (2, 2));
}

#[test]
fn a_new_leader_replaces_a_master_that_hangs_and_no_other() {
    let cluster = Cluster::start(["--slots", "4"]);
    let job = Flights::submit(&cluster, &[]).flows();
    let frozen = job.processes("TIDEGATE_MASTER=")[0];
    let other = Flights::submit_to(&cluster, "other", &[]).flows();
    signal(frozen, Signal::STOP);
    signal(cluster.leader(), Signal::KILL);
    runs_again(&job, 2);
    cluster.mend();
    assert_eq!(job.ends_well(), (2, 2));
    assert_eq!(other.ends_well(), (1, 1));
}

#[test]
fn a_master_without_checkpoints_may_wake_up() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "1"]);
    // It has misbehaved already.
    let once = cluster.folder().join("once");
    File::create(&once).expect("there is room for files");
    let mut command = Command::new(example("misbehaves"));
    command.args(["panic", "--parallelism", "1", "--source-rate", "400", "--once"]);
    command.arg(&once).arg("--output").arg(cluster.folder().join("out"));
    let id = cluster.submit(&mut command);
    cluster.until(&id, "RUNNING");
    let taskmanager = taskmanagers(&cluster)[0];
    let master = children(taskmanager as u32)[0].into();
    signal(master, Signal::STOP);
    wait(SILENCE);
    signal(master, Signal::CONT);
    until("it ends", || !cluster.job(&id)["ended"].is_null());
    let job = cluster.job(&id);
    assert_eq!((&job["status"], &job["run"]), (&"FINISHED".into(), &1.into()), "{job}");
}

#[test]
fn a_taskmanager_that_hangs_alone_costs_its_jobs_nothing() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--slots", "2"]);
    let job = Flights::submit(&cluster, &[]).flows();
    let all = taskmanagers(&cluster);
    all.iter().for_each(|process| signal(*process, Signal::STOP));
    wait(SILENCE);
    all.iter().for_each(|process| signal(*process, Signal::CONT));
    assert_eq!(job.ends_well(), (1, 1));
}

#[test]
fn a_job_whose_master_crashes_again_and_again_ends_with_the_signal_and_advice() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "2"]);
    let options = ["--checkpoint-interval", "600000"];
    let job = Flights::submit(&cluster, &options);
    for run in 1..=3 {
        runs_again(&job, run);
        signal(job.processes("TIDEGATE_MASTER=")[0], Signal::ABORT);
    }
    until("it is given up", || !cluster.job(&job.id)["ended"].is_null());
    let ended = cluster.job(&job.id);
    let error = ended["error"].as_str().unwrap_or_default();
    for text in ["crashed 3 times", "signal: 6 (SIGABRT)", "submit the job again"] {
        assert!(error.contains(text), "no {text:?} in {ended}");
    }
}

#[test]
fn a_worker_is_replaced_before_its_timeout_if_its_taskmanager_is_silent_too() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "3", "--slots", "1"]);
    let job = Flights::submit(&cluster, &[]).flows();
    let mut machines = super::taskmanagers(&cluster)
        .into_iter()
        .map(|one| (one, integration_tests::processes::children(one as u32)));
    let (taskmanager, worker) =
        machines.find(|(_, processes)| processes.len() == 1).expect("one has only a worker");
    let frozen = [taskmanager, worker[0].into()];
    frozen.iter().for_each(|process| signal(*process, Signal::STOP));
    assert_eq!(job.ends_well(), (2, 1));
    signal(taskmanager, Signal::CONT);
    super::assert_names(&job, "it is unreachable, and so is its TaskManager");
}
