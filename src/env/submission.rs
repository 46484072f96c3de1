//! Jobs on a cluster: the program submits itself, and JobManagers start it again as the job's master and workers.

use super::StreamEnv;
use crate::{eprintln, logging, stdout};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tidegate_actors::checkpoint_storage::S3;
use tidegate_actors::jobmanager::{
    JOB_REGION_VARIABLE, MasterRole, Submission, epoch_folder, follow, lead, storage_in, submit,
};
use tidegate_actors::runner::JobResult;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::job::Job;

/// `true` once this process has submitted a job.
static SUBMITTED: AtomicBool = AtomicBool::new(false);

/// Ends a process after its role in a job, because the rest of `main` belongs to the process that waits for the result.
#[allow(
    clippy::disallowed_methods,
    reason = "user code that still holds a thread would keep the process alive"
)]
pub(super) fn end_process(role: &str, served: Result) -> ! {
    if let Err(error) = &served {
        tracing::error!("{role}: {error}");
    }
    std::process::exit(i32::from(served.is_err()))
}

/// Returns a program's arguments without those that submit it.
pub(super) fn without_submission(arguments: impl Iterator<Item = String>) -> Vec<String> {
    let mut kept = Vec::new();
    let mut arguments = arguments.peekable();
    while let Some(argument) = arguments.next() {
        let (name, has_value) = match argument.split_once('=') {
            Some((name, _)) => (name, true),
            None => (argument.as_str(), false),
        };
        match name {
            "--detach" => {}
            "--jobmanager" | "--env" if has_value => {}
            "--jobmanager" | "--env" => drop(arguments.next()),
            _ => kept.push(argument),
        }
    }
    kept
}

/// Returns the location of checkpoints for processes in any working directory.
fn absolute_storage(folder: &Path) -> String {
    let text = folder.to_string_lossy();
    match std::path::absolute(folder) {
        Ok(absolute) if !text.starts_with(S3) => absolute.to_string_lossy().into_owned(),
        _ => text.into_owned(),
    }
}

impl StreamEnv {
    /// Submits the job to a cluster, and waits until it ends unless `--detach` is set.
    pub(super) fn submit(&self, name: &str, url: &str) -> Result<JobResult> {
        logging::install();
        self.check_restore()?;
        let managers = self.config.jobmanagers(url)?;
        let value = |name: &str| Some((name.to_owned(), std::env::var(name).ok()?));
        let names = self.args.env.iter().map(String::as_str);
        let names = names.filter(|name| *name != JOB_REGION_VARIABLE);
        let names = names.chain([super::JOB_NAME_VARIABLE, JOB_REGION_VARIABLE]);
        let environment = names.filter_map(value);
        let submission = Submission {
            arguments: without_submission(std::env::args().skip(1)),
            environment: environment.chain([self.config.as_variable()]).collect(),
            // Only the first job of a program gets the chosen id.
            id: std::env::var(super::JOB_ID_VARIABLE)
                .ok()
                .filter(|_| !SUBMITTED.swap(true, Relaxed)),
        };
        let id = submit(&managers, &self.graph(name)?, &submission)?;
        if self.args.detach {
            stdout::print(format_args!("{id}\n")).map_err(super::unprinted)?;
            end_process("client", Ok(()))
        }
        eprintln!("submitted job {id}; `tidegate cancel {id}` cancels it");
        follow(&managers, &id)
    }

    /// Fails for `--restore latest`, which would find nothing: each submission has its own folder.
    fn check_restore(&self) -> Result {
        let checkpoints = &self.args.checkpoints;
        if checkpoints.restore.as_deref() != Some("latest") {
            return Ok(());
        }
        let folder = checkpoints.checkpoint_dir.as_deref();
        let folder = folder.unwrap_or("DIR".as_ref()).display();
        Err(Error::user(format_args!(
            "could not restore 'latest': on a cluster, each submission has its own folder of checkpoints; give the \
             checkpoint as {folder}/JOB/chk-N, or the savepoint that `tidegate stop` printed"
        )))
    }

    /// Leads the job on a cluster until it ends. Its checkpoints are in a folder named after its id, because two jobs
    /// may have the same name.
    pub(super) fn lead(&self, role: &MasterRole, job: Job) -> Result {
        self.check_restore()?;
        let mut run = self.run.clone();
        let (mut checkpoints, mut folder) = (self.args.checkpoints.clone(), role.job.clone());
        let storage = checkpoints.checkpoint_dir.as_deref().map(absolute_storage);
        if let Some((region, storage)) = role.region.as_ref().zip(storage.as_ref()) {
            checkpoints.checkpoint_dir = Some(storage_in(storage, &region.name).into());
            folder = epoch_folder(&role.job, region.epoch);
        }
        run.checkpointing = checkpoints.checkpointing(&folder)?;
        if let Some(checkpointing) = &mut run.checkpointing {
            checkpointing.discard_after = super::discard_after(&self.config, true);
            if role.run > 1 {
                // The previous run took newer checkpoints than the one that `--restore` names.
                checkpointing.go_on();
            }
        }
        lead(role, job, run, storage.unwrap_or_default())
    }
}
