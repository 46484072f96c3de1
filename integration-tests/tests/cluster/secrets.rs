//! Files of a cluster belong to its user, and its token stays in the cluster.

use super::Flights;
use integration_tests::cluster::Cluster;
use integration_tests::processes::{example, root, run_command};
use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The rights of the group and of all others.
const OTHERS: u32 = 0o077;

/// Variables that name a proxy. Programs differ in those that they read.
const PROXIES: [&str; 6] =
    ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy", "all_proxy"];

fn mode(path: &Path) -> Option<u32> {
    let found = fs::metadata(path).ok()?;
    Some(found.permissions().mode() & 0o777)
}

/// Returns all that is in a folder, each with its mode. Processes may remove files meanwhile.
fn walk(folder: &Path) -> Vec<(PathBuf, u32)> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        all.extend(walk(&entry.path()));
        all.extend(mode(&entry.path()).map(|mode| (entry.path(), mode)));
    }
    all
}

#[test]
fn others_can_read_no_file_of_a_cluster_but_those_that_a_job_writes() {
    let cluster = Cluster::start_with_tls(["--jobmanagers", "1", "--taskmanagers", "1"]);
    let folders = [cluster.directory(), cluster.folder().join("state")];
    let open = || -> Vec<(PathBuf, u32)> {
        let all = folders.iter().flat_map(|folder| walk(folder));
        all.filter(|(_, mode)| mode & OTHERS != 0).collect()
    };
    let job = Flights::submit(&cluster, &[]).flows();
    assert_eq!(open(), Vec::<(PathBuf, u32)>::new(), "while a job runs");
    job.ends_well();
    // What a job writes has the rights that any program of its user gives.
    let plain = cluster.directory().join("notes");
    fs::write(&plain, "of the user").expect("there is room");
    let usual = mode(&plain).expect("it is there");
    let output = walk(&cluster.folder().join("out"));
    let output = output.iter().filter(|(path, _)| path.is_file());
    let modes: Vec<u32> = output.map(|(_, mode)| *mode).collect();
    assert!(!modes.is_empty() && modes.iter().all(|mode| *mode == usual));
    // Earlier versions left files like this.
    let mut stop = cluster.tidegate(["cluster", "stop", "--directory"]);
    run_command(stop.arg(cluster.directory())).well();
    for (path, mode) in folders.iter().flat_map(|folder| walk(folder)) {
        let others = if path.is_dir() { 0o055 } else { 0o044 };
        let wider = Permissions::from_mode(mode | others);
        fs::set_permissions(&path, wider).expect("it belongs to this user");
    }
    cluster.mend();
    // The user's own file keeps its rights.
    let kept = (plain.clone(), usual | 0o044);
    assert_eq!(open(), [kept], "after a start of an earlier cluster");
}

/// A proxy that nobody should call.
struct Proxy(TcpListener);

impl Proxy {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        listener.set_nonblocking(true).expect("a socket");
        Proxy(listener)
    }

    /// Gives a command the variables that name the proxy.
    fn announce<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        let address = self.0.local_addr().expect("it has one");
        command.envs(PROXIES.map(|name| (name, format!("http://{address}"))));
        command.env_remove("NO_PROXY").env_remove("no_proxy")
    }

    fn was_called(&self) -> bool {
        match self.0.accept() {
            Ok(_) => true,
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::WouldBlock, "{error}");
                false
            }
        }
    }
}

#[test]
fn a_cluster_works_where_the_environment_names_a_proxy_and_never_calls_it() {
    let cluster = Cluster::start(["--jobmanagers", "2", "--taskmanagers", "1"]);
    let directory = cluster.directory();
    let proxy = Proxy::new();
    for what in ["stop", "start"] {
        let mut command = cluster.tidegate(["cluster", what, "--directory"]);
        run_command(proxy.announce(&mut command).arg(&directory)).well();
    }
    run_command(proxy.announce(&mut cluster.tidegate(["list"]))).well();
    let mut program = Command::new(example("flights"));
    program
        .args(["--query", "carrier-day", "--parallelism", "2", "--input"])
        .arg(root().join("examples/data/flights-2013-01.csv"))
        .arg("--output")
        .arg(cluster.folder().join("out"));
    let job = Flights {
        cluster: &cluster,
        id: cluster.submit(proxy.announce(&mut program)),
        output: "out".to_owned(),
    };
    assert_eq!(job.ends_well(), (1, 1));
    let mut top = cluster.tidegate(["top", "--once", "--job", &job.id]);
    run_command(proxy.announce(&mut top)).well();
    assert!(!proxy.was_called(), "the proxy could have read the token");
}

#[test]
fn traces_for_a_collector_on_this_machine_go_past_a_proxy() {
    let (proxy, collector) = (Proxy::new(), Proxy::new());
    let address = collector.0.local_addr().expect("it has one");
    let folder = tempfile::tempdir().expect("a folder");
    let mut job = Command::new(example("flights"));
    job.args(["--query", "carrier-day", "--input"])
        .arg(root().join("examples/data/flights-2013-01.csv"))
        .arg("--output")
        .arg(folder.path().join("out"))
        .arg("--checkpoint-dir")
        .arg(folder.path().join("checkpoints"))
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{address}"))
        // This collector answers nothing.
        .env("OTEL_EXPORTER_OTLP_TIMEOUT", "100");
    let ended = run_command(proxy.announce(&mut job));
    assert_eq!(ended.code, Some(0), "{ended:#?}");
    assert!(collector.was_called());
    assert!(!proxy.was_called());
}
