//! A cluster gives a job the slots and the TaskManagers that its load needs, and says why.

mod topics;

use super::taskmanagers;
use integration_tests::cluster::{Cluster, signal};
use integration_tests::dice::number;
use integration_tests::rush::{self, HASTY, decisions, scaling_of};
use integration_tests::until;
use rustix::process::Signal;
use std::time::{Duration, Instant};
use tidegate::actors::pause::pause;

/// Starts a cluster whose TaskManagers, with one slot each, are all its own.
fn start_cluster(variables: &[(&str, &str)], jobmanagers: &str) -> Cluster {
    let variables = [variables, &[("TASKMANAGER_DEPLOYMENT_TYPE", "Process")]].concat();
    Cluster::start_with(
        &variables,
        ["--taskmanagers", "0", "--slots", "1", "--jobmanagers", jobmanagers],
    )
}

/// Waits for a decision about a job that contains this text, and prints it.
fn decides(cluster: &Cluster, job: &str, text: &str) {
    let find = || decisions(cluster, job).into_iter().find(|decision| decision.contains(text));
    until(&format!("a decision says '{text}'"), || find().is_some());
    println!("{}", find().unwrap_or_default());
}

/// Waits until the diagnosis for users contains this text.
fn shows(cluster: &Cluster, job: &str, text: &str) {
    until(&format!("the diagnosis says '{text}'"), || {
        let figures = cluster
            .managers()
            .get::<serde_json::Value>(&format!("/tidegate/v1/jobs/{job}/figures"));
        figures.is_ok_and(|figures| figures["diagnosis"]["text"].to_string().contains(text))
    });
}

/// Returns the number of decisions that have changed the size of a job.
fn count_changes(cluster: &Cluster, job: &str) -> usize {
    let scaling = scaling_of(cluster, job);
    let decisions = scaling["decisions"].as_array().into_iter().flatten();
    decisions.filter(|one| one["action"] != "advise" && one["from"] != one["to"]).count()
}

#[test]
fn a_job_grows_with_its_load_and_returns_its_taskmanagers_under_another_leader() {
    // With low thresholds, the job needs little of a processor that other tests use, too.
    let limits = [
        ("TIDEGATE__JOB__AUTOSCALER__VERTEX__MAX_PARALLELISM", "2"),
        ("TIDEGATE__JOB__AUTOSCALER__UTILIZATION__MAX", "0.15"),
        ("TIDEGATE__JOB__AUTOSCALER__UTILIZATION__MIN", "0.08"),
    ];
    let cluster = start_cluster(HASTY, "3");
    let job = rush::submit(&cluster, "--rate 50 --peak 2000 --rise 0 --plateau 25", &limits);
    decides(&cluster, &job, "orders: 1 -> 2 slots.");
    decides(&cluster, &job, "Adding 2 TaskManagers.");
    until("the next run has taken over", || cluster.job(&job)["slots"] == 2);
    signal(cluster.leader(), Signal::KILL);
    cluster.mend();
    decides(&cluster, &job, "orders: 2 -> 1 slot.");
    until("the job has one slot on the only TaskManager", || {
        cluster.job(&job)["slots"] == 1 && taskmanagers(&cluster).len() == 1
    });
    let printed = cluster.run(["scaling"]).well();
    println!("{printed}");
    assert!(printed.contains("TaskManagers: 1 -> 3.") && printed.contains("1 -> 2 slots"));
    until("the job's events have the decision", || {
        let events = cluster.get(&format!("/tidegate/v1/jobs/{job}/events"));
        events.to_string().contains("autoscaler: orders: 2 -> 1 slot.")
    });
    let unknown = cluster.run(["scaling", "nonsense"]);
    assert!(unknown.code == Some(1) && unknown.stderr.contains("not found"), "{unknown:?}");
}

#[test]
fn a_dry_run_and_problems_that_more_slots_do_not_solve_change_nothing() {
    let cluster = start_cluster(HASTY, "1");
    let dry_run = [("TIDEGATE__JOB__AUTOSCALER__SCALING__ENABLED", "false")];
    for (more, variables, text) in [
        ("--parallelism 1", &dry_run[..], "but this is a dry run"),
        ("--parallelism 2 --problem skew", &[], ", and the others "),
        ("--parallelism 1 --problem database", &[], "'database' holds the job back"),
        ("--parallelism 1 --problem blocking", &[], "blocks its thread"),
    ] {
        let job = rush::submit(
            &cluster,
            &format!("--rate 15000 --peak 15000 --rise 1 {more}"),
            variables,
        );
        decides(&cluster, &job, text);
        if more.contains("--problem") {
            shows(&cluster, &job, text);
        }
        assert_eq!(count_changes(&cluster, &job), 0, "{:?}", decisions(&cluster, &job));
        cluster.run(["cancel", &job]).well();
    }
}

#[test]
fn an_operator_keeps_its_own_parallelism_even_if_the_job_has_the_same() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "3"]);
    let job = rush::submit(&cluster, "--rate 100 --peak 100 --rise 1 --parallelism 1", &[]);
    cluster.until(&job, "RUNNING");
    cluster.run(["rescale", "--in-place", &job, "2"]).well();
    until("only the keyed operator has two subtasks", || {
        let vertices = &cluster.get(&format!("/jobs/{job}"))["vertices"];
        vertices[0]["parallelism"] == 1 && vertices[1]["parallelism"] == 2
    });
    assert_eq!(scaling_of(&cluster, &job)["is_enabled"], false);
}

/// `make autoscale MINUTES=n LOAD="options of the example rush"`. Prints a line of CSV each 5 s, and then the decisions.
#[test]
#[ignore = "a measurement"]
fn follow_a_load() {
    let cluster = start_cluster(&[], "3");
    let load = std::env::var("TIDEGATE_LOAD").expect("`make autoscale` sets it");
    let (job, began) = (rush::submit(&cluster, &load, &[]), Instant::now());
    println!(
        "job {job} at {}\nseconds,arriving,processed,backlog,slots,taskmanagers",
        cluster.url(1)
    );
    while began.elapsed().as_secs() < 60 * number("TIDEGATE_MINUTES").unwrap_or(60) {
        let scaling = scaling_of(&cluster, &job);
        let [arriving, processed, backlog] = ["arriving", "processed", "backlog"].map(|name| {
            scaling["load"][name].as_f64().map_or(String::new(), |value| format!("{value:.0}"))
        });
        let (seconds, machines) = (began.elapsed().as_secs(), taskmanagers(&cluster).len());
        println!("{seconds},{arriving},{processed},{backlog},{},{machines}", scaling["slots"]);
        pause(Duration::from_secs(5));
    }
    println!("{}", cluster.run(["scaling"]).well());
    assert!(count_changes(&cluster, &job) <= 6, "the size changes too often");
}
