//! Diagnoses a backlog that is no sign of overload: the input is paused on purpose, or arrives in bursts.

use super::obstacles::Actors;
use super::{Interval, MIN_BUSY_SHARE};
use crate::monitoring::figures::EventTime;
use crate::pressure::reason::{Bottleneck, Diagnosis};
use tidegate_engine::graph::{ALIGNED_KIND, VertexId};
use tidegate_engine::observe::BlockedBy;

pub(super) fn diagnose(actors: &Actors<'_>, interval: &Interval<'_>) -> Option<Diagnosis> {
    alignment(actors, interval).or_else(|| bursts(actors, interval))
}

fn alignment(actors: &Actors<'_>, interval: &Interval<'_>) -> Option<Diagnosis> {
    // In a busy job, the slowest input may be slow for lack of subtasks.
    if interval.subtasks.iter().any(|subtask| subtask.busy >= MIN_BUSY_SHARE) {
        return None;
    }

    let (vertex, _) = (0..)
        .zip(interval.vertices)
        .find(|(_, vertex)| vertex.input.is_held && vertex.pending != Some(0))?;
    Some(paused_by_alignment(actors, interval, vertex))
}

/// Returns the diagnosis for a source that is ahead of the others of its group.
pub(super) fn paused_by_alignment(
    actors: &Actors<'_>,
    interval: &Interval<'_>,
    vertex: u32,
) -> Diagnosis {
    let job = actors.job;
    let is_aligned = |time: &&EventTime| {
        job.operators
            .iter()
            .any(|operator| operator.vertex.0 == time.vertex && operator.kind == ALIGNED_KIND)
    };
    let active = interval.event_times.iter().filter(is_aligned).filter(|time| !time.idle);
    let slowest =
        active.min_by_key(|time| time.watermark).map_or("the slowest".to_owned(), |time| {
            let split = time.split.as_ref().map(|split| format!("{split} of ")).unwrap_or_default();
            format!("{split}'{}', which is the slowest", job.vertex_name(VertexId(time.vertex)))
        });

    Diagnosis {
        kind: Bottleneck::RateLimit,
        vertex: Some(vertex),
        text: format!(
            "Watermark alignment pauses '{}': some of its input is ahead in event time, and waits for {slowest}.",
            job.vertex_name(VertexId(vertex))
        ),
        ..Diagnosis::default()
    }
}

/// Returns the diagnosis for a source that starts when another stream has ended.
pub(super) fn awaits_its_turn(actors: &Actors<'_>, vertex: VertexId) -> Diagnosis {
    Diagnosis {
        kind: Bottleneck::RateLimit,
        vertex: Some(vertex.0),
        text: format!(
            "'{}' starts when the stream that it follows has ended.",
            actors.job.vertex_name(vertex)
        ),
        ..Diagnosis::default()
    }
}

fn bursts(actors: &Actors<'_>, interval: &Interval<'_>) -> Option<Diagnosis> {
    let is_behind = interval.vertices.iter().any(|vertex| vertex.overdue() > Some(0));
    let is_limited =
        interval.subtasks.iter().any(|subtask| subtask.blocked_by == Some(BlockedBy::RateLimit));
    if is_behind || is_limited {
        return None;
    }

    let (vertex, bursts) = (0..).zip(interval.vertices).find_map(|(id, vertex)| {
        Some((id, vertex.input.bursts.filter(|bursts| bursts.is_measured)?))
    })?;
    Some(Diagnosis {
        kind: Bottleneck::Source,
        text: format!(
            "The job keeps up with its input. That of '{}' arrives in bursts, as from transactions: {:.0} records per second on average.",
            actors.job.vertex_name(VertexId(vertex)),
            bursts.rate
        ),
        ..Diagnosis::default()
    })
}
