//! A server outside of all regions that receives the transactions of the example `tally`.
//!
//! Like a database with markers, it ignores a transaction that is committed again. It counts the numbers that come in
//! several transactions.

use crate::network::{TEST, address};
use crate::until;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, HashSet};
use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The server.
#[derive(Clone)]
pub struct Receiver {
    /// The address at which it listens.
    pub address: String,
    output: Arc<Mutex<Output>>,
}

/// All that a job has sent.
#[derive(Default)]
pub struct Output {
    /// The committed numbers: the end of each range by its start. No two ranges touch.
    ranges: BTreeMap<u64, u64>,
    markers: HashSet<String>,
    /// The numbers that were committed before.
    pub repeated: u64,
    /// The records whose key had a wrong count.
    pub wrong: u64,
    /// The sender and the time of the first record of each subtask and attempt.
    pub starts: Vec<(IpAddr, SystemTime)>,
    /// The transactions, in the order of their first commits.
    pub commits: Vec<Commit>,
}

/// The first commit of a transaction.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The machine that has sent it.
    pub sender: IpAddr,
    /// The time at which the checkpoint's barrier reached the sink.
    pub prepared: SystemTime,
    /// The time of its arrival.
    pub arrived: SystemTime,
    subtask: u64,
    records: u64,
    /// The number after its highest one.
    end: u64,
}

impl Output {
    /// Returns the lowest number that is not committed.
    pub fn complete(&self) -> u64 {
        self.ranges.get(&0).copied().unwrap_or(0)
    }

    /// Returns the number after the highest one that is committed.
    pub fn end(&self) -> u64 {
        self.ranges.values().next_back().copied().unwrap_or(0)
    }

    /// Returns the longest time without a commit since `start`.
    pub fn longest_gap(&self, start: SystemTime) -> Duration {
        let arrivals = self.commits.iter().map(|commit| commit.arrived);
        let mut times = vec![start];
        times.extend(arrivals.filter(|arrived| *arrived > start));
        times.push(SystemTime::now());
        let gap = |pair: &[SystemTime]| pair[1].duration_since(pair[0]).ok();
        times.windows(2).filter_map(gap).max().unwrap_or_default()
    }

    /// Returns the records that a machine has committed with its latest checkpoints.
    pub fn latest_records(&self, sender: IpAddr, checkpoints: u64) -> u64 {
        let mut seen = BTreeMap::new();
        let latest = self.commits.iter().rev().filter(|commit| commit.sender == sender);
        let latest = latest.filter(|commit| {
            let of_subtask = seen.entry(commit.subtask).or_insert(0);
            *of_subtask += 1;
            *of_subtask <= checkpoints
        });
        latest.map(|commit| commit.records).sum()
    }

    /// Returns `true` if the latest commit of each subtask has a number after `end`: none repeats an earlier one any more.
    fn have_all_passed(&self, end: u64) -> bool {
        let ends = self.commits.iter().map(|commit| (commit.subtask, commit.end));
        let latest: BTreeMap<u64, u64> = ends.collect();
        latest.values().all(|latest| *latest > end)
    }

    fn add(&mut self, new: Range<u64>) {
        let before = self.ranges.range(..=new.end).rev();
        let touched = before.take_while(|(_, end)| **end >= new.start);
        let touched: Vec<Range<u64>> = touched.map(|(start, end)| *start..*end).collect();
        let mut merged = new.clone();
        for old in touched {
            self.repeated += old.end.min(new.end) - old.start.max(new.start);
            self.ranges.remove(&old.start);
            merged = merged.start.min(old.start)..merged.end.max(old.end);
        }
        self.ranges.insert(merged.start, merged.end);
    }

    /// Handles `start`, or `commit SUBTASK MICROSECONDS WRONG START END START END ..`.
    fn receive(&mut self, sender: IpAddr, line: &str) {
        let arrived = SystemTime::now();
        let Some(numbers) = line.strip_prefix("commit ") else {
            return self.starts.push((sender, arrived));
        };
        let numbers = numbers.split_whitespace().map(str::parse);
        let numbers: Vec<u64> = numbers.collect::<Result<_, _>>().expect("all are numbers");
        if self.markers.insert(format!("{:?}", &numbers[..2])) {
            self.wrong += numbers[2];
            let ranges = numbers[3..].chunks(2);
            ranges.clone().for_each(|range| self.add(range[0]..range[1]));
            self.commits.push(Commit {
                sender,
                prepared: UNIX_EPOCH + Duration::from_micros(numbers[1]),
                arrived,
                subtask: numbers[0],
                end: numbers[numbers.len() - 1],
                records: ranges.map(|range| range[1] - range[0]).sum(),
            });
        }
    }
}

impl Receiver {
    /// Starts a server at the test's address. It ends with the test's process.
    ///
    /// # Panics
    ///
    /// Panics outside of the test's network.
    pub fn start() -> Self {
        Receiver::start_on(address(TEST).into())
    }

    /// Starts a server outside of the network of regions.
    ///
    /// # Panics
    ///
    /// Panics if the address has no free port.
    pub fn start_on(host: IpAddr) -> Self {
        let server = TcpListener::bind((host, 0)).expect("a free port");
        let receiver = Receiver {
            address: server.local_addr().expect("it has one").to_string(),
            output: Arc::default(),
        };
        let shared = receiver.clone();
        thread::spawn(move || {
            while let Ok((connection, sender)) = server.accept() {
                let receiver = shared.clone();
                thread::spawn(move || receiver.serve(&connection, sender.ip()));
            }
        });
        receiver
    }

    fn serve(&self, mut connection: &TcpStream, sender: IpAddr) {
        let (mut reader, mut line) = (BufReader::new(connection), String::new());
        // A sender that dies leaves a line without its end.
        while reader.read_line(&mut line).is_ok() && line.ends_with('\n') {
            self.output().receive(sender, &line);
            line.clear();
            let _ = connection.write_all(b"\n");
        }
    }

    /// Returns what has arrived. The server waits until the result is dropped.
    pub fn output(&self) -> MutexGuard<'_, Output> {
        self.output.lock()
    }

    /// Waits until a machine has committed new numbers, and none before them is missing. Returns all repetitions so far.
    ///
    /// # Panics
    ///
    /// Panics if a number is lost, or if the job's state is wrong.
    pub fn wait_for_progress(&self, sender: IpAddr) -> u64 {
        let began = SystemTime::now();
        until(&format!("{sender} commits"), || {
            let output = self.output();
            let latest = output.commits.last();
            latest.is_some_and(|commit| commit.sender == sender && commit.prepared > began)
        });
        let end = self.output().end();
        until(&format!("no number up to {end} is lost"), || {
            let output = self.output();
            output.complete() > end && output.have_all_passed(end)
        });
        let output = self.output();
        assert_eq!(output.wrong, 0, "the job's state is wrong");
        output.repeated
    }

    /// Waits until each key of the job has checked its state again.
    ///
    /// # Panics
    ///
    /// Panics if that state is wrong.
    pub fn wait_for_each_key(&self) {
        /// The numbers after which the job's keys repeat.
        const ROUND: u64 = 800;

        let end = self.output().end() + ROUND;
        until("each key has had its turn", || self.output().complete() > end);
        assert_eq!(self.output().wrong, 0, "the job's state is wrong");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_in_two_transactions_are_counted_and_a_repeated_commit_is_not() {
        let (mut output, sender) = (Output::default(), address(1).into());
        for line in ["commit 0 1 0 0 10 20 30", "commit 0 1 0 0 10 20 30"] {
            output.receive(sender, line);
        }
        assert_eq!((output.complete(), output.end()), (10, 30));
        assert_eq!(output.repeated, 0);
        output.receive(sender, "commit 1 1 0 7 22");
        assert_eq!((output.complete(), output.repeated), (30, 5));
    }
}
