//! All metrics of a running job, behind one handle for any thread. Reading them never waits for a subtask.

use crate::checkpoints::checkpointing::CheckpointExport;
use crate::monitoring::job_stats::job_stats;
use crate::monitoring::journal::Journal;
use crate::monitoring::live_board::LiveBoard;
use crate::monitoring::worker_board::WorkerBoard;
use crate::pressure::PressureBoard;
use crate::protocol::PressureReport;
use crate::state_backend::{StateBoard, StateReport, add_up_totals};
use crate::system::memory_use::resident_bytes;
use crate::system::threads::SubtaskThreads;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::{CheckpointHistory, CheckpointMetadata, RestartStrategy};
use tidegate_engine::clock::Clock;
use tidegate_engine::flow::{StageControl, StageStatus};
use tidegate_engine::job::Job;
use tidegate_engine::metrics::{
    MetricRegistry, MetricSample, MetricValue, render_prometheus, subtask_samples,
};
use tidegate_engine::observe::{JobStats, SubtaskSnapshot};
use tidegate_engine::sync::Mutex;

/// The time for which a lost file stays in the diagnosis. It spans the gap between two audits.
const LOSS_REPORT_TIME: Duration = Duration::from_secs(90);

/// The history of a job's checkpoints over all attempts, for readers outside of actors. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct CheckpointBoard(Arc<Mutex<Shown>>);

#[derive(Debug, Default)]
struct Shown {
    attempt: u32,
    history: CheckpointHistory,
    /// The newest checkpoint that this run has completed.
    newest: Option<Arc<CheckpointMetadata>>,
    /// Set by the master of a job on a cluster.
    export: Option<CheckpointExport>,
    /// The last time at which a subtask has reported that its snapshot advances.
    advanced: Option<Instant>,
    /// The number of files that audits have found lost.
    lost_files: u64,
    /// The location of the latest one, and the time of the last audit that has missed it.
    last_loss: Option<(String, Instant)>,
}

impl CheckpointBoard {
    /// Returns the present history. It is empty if the job takes no checkpoints.
    pub fn latest(&self) -> CheckpointHistory {
        self.0.lock().history.clone()
    }

    /// Returns the number of the checkpoint to which a failure would set the job back.
    pub(crate) fn recovery_point(&self) -> Option<u64> {
        let latest = &self.0.lock().history.latest;
        latest.completed.as_ref().map(|completed| completed.id).max(latest.restored).map(|id| id.0)
    }

    pub(crate) fn newest(&self) -> Option<Arc<CheckpointMetadata>> {
        self.0.lock().newest.clone()
    }

    pub(crate) fn set_newest(&self, metadata: Arc<CheckpointMetadata>) {
        self.0.lock().newest = Some(metadata);
    }

    /// Notes that a subtask has saved or uploaded more of a large snapshot.
    pub(crate) fn note_advance(&self) {
        self.0.lock().advanced = Some(Instant::now());
    }

    /// Returns `true` if a large snapshot has advanced within this time.
    pub(crate) fn has_advanced_within(&self, time: Duration) -> bool {
        self.0.lock().advanced.is_some_and(|advanced| advanced.elapsed() < time)
    }

    /// Shows the result of an audit: the number of all lost files so far, and one that is lost now.
    pub(crate) fn show_audit(&self, lost_files: u64, lost_now: Option<String>) {
        let mut shown = self.0.lock();
        shown.lost_files = lost_files;
        if let Some(location) = lost_now {
            shown.last_loss = Some((location, Instant::now()));
        }
    }

    /// Returns the location of a checkpoint's file that a recent audit has found lost.
    pub(crate) fn recent_loss(&self) -> Option<String> {
        let (location, at) = self.0.lock().last_loss.clone()?;
        (at.elapsed() < LOSS_REPORT_TIME).then_some(location)
    }

    /// Returns the checkpoints that other regions may copy.
    pub(crate) fn export(&self) -> Option<CheckpointExport> {
        self.0.lock().export.clone()
    }

    /// Lets other regions copy these checkpoints.
    pub(crate) fn set_export(&self, export: CheckpointExport) {
        self.0.lock().export = Some(export);
    }

    /// Publishes the history of an attempt. Late updates of earlier attempts are ignored.
    pub(crate) fn publish(&self, attempt: u32, history: &CheckpointHistory) {
        let mut shown = self.0.lock();
        if attempt >= shown.attempt {
            shown.attempt = attempt;
            shown.history.catch_up(history);
        }
    }
}

/// The settings with which a job recovers from failures.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Recovery {
    /// The location of its checkpoints.
    pub storage: String,
    /// The strategy for restarts after failures.
    pub restart: RestartStrategy,
}

/// The live metrics of a job.
#[derive(Clone, Debug)]
pub struct Telemetry {
    /// The id of this run of the job: 32 hexadecimal digits.
    pub id: String,
    /// The job.
    pub job: Arc<Job>,
    /// Cores that the job may use.
    pub cores: usize,
    /// The checkpoint storage and the restart strategy, if the job takes checkpoints.
    pub recovery: Option<Recovery>,
    /// The job's status and events.
    pub journal: Journal,
    /// The metrics of the last ten minutes.
    pub live: LiveBoard,
    /// Metrics of the subtasks.
    pub stats: Arc<JobStats>,
    /// Metrics of user code.
    pub metrics: MetricRegistry,
    /// Pressure of the vertices.
    pub pressure: PressureBoard,
    /// Credits and pressure of the pipeline stages.
    pub stages: StageControl,
    /// History of the latest checkpoints.
    pub checkpoints: CheckpointBoard,
    /// State backends of the job, if its state can spill.
    pub state: StateBoard,
    /// Metrics of the worker processes, if the job has any.
    pub workers: WorkerBoard,
    /// Threads that run subtasks in this process.
    pub threads: SubtaskThreads,
    /// Clock from which the lag of watermarks is measured.
    pub clock: Clock,
    /// Start of the job.
    pub began: Instant,
}

impl Telemetry {
    /// Creates the telemetry of a job that has not started, without an id.
    pub(crate) fn new(job: Arc<Job>, clock: Clock) -> Self {
        Telemetry {
            id: String::new(),
            stats: Arc::new(job_stats(&job)),
            job,
            cores: 1,
            recovery: None,
            journal: Journal::new(clock.clone()),
            live: LiveBoard::default(),
            metrics: MetricRegistry::new(),
            pressure: PressureBoard::default(),
            stages: StageControl::default(),
            checkpoints: CheckpointBoard::default(),
            state: StateBoard::default(),
            workers: WorkerBoard::default(),
            threads: SubtaskThreads::default(),
            clock,
            began: Instant::now(),
        }
    }
}

/// The metrics of a job at one moment, as `GET /tidegate/v1/jobs/current/observe` returns them.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Observation {
    /// The job's name.
    pub job: String,
    /// Seconds since the job started.
    pub uptime_seconds: f64,
    /// Metrics of each subtask.
    pub subtasks: Vec<SubtaskSnapshot>,
    /// Highest pressure of any vertex, 0 to 1.
    pub overall_pressure: f64,
    /// The pressure of each vertex.
    pub pressure: Vec<PressureReport>,
    /// The pipeline stages, in the order in which records pass them.
    pub stages: Vec<StageStatus>,
    /// State backends of the job, if its state can spill.
    pub state: Option<StateReport>,
}

impl Telemetry {
    /// Logs the warnings of the job, and sets a metric for each source that loses records at a restart.
    pub(crate) fn warn(&self) {
        for warning in self.job.warnings() {
            tracing::warn!(job = self.job.name, "{warning}");
        }

        // A job without checkpoints never restarts.
        if self.job.settings.checkpoints.is_none() {
            return;
        }
        let group = self.metrics.root().add_group("source").add_label("job", &self.job.name);
        for source in &self.job.forgetful {
            let name = &self.job.operators[source.0 as usize].name;
            group.add_label("source", name).gauge("loses_records_at_restart").set(1.0);
        }
    }

    /// Returns the present metrics of the job.
    pub fn observe(&self) -> Observation {
        let uptime = self.began.elapsed();
        let pressure = self.pressure.latest();

        Observation {
            job: self.job.name.clone(),
            uptime_seconds: uptime.as_secs_f64(),
            subtasks: self.stats.snapshot_at(uptime),
            overall_pressure: pressure.iter().map(|r| r.pressure).fold(0.0, f64::max),
            pressure,
            stages: self.stages.stages(),
            state: self.state.coordinator().map(|state| state.report()),
        }
    }

    /// Returns all metrics: of the subtasks, the vertices, the job and user code.
    pub fn samples(&self) -> Vec<MetricSample> {
        let seen = self.observe();
        let now = self.clock.now();

        let mut samples = vec![self.of_job("uptime.seconds", seen.uptime_seconds)];
        if let Some(bytes) = resident_bytes() {
            samples.push(self.of_job("process.resident.bytes", bytes as f64));
        }

        for report in &seen.pressure {
            samples.extend(self.of_vertex(report));
        }
        for stage in &seen.stages {
            samples.extend(self.of_stage(stage));
        }
        for subtask in &seen.subtasks {
            samples.extend(subtask_samples(&seen.job, subtask, now));
        }

        if self.job.settings.checkpoints.is_some() {
            samples.extend(self.of_checkpoints());
        }
        if let Some(state) = self.state.coordinator() {
            samples.extend(state.samples());
        }
        samples.extend(self.user_metrics());
        samples
    }

    /// Returns the metrics of user code, from this process and all workers.
    pub fn user_metrics(&self) -> Vec<MetricSample> {
        let now = self.clock.now().0.max(0) as u64;
        let mut samples = self.metrics.snapshot(now);
        samples.extend(add_up_totals(self.workers.metrics()));
        samples
    }

    /// Returns all metrics in the Prometheus text format.
    pub fn prometheus(&self) -> String {
        let mut samples = self.samples();
        for sample in &mut samples {
            // Prometheus has its own value for the label `job`.
            if sample.labels.iter().all(|(name, _)| name != "job_name") {
                sample.labels.push(("job_name".to_owned(), self.job.name.clone()));
            }
        }
        render_prometheus(&samples)
    }

    fn of_checkpoints(&self) -> Vec<MetricSample> {
        let shown = self.checkpoints.latest();
        let counts = shown.counts;
        let lost_files = self.checkpoints.0.lock().lost_files;
        let counted = [
            ("checkpoint.lost_files", lost_files),
            ("checkpoints.triggered", counts.total),
            ("checkpoints.completed", counts.completed),
            ("checkpoints.failed", counts.failed),
            ("checkpoints.restored", counts.restored),
        ]
        .map(|(name, count)| (name, MetricValue::Counter(count)));

        let mut values = vec![("checkpoints.in_progress", counts.in_progress as f64)];
        if let Some(last) = &shown.latest.completed {
            let pause = last.subtasks.iter().map(|s| s.timing.sync_micros).max();
            values.extend([
                ("checkpoint.last.id", last.id.0 as f64),
                ("checkpoint.last.duration.seconds", last.end_to_end_duration as f64 / 1e3),
                ("checkpoint.last.bytes", last.state_size as f64),
                ("checkpoint.last.pause.seconds", pause.unwrap_or(0) as f64 / 1e6),
            ]);
        }

        let gauges = values.into_iter().map(|(name, value)| (name, MetricValue::Gauge(value)));
        counted
            .into_iter()
            .chain(gauges)
            .map(|(name, value)| self.job_sample(name, value))
            .collect()
    }

    fn of_job(&self, name: &str, value: f64) -> MetricSample {
        self.job_sample(name, MetricValue::Gauge(value))
    }

    fn job_sample(&self, name: &str, value: MetricValue) -> MetricSample {
        MetricSample {
            scope: vec!["job".to_owned()],
            labels: vec![("job".to_owned(), self.job.name.clone())],
            name: name.to_owned(),
            value,
        }
    }

    fn of_stage(&self, stage: &StageStatus) -> Vec<MetricSample> {
        let labels = [("job", self.job.name.clone()), ("stage", stage.name.clone())];
        let values = [
            ("pressure", stage.pressure),
            ("queue", stage.queue),
            ("latency.seconds", stage.latency_ms / 1000.0),
            ("errors", stage.error_rate),
            ("credits", f64::from(stage.credits.unwrap_or(0))),
            ("refused", f64::from(u8::from(stage.refused))),
        ];
        gauges("stage", &labels, &values)
    }

    fn of_vertex(&self, report: &PressureReport) -> Vec<MetricSample> {
        let labels = [
            ("job", self.job.name.clone()),
            ("vertex", report.vertex.clone()),
            ("vertex_id", report.vertex_id.to_string()),
        ];
        let latest = self.live.latest();
        let figures = latest.vertices.get(report.vertex_id as usize).cloned().unwrap_or_default();

        let values = [
            ("pressure", report.pressure),
            ("pressure.queue", report.sample.queue),
            ("pressure.credit", report.sample.credit),
            ("pressure.latency.seconds", report.sample.latency_ms / 1000.0),
            ("pressure.errors", report.sample.error_rate),
            ("pressure.memory", report.sample.memory),
            ("pressure.network", report.sample.network),
            ("pressure.state", report.sample.state),
            ("pressure.cpu", report.sample.cpu),
            ("held", f64::from(u8::from(report.held))),
            ("busy.ratio", figures.busy * figures.own_share.unwrap_or(1.0)),
            ("rejected.ratio", figures.rejected_share),
        ];
        gauges("vertex", &labels, &values)
    }
}

/// Returns gauges with the same scope and labels.
pub(crate) fn gauges(
    scope: &str,
    labels: &[(&str, String)],
    values: &[(&str, f64)],
) -> Vec<MetricSample> {
    let labels: Vec<_> =
        labels.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();

    values
        .iter()
        .map(|(name, value)| MetricSample {
            scope: vec![scope.to_owned()],
            labels: labels.clone(),
            name: (*name).to_owned(),
            value: MetricValue::Gauge(*value),
        })
        .collect()
}
