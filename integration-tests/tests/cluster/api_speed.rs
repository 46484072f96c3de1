//! The REST API stays quick with many jobs and checkpoints. `make rest-latency` measures it.

use super::Flights;
use super::faults::quantile;
use integration_tests::cluster::Cluster;
use integration_tests::dice::number;
use serde_json::Value;
use std::time::{Duration, Instant};
use tidegate::actors::cluster_client::{JobEnd, JobManagers, JobReport, JobSpec, MasterReport};
use tidegate::actors::journal::JobStatus;

/// The registered jobs. All but one have ended.
const JOBS: usize = 1000;

/// The ended jobs whose history is remembered, and the checkpoints in each.
const WITH_HISTORY: usize = 20;
const CHECKPOINTS: usize = 500;

/// The requests to each route.
const REQUESTS: usize = 200;

/// Registers jobs that end at once, as their masters would.
fn end_jobs(managers: &JobManagers, numbers: std::ops::Range<usize>, last: &JobReport) {
    for number in numbers {
        let id = format!("{number:032x}");
        let spec = JobSpec {
            name: format!("job {number}"),
            // More than there are, so that nobody starts it.
            slots: 1000,
            ..JobSpec::default()
        };
        let path = format!("/tidegate/v1/jobs/{id}/submit");
        managers.post::<_, Value>(&path, &spec).expect("it is new");
        let report = MasterReport {
            support: None,
            handover: None,
            load: None,
            pace: None,
            is_saving: false,
            run: 0,
            status: JobStatus::Finished,
            attempt: 1,
            checkpoints: true,
            address: None,
            call: None,
            answers: Vec::new(),
            restart: None,
            problem: None,
            end: Some(JobEnd {
                status: JobStatus::Finished,
                error: None,
                result: None,
                last: (number < WITH_HISTORY).then(|| last.clone().into()),
            }),
        };
        let path = format!("/tidegate/v1/internal/masters/{id}");
        let ended: Value = managers.post(&path, &report).expect("it ends");
        assert_eq!(ended["ended"], true, "{ended}");
    }
}

/// Returns the time that 99 % of all requests take at most.
fn p99(managers: &JobManagers, path: &str) -> Duration {
    let mut times: Vec<Duration> = (0..REQUESTS)
        .map(|_| {
            let began = Instant::now();
            managers.get_text(path).expect("it answers");
            began.elapsed()
        })
        .collect();
    quantile(&mut times, 0.99)
}

#[test]
fn rest_answers_are_quick_with_a_thousand_jobs() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "2"]);
    let job = Flights::submit(&cluster, &[]).flows();
    let report = cluster.get(&format!("/tidegate/v1/jobs/{}/report", job.id));
    let mut report: JobReport = serde_json::from_value(report).expect("a report");
    let taken = report.checkpoints.history.front().cloned();
    let taken = taken.expect("a checkpoint is there");
    report.checkpoints.history = vec![taken; CHECKPOINTS].into();
    // Those that end last keep their history.
    end_jobs(&cluster.managers(), WITH_HISTORY..JOBS - 1, &report);
    end_jobs(&cluster.managers(), 0..WITH_HISTORY, &report);
    let managers = cluster.managers();
    let listed = cluster.get("/jobs")["jobs"].as_array().map(Vec::len);
    assert_eq!(listed, Some(JOBS));
    let (running, ended) = (&job.id, format!("{:032x}", 1));
    let history = cluster.get(&format!("/jobs/{ended}/checkpoints"));
    assert_eq!(history["history"].as_array().map(Vec::len), Some(CHECKPOINTS));
    let limit = Duration::from_millis(number("TIDEGATE_REST_P99_MS").unwrap_or(500));
    let mut slowest = (Duration::ZERO, String::new());
    for path in [
        "/overview".to_owned(),
        "/jobs".to_owned(),
        "/jobs/overview".to_owned(),
        "/applications/overview".to_owned(),
        "/taskmanagers".to_owned(),
        format!("/jobs/{running}"),
        format!("/jobs/{running}/checkpoints"),
        format!("/jobs/{ended}"),
        format!("/jobs/{ended}/checkpoints"),
        format!("/jobs/{ended}/checkpoints/details/{}", history["history"][0]["id"]),
        "/tidegate/v1/jobs".to_owned(),
        "/tidegate/v1/members".to_owned(),
        "/tidegate/v1/taskmanagers".to_owned(),
        format!("/tidegate/v1/jobs/{running}/summary"),
        format!("/tidegate/v1/jobs/{running}/figures"),
        format!("/tidegate/v1/jobs/{ended}/checkpoints"),
    ] {
        let time = p99(&managers, &path);
        println!("{:>8.2} ms  {path}", time.as_secs_f64() * 1000.0);
        slowest = slowest.max((time, path));
    }
    println!(
        "rest-latency: with {JOBS} jobs and {} checkpoints, 99 % of all answers come within {:.1} ms on the slowest route, {}",
        WITH_HISTORY * CHECKPOINTS,
        slowest.0.as_secs_f64() * 1000.0,
        slowest.1,
    );
    assert!(slowest.0 < limit, "{slowest:?} is over the limit of {limit:?}");
    cluster.run(["cancel", &job.id]).well();
}
