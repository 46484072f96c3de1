//! The vertices of a job and their subtasks.

use super::metrics::{self, Choice};
use super::query::{Options, read_ranges};
use super::view::{JobView, Vertex, counts, duration, now, task_state, vertex_name};
use super::{Answer, FlinkError, ok};
use crate::jobmanager::http::{Entry, routes};
use crate::jobmanager::state::Sessions;
use actix_web::web::Path;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use tidegate_actors::figures::SubtaskFigures;
use tidegate_actors::flink_metrics::{flink_vertex_id, of_task};
use tidegate_engine::graph::PlanVertex;
use tidegate_engine::time::Timestamp;

/// Levels of back pressure with the share of blocked time above which they apply.
const PRESSURE_LEVELS: [(f64, &str); 2] = [(0.5, "high"), (0.1, "low")];

pub(super) const ROUTES: &[Entry] = routes! {
    /// Lists the accumulators of a vertex: there are none.
    GET(Read) "/jobs/{id}/vertices/{vertex}/accumulators" => accumulators;
    /// Returns the back pressure of the subtasks of a vertex.
    GET(Read) "/jobs/{id}/vertices/{vertex}/backpressure" => pressure;
    /// Lists the metrics of the subtasks of a vertex, or returns those of get.
    GET(Read) "/jobs/{id}/vertices/{vertex}/metrics" => vertex_metrics, asks::<Choice>();
    /// Returns the watermarks of the subtasks of a vertex.
    GET(Read) "/jobs/{id}/vertices/{vertex}/watermarks" => watermarks;
    /// Returns the times of the statuses of the subtasks of a vertex.
    GET(Read) "/jobs/{id}/vertices/{vertex}/subtasktimes" => times;
    /// Returns the subtasks of a vertex by TaskManager.
    GET(Read) "/jobs/{id}/vertices/{vertex}/taskmanagers" => taskmanagers;
    /// Lists the accumulators of subtasks: there are none.
    GET(Read) "/jobs/{id}/vertices/{vertex}/subtasks/accumulators" => subtask_accumulators;
    /// Lists the metrics of subtasks, or returns those of get for all together.
    GET(Read) "/jobs/{id}/vertices/{vertex}/subtasks/metrics" => all_metrics, asks::<Choice>();
    /// Describes the latest attempt of a subtask.
    GET(Read) "/jobs/{id}/vertices/{vertex}/subtasks/{subtask}" => subtask;
    /// Describes an attempt of a subtask.
    GET(Read) "/jobs/{id}/vertices/{vertex}/subtasks/{subtask}/attempts/{attempt}" => attempt;
    /// Lists the metrics of a subtask, or returns those of get.
    GET(Read) "/jobs/{id}/vertices/{vertex}/subtasks/{subtask}/metrics" => subtask_metrics, asks::<Choice>();
    /// Describes a vertex and its subtasks.
    GET(Read) "/jobs/{id}/vertices/{vertex}" => details;
};

/// Returns the amounts that subtasks have read and written. The size of a record is that in memory, because few are encoded.
fn io_metrics(view: &JobView, subtasks: &[&SubtaskFigures]) -> Value {
    let sum = |value: fn(&SubtaskFigures) -> u64| subtasks.iter().map(|s| value(s)).sum::<u64>();
    let busy = sum(|s| s.busy_ms);
    let blocked = sum(|s| s.blocked_ms);
    let ran = view.ran_until_report();
    let idle = subtasks.iter().map(|s| ran.saturating_sub(s.busy_ms + s.blocked_ms)).sum::<u64>();

    json!({
        "read-bytes": sum(|s| s.bytes_in),
        "read-bytes-complete": true,
        "write-bytes": sum(|s| s.bytes_out),
        "write-bytes-complete": true,
        "read-records": sum(|s| s.records_in),
        "read-records-complete": true,
        "write-records": sum(|s| s.records_out),
        "write-records-complete": true,
        "accumulated-backpressured-time": blocked,
        "accumulated-idle-time": idle,
        "accumulated-busy-time": busy as f64,
    })
}

/// Returns the entry of a vertex in the details of its job.
pub(super) fn vertex_entry(view: &JobView, vertex: &PlanVertex) -> Value {
    let began = view.began();
    let state = task_state(&view.record);
    json!({
        "id": flink_vertex_id(vertex),
        "slotSharingGroupId": view.id,
        "name": vertex_name(vertex),
        "maxParallelism": vertex.max_parallelism,
        "parallelism": vertex.parallelism,
        "status": state,
        "start-time": began,
        "end-time": view.record.ended.unwrap_or(-1),
        "duration": duration(began, view.record.ended),
        "tasks": counts(state, vertex.parallelism),
        "metrics": io_metrics(view, &view.subtasks(vertex)),
    })
}

/// Returns the distribution of a metric.
fn spread(mut values: Vec<u64>) -> Value {
    values.sort_unstable();
    let at = |share: f64| {
        let last = values.len().saturating_sub(1) as f64;
        values.get((share * last).round() as usize).copied().unwrap_or(0)
    };
    let sum: u64 = values.iter().sum();
    let mean = sum / values.len().max(1) as u64;

    json!({
        "min": at(0.0), "max": at(1.0), "avg": mean, "sum": sum,
        "median": at(0.5), "p25": at(0.25), "p75": at(0.75), "p95": at(0.95),
    })
}

/// Returns the distribution of each metric over subtasks.
fn aggregated(view: &JobView, subtasks: &[&SubtaskFigures]) -> Value {
    let mut all: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for subtask in subtasks {
        let figures = io_metrics(view, &[subtask]);
        for (name, value) in figures.as_object().into_iter().flatten() {
            // Some values are flags, which have no distribution.
            if let Some(value) = value.as_f64() {
                all.entry(name.clone()).or_default().push(value as u64);
            }
        }
    }

    let metrics = all.into_iter().map(|(name, values)| (name, spread(values)));
    let durations = view
        .state_durations()
        .into_iter()
        .map(|(state, ms)| (state.to_owned(), spread(vec![ms; subtasks.len()])));
    json!({
        "metrics": metrics.collect::<Map<_, _>>(),
        "status-duration": durations.collect::<Map<_, _>>(),
    })
}

/// Returns a subtask with its TaskManager.
fn entry(view: &JobView, sessions: &Sessions, subtask: &SubtaskFigures) -> Value {
    let began = view.began();
    let state = task_state(&view.record);
    let (taskmanager, host) = view.site(sessions, subtask.subtask);

    json!({
        "subtask": subtask.subtask,
        "status": state,
        "attempt": view.record.attempts().saturating_sub(1),
        "endpoint": host,
        "start-time": began,
        "end-time": view.record.ended.unwrap_or(-1),
        "duration": duration(began, view.record.ended),
        "metrics": io_metrics(view, &[subtask]),
        "taskmanager-id": taskmanager,
        "status-duration": BTreeMap::from(view.state_durations()),
        // Flink has this time under both names.
        "start_time": began,
    })
}

/// The job, the vertex and the number of a subtask.
type SubtaskId = (String, String, u32);

async fn details(Vertex(view, vertex): Vertex, sessions: Sessions) -> Answer {
    let subtasks = view.subtasks(&vertex);
    let entries: Vec<Value> = subtasks.iter().map(|s| entry(&view, &sessions, s)).collect();

    ok(json!({
        "id": flink_vertex_id(&vertex),
        "name": vertex_name(&vertex),
        "parallelism": vertex.parallelism,
        "maxParallelism": vertex.max_parallelism,
        "now": now(),
        "subtasks": entries,
        "aggregated": aggregated(&view, &subtasks),
    }))
}

/// Returns the subtask in a path.
fn find<'a>(view: &'a JobView, path: &SubtaskId) -> Result<&'a SubtaskFigures, FlinkError> {
    let (_, vertex, subtask) = path;
    view.subtasks(view.vertex(vertex)?)
        .into_iter()
        .find(|known| known.subtask == *subtask)
        .ok_or_else(|| FlinkError::missing(format!("Invalid subtask index for vertex {vertex}")))
}

async fn subtask(path: Path<SubtaskId>, view: JobView, sessions: Sessions) -> Answer {
    ok(entry(&view, &sessions, find(&view, &path)?))
}

async fn attempt(
    path: Path<(String, String, u32, u32)>,
    view: JobView,
    sessions: Sessions,
) -> Answer {
    let (job, vertex, subtask, attempt) = path.into_inner();
    let entry = entry(&view, &sessions, find(&view, &(job, vertex, subtask))?);
    if entry["attempt"] != attempt {
        let text = format!("attempt {attempt} not found: only the latest one is kept");
        return Err(FlinkError::missing(text));
    }
    ok(entry)
}

fn level(ratio: f64) -> &'static str {
    PRESSURE_LEVELS.iter().find(|(from, _)| ratio > *from).map_or("ok", |(_, name)| *name)
}

async fn pressure(Vertex(view, vertex): Vertex) -> Answer {
    let subtasks = view.subtasks(&vertex);

    let worst = subtasks.iter().map(|subtask| subtask.blocked).fold(0.0, f64::max);
    let subtasks = subtasks.iter().map(|subtask| {
        let level = level(subtask.blocked);
        json!({
            "subtask": subtask.subtask,
            "backpressureLevel": level,
            "ratio": subtask.blocked,
            "idleRatio": (1.0 - subtask.busy - subtask.blocked).max(0.0),
            "busyRatio": subtask.busy,
            "backpressure-level": level,
        })
    });

    let at = view.report.as_ref().map_or(0, |report| report.figures.at);
    ok(json!({
        "status": "ok",
        "backpressureLevel": level(worst),
        "end-timestamp": at,
        "subtasks": subtasks.collect::<Vec<_>>(),
        "backpressure-level": level(worst),
    }))
}

async fn accumulators(Vertex(_, vertex): Vertex) -> Answer {
    ok(json!({ "id": flink_vertex_id(&vertex), "user-accumulators": [] }))
}

async fn subtask_accumulators(Vertex(view, vertex): Vertex, sessions: Sessions) -> Answer {
    let subtasks = (0..vertex.parallelism).map(|subtask| {
        json!({
            "subtask": subtask,
            "attempt": view.record.attempts().saturating_sub(1),
            "endpoint": view.site(&sessions, subtask).1,
            "user-accumulators": [],
        })
    });
    ok(json!({
        "id": flink_vertex_id(&vertex),
        "parallelism": vertex.parallelism,
        "subtasks": subtasks.collect::<Vec<_>>(),
    }))
}

/// Returns the metrics of a subtask: those of its task, and those that Flink only has for sources.
fn values(vertex: &PlanVertex, subtask: &SubtaskFigures) -> Vec<(String, f64)> {
    let of_task = of_task(subtask);
    let mut values: Vec<(String, f64)> =
        of_task.iter().map(|(id, value)| ((*id).to_owned(), *value)).collect();
    values.push(("accumulateBusyTimeMs".to_owned(), subtask.busy_ms as f64));
    values.push(("accumulateBackPressuredTimeMs".to_owned(), subtask.blocked_ms as f64));

    if let Some(source) = vertex.operators.first().filter(|operator| operator.kind == "source") {
        let name: String =
            source.name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
        for (id, value) in of_task {
            if id.starts_with("numRecords") {
                values.push((format!("Source__{name}.{id}"), value));
            }
        }
    }
    values
}

async fn vertex_metrics(Options(choice): Options<Choice>, Vertex(view, vertex): Vertex) -> Answer {
    let subtasks = view.subtasks(&vertex);
    let all = subtasks.iter().flat_map(|subtask| {
        values(&vertex, subtask)
            .into_iter()
            .map(|(id, value)| (format!("{}.{id}", subtask.subtask), value))
    });
    ok(metrics::list(&choice, &all.collect::<Vec<_>>()))
}

async fn subtask_metrics(
    path: Path<SubtaskId>,
    Options(choice): Options<Choice>,
    Vertex(view, vertex): Vertex,
) -> Answer {
    ok(metrics::list(&choice, &values(&vertex, find(&view, &path)?)))
}

async fn all_metrics(Options(choice): Options<Choice>, Vertex(view, vertex): Vertex) -> Answer {
    let chosen =
        choice.subtasks.as_deref().map(|text| read_ranges("subtasks", text)).transpose()?;
    let is_chosen = |number: u32| {
        chosen.as_ref().is_none_or(|chosen| chosen.iter().any(|range| range.contains(&number)))
    };

    let all: Vec<_> = view
        .subtasks(&vertex)
        .into_iter()
        .filter(|subtask| is_chosen(subtask.subtask))
        .map(|subtask| values(&vertex, subtask))
        .collect();
    ok(metrics::aggregate(&choice, &all)?)
}

async fn watermarks(Vertex(view, vertex): Vertex) -> Answer {
    let subtasks = view.subtasks(&vertex);
    let known = subtasks.iter().filter_map(|subtask| {
        let at = subtask.watermark.filter(|at| *at != Timestamp::MAX.0)?;
        let id = format!("{}.currentInputWatermark", subtask.subtask);
        Some(json!({ "id": id, "value": at.to_string() }))
    });
    ok(known.collect())
}

async fn times(Vertex(view, vertex): Vertex, sessions: Sessions) -> Answer {
    let record = &view.record;

    let mut timestamps: Map<String, Value> =
        super::view::TASK_STATES.iter().map(|state| ((*state).to_owned(), json!(0))).collect();
    for (state, at) in &record.times {
        if let Some(time) = timestamps.get_mut(state) {
            *time = json!(at);
        }
    }
    timestamps.insert("CREATED".to_owned(), json!(record.submitted));

    let subtasks = (0..vertex.parallelism).map(|subtask| {
        json!({
            "subtask": subtask,
            "endpoint": view.site(&sessions, subtask).1,
            "duration": duration(view.began(), record.ended),
            "timestamps": timestamps,
        })
    });
    ok(json!({
        "id": flink_vertex_id(&vertex),
        "name": vertex_name(&vertex),
        "now": now(),
        "subtasks": subtasks.collect::<Vec<_>>(),
    }))
}

async fn taskmanagers(Vertex(view, vertex): Vertex, sessions: Sessions) -> Answer {
    let mut sites: BTreeMap<(String, String), Vec<&SubtaskFigures>> = BTreeMap::new();
    for subtask in view.subtasks(&vertex) {
        let site = view.site(&sessions, subtask.subtask);
        sites.entry(site).or_default().push(subtask);
    }

    let began = view.began();
    let state = task_state(&view.record);
    let taskmanagers = sites.iter().map(|((id, host), subtasks)| {
        json!({
            "endpoint": host,
            "status": state,
            "start-time": began,
            "end-time": view.record.ended.unwrap_or(-1),
            "duration": duration(began, view.record.ended),
            "metrics": io_metrics(&view, subtasks),
            "status-counts": counts(state, subtasks.len() as u32),
            "taskmanager-id": id,
            "aggregated": aggregated(&view, subtasks),
        })
    });
    ok(json!({
        "id": flink_vertex_id(&vertex),
        "name": vertex_name(&vertex),
        "now": now(),
        "taskmanagers": taskmanagers.collect::<Vec<_>>(),
    }))
}
