//! The program, the settings and the savepoints of a job, and its start after it has ended.

use super::failure::{Answer, Failure};
use super::jobs::{JobSummary, add_job, check_id};
use super::manager::Manager;
use super::orders::find;
use super::permission::Permission::Change;
use super::route::{Entry, get, post};
use super::secrets::{HIDDEN, hide_in_arguments, hide_in_text, is_secret};
use crate::registry::{JobRecord, Registry};
use actix_web::HttpResponse;
use actix_web::web::{Data, Path, Query};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tidegate_actors::jobmanager::{JOB_REGION_VARIABLE, JobSpec, OrderAction, SETTINGS_VARIABLE};
use tidegate_actors::journal::{JobRestart, JobStatus};
use tidegate_actors::runner::random_id;

/// The option with which a job starts from a checkpoint or savepoint.
const RESTORE: &str = "--restore";

pub(super) const ROUTES: &[Entry] = &[
    get(
        "/tidegate/v1/jobs/{job}/info",
        "Returns the program, arguments and configuration of a job, its savepoints and its restarts",
        |r| r.to(info),
    )
    .answers::<JobInfo>(),
    post(
        Change,
        "/tidegate/v1/jobs/{job}/resume",
        "Submits a job that has ended again, from its newest checkpoint or savepoint; returns the id of the new job",
        |r| r.to(resume),
    )
    .answers::<String>(),
];

/// The program and the settings of a job, and its history. Secrets are hidden.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobInfo {
    /// Its entry in the list of jobs.
    pub summary: JobSummary,
    /// SHA-256 of its program.
    pub program: String,
    /// The arguments of its program.
    pub arguments: Vec<String>,
    /// The names of the environment variables that it got from its user.
    pub environment: Vec<String>,
    /// The settings that its user had configured.
    pub configuration: BTreeMap<String, String>,
    /// The working directory of its program.
    pub folder: String,
    /// The location of its newest checkpoint.
    pub checkpoint: Option<String>,
    /// The locations of its savepoints, oldest first.
    pub savepoints: Vec<String>,
    /// Its latest restarts with their causes, oldest first.
    pub restarts: Vec<JobRestart>,
}

async fn info(job: Path<String>, manager: Data<Manager>) -> Answer {
    let (id, record) = find(&manager, &job)?;
    let environment = record.spec.environment.iter().map(|(name, _)| name.clone());
    Ok(HttpResponse::Ok().json(JobInfo {
        summary: JobSummary::new(&id, &record, &manager.sessions),
        program: record.spec.artifact.clone(),
        arguments: hide_in_arguments(&record.spec.arguments),
        environment: environment
            .filter(|name| name != SETTINGS_VARIABLE)
            .collect(),
        configuration: configuration(&record.spec),
        folder: record.spec.folder.clone(),
        checkpoint: newest_checkpoint(&record).map(str::to_owned),
        savepoints: savepoints(&record)
            .map(|(_, path)| path.to_owned())
            .collect(),
        restarts: record.restarts.clone(),
    }))
}

/// Returns the configuration of the user who submitted a job.
fn configuration(spec: &JobSpec) -> BTreeMap<String, String> {
    let shown = spec.settings().into_iter().map(|(name, value)| {
        let value = if is_secret(&name) {
            HIDDEN.to_owned()
        } else {
            hide_in_text(&value)
        };
        (name, value)
    });
    shown.collect()
}

/// Returns the location of the newest checkpoint. A run that starts without one records the number 0.
fn newest_checkpoint(record: &JobRecord) -> Option<&str> {
    let newest = record.checkpoints.last().filter(|newest| newest.id > 0)?;
    Some(&newest.location)
}

/// Returns the savepoints that users have requested, oldest first, each with `true` if it has stopped the job.
fn savepoints(record: &JobRecord) -> impl DoubleEndedIterator<Item = (bool, &str)> {
    record.orders.iter().filter_map(|known| {
        let stops = match known.order.action {
            OrderAction::Savepoint { .. } => false,
            OrderAction::Stop { .. } => true,
            OrderAction::Cancel | OrderAction::Checkpoint => return None,
        };
        let location = known.answer.as_ref()?.as_ref().ok()?;
        Some((stops, location.as_str()))
    })
}

/// Returns where a job that has ended can resume, or the reason why it can't.
fn resume_location<'a>(id: &str, record: &'a JobRecord) -> Result<&'a str, Failure> {
    if record.end.is_none() {
        let reason = format!("job {id} has not ended, so it can't be resumed");
        return Err(Failure::Conflict(reason));
    }
    let stopped = savepoints(record).rev().find(|(stops, _)| *stops);
    if let Some((_, location)) = stopped {
        return Ok(location);
    }
    if record.status == JobStatus::Finished {
        let reason =
            format!("job {id} has processed all of its input, so there is nothing to resume");
        return Err(Failure::Conflict(reason));
    }
    newest_checkpoint(record).ok_or_else(|| {
        Failure::Conflict(format!(
            "job {id} has no complete checkpoint from which it could resume; submit its program again"
        ))
    })
}

/// Returns the arguments of a program that starts from this location.
fn resumed_arguments(arguments: &[String], location: &str) -> Vec<String> {
    let mut kept = Vec::new();
    let mut all = arguments.iter();
    while let Some(argument) = all.next() {
        if argument == "--" {
            // Options end here.
            kept.extend([RESTORE.to_owned(), location.to_owned(), argument.clone()]);
            kept.extend(all.cloned());
            return kept;
        }
        if argument == RESTORE {
            all.next();
        } else if !argument.starts_with("--restore=") {
            kept.push(argument.clone());
        }
    }
    kept.extend([RESTORE.to_owned(), location.to_owned()]);
    kept
}

/// Lets a job start in the region that has its checkpoint.
fn start_in(manager: &Manager, spec: &mut JobSpec, region: &str) {
    let settings = manager.settings.regions.as_ref();
    let active = settings.map(|settings| {
        let active = |registry: &Registry| settings.active(registry).to_owned();
        manager.replica.read(active)
    });
    let keeps_choice = spec.region().or(active.as_deref()) == Some(region) || region.is_empty();
    if keeps_choice && active.is_some() {
        return;
    }
    spec.environment
        .retain(|(name, _)| name != JOB_REGION_VARIABLE);
    if active.is_some() {
        let variable = (JOB_REGION_VARIABLE.to_owned(), region.to_owned());
        spec.environment.push(variable);
    }
}

#[derive(Deserialize)]
struct NewJob {
    id: Option<String>,
}

async fn resume(job: Path<String>, new: Query<NewJob>, manager: Data<Manager>) -> Answer {
    let (id, record) = find(&manager, &job)?;
    let location = resume_location(&id, &record)?;
    let new_id = new.into_inner().id.unwrap_or_else(random_id);
    check_id(&new_id)?;
    let mut spec = JobSpec {
        arguments: resumed_arguments(&record.spec.arguments, location),
        ..record.spec.clone()
    };
    start_in(&manager, &mut spec, &record.placement.region);
    add_job(&manager, &new_id, spec).await?;
    tracing::info!(job = new_id, "resuming job {id} from {location}");
    Ok(HttpResponse::Ok().json(new_id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resumed_program_gets_one_location() {
        for (given, expected) in [
            ("", "--restore /new"),
            (
                "--fast --restore /old in.csv",
                "--fast in.csv --restore /new",
            ),
            ("--restore=/old --fast", "--fast --restore /new"),
            (
                "--fast -- --restore /old",
                "--fast --restore /new -- --restore /old",
            ),
        ] {
            let given: Vec<String> = given.split_whitespace().map(str::to_owned).collect();
            assert_eq!(resumed_arguments(&given, "/new").join(" "), expected);
        }
    }
}
