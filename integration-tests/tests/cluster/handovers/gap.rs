//! Measures the gap that a reader of a Kafka topic sees when a job is rescaled in place, rescaled by a handover, and upgraded.

use super::connectors::{committed_consumer, read_topic};
use super::{Visits, assert_has, start_cluster};
use crate::wait;
use integration_tests::dice::number;
use integration_tests::kafka::{Topic, broker};
use integration_tests::processes::Ended;
use integration_tests::visits::Visit;
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;
use tidegate::connectors::kafka::rdkafka::consumer::Consumer;
use tidegate::engine::clock::Clock;

/// The checkpoint intervals after each change, before the job must have caught up.
const INTERVALS: u64 = 3;

/// The time that a checkpoint and the reader may take together, if the job has caught up.
const MAX_DELAY_MS: i64 = 5_000;

/// The fewest new offsets that count as output.
const MIN_VISIBLE_RECORDS: i64 = 100;

/// Returns the records per second.
fn rate() -> i64 {
    number("TIDEGATE_RATE").unwrap_or(100_000) as i64
}

/// Returns the time before each change with which it is compared.
fn calm_time(interval: u64) -> Duration {
    Duration::from_millis((6 * interval).clamp(15_000, 60_000))
}

fn now() -> i64 {
    Clock::System.now().0
}

/// The number of records in each millisecond since the first one. It costs the reader less than a map.
#[derive(Default)]
struct Timeline {
    first: i64,
    counts: Vec<u64>,
}

impl Timeline {
    fn add(&mut self, at: i64) {
        if self.counts.is_empty() {
            // Records of other subtasks may be older than the first one that is read.
            self.first = at - 60_000;
        }
        let index = (at - self.first) as usize;
        if index >= self.counts.len() {
            self.counts.resize(index + 1, 0);
        }
        self.counts[index] += 1;
    }

    fn iter(&self) -> impl Iterator<Item = (i64, u64)> {
        (self.first..).zip(self.counts.iter().copied())
    }

    /// Returns the longest time without a record that has ended in this time.
    fn longest_silence(&self, from: i64, to: i64) -> i64 {
        let times = || self.iter().filter(|(_, count)| *count > 0).map(|(at, _)| at);
        let silences = times().zip(times().skip(1));
        let silences = silences.filter(|(_, end)| (from..to).contains(end));
        silences.map(|(start, end)| end - start).max().unwrap_or(to - from)
    }

    /// Returns the thousands of records in each second.
    fn rates(&self, from: i64, to: i64) -> String {
        let count = |second| {
            let counts = self.iter().filter(|(at, _)| (second..second + 1000).contains(at));
            counts.map(|(_, count)| count).sum::<u64>()
        };
        let rates =
            (from..to).step_by(1000).map(|second| ((count(second) + 500) / 1000).to_string());
        rates.collect::<Vec<_>>().join(" ")
    }
}

#[derive(Default)]
struct Seen {
    /// The times at which a reader that takes no time would have got records.
    visible: Timeline,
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
        let silences = |timeline: &Timeline| {
            [(before, began), (began, end)].map(|(from, to)| timeline.longest_silence(from, to))
        };
        let [visible, read] = [&self.visible, &self.read].map(|timeline| {
            let [usual, longest] = silences(timeline);
            format!("{} ms ({longest} - {usual})", (longest - usual).max(0))
        });
        let [pause_before, pause] = silences(&self.processed);
        println!(
            "{name}: gap {visible}; processing paused {pause} ms (before: {pause_before}); the command took {took} ms"
        );
        println!("  gap of the reader that parses each record: {read}");
        let shown = end - interval as i64 * 2;
        println!(
            "  thousands processed in each second: {}",
            self.processed.rates(began - 2000, shown)
        );
        println!("  thousands read in each second:      {}", self.read.rates(began - 2000, shown));
    }

    fn add(&mut self, visit: &Visit, first: u64) {
        self.read.add(now());
        self.processed.add(visit.at);
        self.wrong += u64::from(!visit.is_right);
        let index = (visit.number as u64).saturating_sub(first) as usize;
        self.counts.resize(self.counts.len().max(index + 1), 0);
        self.counts[index] += 1;
    }
}

/// Notes the times at which more records of the topic become visible to a reader with exactly once.
fn watch_commits(servers: &str, topic: &Topic, seen: Weak<Mutex<Seen>>) {
    let (consumer, name) = (committed_consumer(servers, topic), topic.name.clone());
    thread::spawn(move || {
        let mut known = 0;
        while let Some(seen) = seen.upgrade() {
            let offsets = consumer.fetch_watermarks(&name, 0, Duration::from_secs(5));
            let end = offsets.map_or(known, |(_, end)| end);
            // Markers of transactions without output count as offsets, too.
            if end > known + MIN_VISIBLE_RECORDS {
                known = end;
                seen.lock().expect("no panic").visible.add(now());
            }
            wait(Duration::from_millis(25));
        }
    });
}

/// Waits until the reader gets records that were due at most one interval and [`MAX_DELAY_MS`] ago.
fn wait_until_caught_up(seen: &Mutex<Seen>, start: i64, interval: u64) {
    let began = now();
    let due = || start + seen.lock().expect("no panic").counts.len() as i64 * 1000 / rate();
    while now() < start || now() - due() > interval as i64 + MAX_DELAY_MS {
        assert!(now() - began < 600_000, "the job keeps up with its input");
        wait(Duration::from_millis(50));
    }
}

/// `make handover-gap KEYS=n INTERVAL=ms BACKEND=name RATE=n TIMERS=1`. A key has about 100 bytes.
#[test]
#[ignore = "a measurement"]
fn measure_the_gap() {
    let (keys, interval) =
        (number("TIDEGATE_KEYS").unwrap_or(100_000), number("TIDEGATE_INTERVAL").unwrap_or(1000));
    let backend = std::env::var("TIDEGATE_BACKEND").unwrap_or_else(|_| "memory".to_owned());
    let (cluster, servers) = (start_cluster(), broker().expect("the measurement needs Kafka"));
    let (topic, seen) = (Topic::new(servers, "gap", 1), Arc::new(Mutex::new(Seen::default())));
    watch_commits(servers, &topic, Arc::downgrade(&seen));
    let into = Arc::downgrade(&seen);
    read_topic(servers, &topic, move |visit| {
        let add = |seen: Arc<Mutex<Seen>>| {
            visit.map(|visit| seen.lock().expect("no panic").add(&visit, keys))
        };
        into.upgrade().map(add).is_some()
    });
    let start = now() + 2_000 + keys as i64 / 1000;
    let rate = rate();
    let timers = number("TIDEGATE_TIMERS").map_or("", |_| " --timers");
    let more = format!(
        "--to kafka={servers}/{} --keys {keys} --fill {keys} --rate {rate} --start {start} --checkpoint-interval {interval} \
         --state-backend {backend}{timers}",
        topic.name
    );
    let job = Visits::submit(&cluster, &more.split(' ').collect::<Vec<_>>());
    let changes: [(&str, &dyn Fn() -> Ended); 3] = [
        ("rescale by handover, 2 to 3", &|| cluster.run(["rescale", &job.id, "3"])),
        ("upgrade, 3 to 2", &|| job.upgrade(&["--allow-slower"], &["--release", "2"])),
        ("rescale in place, 2 to 3", &|| cluster.run(["rescale", "--in-place", &job.id, "3"])),
    ];
    let calm = Duration::from_millis((INTERVALS * interval).max(10_000));
    println!(
        "{keys} keys in {backend}, {rate} records per second, a checkpoint each {interval} ms"
    );
    for (name, change) in changes {
        wait_until_caught_up(&seen, start, interval);
        let before = now();
        wait(calm_time(interval));
        let began = now();
        assert_has(&change(), 0, &[]);
        let took = now() - began;
        wait(calm);
        wait_until_caught_up(&seen, start, interval);
        seen.lock().expect("no panic").print(name, (before, began, took), interval);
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
