//! The log of programs that run jobs: on stderr, above the progress of the jobs.

use std::env::{self, VarError};
use std::fmt;
use std::io::{self, IsTerminal};
use tidegate_actors::runner::FAILURE;
use tidegate_actors::stderr::{self, Stderr};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;

/// The environment variable that selects the messages to log.
const VARIABLE: &str = "RUST_LOG";

/// Logs to stderr, unless the program has already installed a `tracing` subscriber.
///
/// The environment variable `RUST_LOG` selects a level such as `info`, or one for each module, such as
/// `info,tidegate=debug`. The default is `warn`, with a short line for each warning and error. The error that
/// [`StreamEnv::execute`](crate::StreamEnv::execute) returns is not logged, because the program prints it.
///
/// A job with a command line calls this when it starts. Call it earlier to log messages from before the start.
/// For messages of your program, run `cargo add tracing`.
///
/// ```
/// tidegate::logging::install();
/// tracing::warn!("the tide is late"); // Prints `warning: the tide is late`.
/// ```
pub fn install() {
    let configured = configured_targets(env::var(VARIABLE));
    let installed = match &configured {
        Ok(Some(targets)) => {
            let lines = tracing_subscriber::fmt::layer()
                .with_ansi(io::stderr().is_terminal())
                .with_writer(|| Stderr);
            tracing_subscriber::registry()
                .with(without_failures(targets.clone()))
                .with(lines)
                .try_init()
        }
        _ => {
            let lines = tracing_subscriber::fmt::layer()
                .event_format(ShortLine)
                .with_ansi(false)
                .with_writer(|| Stderr);
            tracing_subscriber::registry()
                .with(without_failures(default_targets()))
                .with(lines)
                .try_init()
        }
    };

    // `installed` is an error if the program has its own subscriber, which may read RUST_LOG in another way.
    if let (Ok(()), Err(reason)) = (installed, configured) {
        stderr::print_line(format_args!("warning: {reason}"));
    }
}

/// Returns the filter in `RUST_LOG`, or `default`. If the variable is invalid, the second value says why.
#[doc(hidden)]
pub fn targets_or(default: Targets) -> (Targets, Option<String>) {
    match configured_targets(env::var(VARIABLE)) {
        Ok(targets) => (targets.unwrap_or(default), None),
        Err(reason) => (default, Some(reason)),
    }
}

/// Returns the filter for programs without `RUST_LOG`.
fn default_targets() -> Targets {
    Targets::new().with_default(LevelFilter::WARN)
}

/// Hides the failure of a job, which the program prints itself.
fn without_failures(targets: Targets) -> Targets {
    targets.with_target(FAILURE, LevelFilter::OFF)
}

/// Returns the filter in the variable, or `None` if it isn't set.
fn configured_targets(variable: Result<String, VarError>) -> Result<Option<Targets>, String> {
    let text = match variable {
        Err(VarError::NotPresent) => return Ok(None),
        Ok(text) if text.trim().is_empty() => return Ok(None),
        Ok(text) => text,
        Err(VarError::NotUnicode(text)) => text.to_string_lossy().into_owned(),
    };

    text.parse::<Targets>().map(Some).map_err(|error| {
        format!(
            "could not read {VARIABLE} '{text}': {error}; give a level, such as info, or one for each module, such as \
             info,tidegate=debug"
        )
    })
}

/// Formats an event as a short line: `warning: ...`.
struct ShortLine;

impl<S, N> FormatEvent<S, N> for ShortLine
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        // The filter lets only warnings and errors through.
        let level = match *event.metadata().level() {
            Level::ERROR => "error",
            _ => "warning",
        };
        write!(writer, "{level}: ")?;
        context.format_fields(writer.by_ref(), event)?;
        writeln!(writer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rust_log_selects_levels_and_an_invalid_one_is_reported() {
        let chosen = |text: &str| configured_targets(Ok(text.to_owned()));
        let targets = chosen("info,tidegate=debug").expect("a filter").expect("is chosen");
        assert!(targets.would_enable("tidegate_actors::execution::attempt", &Level::DEBUG));
        assert!(!targets.would_enable("other", &Level::DEBUG));
        assert!(matches!(chosen(" "), Ok(None)));
        assert!(matches!(configured_targets(Err(VarError::NotPresent)), Ok(None)));
        let reason = chosen("tidegate=loud").expect_err("no level");
        assert!(reason.starts_with("could not read RUST_LOG 'tidegate=loud': "), "{reason}");
        assert!(reason.contains("info,tidegate=debug"), "{reason}");
    }

    #[test]
    fn users_see_no_elections_unless_they_ask_for_them() {
        let targets = default_targets();
        for level in [Level::DEBUG, Level::INFO] {
            assert!(!targets.would_enable("tidegate_cluster::raft", &level));
        }
        assert!(targets.would_enable("tidegate_cluster::raft", &Level::ERROR));
    }

    #[test]
    fn the_failure_that_a_program_prints_is_not_logged_too() {
        let targets = without_failures("trace".parse().expect("a level"));
        assert!(!targets.would_enable(FAILURE, &Level::ERROR));
        assert!(targets.would_enable("tidegate", &Level::ERROR));
    }
}
