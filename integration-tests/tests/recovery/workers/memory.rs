//! Workers stay within their memory behind a slow receiver, and lose nothing when their channels have few segments.

use super::{pid, resident_bytes};
use integration_tests::dice::number;
use integration_tests::processes::{Running, children, example};
use integration_tests::tables::rows;
use integration_tests::until;
use rustix::process::{Signal, kill_process};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The memory of each worker.
const WORKER_BYTES: u64 = 256 << 20;

/// The number of rows in the printed curve.
const CURVE_ROWS: u32 = 20;

/// The example `floods`, with one subtask in each worker.
struct Floods {
    /// It ends before its folder is deleted.
    process: Running,
    folder: tempfile::TempDir,
}

impl Floods {
    fn start(workers: u64, network_fraction: &str, options: &str) -> Self {
        let folder = tempfile::tempdir().expect("there is room for files");
        let log = fs::File::create(folder.path().join("log")).expect("the log can be written");
        let count = workers.to_string();
        let process = Command::new(example("floods"))
            .args(["--workers", &count, "--parallelism", &count])
            .args(["--state-dir", "state", "--metrics", "127.0.0.1:0"])
            .args(options.split(' '))
            .env("TIDEGATE_MEMORY", (workers * WORKER_BYTES).to_string())
            .env("TIDEGATE__TASKMANAGER__MEMORY__NETWORK__FRACTION", network_fraction)
            .env("RUST_LOG", "info")
            .current_dir(folder.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn();
        let process = Running(process.expect("the example can be started"));
        Floods { process, folder }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).expect("the log is text")
    }

    /// Returns the job's metrics; empty until it serves them.
    fn metrics(&self) -> Metrics {
        let read = || {
            let log = self.log();
            let (_, address) = log.split_once("http://")?;
            let mut stream = TcpStream::connect(address.split(['/', ' ', '\n']).next()?).ok()?;
            write!(stream, "GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n").ok()?;
            let mut text = String::new();
            stream.read_to_string(&mut text).ok().map(|_| text)
        };
        Metrics(read().unwrap_or_default())
    }
}

struct Metrics(String);

impl Metrics {
    /// Returns the values of all series of a metric.
    fn values(&self, name: &str) -> Vec<f64> {
        let prefix = format!("tidegate_{name}{{");
        let series = self.0.lines().filter(|line| line.starts_with(&prefix));
        series.filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect()
    }

    fn max(&self, name: &str) -> f64 {
        self.values(name).into_iter().fold(0.0, f64::max)
    }
}

/// `make worker-memory` runs ten workers for ten minutes, and prints the curve.
#[test]
fn workers_stay_within_their_memory_behind_a_slow_receiver() {
    let workers = number("TIDEGATE_BUDGET_WORKERS").unwrap_or(4);
    let time = Duration::from_secs(number("TIDEGATE_BUDGET_SECONDS").unwrap_or(5));
    let job = Floods::start(workers, "0.1", "--keys 5000000");
    // Of 409 segments, each channel in each direction has an equal part. The slow worker fills those that lead to it.
    let segments = 409 / (2 * (workers - 1)) * (workers - 1);
    until("the channels to the slow worker are full", || {
        job.metrics().max("worker_segments_used") > segments as f64 / 2.0
    });
    let (began, mut rows, mut peak) = (Instant::now(), 0, 0);
    println!("seconds, records read, most MiB of a worker, most segments of a worker");
    while rows < CURVE_ROWS {
        let resident = children(job.process.0.id()).into_iter().map(resident_bytes);
        peak = resident.max().expect("the workers live").max(peak);
        assert!(peak <= WORKER_BYTES, "{} MiB: {}", peak >> 20, job.log());
        if began.elapsed() >= time * (rows + 1) / CURVE_ROWS {
            let metrics = job.metrics();
            assert_eq!(metrics.max("worker_memory_limit_bytes"), WORKER_BYTES as f64);
            assert_eq!(metrics.max("worker_segments_extra"), 0.0);
            assert_eq!(metrics.max("vertex_held"), 0.0, "sources are throttled");
            let used = metrics.max("worker_segments_used");
            assert!(used <= 409.0 && metrics.max("worker_segments_free") <= 409.0);
            let read = metrics.values("subtask_records_in_total");
            let read: f64 = read.iter().take(workers as usize).sum();
            let seconds = began.elapsed().as_secs();
            println!("{seconds:4} {read:10} {:4} {used:4}", peak >> 20);
            (rows, peak) = (rows + 1, 0);
        }
        std::thread::park_timeout(Duration::from_millis(50));
    }
    let log = job.log();
    let budget = "this worker has 256 MiB: 102 for state, 25 for the network, 128 for the program";
    assert!(log.contains(budget) && !log.contains("restart"), "{log}");
}

#[test]
fn channels_with_one_segment_deliver_each_record_once_across_kills() {
    const RECORDS: u64 = 100_000;
    for barriers in ["--unaligned", "--unaligned --aligned-timeout 20", "--restart exponential"] {
        let options = format!(
            "--records {RECORDS} --longest 200000 --output out --checkpoint-dir checkpoints \
             --checkpoint-interval 100 {barriers}"
        );
        let mut job = Floods::start(3, "0.001", &options);
        for victim in 0..2 {
            let completed = || job.metrics().max("job_checkpoints_completed_total");
            let before = completed();
            until("another checkpoint is complete", || completed() > before + 1.0);
            let workers = children(job.process.0.id());
            kill_process(pid(workers[victim]), Signal::KILL).expect("it is alive");
        }
        until("the job ends", || job.process.0.try_wait().is_ok_and(|status| status.is_some()));
        let status = job.process.0.wait().expect("it has ended");
        assert!(status.success(), "{barriers}: {}", job.log());
        let mut expected: Vec<String> = (0..RECORDS).map(|n| n.to_string()).collect();
        expected.sort();
        assert!(rows(&job.folder.path().join("out")) == expected, "{barriers}");
    }
}
