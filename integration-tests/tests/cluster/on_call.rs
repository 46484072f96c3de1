//! Operators find out the cause of each loss, and a cluster deletes by itself what nobody needs.

use super::security::strangers;
use super::{Flights, taskmanagers};
use integration_tests::cluster::{Cluster, signal};
use integration_tests::network::{address, with_machines};
use integration_tests::processes::{children, example, run_command};
use integration_tests::tables::rows;
use integration_tests::until;
use rustix::process::Signal;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The settings of a cluster that deletes everything soon.
const SOON: [(&str, &str); 2] =
    [("TIDEGATE__JOBSTORE__EXPIRATION_TIME", "1 s"), ("TIDEGATE__LOG__RETENTION", "1 s")];

/// Waits until all JobManagers have stored a log with this text. Processes send new lines only twice a second.
fn wait_until_stored(cluster: &Cluster, name: &str, text: &str) {
    until(&format!("the log {name} is stored"), || {
        (1..=3).all(|number| {
            let file = format!("jobmanager-{number}/logs/{name}.log");
            fs::read_to_string(cluster.directory().join(file)).is_ok_and(|log| log.contains(text))
        })
    });
}

#[test]
fn causes_and_logs_outlive_the_job_and_its_machines() {
    let cluster = Cluster::start([""; 0]);
    let job = Flights::submit(&cluster, &[]).flows();
    signal(job.processes("TIDEGATE_WORKER=")[0], Signal::KILL);
    let worker = "at 127.0.0.1 ended: signal: 9 (SIGKILL)";
    let restarts =
        || cluster.get(&format!("/tidegate/v1/jobs/{}/info", job.id))["restarts"].clone();
    until("the record has the cause", || restarts().to_string().contains(worker));
    cluster.until(&job.id, "RUNNING");
    signal(job.processes("TIDEGATE_MASTER=")[0], Signal::KILL);
    until("another master leads", || cluster.job(&job.id)["run"] == 2);
    cluster.until(&job.id, "RUNNING");
    let master = "the job's master on TaskManager";
    // The new master knows what its predecessor has seen.
    let events = cluster.get(&format!("/tidegate/v1/jobs/{}/events", job.id));
    let shown = cluster.run(["info", &job.id]).well();
    for cause in [worker, master] {
        assert!(events.to_string().contains(cause), "{cause}: {events}");
        assert!(shown.contains(cause), "{cause}: {shown}");
    }
    until("the first figures name the cause", || {
        let shown = cluster.run(["top", "--once", "--job", &job.id]);
        shown.stdout.contains(master)
    });
    job.ends_well();
    wait_until_stored(&cluster, &format!("{}/2/master", job.id), "");
    for taskmanager in taskmanagers(&cluster) {
        signal(taskmanager, Signal::KILL);
    }
    until("all machines are lost", || taskmanagers(&cluster).is_empty());
    signal(cluster.leader(), Signal::KILL);
    let left = cluster.run(["logs", &job.id]).well();
    for text in ["==> 1/worker-0-1 <==", "==> 1/master <==", "==> 2/master <==", "dashboard: http"]
    {
        assert!(left.contains(text), "{text}: {left}");
    }
}

#[test]
fn lost_taskmanagers_and_leaders_are_listed() {
    let cluster = Cluster::start([""; 0]);
    let members = || cluster.run(["members"]).well();
    until("the record lists both TaskManagers", || members().matches("reports").count() == 2);
    let lost = &cluster.get("/tidegate/v1/taskmanagers")[0];
    let id = lost["id"].as_str().expect("it has an id");
    wait_until_stored(&cluster, id, "reporting to");
    wait_until_stored(&cluster, "jobmanager-1", "leads");
    signal(lost["pid"].as_u64().expect("it runs"), Signal::KILL);
    until("it is lost", || members().contains("ago: it has not reported for 2 s"));
    signal(cluster.leader(), Signal::KILL);
    until("another JobManager leads", || members().contains("has led for"));
    assert!(members().contains("was lost"), "{}", members());
    let history = cluster.get("/tidegate/v1/history");
    assert_eq!(history["lost"][0]["id"], id, "{history}");
    let log = cluster.run(["logs", id]).well();
    assert!(log.contains("reporting to"), "{log}");
    assert!(cluster.run(["logs", "1"]).well().contains("leads"), "the log of a JobManager");
    cluster.mend();
    until("it has returned", || !members().contains("was lost"));
}

/// Returns the checkpoints in a job's folder.
fn checkpoints(cluster: &Cluster, job: &str) -> usize {
    let folder = cluster.folder().join("checkpoints").join(job);
    let listed = fs::read_dir(folder).into_iter().flatten().flatten();
    let names = listed.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.filter(|name| name.starts_with("chk-")).count()
}

#[test]
fn a_cancelled_job_resumes_where_it_was() {
    let cluster = Cluster::start(["--jobmanagers", "1"]);
    let job = Flights::submit(&cluster, &[]).flows();
    cluster.run(["cancel", &job.id]).well();
    let kept = checkpoints(&cluster, &job.id);
    assert!((1..=4).contains(&kept), "{kept} checkpoints are left, and 3 are retained");
    let resumed = cluster.json(["resume", &job.id]);
    let id = resumed["resumed"].as_str().expect("a new job").to_owned();
    let resumed = Flights { id, ..job };
    resumed.ends_well();
    until("its checkpoints are deleted", || checkpoints(&cluster, &resumed.id) == 0);
    let refused = cluster.run(["resume", &resumed.id]);
    assert!(refused.stderr.contains("has processed all of its input"), "{refused:#?}");
}

fn programs(cluster: &Cluster) -> Vec<PathBuf> {
    let listed = fs::read_dir(cluster.directory().join("programs"));
    let listed = listed.into_iter().flatten().flatten();
    listed.map(|entry| entry.path()).collect()
}

#[test]
fn jobs_logs_and_programs_are_deleted_when_nothing_needs_them() {
    let options = ["--jobmanagers", "1", "--taskmanagers", "1"];
    let cluster = Cluster::start_with(&SOON, options);
    let job = Flights::submit(&cluster, &[]);
    job.release();
    until("the job has ended and is forgotten", || cluster.jobs().is_empty());
    let output = rows(&cluster.folder().join("out"));
    assert!(!output.is_empty(), "it has run");
    // A program stays for a minute, as a client may be about to submit a job with it.
    for program in programs(&cluster) {
        let file = File::options().append(true).open(program).expect("it is there");
        let earlier = SystemTime::now() - Duration::from_secs(120);
        file.set_modified(earlier).expect("it is ours");
    }
    until("the program is deleted", || programs(&cluster).is_empty());
    let of_job = |folder: &str| cluster.directory().join(folder).join("logs").join(&job.id);
    until("the logs are deleted", || {
        !of_job("jobmanager-1").exists() && !of_job("taskmanager-1").exists()
    });
}

fn script(folder: &Path, name: &str, text: &str) -> String {
    let path = folder.join(name);
    fs::write(&path, format!("#!/bin/sh\n{text}\n")).expect("writes");
    fs::set_permissions(&path, Permissions::from_mode(0o700)).expect("it is ours");
    path.to_string_lossy().into_owned()
}

#[test]
fn a_program_that_submits_no_job_is_an_error() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1"]);
    let ends = script(cluster.folder(), "ends", "exit 0");
    let ended = cluster.run(["run", &ends]);
    assert_eq!(ended.code, Some(1), "{ended:#?}");
    assert!(ended.stderr.contains("ended without a job"), "{ended:#?}");
    let hangs = script(cluster.folder(), "hangs", "exec sleep 600");
    let ended = cluster.run(["run", "--start-timeout", "1", &hangs]);
    assert_eq!(ended.code, Some(1), "{ended:#?}");
    assert!(ended.stderr.contains("within 1 s"), "{ended:#?}");
    let fails = script(cluster.folder(), "fails", "exit 7");
    assert_eq!(cluster.run(["run", &fails]).code, Some(7));
    let flights = example("flights").to_string_lossy().into_owned();
    let ended = cluster.run(["run", &flights, "--help"]);
    assert_eq!(ended.code, Some(0), "{ended:#?}");
}

#[test]
fn info_names_the_arguments_of_a_job_without_secrets() {
    let cluster = Cluster::start(["--jobmanagers", "1"]);
    let input = "http://ann:hunter2@127.0.0.1:9/flights.csv";
    let job = cluster.submit(
        std::process::Command::new(example("flights"))
            .args(["--query", "carrier-day", "--input", input, "--output"])
            .arg(cluster.folder().join("out")),
    );
    // The reason for the failure names the input, too.
    cluster.until(&job, "FAILED");
    let shown = cluster.run(["info", &job]).well();
    assert!(shown.contains("http://******@127.0.0.1:9/"), "{shown}");
    assert!(shown.contains("--query carrier-day"), "{shown}");
    assert!(shown.contains("http://ann:******@127.0.0.1:9/"), "{shown}");
    assert!(!shown.contains("hunter2"), "{shown}");
}

#[test]
fn a_stopped_cluster_can_be_moved() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1"]);
    let job = Flights::submit(&cluster, &[]);
    job.ends_well();
    let (old, new) = (cluster.directory(), cluster.folder().join("moved"));
    run_command(cluster.tidegate(["cluster", "stop", "--directory"]).arg(&old)).well();
    fs::rename(&old, &new).expect("it is one disk");
    run_command(cluster.tidegate(["cluster", "start", "--directory"]).arg(&new)).well();
    let listed = cluster.json(["list", "--all"]);
    assert_eq!(listed[0]["id"], job.id);
    assert_eq!(listed[0]["status"], "FINISHED");
    assert!(!old.exists(), "nothing appears in the old place");
    run_command(cluster.tidegate(["cluster", "stop", "--directory"]).arg(&new)).well();
}

#[test]
fn containers_get_the_log_as_json() {
    let options = ["--jobmanagers", "1", "--taskmanagers", "1"];
    let cluster = Cluster::start_with(&[("TIDEGATE__LOG__FORMAT", "json")], options);
    Flights::submit(&cluster, &[]).ends_well();
    let log = || fs::read_to_string(cluster.directory().join("taskmanager-1.log"));
    // `cluster start` writes stdout and stderr to the same file.
    until("the output of the job is there", || {
        let log = log().unwrap_or_default();
        let mut lines =
            log.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        lines.any(|line| line["process"] == "1/master" && line["job"].is_string())
    });
    // People read text.
    let shown = cluster.run(["logs", "1"]).well();
    assert!(shown.contains(" INFO "), "{shown}");
}

#[test]
fn an_expired_certificate_is_named() {
    let cluster = Cluster::start_with_tls(["--jobmanagers", "1", "--taskmanagers", "1"]);
    let mut expired = strangers(&cluster).into_iter();
    let expired = expired.find_map(|(name, files)| files.keystore.filter(|_| name == "expired"));
    let used = cluster.certificates("jobmanager").keystore;
    fs::copy(expired.expect("it was made"), used.expect("it has one")).expect("copies");
    let mut ended = cluster.run(["members"]);
    until("new connections use it", || {
        ended = cluster.run(["members"]);
        ended.code != Some(0)
    });
    println!("on call: {}", ended.stderr);
    assert!(ended.stderr.contains("certificate expired"), "{ended:#?}");
}

#[test]
fn a_machine_that_is_cut_off_is_named() {
    with_machines(5, |network| {
        let cluster = Cluster::spread(network, 2);
        let job = Flights::submit(&cluster, &[]).flows();
        let master = job.processes("TIDEGATE_MASTER=")[0] as u32;
        let runs_it = |machine: &u8| children(cluster.process(*machine) as u32).contains(&master);
        let machine = [4, 5].into_iter().find(runs_it).expect("one runs it");
        let links = cluster.network().expect("it has one");
        links.isolate(machine);
        let lost = format!("at {}, which ran the job's master, is unreachable", address(machine));
        until("the list names it", || cluster.run(["list"]).stdout.contains(&lost));
        let members = cluster.run(["members"]).well();
        println!("on call: {}{members}", cluster.run(["list"]).well());
        assert!(members.contains("it has not reported for 2 s"), "{members}");
        links.heal_all();
        until("it has returned", || !cluster.run(["members"]).stdout.contains("was lost"));
        job.ends_well();
    });
}
