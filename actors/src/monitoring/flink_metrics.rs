//! The metrics of a job under the names of Flink's Prometheus reporter: `/metrics?names=flink`. Dashboards and alerts
//! made for Flink keep working.

use crate::monitoring::figures::SubtaskFigures;
use crate::monitoring::telemetry::Telemetry;
use crate::system::hex::hex;
use sha2::{Digest, Sha256};
use std::collections::HashSet;
use tidegate_engine::graph::{Plan, PlanVertex, VertexId};
use tidegate_engine::metrics::{MetricSample, MetricValue};
use tidegate_engine::time::Timestamp;

/// Returns the metrics of a job with Flink's names and labels. Flink calls a chain of operators a task.
pub fn flink_samples(telemetry: &Telemetry) -> Vec<MetricSample> {
    let labels = job_labels(telemetry);
    let mut samples = job_samples(telemetry, &labels);
    samples.extend(task_samples(telemetry, &labels));
    samples
}

type Labels = Vec<(String, String)>;

/// Returns the labels that all metrics of a job have.
fn job_labels(telemetry: &Telemetry) -> Labels {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    vec![
        ("host".to_owned(), host),
        ("job_id".to_owned(), telemetry.id.clone()),
        ("job_name".to_owned(), telemetry.job.name.clone()),
    ]
}

fn sample(scope: &[&str], name: &str, labels: &Labels, value: f64) -> MetricSample {
    MetricSample {
        scope: scope.iter().map(|name| (*name).to_owned()).collect(),
        labels: labels.clone(),
        name: name.to_owned(),
        value: MetricValue::Gauge(value),
    }
}

/// Returns the metrics that a JobManager of Flink has for a job: restarts and checkpoints.
fn job_samples(telemetry: &Telemetry, labels: &Labels) -> Vec<MetricSample> {
    let figures = telemetry.live.latest();
    let checkpoints = telemetry.checkpoints.latest();
    let counts = checkpoints.counts;
    // Flink reports -1 before the first checkpoint.
    let (last_duration, last_size) = checkpoints
        .latest
        .completed
        .map_or((-1.0, -1.0), |last| (last.end_to_end_duration as f64, last.state_size as f64));

    let values = [
        ("uptime", figures.uptime_ms as f64),
        ("numRestarts", f64::from(figures.attempt.saturating_sub(1))),
        ("totalNumberOfCheckpoints", counts.total as f64),
        ("numberOfCompletedCheckpoints", counts.completed as f64),
        ("numberOfFailedCheckpoints", counts.failed as f64),
        ("numberOfInProgressCheckpoints", counts.in_progress as f64),
        ("lastCheckpointDuration", last_duration),
        ("lastCheckpointSize", last_size),
    ];
    values
        .into_iter()
        .map(|(name, value)| sample(&["jobmanager", "job"], name, labels, value))
        .collect()
}

/// Returns the metrics that a TaskManager of Flink has for each subtask.
fn task_samples(telemetry: &Telemetry, job_labels: &Labels) -> Vec<MetricSample> {
    const SCOPE: [&str; 3] = ["taskmanager", "job", "task"];

    let plan = telemetry.job.plan();
    let ids: Vec<String> = plan.vertices.iter().map(flink_vertex_id).collect();
    let attempt = telemetry.live.latest().attempt.saturating_sub(1);
    let mut subtasks = telemetry.live.subtasks().to_vec();
    count_waits_of_sinks(&plan, &mut subtasks);

    let mut samples = Vec::new();
    for subtask in &subtasks {
        let name = telemetry.job.vertex_name(VertexId(subtask.vertex));
        let task_labels = [
            ("tm_id", subtask.worker.unwrap_or(0).to_string()),
            ("task_id", ids[subtask.vertex as usize].clone()),
            ("task_name", name),
            ("task_attempt_num", attempt.to_string()),
            ("subtask_index", subtask.subtask.to_string()),
        ];
        let task_labels = task_labels.map(|(name, value)| (name.to_owned(), value));
        let mut labels = [job_labels.as_slice(), &task_labels].concat();
        labels.sort();

        let metrics = of_task(subtask).into_iter();
        samples.extend(metrics.map(|(name, value)| sample(&SCOPE, name, &labels, value)));
        let has_inputs = !plan.vertices[subtask.vertex as usize].inputs.is_empty();
        if let Some(at) = input_watermark(subtask.watermark, has_inputs) {
            samples.push(sample(&SCOPE, "currentInputWatermark", &labels, at as f64));
        }
    }
    samples
}

/// Returns the value of `currentInputWatermark`. In Flink, each task with inputs has one from its start to its end.
fn input_watermark(watermark: Option<i64>, has_inputs: bool) -> Option<i64> {
    if has_inputs {
        return Some(watermark.unwrap_or(Timestamp::MIN.0));
    }
    watermark.filter(|at| *at != Timestamp::MAX.0)
}

/// Returns the id of a vertex, as long as Flink's ids. It changes only with the vertex's number or operators.
pub fn flink_vertex_id(vertex: &PlanVertex) -> String {
    let mut hash = Sha256::new();
    hash.update(vertex.id.to_le_bytes());
    for operator in &vertex.operators {
        hash.update(operator.uid.as_ref().unwrap_or(&operator.name));
        // Without a separator, `ab` and `c` would have the id of `a` and `bc`.
        hash.update([0]);
    }
    hex(&hash.finalize()[..16])
}

/// Counts the time in which vertices without consumers wait for external systems as busy time, as Flink does. So a slow
/// sink appears as the busiest vertex.
pub fn count_waits_of_sinks(plan: &Plan, subtasks: &mut [SubtaskFigures]) {
    let with_outputs: HashSet<u32> =
        plan.vertices.iter().flat_map(|vertex| &vertex.inputs).map(|input| input.from).collect();

    for subtask in subtasks {
        if !with_outputs.contains(&subtask.vertex) {
            subtask.busy += std::mem::take(&mut subtask.blocked);
            subtask.busy_ms += std::mem::take(&mut subtask.blocked_ms);
        }
    }
}

/// Returns the metrics that Flink has for each subtask of a task.
pub fn of_task(subtask: &SubtaskFigures) -> [(&'static str, f64); 11] {
    let idle = (1.0 - subtask.busy - subtask.blocked).max(0.0);
    [
        ("numRecordsIn", subtask.records_in as f64),
        ("numRecordsOut", subtask.records_out as f64),
        ("numBytesIn", subtask.bytes_in as f64),
        ("numBytesOut", subtask.bytes_out as f64),
        ("numRecordsInPerSecond", subtask.in_rate),
        ("numRecordsOutPerSecond", subtask.out_rate),
        ("busyTimeMsPerSecond", 1000.0 * subtask.busy),
        ("backPressuredTimeMsPerSecond", 1000.0 * subtask.blocked),
        ("idleTimeMsPerSecond", 1000.0 * idle),
        ("isBackPressured", f64::from(u8::from(subtask.blocked > 0.5))),
        ("mailboxSize", subtask.queued as f64),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_with_inputs_always_report_a_watermark() {
        assert_eq!(input_watermark(None, true), Some(i64::MIN));
        assert_eq!(input_watermark(Some(7), true), Some(7));
        assert_eq!(input_watermark(Some(i64::MAX), true), Some(i64::MAX));
        assert_eq!(input_watermark(None, false), None);
    }
}
