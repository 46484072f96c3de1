//! Requests that nobody should send, and clients that send them slowly.

use super::{pids, wait};
use integration_tests::PATIENCE;
use integration_tests::cluster::Cluster;
use integration_tests::dice::{Dice, number};
use integration_tests::limits;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::Value;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};
use tidegate::actors::memory_use::usage_of;

/// Connects to the first JobManager.
fn connect(cluster: &Cluster) -> TcpStream {
    let url = cluster.url(1);
    let address = url.strip_prefix("http://").expect("it has no TLS");
    let stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream
}

fn token(cluster: &Cluster) -> String {
    let token = fs::read_to_string(cluster.directory().join("token"));
    token.expect("a cluster has a token").trim().to_owned()
}

/// Sends a request, and returns the status of the answer. `length` is that of the content in the header.
fn send(cluster: &Cluster, method: &str, path: &str, length: usize, content: &[u8]) -> u16 {
    let mut stream = connect(cluster);
    let token = token(cluster);
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n\
         Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n"
    );
    // The server may answer and close before it has read all.
    let _ = stream.write_all(head.as_bytes());
    let _ = stream.write_all(content);
    let mut answer = [0; 12];
    match stream.read_exact(&mut answer) {
        Ok(()) => String::from_utf8_lossy(&answer[9..]).parse().expect("a status"),
        Err(error) => panic!("{method} {path:.80} is not answered: {error}"),
    }
}

/// Returns values for the parameters of paths.
fn malformed_names() -> Vec<String> {
    let names = [
        "..%2f..%2f..%2fetc%2fpasswd",
        "%2e%2e",
        "%00",
        "%ff%fe",
        "%F0%9F%92%A5",
        "-1",
        "18446744073709551616",
        "%7Bjob%7D",
        "'%20or%201=1",
    ];
    let names = names.into_iter().map(str::to_owned);
    names.chain(["a".repeat(5_000)]).collect()
}

/// Returns contents of requests.
fn malformed_contents() -> Vec<String> {
    let contents = [
        "",
        "null",
        "{",
        "[]",
        "{}",
        "\"\\ud800\"",
        "1e999999",
        "99999999999999999999999999",
        "{\"name\":7,\"role\":[]}",
        "{\"parallelism\":-1,\"programArgsList\":{}}",
        "{\"url\":null,\"region\":{}}",
        "\u{fffd}\u{0}",
    ];
    let contents = contents.into_iter().map(str::to_owned);
    let deep = ["[".repeat(100_000), "{\"a\":".repeat(100_000)];
    contents.chain(deep).collect()
}

/// `TIDEGATE_REQUESTS=1000000` sends more.
#[test]
fn malformed_requests_are_refused_and_cost_nothing() {
    let count = number("TIDEGATE_REQUESTS").unwrap_or(3_000);
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "1"]);
    let process = pids(&cluster, "members")[0];
    let described = cluster.get("/tidegate/v1/openapi.json");
    let paths = described["paths"].as_object().expect("it describes paths");
    let routes: Vec<(&String, &String)> = paths
        .iter()
        .flat_map(|(path, methods)| {
            let methods = methods.as_object().into_iter().flatten();
            methods.map(move |(method, _)| (method, path))
        })
        .collect();
    assert!(routes.len() > 80, "{}", routes.len());
    let (names, contents) = (malformed_names(), malformed_contents());
    let mut dice = Dice::new("requests");
    let mut pick = |among: usize| dice.below(among as u64) as usize;
    let mut refused = 0;
    let mut memory = Vec::new();
    for _ in 0..count {
        let (method, path) = routes[pick(routes.len())];
        let segments = path.split('/').map(|segment| match segment.starts_with('{') {
            true => &*names[pick(names.len())],
            false => segment,
        });
        let path = segments.collect::<Vec<&str>>().join("/");
        let content = contents[pick(contents.len())].as_bytes();
        let status = send(&cluster, &method.to_uppercase(), &path, content.len(), content);
        assert!(status < 500, "{status}: {method} {path:.100} {:.40?}", content);
        refused += u64::from(status >= 400);
        memory.push(usage_of(process as u32).map_or(0, |(memory, _)| memory));
    }
    // Each request takes memory for a moment, and the allocator keeps some for the next one. Only a leak grows on.
    let (earlier, later) = memory.split_at(memory.len() / 2);
    let most = earlier.iter().max().expect("there were requests");
    let least = later.iter().rev().take(later.len() / 2).min();
    let least = least.expect("there were requests");
    println!("requests: {refused} of {count} were refused; at most {most}, then {least} bytes");
    assert!(*least < most + (16 << 20), "{most}, then {least} bytes");
    assert_eq!(pids(&cluster, "members"), [process], "it lives on");
}

#[test]
fn uploads_that_are_too_large_or_break_off_leave_nothing() {
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "1"]);
    let hash = "0".repeat(64);
    let stored = format!("/tidegate/v1/artifacts/{hash}");
    for (method, path) in [("PUT", stored.as_str()), ("POST", "/jars/upload")] {
        let began = Instant::now();
        assert_eq!(send(&cluster, method, path, 1 << 40, b"x"), 413, "{path}");
        assert!(began.elapsed() < limits::at_most(Duration::from_secs(5)), "it reads nothing");
    }
    assert_eq!(send(&cluster, "HEAD", "/overview", 0, b""), 200);
    assert_eq!(send(&cluster, "PUT", &stored, 1, b"x"), 400, "another content");
    let mut broken = connect(&cluster);
    let head = format!(
        "PUT {stored} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\nContent-Length: 100000\r\n\r\nbegin",
        token(&cluster)
    );
    broken.write_all(head.as_bytes()).expect("it reads");
    let programs = cluster.directory().join("programs");
    let files = || fs::read_dir(&programs).expect("it is there").count();
    integration_tests::until("the upload has begun", || files() == 1);
    drop(broken);
    integration_tests::until("nothing is left of it", || files() == 0);
    // The name of a file is the client's, and leads nowhere.
    let form = "--x\r\nContent-Disposition: form-data; name=\"jarfile\"; filename=\"../../../etc/evil\"\r\n\r\ncode\r\n--x--\r\n";
    let mut stream = connect(&cluster);
    let head = format!(
        "POST /jars/upload HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\nConnection: close\r\n\
         Content-Type: multipart/form-data; boundary=x\r\nContent-Length: {}\r\n\r\n{form}",
        token(&cluster),
        form.len()
    );
    stream.write_all(head.as_bytes()).expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    assert!(answer.contains("_evil\""), "{answer}");
    assert_eq!(files(), 1, "one program, under its hash");
}

#[test]
fn a_connection_can_be_used_after_head_of_a_stream() {
    let cluster = Cluster::start(["--taskmanagers", "1", "--slots", "1"]);
    let token = token(&cluster);
    // Two of them forward the requests to the leader.
    for port in 1..=3 {
        let url = cluster.url(port);
        let address = url.strip_prefix("http://").expect("it has no TLS");
        let mut stream = TcpStream::connect(address).expect("it listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        for path in ["/tidegate/v1/live", "/", "/overview"] {
            let head = format!(
                "HEAD {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n\r\n"
            );
            stream.write_all(head.as_bytes()).expect("it reads");
            let (mut answer, mut byte) = (Vec::new(), [0]);
            while !answer.ends_with(b"\r\n\r\n") {
                let read = stream.read_exact(&mut byte);
                read.unwrap_or_else(|error| panic!("JobManager {port}, HEAD {path}: {error}"));
                answer.push(byte[0]);
            }
            let answer = String::from_utf8_lossy(&answer);
            assert!(answer.starts_with("HTTP/1.1 200"), "{path}: {answer}");
        }
    }
}

/// Returns the time below which 99 of 100 answers come.
fn slowest(cluster: &Cluster) -> Duration {
    let managers = cluster.managers();
    let mut times: Vec<Duration> = (0..300)
        .map(|_| {
            let began = Instant::now();
            let _: Value = managers.get("/tidegate/v1/jobs").expect("it answers");
            began.elapsed()
        })
        .collect();
    times.sort();
    times[times.len() * 99 / 100]
}

#[test]
fn two_thousand_slow_clients_hold_up_nobody() {
    let limit = getrlimit(Resource::Nofile);
    let allow = |current: Option<u64>| {
        let changed = setrlimit(Resource::Nofile, Rlimit { current, ..limit });
        changed.expect("it is below the maximum");
    };
    // The usual limit on Linux. A JobManager has to raise it itself.
    allow(Some(1024));
    let cluster = Cluster::start(["--jobmanagers", "1", "--taskmanagers", "1", "--slots", "1"]);
    allow(limit.maximum);
    let alone = slowest(&cluster);
    let mut clients: Vec<TcpStream> = (0..2_000).map(|_| connect(&cluster)).collect();
    // Other programs slow single rounds down. Clients that held up others would do it in all of them.
    let mut beside = Duration::MAX;
    for letter in "GET /h".bytes() {
        for client in &mut clients {
            // Those that were too slow are sent away, and come again.
            if client.write_all(&[letter]).is_err() {
                *client = connect(&cluster);
            }
        }
        beside = beside.min(slowest(&cluster));
        wait(Duration::from_millis(500));
    }
    println!(
        "requests: 99 of 100 are answered within {alone:.1?}, and {beside:.1?} beside 2,000 slow clients"
    );
    // A busy machine adds some milliseconds now and then.
    let limit = limits::at_most(2 * alone + Duration::from_millis(50));
    assert!(beside < limit, "{alone:?}, then {beside:?}");
}
