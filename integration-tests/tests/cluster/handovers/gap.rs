//! Measures the gap that a reader of a Kafka topic sees when a job is rescaled in place, rescaled by a handover, and upgraded.

use super::connectors::read_topic;
use super::{Visits, assert_has, start_cluster};
use crate::wait;
use integration_tests::dice::number;
use integration_tests::kafka::{Topic, broker};
use integration_tests::processes::Ended;
use integration_tests::visits::Visit;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tidegate::engine::clock::Clock;

/// The records per second.
const RATE: &str = "100000";

/// The checkpoint intervals before and after each change.
const INTERVALS: u64 = 3;

fn now() -> i64 {
    Clock::System.now().0
}

/// The number of records in each millisecond in which there were any.
#[derive(Default)]
struct Timeline(BTreeMap<i64, u64>);

impl Timeline {
    /// Returns the longest time without a record that has ended in this time.
    fn longest_silence(&self, from: i64, to: i64) -> i64 {
        let pairs = self.0.keys().zip(self.0.keys().skip(1));
        let silences = pairs.filter(|(_, end)| (from..to).contains(end));
        silences
            .map(|(start, end)| end - start)
            .max()
            .unwrap_or(to - from)
    }

    /// Returns the thousands of records in each second.
    fn rates(&self, from: i64, to: i64) -> String {
        let count = |second| {
            self.0
                .range(second..second + 1000)
                .map(|(_, count)| count)
                .sum::<u64>()
        };
        let rates = (from..to)
            .step_by(1000)
            .map(|second| ((count(second) + 500) / 1000).to_string());
        rates.collect::<Vec<_>>().join(" ")
    }
}

#[derive(Default)]
struct Seen {
    /// The times at which the reader got records, and at which the job had processed them.
    read: Timeline,
    processed: Timeline,
    /// The number of arrivals of each record, from the first one with output.
    counts: Vec<u8>,
    wrong: u64,
}

impl Seen {
    /// Prints the gap of a change, compared with the calm time before it, and the rates around it.
    fn print(&self, name: &str, (before, began, took): (i64, i64, i64), interval: u64) {
        let end = now();
        let [usual, longest] =
            [(before, began), (began, end)].map(|(from, to)| self.read.longest_silence(from, to));
        let [pause_before, pause] = [(before, began), (began, end)]
            .map(|(from, to)| self.processed.longest_silence(from, to));
        println!(
            "{name}: gap {} ms ({longest} - {usual}); processing paused {pause} ms (before: {pause_before}); the command took {took} ms",
            (longest - usual).max(0)
        );
        let shown = end - interval as i64 * 2;
        println!(
            "  thousands processed in each second: {}",
            self.processed.rates(began - 2000, shown)
        );
        println!(
            "  thousands read in each second:      {}",
            self.read.rates(began - 2000, shown)
        );
    }

    fn add(&mut self, visit: &Visit, first: u64) {
        *self.read.0.entry(now()).or_default() += 1;
        *self.processed.0.entry(visit.at).or_default() += 1;
        self.wrong += u64::from(!visit.is_right);
        let index = (visit.number as u64).saturating_sub(first) as usize;
        self.counts.resize(self.counts.len().max(index + 1), 0);
        self.counts[index] += 1;
    }
}

/// Waits until the reader gets records that were due at most one and a half intervals ago.
fn wait_until_caught_up(seen: &Mutex<Seen>, start: i64, interval: u64) {
    let (rate, began): (i64, _) = (RATE.parse().expect("a number"), now());
    let due = || start + seen.lock().expect("no panic").counts.len() as i64 * 1000 / rate;
    while now() < start || now() - due() > interval as i64 * 3 / 2 {
        assert!(now() - began < 600_000, "the job keeps up with its input");
        wait(Duration::from_millis(50));
    }
}

/// `make handover-gap KEYS=n INTERVAL=ms BACKEND=name`. A key has about 100 bytes.
#[test]
#[ignore = "a measurement"]
fn measure_the_gap() {
    let (keys, interval) = (
        number("TIDEGATE_KEYS").unwrap_or(100_000),
        number("TIDEGATE_INTERVAL").unwrap_or(1000),
    );
    let backend = std::env::var("TIDEGATE_BACKEND").unwrap_or_else(|_| "memory".to_owned());
    let (cluster, servers) = (
        start_cluster(),
        broker().expect("the measurement needs Kafka"),
    );
    let (topic, seen) = (
        Topic::new(servers, "gap", 1),
        Arc::new(Mutex::new(Seen::default())),
    );
    let into = Arc::downgrade(&seen);
    read_topic(servers, &topic, move |visit| {
        let add = |seen: Arc<Mutex<Seen>>| {
            visit.map(|visit| seen.lock().expect("no panic").add(&visit, keys))
        };
        into.upgrade().map(add).is_some()
    });
    let start = now() + 2_000 + keys as i64 / 1000;
    let more = format!(
        "--to kafka={servers}/{} --keys {keys} --fill {keys} --rate {RATE} --start {start} --checkpoint-interval {interval} \
         --state-backend {backend}",
        topic.name
    );
    let job = Visits::submit(&cluster, &more.split(' ').collect::<Vec<_>>());
    let changes: [(&str, &dyn Fn() -> Ended); 3] = [
        ("rescale by handover, 2 to 3", &|| {
            cluster.run(["rescale", &job.id, "3"])
        }),
        ("upgrade, 3 to 2", &|| {
            job.upgrade(&["--allow-slower"], &["--release", "2"])
        }),
        ("rescale in place, 2 to 3", &|| {
            cluster.run(["rescale", "--in-place", &job.id, "3"])
        }),
    ];
    let calm = Duration::from_millis((INTERVALS * interval).max(10_000));
    println!(
        "{keys} keys in {backend}, {RATE} records per second, a checkpoint each {interval} ms"
    );
    for (name, change) in changes {
        wait_until_caught_up(&seen, start, interval);
        let before = now();
        wait(calm);
        let began = now();
        assert_has(&change(), 0, &[]);
        let took = now() - began;
        wait(calm);
        wait_until_caught_up(&seen, start, interval);
        seen.lock()
            .expect("no panic")
            .print(name, (before, began, took), interval);
    }
    job.stop();
    wait(calm / 3);
    let seen = seen.lock().expect("no panic");
    assert!(
        seen.wrong == 0 && seen.counts.iter().all(|count| *count == 1),
        "each number has come once"
    );
    println!("{} records, each once", seen.counts.len());
}
