//! The log of a JobManager or TaskManager: as text on stderr, or as JSON on stdout for the collectors of containers.
//!
//! Where stderr is no file, the text is also written to a file, which the dashboard and `tidegate logs` show.

use std::fmt::Debug;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use tidegate::actors::private_file::create_missing_dirs;
use tidegate::actors::stderr::{Stderr, print_line};
use tidegate::config::Config;
use tidegate::engine::constants::{DEFAULT_LOG_RETENTION, DEFAULT_MAX_LOG_MEGABYTES};
use tidegate::logging::targets_or;
use tidegate_cluster::LogRetention;
use tidegate_cluster::log_file::{self, append_to_own_copy};
use tracing::field::Field;
use tracing::{Event, Metadata};
use tracing_subscriber::filter::{FilterExt, LevelFilter, Targets};
use tracing_subscriber::fmt::layer;
use tracing_subscriber::layer::{Context, Filter, Layer, SubscriberExt};
use tracing_subscriber::registry;
use tracing_subscriber::util::SubscriberInitExt;

/// The log filter of a cluster's processes, unless `RUST_LOG` is set.
pub(super) const LOG_LEVEL: &str = "info,actix_server=warn";

/// The target of the output of jobs, which has its own logs.
const OUTPUT: &str = "tidegate::output";

/// The file that has a copy of the log. Errors are ignored: with a full disk, the process keeps running.
#[derive(Clone)]
struct Copy(PathBuf);

impl Write for Copy {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        let _ = append_to_own_copy(&self.0, text);
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Drops the error that actix logs if a connection arrives while a server stops, as the first server of each new JobManager
/// does. Callers retry, and a worker that has really failed has its own message.
struct WithoutFalseAlarms;

impl<S> Filter<S> for WithoutFalseAlarms {
    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        true
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::TRACE)
    }

    fn event_enabled(&self, event: &Event<'_>, _: &Context<'_, S>) -> bool {
        let mut is_false = false;
        if event.metadata().target() == "actix_server::accept" {
            event.record(&mut |_: &Field, value: &dyn Debug| {
                is_false |= format!("{value:?}").eq_ignore_ascii_case("no workers");
            });
        }
        !is_false
    }
}

/// Starts the log. Returns `true` if it is for containers, so that the output of jobs belongs there, too.
pub(super) fn install(config: &Config, file: &Path) -> Result<bool, String> {
    let is_json = config.text("log.format") == Some("json");
    let default = LOG_LEVEL.parse().map_err(|error| format!("{error}"))?;
    let (targets, problem) = targets_or(default);
    let without_output: Targets = targets.clone().with_target(OUTPUT, LevelFilter::OFF);

    let needs_copy = is_json || log_file::own_file().is_none();
    if needs_copy && let Some(folder) = file.parent() {
        create_missing_dirs(folder)
            .map_err(|error| format!("could not create {}: {error}", folder.display()))?;
    }

    let copy = Copy(file.to_owned());
    let copy = needs_copy.then(|| {
        layer()
            .with_ansi(false)
            .with_writer(move || copy.clone())
            .with_filter(without_output.clone().and(WithoutFalseAlarms))
    });
    let text = (!is_json).then(|| {
        layer()
            .with_ansi(io::stderr().is_terminal())
            .with_writer(|| Stderr)
            .with_filter(without_output.and(WithoutFalseAlarms))
    });
    let json = is_json.then(|| {
        layer()
            .json()
            .flatten_event(true)
            .with_writer(io::stdout)
            .with_filter(targets.and(WithoutFalseAlarms))
    });

    registry()
        .with(copy)
        .with(text)
        .with(json)
        .try_init()
        .map_err(|error| format!("could not start the log: {error}"))?;
    if let Some(problem) = problem {
        print_line(format_args!("warning: {problem}"));
    }
    Ok(is_json)
}

/// Returns the limits for the logs of processes that have ended.
pub(super) fn retention(config: &Config) -> LogRetention {
    let megabytes: u32 = config.number("log.max-megabytes").unwrap_or(DEFAULT_MAX_LOG_MEGABYTES);
    LogRetention {
        age: config.time("log.retention").unwrap_or(DEFAULT_LOG_RETENTION),
        bytes: u64::from(megabytes) << 20,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_false_alarm_of_a_stopping_server_is_dropped() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = layer()
            .with_writer(file.reopen().unwrap())
            .with_filter(LevelFilter::INFO.and(WithoutFalseAlarms));

        tracing::subscriber::with_default(registry().with(lines), || {
            tracing::error!(target: "actix_server::accept", "No workers");
            tracing::error!(target: "actix_server::accept", "Too many open files");
        });

        let log = io::read_to_string(file).unwrap();
        assert!(log.contains("open files") && !log.contains("No workers"), "{log}");
    }
}
