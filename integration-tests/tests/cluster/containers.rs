//! TaskManagers as the first process of a container, and with a memory limit.

use super::{Flights, wait};
use integration_tests::cluster::{Cluster, signal};
use integration_tests::processes::{
    Running, children, command, example, has_ended, listening_ports,
};
use integration_tests::tables::rows;
use integration_tests::this_test::skip;
use integration_tests::{ports, until};
use rustix::process::Signal;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The longest that a TaskManager may take to stop in a test. Without a handler for signals, it never would.
const STOP: Duration = Duration::from_secs(20);

/// The silence after which JobManagers consider a TaskManager lost.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts a command as the first process of a container, which inherits a child of somebody else.
const CONTAINER: [&str; 8] = [
    "--map-root-user",
    "--pid",
    "--fork",
    "--mount-proc",
    "--kill-child",
    "sh",
    "-c",
    "(sleep 0.1 &); exec \"$0\" \"$@\"",
];

/// A TaskManager that is no part of `tidegate cluster start`.
struct TaskManager {
    child: Running,
    /// `true` if it is the first process of its namespace.
    is_first: bool,
}

impl TaskManager {
    /// Starts it in a container, if this machine can make one.
    fn contain(arguments: &[&str], token: &str) -> Self {
        let mut probe = Command::new("unshare");
        let probe = probe.args(&CONTAINER[..4]).arg("true").output();
        let is_first = probe.is_ok_and(|ended| ended.status.success());
        let mut start = Command::new("unshare");
        if is_first {
            start.args(CONTAINER).arg(command());
        } else {
            skip("the first process of a container", "allow user namespaces");
            start = Command::new(command());
        }
        Self::start(&mut start, arguments, token, is_first)
    }

    fn start(start: &mut Command, arguments: &[&str], token: &str, is_first: bool) -> Self {
        start.arg("taskmanager").args(arguments);
        start.env("TIDEGATE_TOKEN", token).env("RUST_LOG", "info");
        start.stdin(Stdio::null());
        let child = Running(start.spawn().expect("it can be started"));
        TaskManager { child, is_first }
    }

    fn pid(&self) -> u64 {
        let own = self.child.0.id();
        match self.is_first {
            true => children(own).first().copied().unwrap_or(own).into(),
            false => own.into(),
        }
    }

    /// Asks it to stop. Returns its exit status, and how long it took.
    fn stop(&mut self, by: Signal) -> (ExitStatus, Duration) {
        let began = Instant::now();
        signal(self.pid(), by);
        loop {
            if let Some(status) = self.child.0.try_wait().expect("it is a child") {
                return (status, began.elapsed());
            }
            assert!(began.elapsed() < STOP, "it ignores the signal");
            wait(Duration::from_millis(5));
        }
    }
}

fn token(cluster: &Cluster) -> String {
    fs::read_to_string(cluster.directory().join("token")).expect("the cluster has a token")
}

/// Returns the ended children of a process for which it has not waited.
fn zombies(parent: u64) -> usize {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let statuses = entries.filter_map(|entry| fs::read_to_string(entry.path().join("stat")).ok());
    let begins = format!("Z {parent} ");
    let is_zombie = |status: &String| {
        let fields = status.rsplit_once(") ");
        fields.is_some_and(|(_, fields)| fields.starts_with(&begins))
    };
    statuses.filter(is_zombie).count()
}

/// Checks that nobody but the owner can open anything in a folder.
fn assert_private(folder: &Path) {
    let mut entries = vec![folder.to_owned()];
    while let Some(path) = entries.pop() {
        let metadata = fs::metadata(&path).expect("it is there");
        let mode = metadata.permissions().mode() & 0o077;
        assert_eq!(mode, 0, "others may use {}", path.display());
        if metadata.is_dir() {
            let inside = fs::read_dir(&path).expect("it can be read").flatten();
            entries.extend(inside.map(|entry| entry.path()));
        }
    }
}

#[test]
fn a_taskmanager_that_has_to_stop_leaves_its_jobs_to_others() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "2"]);
    let folder = cluster.folder().join("contained");
    let directory = folder.to_string_lossy();
    let url = cluster.url(1);
    let arguments = ["--jobmanager", &url, "--slots", "4", "--directory", &directory];
    let mut contained = TaskManager::contain(&arguments, &token(&cluster));
    until("it reports", || super::taskmanagers(&cluster).len() == 2);
    // The emptiest TaskManager gets the job.
    let job = Flights::submit(&cluster, &[]).flows();
    let own = children(contained.pid() as u32);
    let worker = own.iter().find(|pid| {
        let variables = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        String::from_utf8_lossy(&variables).contains("TIDEGATE_WORKER=")
    });
    let worker = u64::from(*worker.expect("it runs the job's worker"));
    signal(worker, Signal::KILL);
    until("the end of the worker is known, and another one runs", || {
        let now = cluster.job(&job.id);
        now["attempt"] == 2 && now["status"] == "RUNNING"
    });
    until("it has collected the processes of others", || zombies(contained.pid()) == 0);
    assert_private(&folder.join("logs"));
    let began = Instant::now();
    let (status, took) = contained.stop(Signal::TERM);
    assert_eq!(status.code(), Some(0), "{status}");
    until("another run has begun", || cluster.job(&job.id)["run"] == 2);
    let moved = began.elapsed();
    println!(
        "containers: a TaskManager stopped within {took:.1?}, and its job moved within {moved:.1?}"
    );
    assert!(moved < HEARTBEAT_TIMEOUT, "{moved:?}");
    assert!(own.iter().all(|pid| has_ended((*pid).into())));
    assert_eq!(job.ends_well(), (3, 2));
}

#[test]
fn an_idle_taskmanager_stops_at_once_although_its_jobmanager_hangs() {
    for by in [Signal::TERM, Signal::INT] {
        // Linux accepts connections, and no process answers.
        let hangs = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let url = format!("http://{}", hangs.local_addr().expect("it has one"));
        let folder = tempfile::tempdir().expect("there is room");
        let directory = folder.path().to_string_lossy();
        let arguments = ["--jobmanager", &url, "--slots", "1", "--directory", &directory];
        let mut idle = TaskManager::contain(&arguments, "a token of tests");
        hangs.accept().expect("it asks for orders");
        let (status, took) = idle.stop(by);
        assert_eq!(status.code(), Some(0), "{status}");
        assert!(took < Duration::from_secs(1), "{took:?}");
    }
}

#[test]
fn a_worker_moves_when_its_taskmanager_has_to_stop() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "3", "--slots", "2"]);
    let job = Flights::submit(&cluster, &["--parallelism", "4"]).flows();
    let (master, workers) = (job.processes("TIDEGATE_MASTER="), job.processes("TIDEGATE_WORKER="));
    let runs = |taskmanager: &u64, processes: &[u64]| {
        let own = children(*taskmanager as u32);
        own.iter().any(|pid| processes.contains(&u64::from(*pid)))
    };
    let all = super::taskmanagers(&cluster);
    let mut others = all.iter().filter(|one| !runs(one, &master) && runs(one, &workers));
    let began = Instant::now();
    signal(*others.next().expect("two share the job"), Signal::TERM);
    until("another attempt runs", || {
        let now = cluster.job(&job.id);
        now["attempt"] == 2 && now["status"] == "RUNNING"
    });
    println!("containers: a worker moved within {:.1?}", began.elapsed());
    assert_eq!(job.ends_well(), (2, 1));
}

#[test]
fn a_job_that_takes_all_memory_restarts_and_its_neighbour_notices_nothing() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "0"]);
    let folder = cluster.folder().join("limited");
    let directory = folder.to_string_lossy();
    let url = cluster.url(1);
    let arguments = ["--jobmanager", &url, "--slots", "4", "--directory", &directory];
    let mut start = Command::new(command());
    start.env("TIDEGATE_MEMORY", (600 << 20).to_string());
    let _limited = TaskManager::start(&mut start, &arguments, &token(&cluster), false);
    until("it reports", || super::taskmanagers(&cluster).len() == 2);
    let neighbour = Flights::submit(&cluster, &[]).flows();
    let mut command = Command::new(example("hoards"));
    let output = cluster.folder().join("numbers");
    command.arg("--output").arg(&output);
    command.arg("--once").arg(cluster.folder().join("once"));
    command.args(["--parallelism", "1", "--source-rate", "1000"]);
    command.args(["--checkpoint-interval", "100", "--checkpoint-dir"]);
    command.arg(cluster.folder().join("checkpoints"));
    let id = cluster.submit(&mut command);
    until("the greedy job ends", || !cluster.job(&id)["ended"].is_null());
    let (job, logs) = (cluster.job(&id), cluster.run(["logs", &id]).stdout);
    assert_eq!(job["status"], "FINISHED", "{job}: {logs}");
    assert_eq!((&job["run"], &job["attempt"]), (&1.into(), &2.into()), "{logs}");
    let mut expected: Vec<String> = (0..3_000).map(|number| number.to_string()).collect();
    expected.sort();
    assert_eq!(rows(&output), expected);
    let events = cluster.get(&format!("/tidegate/v1/jobs/{id}/events")).to_string();
    for told in [&logs, &events] {
        let (_, reason) = told.split_once("could not keep worker 0 running: ").expect(told);
        let words = ["of 600 MiB", "with a share of 150 MiB", "--parallelism"];
        assert!(words.iter().all(|word| reason.contains(word)), "{reason}");
    }
    assert_eq!(neighbour.ends_well(), (1, 1), "it has noticed something");
}

#[test]
fn slots_and_fractions_give_workers_their_memory_and_flinks_routes_show_it() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "0"]);
    let (url, folder) = (cluster.url(1), cluster.folder().join("limited"));
    let directory = folder.to_string_lossy();
    let arguments = ["--jobmanager", &url, "--slots", "2", "--directory"];
    let limited = ["a", "b"].map(|name| {
        let mut start = Command::new(command());
        start.env("TIDEGATE_MEMORY", (1000 << 20).to_string());
        start.env("TIDEGATE__TASKMANAGER__MEMORY__MANAGED__FRACTION", "0.2");
        let directory = format!("{directory}-{name}");
        let arguments = [&arguments[..], &[&directory]].concat();
        TaskManager::start(&mut start, &arguments, &token(&cluster), false)
    });
    let mut floods = Command::new(example("floods"));
    let job = cluster.submit(floods.args(["--parallelism", "3"]));
    let mut fullest = serde_json::Value::Null;
    until("a TaskManager reports frames", || {
        let all = cluster.get("/taskmanagers")["taskmanagers"].take();
        let ids = all.as_array().into_iter().flatten().filter_map(|one| one["id"].as_str());
        let all = ids.map(|id| cluster.get(&format!("/taskmanagers/{id}")));
        let used =
            |one: &serde_json::Value| one["metrics"]["nettyShuffleMemorySegmentsUsed"].as_u64();
        fullest = all.max_by_key(used).unwrap_or_default();
        used(&fullest) > Some(0)
    });
    let segments = |name| fullest["metrics"][format!("nettyShuffleMemorySegments{name}")].as_u64();
    assert_eq!(segments("Total"), Some(1600));
    assert_eq!(segments("Available"), segments("Used").map(|used| 1600 - used));
    let parts = ["managedMemory", "networkMemory", "taskHeap"];
    let parts = parts.map(|name| fullest["memoryConfiguration"][name].as_u64());
    assert_eq!(parts, [200, 100, 700].map(|megabytes| Some(megabytes << 20)));
    let id = fullest["id"].as_str().expect("it has an id");
    let metric = format!("/taskmanagers/{id}/metrics?get=Status.Shuffle.Netty.TotalMemory");
    assert_eq!(cluster.get(&metric)[0]["value"], (100 << 20).to_string());
    until("the workers log the budgets of two slots and of one", || {
        let logs = cluster.run(["logs", &job]).stdout;
        logs.contains("1000 MiB: 200 for state") && logs.contains("500 MiB: 100 for state")
    });
    drop(limited);
}

#[test]
fn the_processes_of_jobs_listen_within_their_range_of_ports() {
    let first = ports::lease();
    let last = first + ports::LEASED_PORTS - 1;
    let cluster = Cluster::start_with(
        &[("TIDEGATE__TASKMANAGER__DATA__BIND_PORT", &format!("{first}-{last}"))],
        ["--jobmanagers=1", "--slots=1"],
    );
    let job = Flights::submit(&cluster, &[]).flows();

    let open: Vec<u16> = job.processes("TIDEGATE_").into_iter().flat_map(listening_ports).collect();
    assert!(!open.is_empty() && open.iter().all(|port| (first..=last).contains(port)), "{open:?}");
    assert_eq!(job.ends_well(), (1, 1));
}
