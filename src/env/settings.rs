//! The settings of a job and its run, from options, configuration and environment variables.

use super::args::EnvArgs;
use crate::config::{Config, ConfigError, DEFAULT_STANDBY_TIMEOUT, values};
use std::env;
use std::time::Duration;
use tidegate_actors::checkpointing::DiscardAfter;
use tidegate_actors::cluster_client::{PARALLELISM_VARIABLE, ProtectionSettings};
use tidegate_actors::http::HttpSettings;
use tidegate_actors::progress::ProgressMode;
use tidegate_actors::remote::WorkerSettings;
use tidegate_actors::runner::RunSettings;
use tidegate_engine::checkpoint::CheckpointSettings;
use tidegate_engine::graph::JobSettings;

/// Set for tests: every exchange then checks what it receives against the grammar of streams.
const CHECK_GRAMMAR: &str = "TIDEGATE_CHECK_GRAMMAR";

/// Set for tests: every batch between subtasks is then encoded and decoded, as if it went to another process.
const CHECK_WIRE: &str = "TIDEGATE_CHECK_WIRE";

/// Adds the configuration to the options of a program with a command line. Exits if either is invalid, as clap does.
pub(super) fn configure(args: &mut EnvArgs, loaded: Result<Config, ConfigError>) -> Config {
    let reject = |kind, text: String| -> ! { clap::Error::raw(kind, text).exit() };

    let config =
        loaded.and_then(|config| args.complete(&config).map(|()| config)).unwrap_or_else(|error| {
            reject(clap::error::ErrorKind::ValueValidation, format!("{error}\n"))
        });

    if let Some(option) = args.checkpoints.without_folder() {
        let text = format!(
            "{option} needs a folder of checkpoints: give --checkpoint-dir DIR, or set execution.checkpointing.dir\n"
        );
        reject(clap::error::ErrorKind::MissingRequiredArgument, text);
    }
    config
}

/// Returns the settings of the job, for options that are complete.
pub(super) fn job_settings(args: &EnvArgs, config: &Config) -> JobSettings {
    let mut settings = JobSettings::default();
    settings.parallelism = args.parallelism.unwrap_or(settings.parallelism);
    settings.max_parallelism = args.max_parallelism.unwrap_or(settings.max_parallelism);
    if let Some(ms) = args.flush_interval {
        settings.channels.flush_interval_ms = ms;
    }

    // A cluster sets the variable for jobs that were rescaled.
    let rescaled = env::var(PARALLELISM_VARIABLE).unwrap_or_default();
    settings.rescaled = serde_json::from_str(&rescaled).unwrap_or_default();

    settings.checkpoints = args.checkpoints.settings();
    if let Some(checkpoints) = &mut settings.checkpoints {
        configure_checkpoints(checkpoints, config);
    }
    settings.state = args.state.backend(config.rocksdb());

    settings.channels.check_grammar = env::var_os(CHECK_GRAMMAR).is_some();
    settings.channels.check_wire = env::var_os(CHECK_WIRE).is_some();
    settings
}

/// Applies the settings of checkpoints that have no option on the command line.
fn configure_checkpoints(settings: &mut CheckpointSettings, config: &Config) {
    if let Some(timeout) = config.time("execution.checkpointing.timeout") {
        settings.timeout = timeout;
    }
    settings.min_pause = config.time("execution.checkpointing.min-pause").or(settings.min_pause);
    if let Some(retained) = config.number("execution.checkpointing.num-retained") {
        settings.retained = retained;
    }
    if let Some(failures) = config.number("execution.checkpointing.tolerable-failed-checkpoints") {
        settings.tolerable_failures = failures;
    }
}

pub(super) fn logs_changes(config: &Config) -> bool {
    config.flag("state.changelog.enabled").unwrap_or(true)
}

/// Returns the ends of a job after which its checkpoints are deleted.
pub(super) fn discard_after(config: &Config, is_on_cluster: bool) -> DiscardAfter {
    let retention = config.text("execution.checkpointing.externalized-checkpoint-retention");
    let deletes_all = retention == Some("NO_EXTERNALIZED_CHECKPOINTS");

    DiscardAfter {
        // In a single process, `--restore latest` also resumes with new input after the end of the job.
        finish: deletes_all || is_on_cluster,
        cancel: deletes_all || retention == Some("DELETE_ON_CANCELLATION"),
        failure: deletes_all,
    }
}

/// Returns the settings of the run: threads, workers, dashboard and progress.
pub(super) fn run_settings(args: &EnvArgs) -> RunSettings {
    let mut run = RunSettings::default();
    run.cores = args.cores.unwrap_or(run.cores).max(1);
    run.source_rate = args.source_rate.map(|rate| rate as f64);
    run.workers = args.workers.map(|count| {
        let mut workers = WorkerSettings::new(count);
        let timeout = args.worker_timeout.map(Duration::from_millis);
        workers.timeout = timeout.unwrap_or(workers.timeout);
        workers
    });
    run.http = (args.dashboard || args.metrics.is_some()).then(|| HttpSettings {
        show_records: args.show_records,
        ..HttpSettings::from_env(args.metrics.as_deref())
    });
    run.progress = args.progress.map(ProgressMode::from).unwrap_or_default();
    run
}

/// Returns the job's protection against repeated output after the loss of its region, if it has one.
pub(super) fn protection(config: &Config) -> Option<ProtectionSettings> {
    let timeout = config.text("execution.checkpointing.standby-timeout");
    // `never` is the only valid value that is not a time.
    let timeout = values::time(timeout.unwrap_or(DEFAULT_STANDBY_TIMEOUT));
    let standby_timeout_ms = timeout.and_then(|timeout| timeout.as_millis().try_into().ok());

    let is_wanted = config.number("execution.checkpointing.regions") == Some(2);
    is_wanted.then_some(ProtectionSettings { standby_timeout_ms })
}
