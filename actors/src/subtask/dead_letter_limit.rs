//! Fails a job that has rejected more records than it may.
//!
//! A subtask checks the count of its process after each step with a rejection, before a checkpoint can cover that step. The supervisor
//! checks that of all processes, and so also finds the records that sinks reject on their own threads.

use std::sync::atomic::Ordering::Relaxed;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::graph::OperatorId;
use tidegate_engine::job::Job;
use tidegate_engine::observe::JobStats;

const EXCESS: &str = "it has rejected too many records";

/// Fails if the job has a limit, and this attempt has more dead letters than that.
pub(crate) fn check(job: &Job, stats: &JobStats) -> Result {
    let Some(limit) = job.max_dead_letters() else { return Ok(()) };

    let mut counted = vec![0; job.vertices.len()];
    stats.each(|vertex, _, stats| counted[vertex] += stats.dead_letters.load(Relaxed));
    let logged_by =
        |operator: &OperatorId| stats.probes.read(operator.0, |found| found.rejections.count);
    // A user's own source may only count its letters, and a sink may only log them.
    let of_vertices = job.vertices.iter().zip(counted);
    let count: u64 = of_vertices
        .map(|(vertex, counted)| counted.max(vertex.operators.iter().map(logged_by).sum()))
        .sum();
    if count <= limit {
        return Ok(());
    }

    let operators = job.vertices.iter().flat_map(|vertex| &vertex.operators);
    let example = operators.max_by_key(|operator| logged_by(operator)).and_then(|worst| {
        let pattern = stats
            .probes
            .read(worst.0, |found| Some(found.rejections.reasons.last()?.pattern.clone()))?;
        Some(format!(", the latest in '{}' ({pattern})", job.operators[worst.0 as usize].name))
    });
    let example = example.unwrap_or_default();
    let advice = "correct the input or the job, or raise that setting";
    Err(Error::user(format_args!(
        "{EXCESS}: {count}{example}, and pipeline.max-dead-letters is {limit}; {advice}"
    ))
    .without_record())
}

/// Returns `true` for the error of [`check`]. A restart would begin the count anew, and so lift the limit.
pub(crate) fn is_excess(error: &Error) -> bool {
    error.message().starts_with(EXCESS)
}
