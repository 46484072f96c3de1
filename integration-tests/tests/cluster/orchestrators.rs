//! The settings of orchestrators and of high availability, and platforms that don't answer.

use super::{Flights, taskmanagers};
use integration_tests::cluster::{Cluster, signal};
use integration_tests::processes::{command, has_ended, run_command};
use integration_tests::until;
use rustix::process::Signal;
use std::fs;
use std::os::unix::net::UnixListener;
use std::process::Command;

/// Returns the error of `tidegate config check` for a configuration and a pod template.
fn check(settings: &str, template: &str, expected: &str) -> String {
    let folder = tempfile::tempdir().expect("there is room");
    for (file, content) in [("config.yaml", settings), ("pod.yaml", template)] {
        fs::write(folder.path().join(file), content).expect("there is room");
    }
    let mut check = Command::new(command());
    check
        .args(["config", "check", "config.yaml"])
        .current_dir(folder.path())
        .env_remove("KUBERNETES_SERVICE_HOST");
    let error = run_command(&mut check).in_one_line(&[expected]);
    println!("{error}");
    error
}

#[test]
fn each_wrong_setting_is_one_line() {
    let long_name = format!("kubernetes.namespace: {}", "a".repeat(64));
    for (settings, expected) in [
        (
            "taskmanager.instances.min: 11",
            "expected at most taskmanager.instances.max, which is 10",
        ),
        ("taskmanager.instances.min: 0", "from 1 on"),
        ("job.autoscaler.utilization.max: 1.5", "from 0 to 1"),
        ("job.autoscaler.utilization.min: 0.8", "expected less than"),
        ("taskmanager.memory.process.size: 255m", "at least 256 MB"),
        ("taskmanager.memory.process.size: 2048", "with a unit"),
        ("taskmanager.orchestrator: kubernets", "did you mean 'Kubernetes'?"),
        (
            "taskmanager.orchestrator: Container\ndocker.socket: /no/socket",
            "not found at /no/socket",
        ),
        ("taskmanager.orchestrator: Kubernetes", "service account of Kubernetes not found"),
        (
            "taskmanager.orchestrator: Process\njobmanager.members: http://a:1,http://b:1",
            "have several",
        ),
        (&long_name, "at most 63"),
        ("high-availability.enabled: true", "needs 3 JobManagers"),
        (
            "high-availability.min-instances-for-election: 1\njobmanager.members: a,b,c",
            "expected 2",
        ),
    ] {
        check(settings, "", expected);
    }
    let settings =
        "taskmanager.orchestrator: Kubernetes\nkubernetes.pod-template-file.taskmanager: pod.yaml";
    for (template, expected) in [
        ("kind: Deployment", "expected `kind: Pod`"),
        ("kind: Pod\nspec: {restartPolicy: Always}", "remove restartPolicy"),
        (
            "kind: Pod\nspec: {containers: [name: taskmanager, name: taskmanager]}",
            "at most one container",
        ),
        ("kind: Pod\nvalue: hunter2: x", "check line 2"),
    ] {
        assert!(!check(settings, template, expected).contains("hunter2"));
    }
}

#[test]
fn jobs_and_elections_do_not_wait_for_a_silent_orchestrator() {
    let folder = tempfile::tempdir().expect("there is room");
    let socket = folder.path().join("docker.sock");
    // Linux accepts connections, and no process answers.
    let _silent = UnixListener::bind(&socket).expect("a socket");
    let variables = [
        ("TASKMANAGER_DEPLOYMENT_TYPE", "Container"),
        ("TIDEGATE__DOCKER__SOCKET", &socket.to_string_lossy()),
    ];
    let cluster = Cluster::start_with(&variables, ["--taskmanagers", "1", "--slots", "2"]);
    let job = Flights::submit(&cluster, &[]).flows();
    signal(cluster.leader(), Signal::KILL);
    assert_eq!(job.ends_well(), (1, 1));
    until("the silence is reported", || {
        super::wait(std::time::Duration::from_millis(200));
        cluster.run(["members"]).stdout.contains("docker.sock does not answer")
    });
}

#[test]
fn a_taskmanager_exits_after_sigterm_when_its_job_has_moved_to_its_replacement() {
    let cluster = Cluster::start_with(
        &[("TASKMANAGER_DEPLOYMENT_TYPE", "process")],
        ["--jobmanagers", "1", "--taskmanagers", "0"],
    );
    let job = Flights::submit(&cluster, &["--parallelism", "1"]).flows();
    let first = cluster.get("/tidegate/v1/taskmanagers")[0].clone();
    assert_eq!((&first["slots"], &first["memory_total"]), (&1.into(), &(2_u64 << 30).into()));
    cluster.run(["scale", "0"]).in_one_line(&["taskmanager.instances.min is 1"]);
    let process = taskmanagers(&cluster)[0];
    signal(process, Signal::TERM);
    until("it has exited", || has_ended(process));
    assert_eq!(job.ends_well(), (2, 2));
    let listed = cluster.run(["list", "--all"]).well();
    assert!(!listed.contains("its TaskManager was stopped"), "{listed}");
}

fn logs(cluster: &Cluster) -> String {
    let log = |n| fs::read_to_string(cluster.directory().join(format!("jobmanager-{n}.log")));
    (1..=3).flat_map(log).collect()
}

#[test]
fn a_leader_hands_over_before_it_exits_and_a_standby_returns_the_leadership() {
    let variables = [
        ("JOBMANAGER_ROLE", "standby"),
        ("HA_ENABLED", "true"),
        ("HA_HEARTBEAT_INTERVAL", "100ms"),
        ("HA_INSTANCE_TIMEOUT", "2s"),
        ("HA_LEADER_ELECTION_INTERVAL", "1s"),
        ("CROSS_REGION_ENABLED", "true"),
    ];
    let cluster = Cluster::start_with(&variables, ["--taskmanagers", "0"]);
    let is_logged = |text: &str| until(text, || logs(&cluster).contains(text));
    is_logged("cross-region.enabled has no effect");
    until("all are ready", || cluster.members().iter().all(|one| one["obstacle"].is_null()));
    let first = cluster.leader();
    signal(first, Signal::TERM);
    is_logged("has taken over the leadership");
    is_logged("is lost: it has not answered for 2s");
    until("it has exited", || has_ended(first));
    // Without the variables, it is a primary.
    cluster.mend();
    until("the primary leads", || {
        cluster.members().iter().any(|one| one["leader"] == true && one["standby"] == false)
    });
    let mut members = cluster.members();
    members.sort_by_key(|one| one["standby"] == true);
    for member in &members[..2] {
        signal(member["pid"].as_u64().expect("it runs"), Signal::KILL);
    }
    is_logged("no JobManager has led for 1s");
}

#[test]
fn a_taskmanager_finds_its_own_address() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "0"]);
    let mut start = cluster.tidegate([
        "taskmanager",
        "--host",
        "auto",
        "--jobmanager",
        &cluster.url(1),
        "--directory",
    ]);
    let mut process = start.arg(cluster.folder().join("auto")).spawn().expect("it starts");
    until("it reports", || cluster.get("/tidegate/v1/taskmanagers")[0]["host"] == "127.0.0.1");
    process.kill().expect("it runs");
    process.wait().expect("it is a child");
}
