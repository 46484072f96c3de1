//! Runs the example `accounts` with its checkpoints in a bucket that counts.

use integration_tests::growth::{Usage, accounts};
use integration_tests::processes::{Running, children, command, rebuild, run_command};
use integration_tests::s3_mock::{BUCKET, MockS3};
use integration_tests::until;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{fmt, fs};
use tidegate::engine::checkpoint::CheckpointMetadata;
use tidegate::operator::Clock;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Backend {
    Memory,
    RocksDb,
}

#[derive(Clone, Copy)]
pub struct Size {
    pub parallelism: u32,
    /// 0 for a job in one process.
    pub workers: u32,
    /// Each has 100 bytes.
    pub accounts: u64,
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "P = {}, W = {}, {} keys", self.parallelism, self.workers, self.accounts)
    }
}

/// The reads of one object.
#[derive(Clone, Copy, Default)]
struct Reads {
    bytes: usize,
    requests: usize,
}

pub struct Job {
    /// Declared first, so that it ends before its folder goes.
    running: Option<Running>,
    pub bucket: MockS3,
    pub size: Size,
    pub interval_ms: u64,
    /// The memory for state in RocksDB.
    pub state_megabytes: u32,
    pub environment: Vec<(&'static str, &'static str)>,
    backend: Backend,
    program: PathBuf,
    folder: tempfile::TempDir,
}

impl Job {
    /// Prepares a job whose bucket answers in 30 ms. With the dates of that bucket, no checkpoint is deleted.
    pub fn new(backend: Backend, size: Size) -> Self {
        let bucket = MockS3::start();
        bucket.set_link(Duration::from_millis(30), 100e6);
        let folder = tempfile::tempdir().expect("there is room for files");
        let program = accounts();
        Job {
            running: None,
            bucket,
            size,
            interval_ms: 1_000,
            state_megabytes: 1,
            environment: Vec::new(),
            backend,
            program,
            folder,
        }
    }

    /// Starts a job, and waits until a checkpoint has all of its accounts.
    pub fn filled(backend: Backend, size: Size) -> Self {
        let mut job = Job::new(backend, size);
        job.fill(&[]);
        job
    }

    pub fn fill(&mut self, options: &[&str]) {
        self.allow_rounds("1");
        self.start(options);
        self.wait_until("a checkpoint has all accounts", |job| {
            let subtasks = job.metadata(&job.newest_folder()).map(|metadata| metadata.subtasks);
            let mut positions = subtasks.iter().flatten().flat_map(|subtask| &subtask.positions);
            subtasks.is_some() && positions.all(|position| position == "1 rounds")
        });
    }

    /// Gives the bucket's files dates at which checkpoints are old enough to be deleted.
    pub fn let_checkpoints_expire(&self) {
        self.bucket.set_date(&Clock::System.now().to_string());
    }

    /// Makes later runs those of another build.
    pub fn rebuild(&mut self) {
        self.program = self.folder.path().join("accounts");
        rebuild(&accounts(), &self.program);
    }

    /// Kills the job and resumes it. Returns the bytes that it has read, as a multiple of its state.
    pub fn resume(&mut self, change: &str, options: &[&str]) -> f64 {
        self.measure(change, |job| job.start(options))
    }

    /// Kills one worker. Returns the bytes that the recovery has read, as a multiple of the state.
    pub fn lose_a_worker(&mut self) -> f64 {
        self.measure("loss of a worker", |job| signal(children(job.master())[0], "KILL"))
    }

    pub fn stop_with_savepoint(&mut self) {
        self.start(&["--savepoint-dir", &format!("s3://{BUCKET}/savepoints")]);
        let last = self.newest() + 1;
        self.wait_until("it runs", |job| job.newest() > last);
        signal(self.master(), "TERM");
        self.wait_for_end();
    }

    /// Resumes the job for another round, in which it checks every account. Returns its log.
    pub fn finish(&mut self, options: &[&str]) -> String {
        self.kill();
        self.allow_rounds("2.");
        self.start(options);
        self.wait_for_end()
    }

    /// Returns the number of the newest complete checkpoint; 0 if there is none.
    pub fn newest(&self) -> u64 {
        self.numbers().into_iter().max().unwrap_or(0)
    }

    pub fn oldest(&self) -> u64 {
        self.numbers().into_iter().min().unwrap_or(0)
    }

    pub fn state_bytes(&self) -> usize {
        self.metadata(&self.newest_folder()).expect("there is a checkpoint").bytes() as usize
    }

    /// Returns the size of the newest checkpoint according to `tidegate checkpoint list`.
    pub fn listed_bytes(&self) -> usize {
        let mut list = Command::new(command());
        list.args([
            "checkpoint",
            "list",
            "--json",
            &format!("s3://{BUCKET}/{}", self.newest_folder()),
        ]);
        let listed = run_command(list.envs(self.bucket.environment())).well();
        let listed: serde_json::Value = serde_json::from_str(&listed).expect("it is JSON");
        listed[0]["bytes"].as_u64().expect("it has a size") as usize
    }

    pub fn key_groups(&self) -> u32 {
        let metadata = self.metadata(&self.newest_folder()).expect("there is a checkpoint");
        let mut operators = metadata.subtasks[0].index.operators.iter();
        operators.find(|operator| operator.uid == "accounts").expect("it has state").max_parallelism
    }

    /// Describes the master and the largest worker, and the processor time of all.
    pub fn processes(&self) -> String {
        let master = Usage::of(self.master());
        let workers: Vec<Usage> = children(self.master()).into_iter().map(Usage::of).collect();
        let largest = workers.iter().copied().max().unwrap_or_default();
        let cpu = master.cpu + workers.iter().map(|worker| worker.cpu).sum::<Duration>();
        format!("master {master}; worker {largest}; CPU {cpu:.1?}")
    }

    /// Calls `restart`, waits until the job has recovered and taken a checkpoint, and prints what that has cost.
    fn measure(&mut self, change: &str, restart: impl FnOnce(&mut Job)) -> f64 {
        let before = self.reads();
        let starts = self.starts();
        let began = Instant::now();
        restart(self);
        self.wait_until("it has recovered", |job| job.starts() > starts);
        let took = began.elapsed();

        // The sweep of a new process reads the metadata of all checkpoints, and this bucket keeps them all.
        let newest = self.folders().pop().expect("there is a checkpoint");
        let counts = |path: &String| !path.ends_with("/_metadata") || path.starts_with(&newest);
        let (mut bytes, mut requests) = (0, 0);
        for (path, reads) in self.reads().iter().filter(|(path, _)| counts(path)) {
            let earlier = before.get(path).copied().unwrap_or_default();
            bytes += reads.bytes - earlier.bytes;
            requests += reads.requests - earlier.requests;
        }

        let state = self.metadata(&newest).expect("it is complete").bytes();
        let last = self.newest();
        self.wait_until("it takes a checkpoint", |job| job.newest() > last);
        println!(
            "growth: {change}, {:?}, {}: {bytes} of {state} bytes in {requests} requests and {took:.1?}; {}",
            self.backend,
            self.size,
            self.processes()
        );
        bytes as f64 / state as f64
    }

    fn start(&mut self, options: &[&str]) {
        self.kill();
        let folder = self.folder.path();
        let log = fs::File::options().create(true).append(true).open(folder.join("log"));

        let mut job = Command::new(&self.program);
        job.envs(self.bucket.environment()).envs(self.environment.iter().copied());
        job.env("RUST_LOG", "info,tidegate_actors::execution::supervisor=debug");
        job.stdout(Stdio::null()).stderr(log.expect("there is room for it"));
        job.arg("--rounds").arg(folder.join("rounds")).arg("--state-dir").arg(folder);
        job.args(["--accounts", &self.size.accounts.to_string()]);
        job.args(["--checkpoint-dir", &format!("s3://{BUCKET}/state"), "--restore", "latest"]);
        job.args(["--checkpoint-interval", &self.interval_ms.to_string()]);
        job.args(["--parallelism", &self.size.parallelism.to_string()]);
        if self.size.workers > 0 {
            job.args(["--workers", &self.size.workers.to_string()]);
        }
        if self.backend == Backend::RocksDb {
            job.args([
                "--state-backend",
                "rocksdb",
                "--state-memory",
                &self.state_megabytes.to_string(),
            ]);
        }
        self.running = Some(Running(job.args(options).spawn().expect("it starts")));
    }

    fn kill(&mut self) {
        self.running = None;
    }

    fn master(&self) -> u32 {
        self.running.as_ref().expect("it runs").0.id()
    }

    fn allow_rounds(&self, rounds: &str) {
        fs::write(self.folder.path().join("rounds"), rounds).expect("there is room for it");
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Returns the number of attempts in which records have begun to flow.
    fn starts(&self) -> usize {
        self.log().matches("all subtasks are open").count()
    }

    fn exit_status(&mut self) -> Option<std::process::ExitStatus> {
        self.running.as_mut()?.0.try_wait().expect("it is our child")
    }

    fn wait_until(&mut self, what: &str, holds: impl Fn(&Job) -> bool) {
        until(what, || {
            assert!(self.exit_status().is_none(), "it has ended before {what}: {}", self.log());
            holds(self)
        });
    }

    fn wait_for_end(&mut self) -> String {
        until("it ends", || self.exit_status().is_some());
        assert!(self.exit_status().is_some_and(|status| status.success()), "{}", self.log());
        self.log()
    }

    fn numbers(&self) -> Vec<u64> {
        let number = |folder: &String| folder.rsplit_once("/chk-")?.1.parse().ok();
        self.folders().iter().filter_map(number).collect()
    }

    fn newest_folder(&self) -> String {
        format!("state/accounts/chk-{}", self.newest())
    }

    /// Returns the folders of all complete checkpoints and savepoints, oldest first.
    fn folders(&self) -> Vec<String> {
        let paths = self.bucket.paths();
        let folders = paths.iter().filter_map(|path| path.strip_suffix("/_metadata"));
        let mut folders: Vec<String> = folders.map(str::to_owned).collect();
        folders.sort_by_cached_key(|folder| folder.split('-').nth(1)?.parse::<u64>().ok());
        folders
    }

    fn metadata(&self, folder: &str) -> Option<CheckpointMetadata> {
        let bytes = self.bucket.object(&format!("{folder}/_metadata"))?;
        Some(CheckpointMetadata::decode(folder, &bytes).expect("it is intact"))
    }

    /// Returns the reads of each object so far.
    fn reads(&self) -> BTreeMap<String, Reads> {
        let reads = |path: &str| Reads {
            bytes: self.bucket.sent_bytes(path),
            requests: self.bucket.count("GET", path) + self.bucket.count("HEAD", path),
        };
        self.bucket.paths().into_iter().map(|path| (path.clone(), reads(&path))).collect()
    }
}

fn signal(process: u32, name: &str) {
    let sent = Command::new("kill").args(["-s", name, &process.to_string()]).status();
    assert!(sent.expect("kill runs").success());
}
