//! Answers requests about the subtasks of a running job.

use super::job::{check_job, of_job};
use super::options::{Seconds, SubtaskQuery};
use crate::flame_graph::FlameGraphRequest;
use crate::monitoring::figures::SubtaskFigures;
use crate::monitoring::telemetry::Telemetry;
use actix_web::HttpResponse;
use actix_web::web::{Data, Path, Query};
use serde::Serialize;
use tidegate_engine::graph::VertexId;

/// The time over which a flame graph samples stacks if the request names none, in seconds.
const DEFAULT_FLAME_GRAPH_SECONDS: u32 = 3;

/// The longest time over which a flame graph samples stacks, in seconds.
const MAX_FLAME_GRAPH_SECONDS: u32 = 30;

/// The subtasks that match a request.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ChosenSubtasks<'a> {
    /// The number of all matching subtasks.
    pub count: usize,
    /// The matching subtasks of the requested page.
    pub subtasks: Vec<&'a SubtaskFigures>,
    /// The metrics of all subtasks of the requested vertex, by number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spread: Option<SubtaskSpread>,
}

/// The load of each subtask of a vertex, by number. It reveals skew in vertices with many subtasks.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SubtaskSpread {
    /// Records received or read per second.
    pub in_rate: Vec<f64>,
    /// Share of busy time.
    pub busy: Vec<f64>,
}

pub(super) async fn list(
    id: Path<String>,
    query: Query<SubtaskQuery>,
    telemetry: Data<Telemetry>,
) -> HttpResponse {
    of_job(&id, &telemetry, |telemetry| {
        let all = telemetry.live.subtasks();
        HttpResponse::Ok().json(select(telemetry, &all, &query))
    })
}

fn select<'a>(
    telemetry: &Telemetry,
    all: &'a [SubtaskFigures],
    query: &SubtaskQuery,
) -> ChosenSubtasks<'a> {
    let job = &telemetry.job;
    let filter = query.filter.as_deref().unwrap_or_default().to_lowercase();
    let names: Vec<String> = (0..job.vertices.len() as u32)
        .map(|vertex| job.vertex_name(VertexId(vertex)).to_lowercase())
        .collect();
    let is_in_vertex = |s: &&SubtaskFigures| query.vertex.is_none_or(|vertex| vertex == s.vertex);
    let matches = |s: &&SubtaskFigures| {
        filter.is_empty() || format!("{}/{}", names[s.vertex as usize], s.subtask).contains(&filter)
    };

    let in_vertex = all.iter().filter(is_in_vertex);
    let spread = query.vertex.is_some().then(|| SubtaskSpread {
        in_rate: in_vertex.clone().map(|s| s.in_rate).collect(),
        busy: in_vertex.clone().map(|s| s.busy).collect(),
    });
    let mut selected: Vec<&SubtaskFigures> = in_vertex.filter(matches).collect();

    let measure: Option<fn(&SubtaskFigures) -> f64> = match query.sort.as_deref() {
        Some("busy") => Some(|s| s.busy),
        Some("blocked") => Some(|s| s.blocked),
        Some("queued") => Some(|s| s.queued as f64),
        Some("rate") => Some(|s| s.in_rate.max(s.out_rate)),
        Some("turn") => Some(|s| s.longest_turn_ms),
        // The lowest credit first: subtasks without credit can't send.
        Some("credits") => Some(|s| -(s.credits as f64)),
        _ => None,
    };
    if let Some(measure) = measure {
        selected.sort_by(|a, b| measure(b).total_cmp(&measure(a)));
    }

    let count = selected.len();
    selected.drain(..query.offset.min(count));
    selected.truncate(query.limit.unwrap_or(count));
    ChosenSubtasks { count, subtasks: selected, spread }
}

/// Records a flame graph of the thread that runs the subtasks with a number.
pub(super) async fn flame_graph(
    path: Path<(String, u32)>,
    seconds: Query<Seconds>,
    telemetry: Data<Telemetry>,
) -> HttpResponse {
    let (id, subtask) = path.into_inner();
    if let Err(refusal) = check_job(&id, &telemetry) {
        return refusal.into();
    }
    let all = telemetry.live.subtasks();
    let Some(found) = all.iter().find(|s| s.subtask == subtask) else {
        return HttpResponse::NotFound().body(format!("no task has a subtask {subtask}\n"));
    };

    let request = FlameGraphRequest {
        subtask,
        seconds: seconds
            .seconds
            .unwrap_or(DEFAULT_FLAME_GRAPH_SECONDS)
            .clamp(1, MAX_FLAME_GRAPH_SECONDS),
    };
    let recorded = match found.worker {
        Some(worker) => telemetry.workers.flame_graph(worker, request).await,
        None => request.record(telemetry.threads.clone()).await,
    };

    match recorded {
        Ok(graph) => HttpResponse::Ok().json(graph),
        Err(reason) => HttpResponse::ServiceUnavailable().body(format!("{reason}\n")),
    }
}
