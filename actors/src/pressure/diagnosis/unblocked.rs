//! Diagnoses a job in which no subtask waits for room: its cores, its rate limit or its input set the pace.

use super::limits::starved;
use super::obstacles::Actors;
use super::{Interval, MIN_BUSY_SHARE, ThreadUse, percent};
use crate::monitoring::figures::SubtaskFigures;
use crate::pressure::reason::{Bottleneck, Diagnosis};
use tidegate_engine::graph::{SOURCE_KIND, VertexId};
use tidegate_engine::observe::BlockedBy;

/// Returns the diagnosis for the cores if all are in use, and otherwise for the sources.
pub(super) fn diagnose(actors: &Actors<'_>, interval: &Interval<'_>) -> Diagnosis {
    // Several actors share a thread, so none of them needs to be busy all the time.
    let busy_threads = actors.busy_threads();
    if interval.is_full(busy_threads) {
        diagnose_full_cores(interval, busy_threads)
    } else {
        diagnose_sources(actors)
    }
}

/// Returns the diagnosis for a job whose threads are all busy.
fn diagnose_full_cores(interval: &Interval<'_>, busy_threads: f64) -> Diagnosis {
    if interval.thread_use(busy_threads) == ThreadUse::Starved {
        return starved(interval);
    }

    Diagnosis {
        kind: Bottleneck::Speed,
        text: "The job runs at full speed: all its cores are busy.".to_owned(),
        ..Diagnosis::default()
    }
}

/// Returns the diagnosis for a job that is as fast as its sources.
fn diagnose_sources(actors: &Actors<'_>) -> Diagnosis {
    let sources = source_subtasks(actors);
    if let Some(source) = sources.iter().find(|s| s.blocked_by == Some(BlockedBy::RateLimit)) {
        return Diagnosis {
            kind: Bottleneck::RateLimit,
            vertex: Some(source.vertex),
            text: "The sources read at the configured rate.".to_owned(),
            ..Diagnosis::default()
        };
    }

    let busiest = sources.iter().max_by(|a, b| a.busy.total_cmp(&b.busy));
    match busiest {
        Some(source) if source.busy >= MIN_BUSY_SHARE => Diagnosis {
            kind: Bottleneck::Speed,
            vertex: Some(source.vertex),
            text: format!(
                "The job runs at full speed: '{}' is busy {} % of the time.",
                actors.job.vertex_name(VertexId(source.vertex)),
                percent(source.busy)
            ),
            ..Diagnosis::default()
        },
        _ => Diagnosis {
            kind: Bottleneck::Source,
            text: "The job keeps up with its input.".to_owned(),
            ..Diagnosis::default()
        },
    }
}

/// Returns the subtasks of all tasks that contain a source.
fn source_subtasks<'a>(actors: &Actors<'a>) -> Vec<&'a SubtaskFigures> {
    let job = actors.job;
    let is_source = |task: usize| {
        job.operators
            .iter()
            .filter(|operator| operator.kind == SOURCE_KIND)
            .any(|source| job.vertices[source.vertex.0 as usize].task.0 as usize == task)
    };

    (0..actors.by_task.len())
        .filter(|task| is_source(*task))
        .flat_map(|task| actors.by_task[task].iter().copied())
        .collect()
}
