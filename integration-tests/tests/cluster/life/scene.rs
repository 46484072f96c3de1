//! A cluster with one line of jobs of the example `life`, and the means to give it commands.

use super::input::Input;
use super::output::{Output, WINDOW_MILLIS};
use integration_tests::cluster::Cluster;
use integration_tests::kafka::broker;
use integration_tests::processes::{Ended, example, run_command};
use integration_tests::wall_clock::WallClock;
use integration_tests::{servers, until};
use serde_json::Value;
use std::process::Command;
use std::thread;

/// The arguments in which the programs of the job differ.
#[derive(Clone, Copy, Debug)]
pub struct Program {
    pub release: i64,
    pub window: i64,
    pub has_audit: bool,
}

impl Program {
    pub const FIRST: Program = Program { release: 1, window: WINDOW_MILLIS, has_audit: false };
}

pub struct Scene {
    pub cluster: Cluster,
    pub clock: WallClock,
    pub input: Input,
    pub output: Output,
    servers: &'static str,
    database: String,
}

impl Scene {
    /// Returns `None` without Kafka or PostgreSQL.
    pub fn start() -> Option<Self> {
        let servers = broker()?;
        let database = servers::postgres()?;
        let clock = WallClock::compile();
        let cluster =
            Cluster::start_with(&clock.variables(), ["--taskmanagers", "2", "--slots", "4"]);

        Some(Scene {
            input: Input::start(servers),
            output: Output::create(servers, &database, cluster.folder()),
            cluster,
            clock,
            servers,
            database,
        })
    }

    pub fn replace_input_and_output(&mut self) {
        self.input = Input::start(self.servers);
        self.output = Output::create(self.servers, &self.database, self.cluster.folder());
    }

    fn arguments(&self, program: Program) -> Vec<String> {
        let path = |name| self.cluster.folder().join(name).display().to_string();
        let mut arguments = vec![
            format!("--servers={}", self.servers),
            format!("--events={}", self.input.log().topic.name),
            format!("--sums={}", self.output.topic.name),
            format!("--database={}", self.database),
            format!("--table={}", self.output.table),
            format!("--files={}", self.output.folder.display()),
            format!("--window={}", program.window),
            format!("--release={}", program.release),
            format!("--checkpoint-dir={}", path("checkpoints")),
            format!("--state-dir={}", path("state")),
            "--checkpoint-interval=300".to_owned(),
            "--parallelism=2".to_owned(),
        ];
        arguments.extend(program.has_audit.then(|| "--audit".to_owned()));
        arguments
    }

    /// Returns the command that submits a program with more options.
    pub fn submission(&self, program: Program, options: &[&str]) -> Command {
        let mut command = Command::new(example("life"));
        command.args(self.arguments(program)).args(options);
        command.args(["--detach", "--jobmanager", &self.cluster.url(1)]);
        self.cluster.prepare(&mut command);
        command
    }

    /// Returns the command that upgrades a job.
    pub fn upgrade(&self, job: &str, options: &[&str], program: Program) -> Command {
        let mut command = self.cluster.tidegate(["upgrade", job, "--allow-slower"]);
        command.args(options).arg(example("life")).args(self.arguments(program));
        command
    }

    /// Returns the job that has not ended. Fails if there are two.
    pub fn live_job(&self) -> Option<Value> {
        let mut jobs = self.cluster.jobs();
        jobs.retain(|job| job["ended"].is_null());

        let ids: Vec<_> = jobs.iter().map(id_of).collect();
        assert!(ids.len() <= 1, "the job runs twice: {ids:?}");
        jobs.pop()
    }

    /// Waits until the table has all events so far, and a later one of each partition. Returns the release of the last.
    pub fn catch_up(&mut self, job: &str) -> i64 {
        let last = {
            let log = self.input.log();
            log.events.len() + log.partitions as usize
        };

        until("the job catches up", || {
            let job = self.cluster.job(job);
            assert!(job["ended"].is_null(), "{job}");
            self.output.rows().get(last).is_some_and(|row| row.id == last as i64)
        });
        self.output.rows()[last].release
    }

    /// Starts the processes of the cluster that have ended.
    pub fn mend(&self) {
        let mut command = self.cluster.tidegate(["cluster", "start", "--directory"]);
        command.arg(self.cluster.directory()).envs(self.clock.variables());

        let ended = run_command(&mut command);
        assert_eq!(ended.code, Some(0), "{ended:#?}");
    }
}

pub fn id_of(job: &Value) -> String {
    job["id"].as_str().expect("a job has an id").to_owned()
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Times {
    Once,
    Twice,
    TwiceAtOnce,
}

impl Times {
    pub fn run(self, command: impl Fn() -> Command) -> Vec<Ended> {
        let [mut first, mut second] = [command(), command()];
        match self {
            Times::Once => vec![run_command(&mut first)],
            Times::Twice => vec![run_command(&mut first), run_command(&mut second)],
            Times::TwiceAtOnce => {
                let other = thread::spawn(move || run_command(&mut second));
                vec![run_command(&mut first), other.join().expect("no panic")]
            }
        }
    }
}
