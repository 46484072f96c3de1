//! Strangers get nowhere: each port and each route of a cluster with certificates answers those whom it should, and nobody
//! else.
//!
//! `routes.txt` says who may call each route. The routes come from the code, so a new one needs a line there.

use super::{Flights, taskmanagers};
use integration_tests::cluster::{Cluster, signal};
use integration_tests::processes::{listening_ports, run_command};
use integration_tests::{PATIENCE, until};
use rcgen::{CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use reqwest::Method;
use rustix::process::Signal;
use rustls::{ClientConnection, Stream};
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tidegate::actors::tls::{CertificateRole, HANDSHAKE_TIMEOUT, TlsFiles};
use tidegate_cluster::authority::CertificateAuthority;
use tidegate_cluster::jobmanager::routes;

const ROUTES: &str = include_str!("routes.txt");

/// Callers of routes, each with the permissions of all before it.
const CALLERS: [&str; 7] =
    ["anybody", "read", "manage", "submit", "admin", "taskmanager", "jobmanager"];

/// The longest that a port may take to turn a stranger away.
const REFUSAL: Duration = Duration::from_secs(2);

/// The time after which somebody who was not turned away counts as let in.
const ADMISSION: Duration = Duration::from_millis(300);

/// Writes certificates that no process may accept, all with the name of a TaskManager.
pub(super) fn strangers(cluster: &Cluster) -> Vec<(&'static str, TlsFiles)> {
    let folder = cluster.folder().join("strangers");
    let role = CertificateRole::TaskManager;
    let keystore = |name: &'static str, text: String| {
        let path = folder.join(name);
        fs::write(&path, text).expect("there is room for files");
        let truststore = cluster.certificates("client").truststore;
        let keystore = Some(path);
        (name, TlsFiles { keystore, truststore })
    };
    let other = CertificateAuthority::open(&folder.join("authority")).expect("makes a CA");
    let other = other.issue(role, &[]).expect("signs");
    let key = KeyPair::generate().expect("makes a key");
    let mut parameters = CertificateParams::new([role.name().to_owned()]).expect("a good name");
    let own = parameters.self_signed(&key).expect("signs");
    let own = format!("{}{}", own.pem(), key.serialize_pem());
    // The cluster's own CA has signed this one, long ago.
    let authority = cluster.directory().join("security/authority/ca.key");
    let authority = fs::read_to_string(authority).expect("the CA has a key");
    let mut issuer = CertificateParams::default();
    issuer.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    issuer.distinguished_name = rcgen::DistinguishedName::new();
    let name = "Tidegate cluster";
    issuer.distinguished_name.push(DnType::CommonName, name);
    let authority = KeyPair::from_pem(&authority).expect("a good key");
    parameters.not_before = date_time_ymd(2020, 1, 1);
    parameters.not_after = date_time_ymd(2021, 1, 1);
    let expired = parameters.signed_by(&key, &Issuer::new(issuer, authority));
    let expired = format!("{}{}", expired.expect("signs").pem(), key.serialize_pem());
    vec![keystore("another CA", other), keystore("self-signed", own), keystore("expired", expired)]
}

fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).expect("the port is open");
    let timeout = Some(Duration::from_secs(10));
    stream.set_read_timeout(timeout).expect("it takes a time");
    stream
}

/// Returns `true` if the other end closes a connection, and `false` if it waits for more.
fn closes(error: &std::io::Error) -> bool {
    !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

/// Connects over TLS, and returns `true` if the port turns this certificate away within some time.
fn is_refused(port: u16, server: CertificateRole, files: &TlsFiles, within: Duration) -> bool {
    let config = files.client(Some(server)).expect("the files are there");
    let name = "localhost".try_into().expect("a good name");
    let mut session = ClientConnection::new(Arc::new(config), name).expect("a good name");
    let mut stream = connect(port);
    if session.complete_io(&mut stream).is_err() {
        return true;
    }
    let timeout = Some(within);
    stream.set_read_timeout(timeout).expect("it takes a time");
    // In TLS 1.3, the client is ready before the server has seen its certificate.
    match Stream::new(&mut session, &mut stream).read(&mut [0; 1]) {
        Ok(count) => count == 0,
        Err(error) => closes(&error),
    }
}

/// Speaks without TLS, and returns `true` if no answer comes that way.
fn is_plain_text_refused(port: u16) -> bool {
    let mut stream = connect(port);
    let request = b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let _ = stream.write_all(request);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    !answer.starts_with(b"HTTP")
}

/// Knocks at a port with each identity. `lets_in` is the role that it waits for; `None` stands for a JobManager's own
/// address, at which all good certificates may speak, and those without one, who need a token.
fn knock(cluster: &Cluster, port: u16, lets_in: Option<CertificateRole>) {
    let server = match lets_in {
        None => CertificateRole::JobManager,
        Some(_) => CertificateRole::TaskManager,
    };
    assert!(is_plain_text_refused(port), "{port}: plain text");
    for (name, files) in strangers(cluster) {
        assert!(is_refused(port, server, &files, REFUSAL), "{port}: {name}");
    }
    let nobody = TlsFiles { keystore: None, ..cluster.certificates("client") };
    let mut known = vec![("none", None, nobody)];
    for (name, role) in [
        ("jobmanager", CertificateRole::JobManager),
        ("taskmanager", CertificateRole::TaskManager),
        ("client", CertificateRole::Client),
    ] {
        known.push((name, Some(role), cluster.certificates(name)));
    }
    for (name, role, files) in known {
        let is_welcome = lets_in.is_none() || role == lets_in;
        let within = if is_welcome { ADMISSION } else { REFUSAL };
        let refused = is_refused(port, server, &files, within);
        assert_eq!(refused, !is_welcome, "{port}: the certificate of {name}");
    }
}

/// Opens connections to a port that say nothing, and others that say nonsense. Returns the time until all are closed.
fn disturb(port: u16) -> JoinHandle<Duration> {
    let strange = |n: u8| {
        let mut stream = connect(port);
        if n.is_multiple_of(2) {
            // The first bytes are those of a handshake.
            let _ = stream.write_all(&[0x16, 3, 1, 0, 200, 1, n, n, n, n]);
        }
        stream
    };
    let streams: Vec<TcpStream> = (0..40).map(strange).collect();
    thread::spawn(move || {
        let began = Instant::now();
        for mut stream in streams {
            let _ = stream.read_to_end(&mut Vec::new());
        }
        began.elapsed()
    })
}

#[test]
fn a_cluster_with_certificates_runs_jobs_and_turns_strangers_away_at_each_port() {
    let cluster = Cluster::start_with_tls(["--slots", "1"]);
    assert_eq!(Flights::submit(&cluster, &[]).ends_well(), (1, 1));
    let job = Flights::submit_to(&cluster, "slow", &[]).flows();
    let jobmanagers = super::pids(&cluster, "members");
    for port in jobmanagers.iter().flat_map(|pid| listening_ports(*pid)) {
        knock(&cluster, port, None);
    }
    let master = job.processes("TIDEGATE_MASTER=")[0];
    let [at_master] = listening_ports(master)[..] else {
        panic!("the master has a port for JobManagers, and no other while all workers are there")
    };
    knock(&cluster, at_master, Some(CertificateRole::JobManager));
    let workers = job.processes("TIDEGATE_WORKER=");
    let [lost, left] = workers[..] else { panic!("there are two workers: {workers:?}") };
    let [at_worker] = listening_ports(left)[..] else {
        panic!("a worker has a port for other workers, and no other")
    };
    knock(&cluster, at_worker, Some(CertificateRole::TaskManager));
    let at_jobmanagers = jobmanagers.iter().flat_map(|pid| listening_ports(*pid));
    let ports = at_jobmanagers.chain([at_worker, at_master]);
    let mut disturbed: Vec<JoinHandle<Duration>> = ports.map(disturb).collect();
    // New certificates are used at once, and those of before stay good.
    cluster.init(["--renew"]);
    // Without its TaskManager, no worker comes, and the master's port for workers stays open.
    let all = taskmanagers(&cluster);
    all.iter().for_each(|pid| signal(*pid, Signal::STOP));
    signal(lost, Signal::KILL);
    let is_new = |port: &u16| *port != at_master;
    until("the master waits for a worker", || listening_ports(master).iter().any(is_new));
    let for_workers = listening_ports(master).into_iter().find(is_new);
    disturbed.extend(for_workers.map(disturb));
    for_workers
        .into_iter()
        .for_each(|port| knock(&cluster, port, Some(CertificateRole::TaskManager)));
    all.iter().for_each(|pid| signal(*pid, Signal::CONT));
    until("another attempt runs", || {
        let now = cluster.job(&job.id);
        now["attempt"].as_u64() > Some(1) && now["status"] == "RUNNING"
    });
    for disturbed in disturbed {
        let took = disturbed.join().expect("reading does not panic");
        assert!(took < HANDSHAKE_TIMEOUT + REFUSAL, "{took:?}");
    }
    cluster.run(["cancel", &job.id]).well();
}

/// Returns the path of a route with a value for each parameter, which names nothing that exists.
fn example_of(path: &str) -> String {
    let segments = path.split('/').map(|segment| match segment {
        segment if segment.ends_with("{32}}") => "0".repeat(32),
        segment if segment.starts_with('{') => "0".to_owned(),
        segment => segment.to_owned(),
    });
    segments.collect::<Vec<_>>().join("/")
}

/// Returns the rank of the callers with the fewest rights that may call a route.
fn lowest_caller(method: &str, path: &str) -> usize {
    let mut lines = ROUTES.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let found = lines.find(|line| line[1..] == [method, path]);
    let found =
        found.unwrap_or_else(|| panic!("routes.txt doesn't say who may call {method} {path}"));
    let rank = CALLERS.iter().position(|caller| *caller == found[0]);
    rank.expect("a known caller")
}

#[test]
fn each_route_answers_those_who_may_call_it() {
    let cluster = Cluster::start_with_tls(["--jobmanagers", "1", "--taskmanagers", "1"]);
    let own = fs::read_to_string(cluster.directory().join("token")).expect("it has a token");
    let token = |role: &str| {
        let made = cluster.run(["token", "create", role, "--role", role]);
        Some(made.well().trim().to_owned())
    };
    let certificate = |role: &str| Some(cluster.certificates(role));
    let own = || Some(own.trim().to_owned());
    let admin = token("admin");
    // On loopback, the user who runs the cluster needs no token to manage jobs.
    let callers = [
        ("anybody", None, Some("wrong".to_owned())),
        ("manage", None, None),
        ("read", None, token("read")),
        ("submit", None, token("submit")),
        ("admin", None, admin.clone()),
        ("admin", certificate("jobmanager"), admin),
        ("admin", None, own()),
        ("admin", certificate("client"), own()),
        ("taskmanager", certificate("taskmanager"), own()),
        ("jobmanager", certificate("jobmanager"), own()),
    ];
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("starts");
    let mut calls = 0;
    for (name, certificate, token) in callers {
        let rank = CALLERS.iter().position(|caller| *caller == name);
        let files = TlsFiles {
            keystore: certificate.and_then(|files| files.keystore),
            ..cluster.certificates("client")
        };
        let tls = files.client(None).expect("the files are there");
        let client = reqwest::Client::builder().tls_backend_preconfigured(tls).build();
        let client = client.expect("starts");
        for (method, path) in routes() {
            let may = rank >= Some(lowest_caller(&method, path));
            let url = format!("{}{}", cluster.url(1), example_of(path));
            let known = Method::from_bytes(method.as_bytes()).expect("a method");
            let mut request = client.request(known, url).body("{}");
            request = request.header("content-type", "application/json");
            if let Some(token) = &token {
                request = request.bearer_auth(token);
            }
            // Who may call it may have to wait for an answer. A refusal comes for certain, though late on a busy machine.
            let patience = if may { ADMISSION } else { PATIENCE };
            let answer =
                runtime.block_on(async { tokio::time::timeout(patience, request.send()).await });
            let status = answer.map(|answer| answer.expect("an answer").status().as_u16());
            let refused = matches!(status, Ok(401 | 403 | 429));
            assert_eq!(refused, !may, "{name}: {method} {path}: {status:?}");
            calls += 1;
        }
    }
    println!("security: {calls} calls of {} routes", routes().count());
}

/// Runs a command that must fail, and returns what it says.
fn failure(cluster_folder: &Path, words: &[&str]) -> String {
    let mut command = std::process::Command::new(integration_tests::processes::command());
    let command = command.args(words).env("XDG_STATE_HOME", cluster_folder);
    run_command(command.env_remove("TIDEGATE_TOKEN")).in_one_line(&[])
}

#[test]
fn nothing_runs_in_plain_text_where_other_machines_reach_it() {
    let folder = tempfile::tempdir().expect("there is room for files");
    let directory = folder.path().join("x").to_string_lossy().into_owned();
    let told =
        failure(folder.path(), &["jobmanager", "--listen", "0.0.0.0:0", "--directory", &directory]);
    assert!(told.contains("`tidegate cluster init`"), "{told}");
    let token = folder.path().join("token").to_string_lossy().into_owned();
    let options = ["--host", "192.0.2.1", "--token-file", &token, "--directory", &directory];
    let told = failure(folder.path(), &[&["taskmanager"], &options[..]].concat());
    assert!(told.contains("`tidegate cluster init`"), "{told}");
}

#[test]
fn a_check_of_the_configuration_names_certificates_that_can_not_be_used() {
    let folder = tempfile::tempdir().expect("there is room for files");
    let directory = folder.path().to_string_lossy().into_owned();
    let made = std::process::Command::new(integration_tests::processes::command())
        .args(["cluster", "init", "--host", "node1", "--directory", &directory])
        .env("XDG_STATE_HOME", folder.path())
        .output()
        .expect("it starts");
    let made = String::from_utf8_lossy(&made.stdout).into_owned();
    assert!(made.contains("jobmanager-node1"), "{made}");
    let of = |role: &str| folder.path().join("security").join(role);
    let (config, keystore) =
        (of("jobmanager-node1/config.yaml"), of("jobmanager-node1/keystore.pem"));
    let config = config.to_string_lossy().into_owned();
    let read = |path: &Path| fs::read_to_string(path).expect("it is there");
    let (own, other) = (read(&keystore), read(&of("client/keystore.pem")));
    let key = |text: &str| text[text.find("-----BEGIN PRIVATE").expect("a key")..].to_owned();
    let mixed = own.replace(&key(&own), &key(&other));
    for (content, words) in [
        (Some(mixed), "doesn't belong to the certificate there"),
        (Some(key(&own)), "it has no certificate"),
        (None, "keystore.pem: No such file"),
    ] {
        match content {
            Some(content) => fs::write(&keystore, content),
            None => fs::remove_file(&keystore),
        }
        .expect("it can be changed");
        let told = failure(folder.path(), &["config", "check", &config]);
        assert!(told.contains(words), "{told}");
    }
}
