//! The summary of a job on a cluster, as all commands read it.

use crate::table::duration_text;
use serde::Deserialize;
use tidegate::actors::cluster_client::{CallError, JobManagers};
use tidegate::actors::journal::JobStatus;

/// The time for which the list of jobs shows why a job was started again.
const RECENT_LOSS_MS: i64 = 60 * 60 * 1000;

/// A job as JobManagers list it.
#[derive(Deserialize)]
pub(super) struct JobSummary {
    pub id: String,
    pub name: String,
    pub status: JobStatus,
    pub attempt: u32,
    pub slots: u32,
    pub started: i64,
    pub ended: Option<i64>,
    pub waits: Option<String>,
    pub error: Option<String>,
    #[serde(default)]
    pub problem: Option<String>,
    loss: Option<Loss>,
    handover: Option<String>,
}

/// The latest restart of a job.
#[derive(Deserialize)]
struct Loss {
    at: i64,
    reason: String,
}

impl JobSummary {
    /// Requests the summary of a job that is named by its id, by the beginning of it, or as `current`.
    pub fn fetch(managers: &JobManagers, name: &str) -> Result<Self, CallError> {
        managers.get(&format!("/tidegate/v1/jobs/{name}/summary"))
    }

    /// Returns why the job has failed, waits, is handed over, needs attention, or was restarted not long ago.
    pub fn note(&self, now: i64) -> String {
        if let Some(reason) = self.error.as_ref().or(self.waits.as_ref()) {
            return reason.clone();
        }

        let is_recent = |loss: &&Loss| now - loss.at < RECENT_LOSS_MS;
        let loss = self.loss.as_ref().filter(is_recent).map(|loss| {
            if self.status != JobStatus::Running {
                return format!("restarts: {}", loss.reason);
            }
            let ago = duration_text(now - loss.at);
            format!("restarted {ago} ago: {}", loss.reason)
        });
        let handover = self.handover.iter().map(|step| format!("handover: {step}"));
        let notes: Vec<String> = handover.chain(self.problem.clone()).chain(loss).collect();
        notes.join("; ")
    }
}
