//! HAProxy in front of the regions, with the configuration from the manual: clients and a producer follow each failover.

use super::copies::IN_ROCKSDB;
use super::{QUICK_FAILOVER, opposite};
use crate::faults::Stops;
use crate::wait;
use integration_tests::dice::number;
use integration_tests::network::{TEST, address};
use integration_tests::processes::{Running, root};
use integration_tests::regions::Regions;
use integration_tests::tally::Tally;
use integration_tests::this_test::skip;
use integration_tests::wan::Region::{self, East, Europe, West};
use integration_tests::wan::with_wan;
use serde_json::Value;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

/// The port of the job's source, and that of HAProxy for producers.
const PRODUCER_PORT: u16 = 7000;

/// The time between two batches of the producer, and between two requests of the client.
const SEND_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the manual's configuration with the addresses of the test, and without TLS.
fn configuration(regions: &Regions) -> String {
    let manual =
        fs::read_to_string(root().join("docs/cluster/regions.md")).expect("it is readable");
    let (_, rest) = manual.split_once("```haproxy\n").expect("it has a configuration");
    let lines = rest.lines().take_while(|line| *line != "```");
    let mut text: String =
        lines.filter(|line| !line.contains("ssl")).map(|line| format!("{line}\n")).collect();
    for (network, region) in [(1, East), (2, West), (3, Europe)] {
        let address = regions.wan.address(region);
        for port in [":", " port "] {
            text = text
                .replace(&format!("10.{network}.0.1{port}8081"), &format!("{address}{port}8081"));
            text = text
                .replace(&format!("10.{network}.0.2{port}8081"), &format!("{address}{port}8082"));
        }
        text = text.replace(&format!("10.{network}.0.9"), &address.to_string());
    }
    assert!(!text.contains(" 10."), "{text}");
    text.replace("bind :", &format!("bind {}:", address(TEST)))
}

/// Starts HAProxy; `None` if it isn't installed.
fn start_proxy(regions: &Regions) -> Option<Running> {
    let file = regions.cluster.folder().join("haproxy.cfg");
    fs::write(&file, configuration(regions)).expect("there is room");
    // The path of users lacks /usr/sbin.
    let start = |program| Command::new(program).args(["-db", "-f"]).arg(&file).spawn().ok();
    ["haproxy", "/usr/sbin/haproxy"].into_iter().find_map(start).map(Running)
}

/// Sends a number each millisecond since `began`, from the one that the job asks for, until the connection breaks.
fn send_numbers(began: Instant, stop: &AtomicBool) -> io::Result<()> {
    let mut connection = TcpStream::connect((address(TEST), PRODUCER_PORT))?;
    connection.set_read_timeout(Some(Duration::from_secs(5)))?;
    connection.set_write_timeout(Some(Duration::from_secs(5)))?;
    let mut first = String::new();
    BufReader::new(&connection).read_line(&mut first)?;
    let mut next: u128 = first.trim().parse().map_err(io::Error::other)?;
    while !stop.load(Relaxed) {
        let due = began.elapsed().as_millis();
        let lines: String = (next..due).map(|number| format!("{number}\n")).collect();
        connection.write_all(lines.as_bytes())?;
        next = due;
        wait(SEND_INTERVAL);
    }
    Ok(())
}

/// Produces numbers through the proxy. Knows nothing about regions.
fn produce(stop: &AtomicBool) {
    let began = Instant::now();
    while !stop.load(Relaxed) {
        let _ = send_numbers(began, stop);
        wait(SEND_INTERVAL);
    }
}

/// Lists the jobs through the proxy again and again. Returns the time of each call, none of which may fail.
fn list_jobs(regions: &Regions, stop: &AtomicBool) -> Vec<Duration> {
    let mut client = regions.cluster.managers().only(format!("http://{}:8081", address(TEST)));
    client.patience = Duration::from_secs(60);
    let mut times = Vec::new();
    while !stop.load(Relaxed) {
        let asked = Instant::now();
        let jobs: Vec<Value> = client.get("/tidegate/v1/jobs").expect("a region answers");
        assert_eq!(jobs.len(), 1);
        times.push(asked.elapsed());
        wait(SEND_INTERVAL);
    }
    times
}

fn lose_regions(regions: &Regions, job: &Tally<'_>) {
    let (mut active, mut repeated) = (East, 0);
    job.wait_for_output(East);
    for _ in 0..number("TIDEGATE_LOSSES").unwrap_or(2) {
        let next = opposite(active);
        regions.restore(next);
        regions.lead_from(active);
        job.wait_for_copy();
        let took = job.time_to_records(next, regions.lose(active));
        repeated += job.check_failover(active, next, repeated);
        println!(
            "regions: the producer's records came from {next} after {took:.1?}; none is lost, {repeated} came twice so far"
        );
        active = next;
    }
}

#[test]
fn clients_and_a_producer_continue_behind_a_load_balancer() {
    with_wan(|wan| {
        let regions = Regions::new(wan, &[QUICK_FAILOVER]);
        let Some(_proxy) = start_proxy(&regions) else {
            return skip("a load balancer", "install haproxy");
        };
        // Other tests share one folder of programs, to save time. Here each region has to fetch the program.
        for region in Region::ALL {
            fs::create_dir(regions.disk(region).join("programs")).expect("there is room");
        }
        let programs = regions.cluster.folder().join("programs");
        std::os::unix::fs::symlink(regions.local_disk().join("programs"), programs)
            .expect("there is room");
        regions.found();
        let port = PRODUCER_PORT.to_string();
        let job = Tally::submit(
            &regions,
            &[&IN_ROCKSDB[..], &["--port", &port, "--source-rate", "50000"]].concat(),
        );
        let stop = AtomicBool::new(false);
        let times = thread::scope(|scope| {
            let stops = Stops(&stop);
            scope.spawn(|| produce(&stop));
            let client = scope.spawn(|| list_jobs(&regions, &stop));
            lose_regions(&regions, &job);
            drop(stops);
            client.join().expect("no call fails")
        });
        let longest = times.iter().max().expect("it has called");
        println!(
            "regions: none of {} calls through the proxy failed; the longest took {longest:.1?}",
            times.len()
        );
    });
}
