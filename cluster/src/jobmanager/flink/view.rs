//! A job with Flink's names and statuses, from the cluster state and the report of its master.

use super::FlinkError;
use crate::jobmanager::http::part;
use crate::jobmanager::jobs::masters::latest_report;
use crate::jobmanager::jobs::orders::is_id;
use crate::jobmanager::relay::Masters;
use crate::jobmanager::state::{Cluster, Sessions};
use crate::jobmanager::taskmanagers::taskmanager_statuses;
use crate::registry::{ClusterState, JobRecord};
use actix_web::{FromRequest, HttpRequest, dev::Payload};
use futures_util::future::{FutureExt, LocalBoxFuture};
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};
use std::sync::Arc;
use tidegate_actors::cluster_client::JobReport;
use tidegate_actors::figures::SubtaskFigures;
use tidegate_actors::flink_metrics::flink_vertex_id;
use tidegate_actors::journal::JobStatus;
use tidegate_actors::remote::SubtaskRanges;
use tidegate_engine::clock::Clock;
use tidegate_engine::graph::PlanVertex;

/// The statuses of a job, in Flink's order.
const JOB_STATES: [&str; 11] = [
    "INITIALIZING",
    "CREATED",
    "RUNNING",
    "FAILING",
    "FAILED",
    "CANCELLING",
    "CANCELED",
    "FINISHED",
    "RESTARTING",
    "SUSPENDED",
    "RECONCILING",
];

/// The statuses of a subtask.
pub(super) const TASK_STATES: [&str; 10] = [
    "CREATED",
    "SCHEDULED",
    "DEPLOYING",
    "INITIALIZING",
    "RUNNING",
    "FINISHED",
    "CANCELING",
    "CANCELED",
    "FAILED",
    "RECONCILING",
];

/// The statuses of a subtask, as lists of jobs write them.
const TASK_NAMES: [&str; 10] = [
    "created",
    "scheduled",
    "deploying",
    "initializing",
    "running",
    "finished",
    "canceling",
    "canceled",
    "failed",
    "reconciling",
];

/// A job with the latest report of its master.
pub(super) struct JobView {
    pub id: String,
    pub record: JobRecord,
    /// The report of its master; `None` before it runs.
    pub report: Option<Arc<JobReport>>,
    subtasks: Arc<Vec<SubtaskFigures>>,
}

/// Looks up a job in the cluster state by its whole id.
pub(super) fn record(cluster: &Cluster, id: &str) -> Result<JobRecord, FlinkError> {
    if !is_id(id) {
        return Err(FlinkError::bad(format!(
            "Bad request, could not parse parameters: Cannot resolve path parameter (jobid) from value \"{id}\"."
        )));
    }

    cluster
        .replica
        .read(|cluster_state| cluster_state.jobs.get(id).cloned())
        .ok_or_else(|| FlinkError::missing(format!("Job {id} not found")))
}

/// Returns a job with the latest report of its master.
pub(super) async fn view(masters: &Masters, id: &str) -> Result<JobView, FlinkError> {
    let record = record(&masters.cluster, id)?;
    let latest = latest_report(masters, id, &record).await;
    let (report, subtasks) = match latest {
        Some(latest) => (Some(latest.report), latest.subtasks),
        None => (None, Arc::default()),
    };
    Ok(JobView { id: id.to_owned(), record, report, subtasks })
}

/// The ids in the path of a request, decoded.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Ids {
    id: String,
    vertex: String,
}

/// A handler takes the job in its path as an argument.
impl FromRequest for JobView {
    type Error = FlinkError;
    type Future = LocalBoxFuture<'static, Result<Self, FlinkError>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let masters = part::<Masters>(request);
        let Ids { id, .. } = request.match_info().load().unwrap_or_default();
        Box::pin(async move { view(&masters, &id).await })
    }
}

/// The job and the vertex in the path of a request.
pub(super) struct Vertex(pub JobView, pub PlanVertex);

impl FromRequest for Vertex {
    type Error = FlinkError;
    type Future = LocalBoxFuture<'static, Result<Self, FlinkError>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let Ids { vertex: id, .. } = request.match_info().load().unwrap_or_default();
        Box::pin(JobView::extract(request).map(move |view| {
            let view = view?;
            let vertex = view.vertex(&id)?.clone();
            Ok(Vertex(view, vertex))
        }))
    }
}

pub(super) fn now() -> i64 {
    Clock::System.now().0
}

/// Returns the status of a job with Flink's name.
pub(super) fn job_state(record: &JobRecord) -> &'static str {
    match record.status {
        JobStatus::Initializing if record.run == 0 => "CREATED",
        JobStatus::Initializing => "INITIALIZING",
        JobStatus::Running => "RUNNING",
        JobStatus::Restarting => "RESTARTING",
        JobStatus::Finished => "FINISHED",
        JobStatus::Canceled => "CANCELED",
        JobStatus::Failed => "FAILED",
        _ => "RECONCILING",
    }
}

/// Returns the status of the subtasks of a job.
pub(super) fn task_state(record: &JobRecord) -> &'static str {
    match job_state(record) {
        "CREATED" => "SCHEDULED",
        "RESTARTING" => "DEPLOYING",
        state => state,
    }
}

/// Returns the number of subtasks in each status: `count` in `state`, and 0 in the others.
pub(super) fn counts(state: &str, count: u32) -> Value {
    let counts = TASK_STATES.iter().map(|other| {
        let count = if *other == state { count } else { 0 };
        ((*other).to_owned(), json!(count))
    });
    Value::Object(counts.collect())
}

/// Returns the milliseconds between two times, or until now.
pub(super) fn duration(began: i64, ended: Option<i64>) -> i64 {
    (ended.unwrap_or_else(now) - began).max(0)
}

/// The entry of a job in lists. Lists are long, so this type is serialized directly instead of through [`Value`].
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Overview<'a> {
    jid: &'a str,
    name: &'a str,
    #[serde(rename = "jobType")]
    job_type: &'static str,
    #[serde(rename = "schedulerType")]
    scheduler_type: &'static str,
    start_time: i64,
    end_time: i64,
    duration: i64,
    state: &'static str,
    last_modification: i64,
    tasks: TaskCounts,
    pending_operators: u32,
}

impl<'a> Overview<'a> {
    pub fn of(id: &'a str, record: &'a JobRecord) -> Self {
        Overview {
            jid: id,
            name: &record.spec.name,
            job_type: "STREAMING",
            scheduler_type: "Default",
            start_time: record.submitted,
            end_time: record.ended.unwrap_or(-1),
            duration: duration(record.submitted, record.ended),
            state: job_state(record),
            last_modification: record.times.values().max().copied().unwrap_or(record.submitted),
            tasks: TaskCounts(task_state(record), record.spec.subtasks),
            pending_operators: 0,
        }
    }
}

/// The status of all subtasks, and their number. In lists, Flink writes the statuses in lower case.
struct TaskCounts(&'static str, u32);

impl Serialize for TaskCounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut counts = serializer.serialize_map(Some(TASK_STATES.len() + 1))?;
        for (state, name) in TASK_STATES.iter().zip(TASK_NAMES) {
            let count = if *state == self.0 { self.1 } else { 0 };
            counts.serialize_entry(name, &count)?;
        }
        counts.serialize_entry("total", &self.1)?;
        counts.end()
    }
}

/// Returns the latest time at which a job reached each status.
pub(super) fn timestamps(record: &JobRecord) -> Value {
    let time = |state: &str| match state {
        "CREATED" => record.submitted,
        state => record.times.get(state).copied().unwrap_or(0),
    };
    let times = JOB_STATES.iter().map(|state| ((*state).to_owned(), json!(time(state))));
    Value::Object(times.collect())
}

impl JobView {
    pub fn vertices(&self) -> &[PlanVertex] {
        match &self.report {
            Some(report) => &report.description.plan.vertices,
            None => &[],
        }
    }

    /// Returns a vertex by Flink's id.
    pub fn vertex(&self, id: &str) -> Result<&PlanVertex, FlinkError> {
        self.vertices()
            .iter()
            .find(|vertex| flink_vertex_id(vertex) == id)
            .ok_or_else(|| FlinkError::missing(format!("JobVertex {id} not found")))
    }

    /// Returns the metrics of a vertex's subtasks, in their order.
    pub fn subtasks(&self, vertex: &PlanVertex) -> Vec<&SubtaskFigures> {
        self.subtasks.iter().filter(|subtask| subtask.vertex == vertex.id).collect()
    }

    /// Returns the start time of the current attempt.
    pub fn began(&self) -> i64 {
        ["INITIALIZING", "RESTARTING"]
            .iter()
            .filter_map(|state| self.record.times.get(*state).copied())
            .max()
            .unwrap_or(self.record.submitted)
    }

    /// Returns the time at which all subtasks of the current attempt were running.
    fn runs_since(&self) -> Option<i64> {
        self.record.times.get("RUNNING").copied().filter(|since| *since >= self.began())
    }

    /// Returns the milliseconds from the start of the current attempt to its latest metrics.
    pub fn ran_until_report(&self) -> u64 {
        let at = self.report.as_ref().map_or(0, |report| report.figures.at);
        let since = self.runs_since().unwrap_or(at);
        (at - since).max(0) as u64
    }

    /// Returns the milliseconds that the current attempt has spent in each status. Flink's dashboard hangs if one is missing.
    pub fn state_durations(&self) -> [(&'static str, u64); 5] {
        let end = self.record.ended.unwrap_or_else(now);
        let running = self.runs_since().unwrap_or(end);
        let ms = |from: i64, to: i64| (to - from).max(0) as u64;
        [
            ("CREATED", 0),
            ("SCHEDULED", 0),
            ("DEPLOYING", 0),
            ("INITIALIZING", ms(self.began(), running)),
            ("RUNNING", ms(running, end)),
        ]
    }

    /// Returns the TaskManager that runs a subtask, and its address.
    pub fn site(&self, sessions: &Sessions, subtask: u32) -> (String, String) {
        let workers = &self.record.workers;
        let slots: Vec<u32> = workers.iter().map(|site| site.slots).collect();
        let worker = SubtaskRanges::of_slots(&slots).worker_of(subtask);

        let id =
            workers.get(worker as usize).map(|site| site.taskmanager.clone()).unwrap_or_default();
        let host = sessions.report_of(&id).map(|report| report.host.to_string());
        (id, host.unwrap_or_else(|| "(unassigned)".to_owned()))
    }
}

/// Returns the name that Flink gives a chain of operators.
pub(super) fn vertex_name(vertex: &PlanVertex) -> String {
    let names = vertex.operators.iter().map(|operator| match operator.kind.as_str() {
        "source" => format!("Source: {}", operator.name),
        "sink" => format!("Sink: {}", operator.name),
        _ => operator.name.clone(),
    });
    names.collect::<Vec<_>>().join(" -> ")
}

/// Returns the number of slots of all TaskManagers, and of the free ones.
pub(super) fn slots(cluster: &Cluster, sessions: &Sessions) -> (u32, u32) {
    let all = taskmanager_statuses(cluster, sessions);
    let total = all.iter().map(|status| status.slots).sum();
    let free = all.iter().map(|status| status.free).sum();
    (total, free)
}

/// Returns the number of jobs in a status.
pub(super) fn jobs_in(cluster_state: &ClusterState, state: &str) -> usize {
    cluster_state.jobs.values().filter(|job| job_state(job) == state).count()
}
