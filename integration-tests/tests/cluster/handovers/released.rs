//! A cluster of the released version becomes one of today's while its job runs, and the record of such a cluster opens.

use super::{Visits, arguments, assert_exactly_once, assert_has};
use integration_tests::cluster::{Cluster, signal};
use integration_tests::golden::{self, released};
use integration_tests::processes::{Running, command, has_ended, run_command};
use integration_tests::until;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use tidegate::actors::cluster_client::JobManagers;

/// Returns the port of a golden record. A record names its JobManager's address, so it needs the
/// same port each time.
fn golden_port(version: u16) -> u16 {
    18_276 + version
}

fn submit_released<'a>(cluster: &'a Cluster, more: &[&str]) -> Visits<'a> {
    let arguments = arguments(cluster, more);
    let id = cluster.submit(Command::new(released("examples/visits")).args(&arguments));
    Visits { cluster, id, arguments }
}

fn runs(process: u64, program: &Path) -> bool {
    let identity = |path: &Path| fs::metadata(path).map(|file| (file.dev(), file.ino())).ok();
    identity(format!("/proc/{process}/exe").as_ref()) == identity(program)
}

/// Returns the JobManagers and then the TaskManagers that run a program.
fn processes_of(cluster: &Cluster, program: &Path) -> Vec<u64> {
    let taskmanagers = cluster.get("/tidegate/v1/taskmanagers");
    let all = cluster
        .members()
        .into_iter()
        .chain(taskmanagers.as_array().expect("it is a list").iter().cloned());
    all.filter_map(|process| process["pid"].as_u64()).filter(|pid| runs(*pid, program)).collect()
}

fn replace_processes_and_program(more: &[&str]) {
    let old = released("tidegate");
    let cluster = Cluster::start_program(&old, None, ["--taskmanagers", "2", "--slots", "4"]);
    let job = submit_released(&cluster, more);
    job.flows(1);

    let processes = processes_of(&cluster, &old);
    assert_eq!(processes.len(), 5);
    for process in processes {
        signal(process, Signal::TERM);
        until("it ends", || has_ended(process));
        cluster.mend();
        job.flows(1);
    }
    until("all run today's program", || processes_of(&cluster, &command()).len() == 5);
    println!("upgrade-test: 3 JobManagers and 2 TaskManagers are replaced, one by one");

    assert_has(&job.upgrade(&["--allow-slower"], &["--release", "2"]), 0, &["has taken over"]);
    job.flows(2);
    job.rescale(3);
    job.flows(2);
    assert_eq!(job.ends_exactly_once(), [1, 2]);
    println!(
        "upgrade-test: each of {} records is there once, with the right state",
        job.output().len()
    );

    fs::remove_dir_all(cluster.folder().join("out")).expect("the job has output");
    let again = submit_released(&cluster, more);
    again.flows(1);
    assert_eq!(again.ends_exactly_once(), [1]);
    println!("upgrade-test: the released program still runs");
}

#[test]
#[ignore = "`make upgrade-test` builds the released version for it"]
fn a_released_cluster_and_its_job_in_memory_are_upgraded() {
    replace_processes_and_program(&[]);
}

#[test]
#[ignore = "`make upgrade-test` builds the released version for it"]
fn a_released_cluster_and_its_job_in_rocksdb_are_upgraded() {
    replace_processes_and_program(&[
        "--state-backend",
        "rocksdb",
        "--state-memory",
        "1",
        "--timers",
        "--keys",
        "50000",
    ]);
}

/// Takes a job through its life with the command `tidegate` of one version, on the cluster of another.
fn manage_with(tidegate: &Path, cluster: &Cluster) {
    let run = |words: &[&str]| {
        let mut command = Command::new(tidegate);
        cluster.prepare(command.args(words));
        let ended = run_command(&mut command);
        assert_has(&ended, 0, &[]);
        ended.stdout
    };
    let job = submit_released(cluster, &[]);
    job.flows(1);

    let program = released("examples/visits").display().to_string();
    let mut upgrade = vec!["upgrade", "--trial", "never", &job.id, &program];
    upgrade.extend(job.arguments.iter().map(String::as_str).chain(["--release", "2"]));
    run(&upgrade);
    job.flows(2);
    run(&["rescale", &job.id, "3"]);
    run(&["upgrade", &job.id, "--rollback"]);
    job.flows(1);

    let savepoint = run(&["savepoint", &job.id]);
    assert!(run(&["info", &job.id]).contains(savepoint.trim().trim_start_matches("savepoint: ")));
    assert_eq!(job.ends_exactly_once(), [1, 2, 1]);
    run(&["resume", &job.id]);
    run(&["cancel", "current"]);
}

#[test]
#[ignore = "`make upgrade-test` builds the released version for it"]
fn a_released_command_manages_todays_cluster() {
    let cluster = super::start_cluster();
    manage_with(&released("tidegate"), &cluster);

    // An older program doesn't know the settings that Flink's clients may always have sent.
    let form = format!("jarfile=@{}", released("examples/visits").display());
    let token = fs::read_to_string(cluster.directory().join("token")).expect("it has a token");
    let mut upload = Command::new("curl");
    upload.args(["--silent", "--oauth2-bearer", token.trim(), "--form", &form]);
    let uploaded = run_command(upload.arg(format!("{}/jars/upload", cluster.url(1)))).well();
    let uploaded: Value = serde_json::from_str(&uploaded).expect("it answers with JSON");
    let id = uploaded["filename"].as_str().and_then(|name| name.rsplit('/').next());
    let request = json!({
        "programArgsList": arguments(&cluster, &[]),
        "flinkConfiguration": { "state.backend.rocksdb.block.cache-size": "1 gb" },
    });
    let path = format!("/jars/{}/plan", id.expect("the program has an id"));
    cluster.managers().post::<_, Value>(&path, &request).expect("it has a plan");
}

#[test]
#[ignore = "`make upgrade-test` builds the released version for it"]
fn a_released_cluster_obeys_todays_command() {
    let cluster = Cluster::start_program(
        &released("tidegate"),
        None,
        ["--taskmanagers", "2", "--slots", "4"],
    );
    manage_with(&command(), &cluster);
    assert_has(&cluster.run(["history", "visits"]), 1, &["from before version 0.2"]);
}

/// Returns what a JobManager says about the jobs and the tokens in its record.
fn describe(get: impl Fn(&str) -> Value) -> Value {
    let jobs = get("/tidegate/v1/jobs");
    let describe_job = |job: &Value| {
        let info = get(&format!(
            "/tidegate/v1/jobs/{}/info",
            job["id"].as_str().expect("a job has an id")
        ));
        let fields = ["program", "arguments", "folder", "checkpoint", "savepoints", "restarts"];
        json!([job["id"], job["name"], job["ended"], job["slots"], fields.map(|name| &info[name])])
    };

    let jobs: Vec<_> = jobs.as_array().expect("it is a list").iter().map(describe_job).collect();
    json!({ "jobs": jobs, "tokens": get("/tidegate/v1/tokens") })
}

/// Keeps the record of a job that was rescaled, upgraded and stopped, and of the one that continues it.
fn write_record(folder: &Path, port: u16) {
    let options = ["--jobmanagers", "1", "--taskmanagers", "2", "--slots", "4"];
    let cluster = Cluster::start_program(&released("tidegate"), Some(port), options);
    cluster.run(["token", "create", "ci", "--role", "submit"]).well();
    let job = submit_released(&cluster, &[]);
    job.flows(1);
    job.rescale(3);
    let mut upgrade = cluster.tidegate(["upgrade", "--allow-slower", &job.id]);
    upgrade.arg(released("examples/visits")).args(&job.arguments).args(["--release", "2"]);
    assert_has(&run_command(&mut upgrade), 0, &["has taken over"]);
    job.stop();

    let resumed = cluster.json(["resume", &job.id])["resumed"]
        .as_str()
        .expect("the job is resumed")
        .to_owned();
    let resumed = Visits { id: resumed, ..job };
    resumed.flows(2);
    resumed.stop();
    assert_exactly_once(resumed.output(), 0);

    fs::write(folder.join("expected.json"), describe(|path| cluster.get(path)).to_string())
        .expect("it can be written");
    signal(cluster.leader(), Signal::KILL);
    golden::copy(&cluster.directory().join("jobmanager-1/record"), &folder.join("record"));
    for file in fs::read_dir(folder.join("record")).expect("the record is there").flatten() {
        if file.file_name().to_string_lossy().starts_with("LOG") {
            fs::remove_file(file.path()).expect("it can be removed");
        }
    }
}

#[test]
fn a_golden_record_of_version_5_opens() {
    open_golden_record(5);
}

#[test]
fn a_golden_record_of_version_6_opens() {
    open_golden_record(6);
}

fn open_golden_record(version: u16) {
    let port = golden_port(version);
    let golden = golden::folder(&format!("cluster-{version}"), |folder| write_record(folder, port));
    let folder = tempfile::tempdir().expect("a folder");
    golden::copy(&golden, folder.path());

    let mut start = Command::new(command());
    start.args([
        "jobmanager",
        &format!("--listen=127.0.0.1:{port}"),
        "--directory=.",
        "--token-file=token",
    ]);
    start.env("TIDEGATE__JOBSTORE__EXPIRATION_TIME", "36500 d").current_dir(folder.path());
    let _running = Running(start.spawn().expect("it starts"));

    let token = || fs::read_to_string(folder.path().join("token")).ok();
    let client = || JobManagers::new(vec![format!("http://127.0.0.1:{port}")], token());
    until("it leads", || client().get::<Value>("/tidegate/v1/tokens").is_ok());

    let expected = fs::read_to_string(golden.join("expected.json")).expect("a file");
    let expected: Value = expected.parse().expect("it is JSON");
    assert_eq!(describe(|path| client().get(path).expect(path)), expected);

    let first = expected["jobs"][1][0].as_str().expect("an id");
    let refused =
        client().post::<_, Value>(&format!("/tidegate/v1/jobs/{first}/resume?id={:032}", 7), &());
    let refusal = refused.expect_err("the jobs form a line").to_string();
    assert!(refusal.contains("has continued"), "{refusal}");
}
