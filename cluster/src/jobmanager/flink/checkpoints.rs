//! The routes for statistics of checkpoints.

use super::view::JobView;
use super::{Answer, FlinkError, ok};
use crate::jobmanager::http::{self, routes};
use crate::registry::arguments::restore_location;
use actix_web::HttpResponse;
use actix_web::web::Path;
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::time::Duration;
use tidegate_actors::flink_metrics::flink_vertex_id;
use tidegate_engine::checkpoint::history::{
    CheckpointFigures, CheckpointStatus, CheckpointType, SubtaskFigures,
};
use tidegate_engine::checkpoint::{CheckpointHistory, CheckpointId, CheckpointMode};
use tidegate_engine::graph::PlanVertex;
use tidegate_engine::state::StateBackend;

pub(super) const ROUTES: &[http::Entry] = routes! {
    /// Counts and lists the checkpoints of a job.
    GET(Read) "/jobs/{id}/checkpoints" => checkpoints;
    /// Returns the settings of the checkpoints of a job.
    GET(Read) "/jobs/{id}/checkpoints/config" => settings;
    /// Describes a checkpoint.
    GET(Read) "/jobs/{id}/checkpoints/details/{checkpoint}" => details;
    /// Describes the part of a vertex in a checkpoint.
    GET(Read) "/jobs/{id}/checkpoints/details/{checkpoint}/subtasks/{vertex}" => subtasks;
};

/// Returns the distribution of a metric. Without values, the quantiles are `NaN`, as Flink's clients expect.
fn spread(mut values: Vec<i64>) -> Value {
    values.sort_unstable();
    let count = values.len();
    let quantile = |share: f64| match count {
        0 => json!("NaN"),
        count => json!(values[((share * count as f64).ceil() as usize).clamp(1, count) - 1] as f64),
    };

    json!({
        "min": values.first().copied().unwrap_or(0),
        "max": values.last().copied().unwrap_or(0),
        "avg": values.iter().sum::<i64>() / count.max(1) as i64,
        "p50": quantile(0.5),
        "p90": quantile(0.9),
        "p95": quantile(0.95),
        "p99": quantile(0.99),
        "p999": quantile(0.999),
    })
}

fn class(status: CheckpointStatus) -> &'static str {
    match status {
        CheckpointStatus::InProgress => "in_progress",
        CheckpointStatus::Completed => "completed",
        CheckpointStatus::Failed => "failed",
    }
}

/// A checkpoint, without its tasks. Histories are long, so this type is serialized directly instead of through [`Value`].
#[derive(Serialize)]
struct Entry<'a> {
    #[serde(rename = "className")]
    class: &'static str,
    id: CheckpointId,
    status: CheckpointStatus,
    is_savepoint: bool,
    #[serde(rename = "savepointFormat")]
    format: Option<&'static str>,
    trigger_timestamp: i64,
    latest_ack_timestamp: i64,
    checkpointed_size: u64,
    state_size: u64,
    end_to_end_duration: i64,
    alignment_buffered: u64,
    processed_data: u64,
    persisted_data: u64,
    num_subtasks: usize,
    num_acknowledged_subtasks: usize,
    checkpoint_type: CheckpointType,
    tasks: Map<String, Value>,
    #[serde(flatten)]
    outcome: Outcome<'a>,
}

/// The fields that depend on the status.
#[derive(Serialize)]
#[serde(untagged)]
enum Outcome<'a> {
    InProgress {},
    Completed { external_path: &'a str, discarded: bool },
    Failed { failure_timestamp: i64, failure_message: Option<&'a str> },
}

impl<'a> Entry<'a> {
    fn of(checkpoint: &'a CheckpointFigures) -> Self {
        Entry {
            class: class(checkpoint.status),
            id: checkpoint.id,
            status: checkpoint.status,
            is_savepoint: checkpoint.is_savepoint,
            format: checkpoint.is_savepoint.then_some("CANONICAL"),
            trigger_timestamp: checkpoint.trigger_timestamp,
            latest_ack_timestamp: checkpoint.latest_ack_timestamp,
            checkpointed_size: checkpoint.state_size,
            state_size: checkpoint.state_size,
            end_to_end_duration: checkpoint.end_to_end_duration,
            alignment_buffered: 0,
            processed_data: 0,
            persisted_data: checkpoint.persisted_data,
            num_subtasks: checkpoint.num_subtasks,
            num_acknowledged_subtasks: checkpoint.num_acknowledged_subtasks,
            checkpoint_type: checkpoint.checkpoint_type,
            tasks: Map::new(),
            outcome: match checkpoint.status {
                CheckpointStatus::InProgress => Outcome::InProgress {},
                CheckpointStatus::Completed => Outcome::Completed {
                    external_path: checkpoint.external_path.as_deref().unwrap_or_default(),
                    discarded: checkpoint.discarded,
                },
                CheckpointStatus::Failed => Outcome::Failed {
                    failure_timestamp: checkpoint.failure_timestamp.unwrap_or(0),
                    failure_message: checkpoint.failure_message.as_deref(),
                },
            },
        }
    }
}

/// The answer with the checkpoints of a job.
#[derive(Serialize)]
struct Checkpoints<'a> {
    counts: Value,
    summary: Value,
    latest: Value,
    history: Vec<Entry<'a>>,
}

async fn checkpoints(view: JobView) -> Answer {
    let none = CheckpointHistory::default();
    let shown = view.report.as_ref().map_or(&none, |report| &report.checkpoints);
    let completed = || {
        shown.history.iter().filter(|checkpoint| checkpoint.status == CheckpointStatus::Completed)
    };
    let spread_of = |value: fn(&CheckpointFigures) -> i64| spread(completed().map(value).collect());

    let restored = shown.latest.restored.map(|restored| {
        let known = completed().find(|checkpoint| checkpoint.id == restored);
        // The history lacks checkpoints of other jobs. Their location is in the arguments.
        let given =
            || restore_location(&view.record.spec.arguments).map(|path| format!("file:{path}"));
        json!({
            "id": restored,
            "restore_timestamp": view.began(),
            "is_savepoint": known.is_none_or(|known| known.is_savepoint),
            "external_path": known.and_then(|known| known.external_path.clone()).or_else(given),
        })
    });

    let counts = shown.counts;
    let latest = |checkpoint: &Option<CheckpointFigures>| json!(checkpoint.as_ref().map(Entry::of));
    let answer = Checkpoints {
        counts: json!({
            "restored": counts.restored,
            "total": counts.total,
            "in_progress": counts.in_progress,
            "completed": counts.completed,
            "failed": counts.failed,
        }),
        summary: json!({
            "checkpointed_size": spread_of(|checkpoint| checkpoint.state_size as i64),
            "state_size": spread_of(|checkpoint| checkpoint.state_size as i64),
            "end_to_end_duration": spread_of(|checkpoint| checkpoint.end_to_end_duration),
            "alignment_buffered": spread_of(|_| 0),
            "processed_data": spread_of(|_| 0),
            "persisted_data": spread_of(|checkpoint| checkpoint.persisted_data as i64),
        }),
        latest: json!({
            "completed": latest(&shown.latest.completed),
            "savepoint": latest(&shown.latest.savepoint),
            "failed": latest(&shown.latest.failed),
            "restored": restored,
        }),
        history: shown.history.iter().map(Entry::of).collect(),
    };
    Ok(HttpResponse::Ok().json(answer))
}

async fn settings(view: JobView) -> Answer {
    let Some(report) = &view.report else {
        return Err(FlinkError::missing(format!("job {} does not run yet", view.id)));
    };
    let description = &report.description;
    let Some(settings) = &description.settings.checkpoints else {
        let text = format!("Checkpointing is not enabled for this job ({}).", view.id);
        return Err(FlinkError::missing(text));
    };

    let ms = |time: Duration| time.as_millis() as u64;
    let mode = match settings.mode {
        CheckpointMode::ExactlyOnce => "exactly_once",
        _ => "at_least_once",
    };
    let backend = match &description.settings.state {
        StateBackend::Memory => "HashMapStateBackend",
        _ => "EmbeddedRocksDBStateBackend",
    };
    let configured = view.record.spec.settings();
    let logs_changes = configured.get("state.changelog.enabled").is_none_or(|flag| flag != "false");

    ok(json!({
        "mode": mode,
        // For Flink, this number means "never".
        "interval": settings.interval.map_or(i64::MAX as u64, ms),
        "timeout": ms(settings.timeout),
        "min_pause": settings.min_pause.or(settings.interval.map(|i| i / 2)).map_or(0, ms),
        "max_concurrent": settings.max_concurrent,
        "externalization": { "enabled": true, "delete_on_cancellation": false },
        "state_backend": backend,
        "checkpoint_storage": "FileSystemCheckpointStorage",
        "unaligned_checkpoints": settings.unaligned,
        "tolerable_failed_checkpoints": settings.tolerable_failures,
        "aligned_checkpoint_timeout": ms(settings.aligned_timeout),
        "checkpoints_after_tasks_finish": true,
        "state_changelog_enabled": logs_changes,
        "changelog_periodic_materialization_interval": 0,
        "changelog_storage": if logs_changes { "filesystem" } else { "memory" },
    }))
}

fn find(view: &JobView, number: u64) -> Result<&CheckpointFigures, FlinkError> {
    view.report
        .iter()
        .flat_map(|report| &report.checkpoints.history)
        .find(|checkpoint| checkpoint.id.0 == number)
        .ok_or_else(|| {
            let text = format!("Could not find checkpointing statistics for checkpoint {number}.");
            FlinkError::missing(text)
        })
}

/// Returns the acknowledgements of a vertex, and `true` if it is the first of its task. All vertices of a task share their
/// files, whose size counts for the first.
fn acknowledged<'a>(
    view: &JobView,
    checkpoint: &'a CheckpointFigures,
    vertex: &PlanVertex,
) -> (Vec<&'a SubtaskFigures>, bool) {
    let of_task = checkpoint.subtasks.iter().filter(|ack| ack.who.task == vertex.task);
    let first = view.vertices().iter().find(|other| other.task == vertex.task);
    (of_task.collect(), first.is_some_and(|first| first.id == vertex.id))
}

fn task(view: &JobView, checkpoint: &CheckpointFigures, vertex: &PlanVertex) -> Value {
    let (acks, has_file) = acknowledged(view, checkpoint, vertex);
    let size: u64 = acks.iter().map(|ack| if has_file { ack.state_size } else { 0 }).sum();
    let is_complete = acks.len() == vertex.parallelism as usize;
    let status = match checkpoint.status {
        // A vertex may be complete while others still write.
        CheckpointStatus::InProgress if is_complete => CheckpointStatus::Completed,
        status => status,
    };

    json!({
        "id": checkpoint.id,
        "status": status,
        "latest_ack_timestamp": acks.iter().map(|ack| ack.ack_timestamp).max().unwrap_or(-1),
        "checkpointed_size": size,
        "state_size": size,
        "end_to_end_duration": acks.iter().map(|ack| ack.end_to_end_duration).max().unwrap_or(0),
        "alignment_buffered": 0,
        "processed_data": 0,
        "persisted_data": 0,
        "num_subtasks": vertex.parallelism,
        "num_acknowledged_subtasks": acks.len(),
    })
}

async fn details(path: Path<(String, u64)>, view: JobView) -> Answer {
    let checkpoint = find(&view, path.1)?;

    let tasks = view
        .vertices()
        .iter()
        .map(|vertex| (flink_vertex_id(vertex), task(&view, checkpoint, vertex)));
    let mut answer = Entry::of(checkpoint);
    answer.tasks = tasks.collect();
    Ok(HttpResponse::Ok().json(answer))
}

async fn subtasks(path: Path<(String, u64, String)>, view: JobView) -> Answer {
    let checkpoint = find(&view, path.1)?;
    let vertex = view.vertex(&path.2)?;
    let (acks, has_file) = acknowledged(&view, checkpoint, vertex);

    let size = |ack: &SubtaskFigures| if has_file { ack.state_size as i64 } else { 0 };
    let spread_of = |value: &dyn Fn(&SubtaskFigures) -> i64| {
        spread(acks.iter().map(|ack| value(ack)).collect())
    };
    let sync = |ack: &SubtaskFigures| (ack.timing.sync_micros / 1000) as i64;
    let delay = |ack: &SubtaskFigures| ack.timing.start_delay;
    let aligned = |ack: &SubtaskFigures| ack.timing.alignment;
    let rest = |ack: &SubtaskFigures| {
        (ack.end_to_end_duration - sync(ack) - delay(ack) - aligned(ack)).max(0)
    };

    let mut answer = task(&view, checkpoint, vertex);
    answer["summary"] = json!({
        "checkpointed_size": spread_of(&size),
        "state_size": spread_of(&size),
        "end_to_end_duration": spread_of(&|ack| ack.end_to_end_duration),
        "checkpoint_duration": { "sync": spread_of(&sync), "async": spread_of(&rest) },
        "alignment": {
            "buffered": spread_of(&|_| 0),
            "processed": spread_of(&|_| 0),
            "persisted": spread_of(&|ack| ack.timing.persisted as i64),
            "duration": spread_of(&aligned),
        },
        "start_delay": spread_of(&delay),
    });

    let entries = (0..vertex.parallelism).map(|number| {
        let Some(ack) = acks.iter().find(|ack| ack.who.subtask == number) else {
            return json!({ "className": "pending", "index": number, "status": "pending_or_failed" });
        };
        json!({
            "className": "completed",
            "index": number,
            "ack_timestamp": ack.ack_timestamp,
            "end_to_end_duration": ack.end_to_end_duration,
            "checkpointed_size": size(ack),
            "state_size": size(ack),
            "checkpoint": { "sync": sync(ack), "async": rest(ack) },
            "alignment": {
                "buffered": 0,
                "processed": 0,
                "persisted": ack.timing.persisted,
                "duration": aligned(ack),
            },
            "start_delay": delay(ack),
            "unaligned_checkpoint": ack.timing.unaligned_checkpoint,
            "aborted": checkpoint.status == CheckpointStatus::Failed,
            "status": "completed",
        })
    });
    answer["subtasks"] = json!(entries.collect::<Vec<_>>());
    ok(answer)
}
