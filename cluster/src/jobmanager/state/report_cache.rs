//! A cache of the latest reports of masters: a page sends many requests at the same time, and one report answers them all.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::JobReport;
use tidegate_actors::figures::SubtaskFigures;
use tidegate_actors::flink_metrics::count_waits_of_sinks;
use tidegate_engine::sync::Mutex;

/// The time for which a report answers further requests.
const MAX_REPORT_AGE: Duration = Duration::from_millis(500);

/// The report of a master, and its subtasks as Flink counts them.
#[derive(Clone)]
pub(crate) struct CachedReport {
    pub report: Arc<JobReport>,
    pub subtasks: Arc<Vec<SubtaskFigures>>,
}

/// The latest reports of masters by job.
#[derive(Default)]
pub(crate) struct Reports(Mutex<HashMap<String, (Instant, CachedReport)>>);

impl Reports {
    /// Returns the report of a job, unless it is too old.
    pub fn fresh(&self, job: &str) -> Option<CachedReport> {
        let mut reports = self.0.lock();
        // This also removes the reports of jobs that have ended.
        reports.retain(|_, (at, _)| at.elapsed() < MAX_REPORT_AGE);
        reports.get(job).map(|(_, report)| report.clone())
    }

    /// Stores the report of a job.
    pub fn keep(&self, job: &str, report: &CachedReport) {
        let mut reports = self.0.lock();
        reports.insert(job.to_owned(), (Instant::now(), report.clone()));
    }
}

impl CachedReport {
    /// Creates the entry of a report. A job without metrics gets empty subtasks, so that clients can request them immediately.
    pub fn new(report: Arc<JobReport>) -> Self {
        let plan = &report.description.plan;
        let mut subtasks = report.subtasks.clone();
        if subtasks.is_empty() {
            subtasks = plan
                .vertices
                .iter()
                .flat_map(|vertex| (0..vertex.parallelism).map(|subtask| (vertex.id, subtask)))
                .map(|(vertex, subtask)| SubtaskFigures {
                    vertex,
                    subtask,
                    ..SubtaskFigures::default()
                })
                .collect();
        }

        count_waits_of_sinks(plan, &mut subtasks);
        CachedReport { report, subtasks: Arc::new(subtasks) }
    }
}
