//! All that a master knows about its job at one moment. The dashboard, the REST API and the JobManagers read it.

use crate::monitoring::figures::{JobFigures, SubtaskFigures};
use crate::monitoring::journal::{JobEvent, JobStatus};
use crate::monitoring::telemetry::{Recovery, Telemetry};
use serde::{Deserialize, Serialize};
use tidegate_engine::channel::{EdgeId, EdgeKind};
use tidegate_engine::checkpoint::CheckpointHistory;
use tidegate_engine::graph::{JobSettings, Plan};

/// A job in the list of jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobEntry {
    /// The job's id.
    pub id: String,
    /// The job's name.
    pub name: String,
    /// The job's status.
    pub status: JobStatus,
    /// The number of the latest attempt.
    pub attempt: u32,
    /// Start of the job, in milliseconds since 1970.
    pub started: i64,
}

/// Graph and settings of a job, which stay the same while it runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobDescription {
    /// The job.
    #[serde(flatten)]
    pub job: JobEntry,
    /// The version of Tidegate that runs it.
    pub version: String,
    /// The vertices with their operators.
    pub plan: Plan,
    /// The edges, by number.
    pub edges: Vec<JobEdge>,
    /// The names of the operators, by number.
    pub operators: Vec<String>,
    /// Cores that the job may use.
    pub cores: usize,
    /// `true` if the job takes checkpoints.
    pub checkpoints: bool,
    /// The settings of the job.
    pub settings: JobSettings,
    /// The checkpoint storage and the restart strategy, if the job takes checkpoints.
    pub recovery: Option<Recovery>,
    /// `true` if this reader may see records in flight.
    pub show_records: bool,
    /// `true` if SQL defines the job, or a part of it.
    #[serde(default)]
    pub has_script: bool,
}

/// An edge of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobEdge {
    /// The producing vertex.
    pub from: u32,
    /// The consuming vertex.
    pub to: u32,
    /// The kind of partitioner.
    pub kind: EdgeKind,
}

/// The graph, metrics, events and checkpoints of a job at one moment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobReport {
    /// Graph and settings.
    pub description: JobDescription,
    /// The latest metrics.
    pub figures: JobFigures,
    /// The latest metrics of each subtask; empty for large jobs that have ended.
    pub subtasks: Vec<SubtaskFigures>,
    /// The events, oldest first.
    pub events: Vec<JobEvent>,
    /// The latest checkpoints.
    pub checkpoints: CheckpointHistory,
}

impl JobEntry {
    pub(crate) fn new(telemetry: &Telemetry) -> Self {
        let (status, attempt, _) = telemetry.journal.status();
        JobEntry {
            id: telemetry.id.clone(),
            name: telemetry.job.name.clone(),
            status,
            attempt,
            started: telemetry.clock.now().0 - telemetry.began.elapsed().as_millis() as i64,
        }
    }
}

impl JobDescription {
    pub(crate) fn new(telemetry: &Telemetry, show_records: bool) -> Self {
        let job = &telemetry.job;
        let edges = (0..job.edges.len() as u32).map(|edge| {
            let (from, to) = job.ends(EdgeId(edge));
            JobEdge { from: from.0, to: to.0, kind: job.edges[edge as usize].kind }
        });

        JobDescription {
            job: JobEntry::new(telemetry),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            plan: job.plan(),
            edges: edges.collect(),
            operators: job.operators.iter().map(|o| o.name.clone()).collect(),
            cores: telemetry.cores,
            checkpoints: job.settings.checkpoints.is_some(),
            settings: job.settings.clone(),
            recovery: telemetry.recovery.clone(),
            show_records,
            has_script: !job.views().scripts.is_empty(),
        }
    }
}

impl JobReport {
    pub(crate) fn new(telemetry: &Telemetry, show_records: bool) -> Self {
        JobReport {
            description: JobDescription::new(telemetry, show_records),
            figures: (*telemetry.live.latest()).clone(),
            subtasks: (*telemetry.live.subtasks()).clone(),
            events: telemetry.journal.events(0),
            checkpoints: telemetry.checkpoints.latest(),
        }
    }
}
