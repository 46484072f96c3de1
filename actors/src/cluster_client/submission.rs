//! Submits the program of this process to a cluster, and waits for the end of its job.

use super::{CallError, JobEnd, JobManagers, JobSpec};
use crate::execution::job_result::JobResult;
use crate::execution::runner::random_id;
use crate::system::hex::hex;
use crate::system::pause::pause;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::time::Duration;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::graph::VertexId;
use tidegate_engine::job::Job;

/// The program of this process, even if its file has been replaced since.
const PROGRAM: &str = "/proc/self/exe";

/// The time between two checks whether a job has ended.
const END_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The command line and environment of a submitted job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Submission {
    /// The arguments of the program, without those that submit it.
    pub arguments: Vec<String>,
    /// Environment variables of the job's processes.
    pub environment: Vec<(String, String)>,
    /// The id of the new job; random if `None`.
    pub id: Option<String>,
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Unreachable { .. } | CallError::NoLeader { .. } => Error::external(error),
            CallError::Refused { .. } => Error::user(error),
        }
    }
}

/// Returns the SHA-256 of a file in hexadecimal digits. A cluster identifies programs by it.
pub fn artifact_hash(mut file: &File) -> io::Result<String> {
    let mut hash = Sha256::new();
    let mut buffer = vec![0; 1 << 20];
    loop {
        match file.read(&mut buffer)? {
            0 => break,
            count => hash.update(&buffer[..count]),
        }
    }
    Ok(hex(&hash.finalize()))
}

/// Submits this program as a job, and returns the job's id.
pub fn submit(managers: &JobManagers, job: &Job, submission: &Submission) -> Result<String> {
    post_job(managers, job, submission, "")
}

/// Submits this program as the only running job with its name. It resumes the latest such job, unless it is to start
/// `without_state`.
pub fn submit_by_name(
    managers: &JobManagers,
    job: &Job,
    submission: &Submission,
    without_state: bool,
) -> Result<String> {
    let query = format!("?by-name=true&without-state={without_state}");
    post_job(managers, job, submission, &query)
}

fn post_job(
    managers: &JobManagers,
    job: &Job,
    submission: &Submission,
    query: &str,
) -> Result<String> {
    let spec = upload(managers, job, submission)?;
    // The client chooses the id, so a submission that is sent twice starts only one job.
    let id = submission.id.clone().unwrap_or_else(random_id);
    let () = managers.post(&format!("/tidegate/v1/jobs/{id}/submit{query}"), &spec)?;
    Ok(id)
}

/// Sends this program to the cluster unless it has it, and returns the description of its job.
pub(super) fn upload(
    managers: &JobManagers,
    job: &Job,
    submission: &Submission,
) -> Result<JobSpec> {
    // Reject a job that needs a single process before its program is sent.
    job.check_distributed()?;

    let unreadable = |error| Error::internal(format_args!("could not read this program: {error}"));
    let program = File::open(PROGRAM).map_err(unreadable)?;
    let artifact = artifact_hash(&program).map_err(unreadable)?;

    let path = format!("/tidegate/v1/artifacts/{artifact}");
    let is_known: bool = managers.get(&path)?;
    if !is_known {
        managers.put_file(&path, &program)?;
    }

    let folder = std::env::current_dir().unwrap_or_default();
    let slots = job.tasks.iter().map(|task| task.parallelism).max();
    Ok(JobSpec {
        name: job.name.clone(),
        artifact,
        arguments: submission.arguments.clone(),
        environment: submission.environment.clone(),
        folder: folder.to_string_lossy().into_owned(),
        slots: slots.unwrap_or(1),
        subtasks: (0..job.vertices.len() as u32)
            .map(|vertex| job.parallelism(VertexId(vertex)))
            .sum(),
        checkpoints: job.settings.checkpoints.is_some(),
        parallelism: BTreeMap::new(),
    })
}

/// Waits until a job has ended, and returns its result.
pub fn follow(managers: &JobManagers, id: &str) -> Result<JobResult> {
    loop {
        let end: Option<JobEnd> = managers.get(&format!("/tidegate/v1/jobs/{id}/end"))?;
        if let Some(end) = end {
            return match (end.error, end.result) {
                (Some(error), _) => Err(error),
                (None, result) => Ok(result.unwrap_or_default()),
            };
        }
        pause(END_POLL_INTERVAL);
    }
}
