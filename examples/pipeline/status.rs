//! Prints the status of the stages of a pipeline.

use std::time::Duration;
use tidegate::eprintln;

/// The status of a stage.
pub struct Stage {
    pub name: String,
    /// Name of its pressure level.
    pub level: String,
    /// Used share of its queue, from 0 to 1.
    pub queue: f64,
    pub latency_ms: f64,
    /// Records that the stage may still accept, if it has such a limit.
    pub credits: Option<u32>,
}

/// Prints a line for each stage, and one for the cause of the pressure. On a terminal, they appear above a job's progress.
pub fn show(elapsed: Duration, stages: impl IntoIterator<Item = Stage>, cause: Option<&str>) {
    eprintln!("after {} s", elapsed.as_secs());
    for stage in stages {
        let credits =
            stage.credits.map_or_else(String::new, |credits| format!("  credits {credits:>5}"));
        eprintln!(
            "  {:<13} {:<18} queue {:>3.0} %  latency {:>5.0} ms{credits}",
            stage.name,
            stage.level,
            100.0 * stage.queue,
            stage.latency_ms,
        );
    }
    eprintln!("  {}\n", cause.unwrap_or("Nothing holds it back."));
}
