//! Decides which job a new one continues, so that no line of jobs runs twice or loses its state.
//!
//! A JobManager plans a start on the cluster state that it sees. The cluster state accepts the plan only if no job of the
//! same line or name has started or ended since, so of two requests at the same time one is planned again.

#[cfg(test)]
mod tests;

use super::ClusterState;
use super::arguments::{restore_location, restoring};
use super::command::{Command, Refused};
use super::job::{JobRecord, Lineage};
use super::saved_state::NoState;
use super::savepoints::absolute;
use std::path::{Path, PathBuf};
use tidegate_actors::cluster_client::JobSpec;

type Job<'a> = (&'a String, &'a JobRecord);

/// The state from which a user wants a new job to start.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    /// The state that its arguments name, if any.
    Arguments,
    /// The state of the job with this id.
    Job(&'a str),
    /// The state of the latest job with its name.
    Name,
    /// No state, unless a job with its name runs.
    NameWithoutState,
}

/// A job that may start.
pub(crate) struct Start {
    pub spec: JobSpec,
    /// The region that has its state, if it continues another job.
    pub region: Option<String>,
    /// `None` if the start depends on no other job.
    lineage: Option<Lineage>,
}

impl ClusterState {
    /// Plans the start of a job, or returns the reason why it must not start.
    pub(crate) fn plan_start(&self, spec: JobSpec, origin: Origin<'_>) -> Result<Start, String> {
        match origin {
            Origin::Arguments => self.plan_submission(spec),
            Origin::Job(id) => {
                let earlier = self
                    .jobs
                    .get_key_value(id)
                    .ok_or_else(|| Refused::UnknownJob(id.to_owned()).to_string())?;
                self.plan_resumption(spec, earlier)
            }
            Origin::Name => self.plan_by_name(spec, true),
            Origin::NameWithoutState => self.plan_by_name(spec, false),
        }
    }

    /// Returns the command for a start that was planned on this cluster state.
    pub(crate) fn start_command(&self, job: String, start: Start, at: i64) -> Command {
        let spec = start.spec;
        match start.lineage {
            Some(lineage) if self.knows_lineage() => {
                Command::Continue { job, spec, lineage, seen: self.job_events, at }
            }
            _ => Command::Submit { job, spec, at },
        }
    }

    pub(super) fn continue_job(
        &mut self,
        job: String,
        spec: JobSpec,
        lineage: Lineage,
        seen: u64,
        at: i64,
    ) -> Result<(), Refused> {
        if self.jobs.contains_key(&job) {
            return Ok(());
        }

        let is_related = |other: &Job<'_>| {
            other.1.spec.name == spec.name || lineage.first.as_ref() == Some(line_of(*other))
        };
        let mut related = self.jobs.iter().filter(is_related);
        if let Some((other, _)) = related.find(|(_, other)| other.lineage.event > seen) {
            return Err(Refused::Outdated(other.clone()));
        }

        let record = JobRecord { lineage, ..JobRecord::new(spec, at) };
        self.jobs.insert(job.clone(), record);
        self.count_event(&job);
        Ok(())
    }

    /// Numbers the start or the end of a job.
    pub(super) fn count_event(&mut self, job: &str) {
        // Older JobManagers don't count, and all must have the same cluster state.
        if self.knows_lineage()
            && let Some(record) = self.jobs.get_mut(job)
        {
            self.job_events += 1;
            record.lineage.event = self.job_events;
        }
    }

    /// Returns `true` if the next start by name depends on a job that has ended, so the cluster state must not forget it.
    pub(crate) fn is_awaited(&self, id: &str, job: &JobRecord) -> bool {
        job.lineage.is_named
            && self.predecessor_by_name(&job.spec.name).is_some_and(|(latest, _)| latest == id)
    }

    fn plan_resumption(&self, mut spec: JobSpec, earlier: Job<'_>) -> Result<Start, String> {
        let (id, record) = earlier;
        if record.end.is_none() {
            return Err(format!("job {id} has not ended, so it can't be resumed"));
        }
        if let Some((later, _)) = self.successor(earlier) {
            return Err(format!(
                "job {later} has continued job {id}, and a second one would repeat its output; use job {later} instead"
            ));
        }

        let location = record.resume_location().map_err(|reason| format!("job {id} {reason}"))?;
        spec.arguments = restoring(&spec.arguments, location);
        Ok(Start {
            spec,
            region: Some(record.placement.region.clone()),
            lineage: Some(inherited(earlier)),
        })
    }

    fn plan_by_name(&self, spec: JobSpec, keeps_state: bool) -> Result<Start, String> {
        let name = spec.name.clone();
        if let Some(job) = self.jobs.get(&name) {
            return Err(format!(
                "job {name} has ended; resume it by its name, '{}'",
                job.spec.name
            ));
        }
        if let Some((id, _)) = self.named(&name).find(|(_, job)| job.end.is_none()) {
            return Err(format!("job {id} runs with the name '{name}' already"));
        }

        let given_location = restore_location(&spec.arguments).map(str::to_owned);
        let is_wanted = |(_, job): &Job<'_>| {
            keeps_state
                && (given_location.is_none() || given_location == job.lineage.given_location)
        };
        let mut start = match self.predecessor_by_name(&name).filter(is_wanted) {
            None => self.plan_submission(spec)?,
            Some(earlier) => self.plan_resumption(spec, earlier).map_err(|reason| {
                format!("could not resume '{name}': {reason}; name its state with --restore PATH, or start without any with \
                     --job-without-state")
            })?,
        };

        let lineage = start.lineage.get_or_insert_default();
        lineage.is_named = true;
        lineage.given_location = given_location;
        Ok(start)
    }

    /// Plans a job as its arguments describe it. A user may go back to an older savepoint, or try one in another job.
    fn plan_submission(&self, spec: JobSpec) -> Result<Start, String> {
        let Some(location) = start_location(&spec) else {
            return Ok(Start { spec, region: None, lineage: None });
        };

        let owner = self.jobs.iter().find(|job| has_saved(*job, &location));
        let is_rival = |other: &Job<'_>| {
            let follows_owner =
                owner.is_some_and(|owner| owner.0 != other.0 && line_of(owner) == line_of(*other));
            other.1.end.is_none()
                && (follows_owner || start_location(&other.1.spec).as_ref() == Some(&location))
        };
        if let Some((rival, _)) = self.named(&spec.name).find(is_rival) {
            return Err(format!(
                "job {rival} continues from {} already, and a second one would repeat its output; stop that job, or give this \
                 one other sinks and another name with TIDEGATE_JOB_NAME",
                location.display()
            ));
        }

        let is_continued = |owner: &Job<'_>| {
            owner.1.spec.name == spec.name
                || owner.1.end.is_some() && self.successor(*owner).is_none()
        };
        let lineage = owner.filter(is_continued).map(inherited).unwrap_or_default();
        Ok(Start { spec, region: None, lineage: Some(lineage) })
    }

    /// Returns the job that continues one that has ended. A job that has ended before its first checkpoint doesn't count.
    fn successor(&self, earlier: Job<'_>) -> Option<Job<'_>> {
        let follows = |job: &JobRecord| {
            job.end.is_none() || job.has_advanced() && order(job) > order(earlier.1)
        };
        // Jobs that an older JobManager has started have no line.
        let is_related = |other: Job<'_>| match other.1.lineage.event {
            0 => {
                start_location(&other.1.spec).is_some_and(|location| has_saved(earlier, &location))
            }
            _ => line_of(other) == line_of(earlier),
        };

        self.jobs
            .iter()
            .filter(|other| follows(other.1) && is_related(*other))
            .max_by_key(|(_, job)| (job.end.is_none(), order(job)))
    }

    /// Returns the job whose state the next one with this name must not lose.
    fn predecessor_by_name(&self, name: &str) -> Option<Job<'_>> {
        self.named(name)
            .filter(|(_, job)| job.resume_location() != Err(NoState::NoCheckpoint))
            .max_by_key(|(_, job)| (job.has_advanced(), order(job)))
            .filter(|(_, job)| job.resume_location() != Err(NoState::Finished))
    }

    fn named(&self, name: &str) -> impl Iterator<Item = Job<'_>> {
        self.jobs.iter().filter(move |(_, job)| job.spec.name == name)
    }
}

fn line_of((id, job): Job<'_>) -> &String {
    job.lineage.first.as_ref().unwrap_or(id)
}

fn inherited(earlier: Job<'_>) -> Lineage {
    Lineage { first: Some(line_of(earlier).clone()), ..earlier.1.lineage.clone() }
}

/// Orders jobs by their end. Jobs from an older version of the cluster state have only the time of their end.
fn order(job: &JobRecord) -> (u64, Option<i64>) {
    (job.lineage.event, job.ended)
}

/// Returns `true` if a job has taken the checkpoint or savepoint at this location.
fn has_saved((id, job): Job<'_>, location: &Path) -> bool {
    let folder = location.parent().and_then(Path::file_name).unwrap_or_default();
    let savepoints = job.savepoints();
    let mut known =
        savepoints.iter().map(|saved| &*saved.location).chain(job.checkpoint_location());
    folder.to_string_lossy().starts_with(id)
        || known.any(|saved| absolute(&job.spec, saved) == location)
}

fn start_location(spec: &JobSpec) -> Option<PathBuf> {
    restore_location(&spec.arguments).map(|location| absolute(spec, location))
}
