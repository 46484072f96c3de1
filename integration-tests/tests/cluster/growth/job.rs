//! Runs the example `accounts` on TaskManagers with 1 GB, and counts what they read from its checkpoints.

use crate::has_variable;
use integration_tests::cluster::Cluster;
use integration_tests::growth::{Usage, accounts};
use integration_tests::processes::{Running, children, rebuild};
use integration_tests::read_counter::ReadCounter;
use integration_tests::{until, until_within};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tidegate::engine::checkpoint::CheckpointMetadata;

/// The longest wait for a step that moves the whole state.
pub const PATIENCE: Duration = Duration::from_secs(1_800);

/// A hundred TaskManagers share the cores of one machine, so their reports may be late.
const HEARTBEAT_TIMEOUT: (&str, &str) = ("TIDEGATE__HEARTBEAT__TIMEOUT", "10 s");

#[derive(Clone, Copy)]
pub struct Size {
    pub taskmanagers: u32,
    pub parallelism: u32,
    pub accounts: u64,
    /// The bytes of each account.
    pub bytes: u32,
}

pub struct Job {
    /// Declared first, so that they end before their folder goes.
    taskmanagers: Vec<Running>,
    pub cluster: Cluster,
    pub size: Size,
    pub id: String,
    /// The slots of each TaskManager.
    slots: u32,
    /// The number of TaskManagers that were ever started.
    started: u32,
    options: Vec<String>,
    rounds: u32,
    reads: ReadCounter,
    /// The newest complete checkpoint that was seen.
    newest: Option<CheckpointMetadata>,
}

impl Job {
    /// Starts a cluster with a job, and waits until a checkpoint has all accounts.
    pub fn start(size: Size, options: &[&str]) -> Self {
        let processes = ["--jobmanagers=1", "--taskmanagers=0"];
        let cluster = Cluster::start_with(&[HEARTBEAT_TIMEOUT], processes);
        let mut job = Job {
            taskmanagers: Vec::new(),
            reads: ReadCounter::compile(&cluster.folder().join("storage")),
            cluster,
            size,
            id: String::new(),
            slots: size.parallelism / size.taskmanagers,
            started: 0,
            options: options.iter().map(|option| (*option).to_owned()).collect(),
            rounds: 0,
            newest: None,
        };

        // Each TaskManager hashes its programs, and their debug information has hundreds of megabytes.
        let mut strip = Command::new("strip");
        let stripped = strip.arg("-o").arg(job.path("first")).arg(accounts()).status();
        assert!(stripped.expect("strip is installed").success());
        rebuild(&job.path("first"), &job.path("second"));

        job.add_taskmanagers(size.taskmanagers);
        job.submit(&[]);
        job.check_all_accounts();
        job
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.cluster.folder().join(name)
    }

    pub fn add_taskmanagers(&mut self, count: u32) {
        for _ in 0..count {
            self.started += 1;
            let name = format!("taskmanager-{}", self.started);
            let log = fs::File::create(self.path(&format!("{name}.log")));

            let mut command =
                self.cluster.tidegate(["taskmanager", "--slots", &self.slots.to_string()]);
            command.args(["--jobmanager", &self.cluster.url(1)]);
            command
                .arg("--directory")
                .arg(self.path(&name))
                .arg("--programs")
                .arg(self.path("programs"));
            command
                .envs(self.reads.variables())
                .envs([HEARTBEAT_TIMEOUT, ("TIDEGATE_MEMORY", "1073741824")]);
            command.stdout(Stdio::null()).stderr(log.expect("there is room for it"));
            self.taskmanagers.push(Running(command.spawn().expect("it starts")));
        }

        until("the TaskManagers report", || {
            let known = crate::taskmanagers(&self.cluster);
            self.taskmanagers.iter().all(|running| known.contains(&running.0.id().into()))
        });
    }

    /// Lets the job read another round, in which it fails if an account is wrong.
    pub fn allow_a_round(&mut self) {
        self.rounds += 1;
        fs::write(self.path("rounds"), self.rounds.to_string()).expect("there is room for it");
    }

    /// Waits until a checkpoint has another round.
    pub fn check_all_accounts(&mut self) {
        self.allow_a_round();
        let expected = format!("{} rounds", self.rounds);
        self.wait_for_checkpoint(|metadata| {
            let mut positions = metadata.subtasks.iter().flat_map(|subtask| &subtask.positions);
            positions.all(|position| *position == expected)
        });
    }

    /// Makes a change, and waits for the first checkpoint after it. Returns the bytes that were read, as a multiple of the state.
    pub fn measure(&mut self, name: &str, change: impl FnOnce(&mut Job)) -> f64 {
        let before = self.newest.clone().expect("it was filled");
        let (read, began) = (self.reads.bytes(), Instant::now());
        let attempt = self.attempt();

        change(self);
        until_within(PATIENCE, "it runs again", || self.runs_after(&attempt));
        let last = self.newest_number().max(before.id.0);
        self.wait_for_checkpoint(|metadata| metadata.id.0 > last);

        let share = (self.reads.bytes() - read) as f64 / before.bytes() as f64;
        println!(
            "growth: {name}, {} MB, P = {}: {share:.2} times read, {:.0?}; master {}; worker {}; {} MB on disks",
            before.bytes() / 1_000_000,
            self.size.parallelism,
            began.elapsed(),
            self.largest("TIDEGATE_MASTER="),
            self.largest("TIDEGATE_WORKER="),
            kilobytes_in(&self.path("tables")) / 1_000,
        );
        share
    }

    /// Kills a TaskManager that doesn't run the master, and starts another one.
    pub fn lose_a_taskmanager(&mut self) {
        let has_master = |running: &Running| {
            children(running.0.id())
                .into_iter()
                .any(|child| has_variable(child, "TIDEGATE_MASTER="))
        };
        let victim = self.taskmanagers.iter().position(|running| !has_master(running));
        self.taskmanagers.remove(victim.expect("there are several"));
        self.add_taskmanagers(1);
    }

    pub fn rescale(&mut self, parallelism: u32) {
        self.size.parallelism = parallelism;
        self.run(["rescale", &self.id, &parallelism.to_string(), "--in-place"]);
    }

    pub fn upgrade(&mut self) {
        let program = self.path("second").display().to_string();
        let words = ["upgrade", &self.id, "--trial=never", &program].map(str::to_owned);
        self.run(words.into_iter().chain(self.arguments()));
    }

    /// Returns the savepoint. The checkpoints are deleted, which makes room on the disk.
    pub fn stop_with_savepoint(&mut self) -> String {
        let folder = self.path("storage/savepoints").display().to_string();
        let said = self.run(["stop", &self.id, "-p", &folder]);
        fs::remove_dir_all(self.path("storage").join(&self.id)).expect("it has checkpoints");

        let savepoint = said.trim().strip_prefix("savepoint: ").expect("it has a path");
        self.newest = read_metadata(Path::new(savepoint));
        savepoint.to_owned()
    }

    pub fn resume_from(&mut self, savepoint: &str) {
        self.submit(&["--restore", savepoint]);
    }

    /// Returns the id, run and attempt of the job.
    pub fn attempt(&self) -> String {
        describe_attempt(&self.cluster.job(&self.id))
    }

    /// Returns `true` if the job runs in a later attempt than this one.
    pub fn runs_after(&self, attempt: &str) -> bool {
        let job = self.cluster.job(&self.id);
        assert!(job["ended"].is_null(), "{job}");
        job["status"] == "RUNNING" && describe_attempt(&job) != attempt
    }

    /// Returns the number of the newest complete checkpoint; 0 if there is none.
    pub fn newest_number(&self) -> u64 {
        let entries =
            fs::read_dir(self.path("storage").join(&self.id)).into_iter().flatten().flatten();
        let complete = entries.filter(|entry| entry.path().join("_metadata").exists());
        let numbers = complete
            .filter_map(|entry| entry.file_name().to_str()?.strip_prefix("chk-")?.parse().ok());
        numbers.max().unwrap_or(0)
    }

    /// Returns the job's processes that have this variable.
    pub fn processes(&self, variable: &str) -> Vec<u32> {
        let all = self.taskmanagers.iter().flat_map(|running| children(running.0.id()));
        all.filter(|process| has_variable(*process, variable)).collect()
    }

    /// Returns the resources of the largest process that has this variable.
    pub fn largest(&self, variable: &str) -> Usage {
        self.processes(variable).into_iter().map(Usage::of).max().unwrap_or_default()
    }

    fn wait_for_checkpoint(&mut self, is_awaited: impl Fn(&CheckpointMetadata) -> bool) {
        let mut seen = 0;
        let mut found = None;
        until_within(PATIENCE, "it takes a checkpoint", || {
            let job = self.cluster.job(&self.id);
            assert!(job["ended"].is_null(), "{job}");

            let number = self.newest_number();
            if std::mem::replace(&mut seen, number) != number {
                let folder = self.path(&format!("storage/{}/chk-{number}", self.id));
                found = read_metadata(&folder).filter(&is_awaited);
            }
            found.is_some()
        });
        self.newest = found;
    }

    fn submit(&mut self, options: &[&str]) {
        let mut command = Command::new(self.path("first"));
        self.id = self.cluster.submit(command.args(self.arguments()).args(options));
    }

    fn arguments(&self) -> Vec<String> {
        let path = |name| self.path(name).display().to_string();
        let own = [
            format!("--accounts={}", self.size.accounts),
            format!("--bytes={}", self.size.bytes),
            format!("--parallelism={}", self.size.parallelism),
            format!("--rounds={}", path("rounds")),
            format!("--fail-on={}", path("failure")),
            format!("--checkpoint-dir={}", path("storage")),
            format!("--state-dir={}", path("tables")),
        ];
        own.into_iter().chain(self.options.iter().cloned()).collect()
    }

    /// Runs a command, however long it takes. Returns its output.
    fn run(&self, words: impl IntoIterator<Item: AsRef<OsStr>>) -> String {
        let output = self.cluster.tidegate(words).output().expect("it starts");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

fn describe_attempt(job: &serde_json::Value) -> String {
    format!("{} {} {}", job["id"], job["run"], job["attempt"])
}

fn read_metadata(folder: &Path) -> Option<CheckpointMetadata> {
    let bytes = fs::read(folder.join("_metadata")).ok()?;
    Some(CheckpointMetadata::decode("_metadata", &bytes).expect("it is intact"))
}

/// Returns the space that a folder takes on its disk.
pub fn kilobytes_in(folder: &Path) -> u64 {
    // It complains of files that vanish meanwhile, and still prints the sum.
    let output = Command::new("du").arg("-sk").arg(folder).output().expect("du is installed");
    let text = String::from_utf8_lossy(&output.stdout);
    text.split_whitespace().next().and_then(|number| number.parse().ok()).unwrap_or(0)
}
