//! A test's handle to the process of its job.

use super::PASSWORD;
use super::job::{Order, REPORT_MARK, Report, VARIABLE};
use crate::eprintln;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};
use tidegate_engine::sync::Mutex;

/// Longer than any step of a right connector, on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(150);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The lines of the log that a failed test shows.
const SHOWN_LINES: usize = 20;

/// A running job. Dropping it kills its process.
pub(super) struct Process {
    child: Child,
    report: Arc<Mutex<Report>>,
    allowed: u64,
    folder: PathBuf,
}

impl Process {
    pub fn start(order: &Order, variables: Vec<(String, String)>) -> Self {
        let open_log = || {
            File::options()
                .create(true)
                .append(true)
                .open(order.folder.join("log"))
                .expect("the folder takes the log")
        };
        let test = thread::current();
        let mut child = Command::new(std::env::current_exe().expect("the test has a program"))
            .args([
                "--exact",
                test.name().expect("this is the thread of a test"),
                "--include-ignored",
                "--nocapture",
            ])
            .env(VARIABLE, serde_json::json!(order).to_string())
            .env("RUST_LOG", "info")
            .envs(order.memory_bytes.map(|bytes| ("TIDEGATE_MEMORY", bytes.to_string())))
            .envs(variables)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(open_log())
            .spawn()
            .expect("the test can be started again");

        let report = Arc::<Mutex<Report>>::default();
        let latest = report.clone();
        let output = child.stdout.take().expect("it is piped");
        let log = open_log();
        thread::spawn(move || read_reports(output, log, &latest));
        Process { child, report, allowed: 0, folder: order.folder.clone() }
    }

    pub fn report(&self) -> Report {
        self.report.lock().clone()
    }

    /// Lets the job read more records.
    pub fn allow(&mut self, records: u64) {
        self.allowed = self.allowed.saturating_add(records);
        if let Some(input) = &mut self.child.stdin {
            // The next wait reports a job that has ended.
            let _ = writeln!(input, "{}", self.allowed);
        }
    }

    /// Waits until something holds, or the job has ended.
    pub fn wait_or_end(&self, what: &str, mut holds: impl FnMut(&Report) -> bool) -> Report {
        let began = Instant::now();
        loop {
            let report = self.report();
            if report.end.is_some() || holds(&report) {
                return report;
            }
            assert!(began.elapsed() < STEP_TIMEOUT, "waited in vain until {what}: {report:?}");
            thread::park_timeout(POLL_INTERVAL);
        }
    }

    /// Waits until something holds. The job must keep running.
    pub fn wait(&self, what: &str, holds: impl FnMut(&Report) -> bool) {
        let end = self.wait_or_end(what, holds).end;
        assert!(end.is_none(), "the job has ended before {what}: {end:?}");
    }

    pub fn wait_for_records(&self) {
        self.wait("it has read its records", |report| report.records >= self.allowed);
    }

    /// Waits for more checkpoints. The first one may have begun already.
    pub fn wait_for_checkpoints(&self, count: u64) {
        let goal = self.report().checkpoints + count;
        self.wait("checkpoints complete", |report| report.checkpoints >= goal);
    }

    pub fn wait_for_end(&self) -> Result<(), String> {
        let end = self.wait_or_end("the job ends", |_| false).end.unwrap_or(Ok(()));
        end.inspect_err(|error| {
            assert!(!error.contains(PASSWORD), "the error shows the password: {error}")
        })
    }

    pub fn cancel(&mut self) {
        self.child.stdin = None;
        self.wait_or_end("the job is cancelled", |_| false);
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("it is a child of this process");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if !thread::panicking() {
            return assert_no_password(&self.folder);
        }

        let log = fs::read_to_string(self.folder.join("log")).unwrap_or_default();
        let lines: Vec<_> = log.lines().collect();
        eprintln!(
            "the log ends with:\n{}",
            lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n")
        );
    }
}

fn read_reports(output: ChildStdout, mut log: File, latest: &Mutex<Report>) {
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        if let Some((_, json)) = line.split_once(REPORT_MARK)
            && let Ok(report) = serde_json::from_str(json)
        {
            *latest.lock() = report;
        } else {
            let _ = writeln!(log, "{line}");
        }
    }
    // With two lines, no case takes it for a refusal.
    latest.lock().end.get_or_insert(Err("the process has died;\nsee its log".to_owned()));
}

fn assert_no_password(path: &Path) {
    for entry in fs::read_dir(path).into_iter().flatten().flatten() {
        assert_no_password(&entry.path());
    }
    let content = fs::read(path).unwrap_or_default();
    assert!(
        !String::from_utf8_lossy(&content).contains(PASSWORD),
        "{} has the password",
        path.display()
    );
}
