//! User code that misbehaves on a cluster costs its own job an attempt, and nobody else anything.

use super::{Flights, pids, taskmanagers, wait};
use integration_tests::cluster::{Cluster, signal};
use integration_tests::dice::{Dice, number};
use integration_tests::processes::example;
use integration_tests::tables::rows;
use integration_tests::until;
use rustix::process::Signal;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};
use tidegate::actors::memory_use::usage_of;

/// Submits a job that misbehaves. Returns its id.
fn submit(cluster: &Cluster, deed: &str, more: &[&str]) -> String {
    let mut command = Command::new(example("misbehaves"));
    command.arg(deed).arg("--output");
    command.arg(cluster.folder().join(deed)).args(more);
    for (option, value) in
        [("--parallelism", "1"), ("--source-rate", "1000"), ("--checkpoint-interval", "100")]
    {
        if !more.contains(&option) {
            command.args([option, value]);
        }
    }
    command.arg("--checkpoint-dir");
    command.arg(cluster.folder().join("checkpoints"));
    cluster.submit(&mut command)
}

#[test]
fn whatever_user_code_does_costs_its_own_job_an_attempt() {
    let cluster = Cluster::start(["--taskmanagers", "2", "--slots", "4"]);
    let neighbour = Flights::submit(&cluster, &[]).flows();
    let processes = [pids(&cluster, "members"), taskmanagers(&cluster)];
    let deeds = ["panic", "loop", "stack", "memory"];
    let jobs = deeds.map(|deed| {
        let once = cluster.folder().join(format!("{deed}-once"));
        submit(&cluster, deed, &["--once", &once.to_string_lossy()])
    });
    let mut expected: Vec<String> = (0..3_000).map(|number| number.to_string()).collect();
    expected.sort();
    for (deed, id) in deeds.iter().zip(&jobs) {
        until(&format!("{deed} ends"), || !cluster.job(id)["ended"].is_null());
        let job = cluster.job(id);
        let logs = cluster.run(["logs", id]).stdout;
        assert_eq!(job["status"], "FINISHED", "{job}: {logs}");
        assert_eq!((&job["run"], &job["attempt"]), (&1.into(), &2.into()), "{deed}");
        assert_eq!(rows(&cluster.folder().join(deed)), expected, "{deed}");
    }
    assert_eq!(neighbour.ends_well(), (1, 1), "it has noticed something");
    assert_eq!(
        [pids(&cluster, "members"), taskmanagers(&cluster)],
        processes,
        "all processes of the cluster live on"
    );
}

#[test]
fn a_job_whose_workers_crash_again_and_again_ends_with_the_signal_and_advice() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "2", "--slots", "1"]);
    // The worker that lives on only sees that its connection to the other one breaks.
    let more = ["--parallelism", "2", "--checkpoint-interval", "600000"];
    let id = submit(&cluster, "stack", &more);
    until("it is given up", || !cluster.job(&id)["ended"].is_null());
    let job = cluster.job(&id);
    assert_eq!(
        (&job["status"], &job["run"], &job["attempt"]),
        (&"FAILED".into(), &1.into(), &3.into()),
        "{job}"
    );
    let error = job["error"].as_str().unwrap_or_default();
    for part in [
        "worker ",
        "signal: 6 (SIGABRT)",
        "its last output: fatal runtime error: stack overflow",
        "crashed 3 times",
        "--restart",
    ] {
        assert!(error.contains(part), "no {part:?} in {error}");
    }
}

#[test]
fn a_job_that_fails_again_and_again_is_restarted_ever_more_seldom() {
    let cluster = Cluster::start(["--taskmanagers", "1", "--slots", "2"]);
    let cpu = || -> Duration {
        let jobmanagers = pids(&cluster, "members").into_iter();
        let used = jobmanagers.filter_map(|pid| usage_of(pid as u32));
        used.map(|(_, cpu)| cpu).sum()
    };
    let id = submit(&cluster, "panic", &["--restart", "exponential"]);
    until("it fails", || cluster.job(&id)["attempt"].as_u64() > Some(1));
    let (began, before) = (Instant::now(), cpu());
    wait(Duration::from_secs(8));
    let share = (cpu() - before).as_secs_f64() / began.elapsed().as_secs_f64();
    let attempts = cluster.job(&id)["attempt"].as_u64();
    println!("user code: attempt {attempts:?} after 8 s; the JobManagers took {share:.2} cores");
    assert!(attempts < Some(12), "{attempts:?}");
    assert!(share < 0.5, "{share}");
    cluster.run(["cancel", &id]).well();
    // Nobody needs its output, and a new job would not delete that.
    fs::remove_dir_all(cluster.folder().join("panic")).expect("it has written");
    // Each attempt follows at once.
    let id = submit(&cluster, "panic", &["--restart", "fixed:1000000:0"]);
    until("there were many", || cluster.job(&id)["attempt"].as_u64() > Some(20));
    let events = cluster.get(&format!("/tidegate/v1/jobs/{id}/events"));
    assert!(events.as_array().is_some_and(|all| all.len() <= 1000));
    cluster.run(["cancel", &id]).well();
}

#[test]
fn a_job_goes_on_from_a_savepoint_that_was_moved_when_it_fails_before_its_next_checkpoint() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "2"]);
    let first = Flights::submit(&cluster, &[]).flows();
    let savepoints = cluster.folder().join("savepoints");
    let stopped = cluster.run(["stop", &first.id, "-p", &savepoints.to_string_lossy()]);
    let stopped = stopped.well();
    let made = stopped.trim().strip_prefix("savepoint: ");
    let moved = cluster.folder().join("moved");
    fs::rename(made.expect("it has a path"), &moved).expect("it can be moved");
    cluster.until(&first.id, "FINISHED");
    let restored = ["--restore", &moved.to_string_lossy(), "--checkpoint-interval", "600000"];
    let second = Flights::submit(&cluster, &restored);
    let read = |id: &str| {
        let figures = cluster.managers().get(&format!("/tidegate/v1/jobs/{id}/observe"));
        let figures: serde_json::Value = figures.unwrap_or_default();
        figures.to_string().contains("\"records_in\":") && cluster.job(id)["status"] == "RUNNING"
    };
    until("records flow", || read(&second.id));
    signal(second.processes("TIDEGATE_WORKER=")[0], Signal::KILL);
    assert_eq!(second.ends_well(), (2, 1));
}

/// `TIDEGATE_RESCALES=100` does it more often.
#[test]
fn a_job_that_is_rescaled_while_its_processes_die_gives_the_right_answer() {
    let rounds = number("TIDEGATE_RESCALES").unwrap_or(4);
    let cluster = Cluster::start(["--taskmanagers", "2", "--slots", "3"]);
    let mut dice = Dice::new("rescale");
    let job = Flights::submit(&cluster, &[]).flows();
    // Each of the later rescales may be aborted by its kill.
    signal(job.processes("TIDEGATE_WORKER=")[0], Signal::KILL);
    until("a job that has lost a worker is rescaled", || {
        cluster.job(&job.id)["attempt"].as_u64() > Some(1)
            && cluster.run(["rescale", &job.id, "3"]).code == Some(0)
    });
    let mut rescaled = 0;
    for _ in 0..rounds {
        let parallelism = (1 + dice.below(5)).to_string();
        let pause = Duration::from_millis(dice.below(400));
        let asked = std::thread::scope(|scope| {
            let asked = scope.spawn(|| cluster.run(["rescale", &job.id, &parallelism]));
            wait(pause);
            let processes = job.processes("TIDEGATE_WORKER=");
            if !processes.is_empty() {
                let victim = processes[dice.below(processes.len() as u64) as usize];
                let pid = rustix::process::Pid::from_raw(victim as i32);
                // It may have ended by itself.
                let _ = rustix::process::kill_process(pid.expect("it has one"), Signal::KILL);
            }
            asked.join().expect("it does not panic")
        });
        // A job that has just lost a worker says so.
        rescaled += u64::from(asked.code == Some(0));
        assert!(!asked.stderr.contains("panicked"), "{asked:#?}");
        until("it runs or has ended", || {
            let now = cluster.job(&job.id);
            now["status"] == "RUNNING" || !now["ended"].is_null()
        });
    }
    job.ends_well();
    println!(
        "rescale: {rescaled} of {rounds} times while a worker was killed, and the answer is right"
    );
}
