//! Failures of a job and of its checkpoints, which matter more than its pace.

use super::reason::{Bottleneck, Diagnosis};
use crate::monitoring::journal::{JobEvent, JobStatus};
use tidegate_engine::checkpoint::CheckpointHistory;
use tidegate_engine::checkpoint::history::CheckpointStatus;
use tidegate_engine::graph::JobGraph;

/// Milliseconds for which a failure is reported after the restart, so that a job that fails repeatedly attracts
/// attention.
const FAILURE_REPORT_MS: i64 = 60_000;

/// Returns the diagnosis for a job that has ended, or that failed shortly before `at`; `None` for a healthy job.
pub fn diagnose_end(
    job: &JobGraph,
    status: JobStatus,
    failure: Option<JobEvent>,
    at: i64,
) -> Option<Diagnosis> {
    let ended = |text: &str| Diagnosis { text: text.to_owned(), ..Diagnosis::default() };
    let (text, failure) = match (status, failure) {
        (JobStatus::Finished, _) => return Some(ended("The job has finished.")),
        (JobStatus::Canceled, _) => return Some(ended("The job was cancelled.")),
        (JobStatus::Failed, Some(failure)) => ("The job has failed", failure),
        (JobStatus::Restarting, Some(failure)) => ("The job restarts after a failure", failure),
        (_, Some(failure)) if at - failure.at < FAILURE_REPORT_MS => {
            ("The job restarted after a failure", failure)
        }
        _ => return None,
    };

    let has_failed = |name: &str| failure.operator.as_deref() == Some(name);
    let operator = job.operators.iter().position(|o| has_failed(&o.name));
    Some(Diagnosis {
        kind: Bottleneck::Failure,
        problem: true,
        vertex: operator.map(|operator| job.operators[operator].vertex.0),
        operator: operator.map(|operator| operator as u32),
        text: format!("{text}: {}", failure.text),
        since: failure.at,
        ..Diagnosis::default()
    })
}

/// Adds the failure of the latest checkpoint to a diagnosis.
pub fn add_checkpoints(found: Diagnosis, checkpoints: &CheckpointHistory) -> Diagnosis {
    let latest = checkpoints
        .history
        .iter()
        .find(|c| !c.is_savepoint && c.status != CheckpointStatus::InProgress);
    let Some(failed) = latest.filter(|c| c.status == CheckpointStatus::Failed) else {
        return found;
    };

    let reason = failed.failure_message.as_deref().unwrap_or("no reason is known");
    if found.problem {
        // The obstacle of the records also delays the barriers, so it comes first.
        return Diagnosis {
            text: format!("{} Checkpoints fail, too: {reason}.", found.text),
            ..found
        };
    }

    Diagnosis {
        kind: Bottleneck::Checkpoints,
        problem: true,
        text: format!("Checkpoints fail: {reason}."),
        advice: "After a failure, the job resumes from the last complete checkpoint.".to_owned(),
        ..Diagnosis::default()
    }
}

/// Adds a lost file of a checkpoint to a diagnosis.
pub(crate) fn add_lost_file(found: Diagnosis, location: Option<String>) -> Diagnosis {
    let Some(location) = location else {
        return found;
    };

    let loss = format!("A file of a checkpoint was deleted or cut short: {location}.");
    if found.problem {
        return Diagnosis { text: format!("{} {loss}", found.text), ..found };
    }

    Diagnosis {
        kind: Bottleneck::Checkpoints,
        problem: true,
        text: loss,
        advice: "The job saves that state again by itself. Let no script or rule of a bucket delete files in its folder."
            .to_owned(),
        ..Diagnosis::default()
    }
}
