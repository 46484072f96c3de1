//! The options of every job, and their values from the configuration.

use crate::checkpoint_args::{CheckpointArgs, restart_strategy};
use crate::config::{Config, ConfigError};
use crate::show_default::ShowDefault;
use crate::state_args::{StateArgs, StateBackendName};
use clap::{Args, ValueEnum};
use std::path::PathBuf;
use tidegate_actors::progress::ProgressMode;
use tidegate_actors::remote::WorkerSettings;
use tidegate_engine::constants::{
    DEFAULT_FLUSH_INTERVAL_MS, DEFAULT_MAX_PARALLELISM, DEFAULT_PARALLELISM, JOB_MANAGER_HTTP_PORT,
    MOST_KEY_GROUPS,
};

/// The highest number of key groups, in the type that clap needs.
const MAX_KEY_GROUPS: i64 = MOST_KEY_GROUPS as i64;

/// The options of every job. Add them to a program's own options with clap's `flatten`: see
/// [`StreamEnv::new`](crate::StreamEnv::new).
#[derive(Args, Clone, Debug, Default)]
#[command(args = super::later_options::all())]
pub struct EnvArgs {
    /// Subtasks of each operator that doesn't set its own parallelism
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=MAX_KEY_GROUPS),
        show_default(DEFAULT_PARALLELISM))]
    pub parallelism: Option<u32>,
    /// Key groups, which limit the parallelism. Without it, a job that resumes keeps their number
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=MAX_KEY_GROUPS),
        show_default(DEFAULT_MAX_PARALLELISM))]
    pub max_parallelism: Option<u32>,
    /// Milliseconds that a record may wait for its batch to fill; 0 sends immediately
    #[arg(long, value_name = "MS", show_default(DEFAULT_FLUSH_INTERVAL_MS))]
    pub flush_interval: Option<u64>,
    /// Maximum number of threads
    #[arg(long, value_name = "N", value_parser = at_least_one, show_default("the machine's cores"))]
    pub cores: Option<usize>,
    /// Serve the dashboard while the job runs, at port 8081 of this machine or the next free one
    #[arg(long, help = format!(
        "Serve the dashboard while the job runs, at 127.0.0.1:{JOB_MANAGER_HTTP_PORT} or the next free port"
    ))]
    pub dashboard: bool,
    /// Serve the dashboard and /metrics, for Prometheus, at this address while the job runs; an
    /// address other than loopback needs a token in TIDEGATE_TOKEN
    #[arg(long, value_name = "ADDR")]
    pub metrics: Option<String>,
    /// Show samples of the job's records, and its state, on the dashboard
    #[arg(long)]
    pub show_records: bool,
    /// Show progress on stderr: auto for jobs whose input ends, on for every job, or off
    #[arg(long, value_name = "WHEN", value_enum, default_value = "auto")]
    pub progress: Option<ShowProgress>,
    /// Maximum number of records per second that each subtask of a source reads
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    pub source_rate: Option<usize>,
    /// Run the job in this many additional processes of this program
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=MAX_KEY_GROUPS),
        show_default("in this process"))]
    pub workers: Option<u32>,
    /// Milliseconds after which a worker is replaced if its heartbeats stop
    #[arg(long, value_name = "MS", requires = "workers", value_parser = clap::value_parser!(u64).range(500..),
        show_default(WorkerSettings::new(1).timeout.as_millis()))]
    pub worker_timeout: Option<u64>,
    /// Submit the job to the cluster at this URL, such as http://127.0.0.1:8081, and wait until it ends
    #[arg(long, value_name = "URL", conflicts_with = "workers")]
    pub jobmanager: Option<String>,
    /// Print the id of the submitted job and exit without waiting for the job
    #[arg(long, requires = "jobmanager")]
    pub detach: bool,
    /// Pass this environment variable to the submitted job; NAME=VALUE gives it another value
    #[arg(long, value_name = "NAME", requires = "jobmanager")]
    pub env: Vec<String>,
    /// Checkpoints and recovery.
    #[command(flatten)]
    pub checkpoints: CheckpointArgs,
    /// The backend of keyed state.
    #[command(flatten)]
    pub state: StateArgs,
    /// Print the job's plan instead of running it: as a picture, or with --plan=json as JSON
    // The `=` keeps what follows `--plan` an argument of the program.
    #[arg(long, value_name = "FORMAT", value_enum, require_equals = true, num_args = 0..=1,
        default_missing_value = "picture")]
    pub plan: Option<PlanFormat>,
}

impl EnvArgs {
    /// Returns `true` if clap parsed the options: it gives `--progress` a value, and `default()` doesn't.
    pub(super) fn is_command_line(&self) -> bool {
        self.progress.is_some()
    }

    /// Fills in options that the command line doesn't set with values from the configuration.
    pub(super) fn complete(&mut self, config: &Config) -> Result<(), ConfigError> {
        let ms = |name: &str| config.time(name).map(|time| time.as_millis() as u64);
        self.parallelism = self.parallelism.or(config.number("parallelism.default"));
        self.max_parallelism = self.max_parallelism.or(config.number("pipeline.max-parallelism"));
        self.flush_interval = self.flush_interval.or(ms("execution.buffer-timeout.interval"));

        self.complete_checkpoints(config)?;

        let backend = config.text("state.backend.type").map(|name| match name {
            "auto" => StateBackendName::Auto,
            "memory" | "hashmap" => StateBackendName::Memory,
            _ => StateBackendName::Rocksdb,
        });
        self.state.state_backend = self.state.state_backend.or(backend);
        let folder = config.text("state.backend.rocksdb.localdir");
        self.state.state_dir = self.state.state_dir.take().or(folder.map(PathBuf::from));
        Ok(())
    }

    fn complete_checkpoints(&mut self, config: &Config) -> Result<(), ConfigError> {
        let ms = |name: &str| config.time(name).map(|time| time.as_millis() as u64);
        let folder = |name: &str| config.text(name).map(PathBuf::from);
        let checkpoints = &mut self.checkpoints;

        if checkpoints.checkpoint_dir.is_none() {
            checkpoints.checkpoint_dir = folder("execution.checkpointing.dir");
        }
        if checkpoints.savepoint_dir.is_none() {
            checkpoints.savepoint_dir = folder("execution.checkpointing.savepoint-dir");
        }
        checkpoints.checkpoint_interval =
            checkpoints.checkpoint_interval.or(ms("execution.checkpointing.interval"));

        // An option of the command line overrides its opposite in the configuration.
        let is_at_least_once = config.text("execution.checkpointing.mode") == Some("AT_LEAST_ONCE");
        checkpoints.at_least_once |= is_at_least_once && !checkpoints.unaligned;
        let is_unaligned = config.flag("execution.checkpointing.unaligned.enabled") == Some(true);
        checkpoints.unaligned |= is_unaligned && !checkpoints.at_least_once;
        checkpoints.aligned_timeout = checkpoints
            .aligned_timeout
            .or(ms("execution.checkpointing.aligned-checkpoint-timeout"));

        if let Some(strategy) = config.text("restart-strategy")
            && checkpoints.restart.is_none()
        {
            let parsed = restart_strategy(strategy).map_err(|reason| ConfigError::Value {
                origin: "the configuration".to_owned(),
                name: "restart-strategy".to_owned(),
                value: strategy.to_owned(),
                reason,
            })?;
            checkpoints.restart = Some(parsed);
        }

        Ok(())
    }
}

fn at_least_one(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) => Err("expected at least 1".to_owned()),
        Ok(number) => Ok(number),
        Err(error) => Err(format!("{error}")),
    }
}

/// The form in which a plan is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PlanFormat {
    /// Boxes and arrows, for people.
    Picture,
    /// Only JSON, for programs such as `jq`.
    Json,
}

/// The jobs whose progress is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ShowProgress {
    /// Jobs whose input ends.
    Auto,
    /// Every job.
    On,
    /// No job.
    Off,
}

impl From<ShowProgress> for ProgressMode {
    fn from(show: ShowProgress) -> Self {
        match show {
            ShowProgress::Auto => ProgressMode::Auto,
            ShowProgress::On => ProgressMode::On,
            ShowProgress::Off => ProgressMode::Off,
        }
    }
}
