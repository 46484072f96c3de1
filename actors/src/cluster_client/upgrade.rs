//! Requests a handover from a cluster, and follows it to its end.

use super::submission::{follow, upload};
use super::{CallError, HandoverOptions, JobManagers, JobSpec, Submission};
use crate::monitoring::journal::JobStatus;
use crate::system::pause::pause;
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::job::Job;

/// Environment variable with the [`Upgrade`] that `tidegate upgrade` wants from a program.
const UPGRADE_VARIABLE: &str = "TIDEGATE_UPGRADE";

/// The time between two requests for the step of a handover.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The longest time for which a submission watches the start of its job.
const MAX_START_WAIT: Duration = Duration::from_secs(30);

/// The request to hand a job over to another program.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UpgradeRequest {
    /// The program with its arguments.
    pub spec: Option<JobSpec>,
    /// `true` instead of a `spec` goes back to the program before the latest upgrade. So does a request with neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<bool>,
    /// The user's choices.
    #[serde(default)]
    pub options: HandoverOptions,
}

/// The progress of a handover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum HandoverStatus {
    /// It is in this step.
    Running(String),
    /// It has ended well, with this result.
    Done(String),
    /// It was aborted or rolled back, for this reason.
    Failed(String),
}

/// The way in which a job gets another parallelism.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Rescaled {
    /// It has that parallelism already.
    Unchanged,
    /// A handover has started.
    Handover,
    /// It restarts, for this reason.
    InPlace(String),
}

/// An upgrade that a program is to request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The id of the handover. A request that is sent twice starts only one.
    pub id: String,
    /// The user's choices.
    pub options: HandoverOptions,
    /// `true` if the program is to drop the state of operators that it doesn't have.
    #[serde(default)]
    pub allow_non_restored_state: bool,
}

impl Upgrade {
    /// Returns the upgrade that `tidegate upgrade` wants from this process.
    pub fn from_environment() -> Option<Self> {
        serde_json::from_str(&std::env::var(UPGRADE_VARIABLE).ok()?).ok()
    }

    /// Returns the environment variable that passes this upgrade to a program.
    pub fn environment(&self) -> (&'static str, String) {
        let text = serde_json::to_string(self).expect("it has only texts and flags");
        (UPGRADE_VARIABLE, text)
    }

    /// Asks the cluster to hand a job over to this program, or to the previous one without `program`.
    pub fn request(
        &self,
        managers: &JobManagers,
        job: &str,
        program: Option<(&Job, &Submission)>,
    ) -> Result {
        let spec = program.map(|(graph, submission)| upload(managers, graph, submission));
        let rollback = spec.is_none().then_some(true);
        let request = UpgradeRequest { spec: spec.transpose()?, rollback, options: self.options };

        let mut path = path(job, &self.id);
        if self.allow_non_restored_state {
            path += "?allow-non-restored-state=true";
        }
        Ok(managers.post(&path, &request)?)
    }
}

fn path(job: &str, handover: &str) -> String {
    format!("/tidegate/v1/jobs/{job}/handovers/{handover}")
}

/// Waits for the end of a handover, and calls `show` with each step. Returns `None` if the job has no such handover.
pub fn follow_handover(
    managers: &JobManagers,
    job: &str,
    handover: &str,
    mut show: impl FnMut(&str),
) -> Result<Option<Result<String, String>>, CallError> {
    let mut shown = String::new();
    loop {
        match managers.get(&path(job, handover))? {
            None => return Ok(None),
            Some(HandoverStatus::Done(text)) => return Ok(Some(Ok(text))),
            Some(HandoverStatus::Failed(reason)) => return Ok(Some(Err(reason))),
            Some(HandoverStatus::Running(step)) if step != shown => {
                show(&step);
                shown = step;
            }
            Some(HandoverStatus::Running(_)) => pause(POLL_INTERVAL),
        }
    }
}

/// A job in the list of a cluster.
#[derive(Deserialize)]
pub struct ListedJob {
    /// Its id.
    pub id: String,
    /// Its name.
    pub name: String,
    status: JobStatus,
    ended: Option<i64>,
}

/// Waits until a job runs, and returns its error if it ends before that: it may refuse the state that it resumes from.
/// A job that takes long to get slots or to load its state counts as started.
pub fn wait_for_start(managers: &JobManagers, id: &str) -> Result {
    let began = Instant::now();
    while let Some(job) = find_running_job(managers, id)? {
        if job.status != JobStatus::Initializing || began.elapsed() > MAX_START_WAIT {
            return Ok(());
        }
        pause(POLL_INTERVAL);
    }
    follow(managers, id).map(drop)
}

/// Returns the job that has not ended and has this name or id.
pub fn find_running_job(managers: &JobManagers, name: &str) -> Result<Option<ListedJob>> {
    let mut jobs: Vec<ListedJob> = managers.get("/tidegate/v1/jobs")?;
    jobs.retain(|job| job.ended.is_none() && (job.name == name || job.id == name));
    if jobs.len() > 1 {
        return Err(Error::user(format_args!(
            "could not upgrade '{name}': {} running jobs have this name; give the id of one, which `tidegate list` shows",
            jobs.len()
        )));
    }
    Ok(jobs.pop())
}
