//! Diagnoses a backlog that is no sign of overload: the input is paused on purpose, or arrives in bursts.

use super::obstacles::Actors;
use super::{Interval, MIN_BUSY_SHARE};
use crate::pressure::reason::{Bottleneck, Diagnosis};
use tidegate_engine::graph::VertexId;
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
    Some(Diagnosis {
        kind: Bottleneck::RateLimit,
        vertex: Some(vertex),
        text: format!(
            "Watermark alignment pauses '{}': some of its input is ahead in event time, and waits for the slowest.",
            actors.job.vertex_name(VertexId(vertex))
        ),
        ..Diagnosis::default()
    })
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
