//! The name of a script's job, under which its checkpoints lie.
//!
//! Without `pipeline.name`, a new job is named after its first target. An edit may put another target first, so a job that resumes
//! looks for the checkpoints that have its tables, and keeps their name.

use crate::plan::{Plan, sink_uid, source_uid};
use crate::script::Script;
use std::collections::BTreeSet;
use tidegate::SavedJobs;
use tidegate::engine::checkpoint::CheckpointMetadata;
use tidegate::prelude::*;

const SETTING: &str = "pipeline.name";

/// Returns the name of a job that continues no other.
pub(super) fn of_new_job(script: &Script, plan: &Plan) -> String {
    let first_target = || plan.inserts.first().map(|(table, _)| table.name.clone());
    script.settings.options.text(SETTING).or_else(first_target).unwrap_or("query".to_owned())
}

/// Returns the names of the tables that a job writes, in the order of its statements.
pub(super) fn targets_of(plan: &Plan) -> Vec<String> {
    plan.inserts.iter().map(|(table, _)| table.name.clone()).collect()
}

/// The search for the job that a script continues.
pub(super) struct Search<'a> {
    saved: SavedJobs<'a>,
    /// The uids of the script's sources.
    sources: BTreeSet<String>,
    /// Never empty.
    targets: Vec<String>,
    /// `true` if the user allows the job to lose a target.
    pub may_drop: bool,
    /// `true` if other jobs are expected to read the same tables, as in the shell.
    pub has_neighbours: bool,
}

/// The likeness of a saved job and the script. The greatest one is continued.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Likeness {
    shared_targets: usize,
    /// `true` if the script has all targets of the job.
    keeps_targets: bool,
    saved_at: Timestamp,
    name: String,
    shares_source: bool,
    has_same_sources: bool,
}

impl<'a> Search<'a> {
    /// Returns `None` if the name doesn't depend on any checkpoint.
    pub fn new(env: &'a StreamEnv, script: &Script, plan: &Plan) -> Option<Self> {
        let is_open = script.settings.options.get(SETTING).is_none() && !plan.inserts.is_empty();
        Some(Search {
            saved: env.resumable_jobs().filter(|_| is_open)?,
            sources: plan.scans.iter().map(|scan| source_uid(&scan.table.name)).collect(),
            targets: targets_of(plan),
            may_drop: false,
            has_neighbours: false,
        })
    }

    /// Returns the name of the job to continue, or `None` for that of a new job.
    pub fn run(&self) -> Result<Option<String>> {
        // The job itself reports damage in its own folder.
        let Ok(own) = self.compare(&self.targets[..1]) else { return Ok(None) };
        let mut others = self.compare(&self.targets[1..])?;

        // Only a job that has lost its first target has another name, and the folder may have many jobs.
        if own.is_empty() && !others.iter().any(|job| self.continues(job)) {
            others = self.compare(&self.saved.names().map_err(Error::user)?)?;
        }

        let continued = own.iter().chain(others.iter().filter(|job| self.continues(job))).max();
        match (continued, others.iter().filter(|job| self.may_continue(job)).max()) {
            (Some(job), _) => Ok(Some(job.name.clone())),
            (None, Some(job)) => Err(self.doubt(job)),
            (None, None) => Ok(None),
        }
    }

    fn continues(&self, job: &Likeness) -> bool {
        job.shares_source && job.shared_targets > 0 && (job.keeps_targets || self.may_drop)
    }

    /// Returns `true` for a job that is either an earlier form of the script, or another one that may still be running.
    fn may_continue(&self, job: &Likeness) -> bool {
        job.shares_source && job.shared_targets > 0 || job.has_same_sources && !self.has_neighbours
    }

    fn doubt(&self, job: &Likeness) -> Error {
        let quoted = |name: &str| name.replace('\'', "''");
        let (new, old) = (quoted(&self.targets[0]), quoted(&job.name));
        Error::user(format_args!(
            "could not resume: the job '{new}' has no checkpoint, but '{old}' has, and reads the same tables for other targets; \
             add SET '{SETTING}' = '{old}' to continue that job, or SET '{SETTING}' = '{new}' to start a new one"
        ))
    }

    fn compare<'b>(&self, names: impl IntoIterator<Item = &'b String>) -> Result<Vec<Likeness>> {
        let mut jobs = Vec::new();
        for name in names {
            let newest = self.saved.newest(name).map_err(Error::user)?;
            jobs.extend(newest.map(|metadata| self.likeness(name, &metadata)));
        }
        Ok(jobs)
    }

    fn likeness(&self, name: &str, metadata: &CheckpointMetadata) -> Likeness {
        let operators = metadata.subtasks.iter().flat_map(|file| &file.index.operators);
        let with_parameters = metadata.parameters.iter().flat_map(|all| all.keys());
        let uids: BTreeSet<_> = operators.map(|saved| &saved.uid).chain(with_parameters).collect();
        let all_like = |start: String| uids.iter().filter(move |uid| uid.starts_with(&start));

        // A sink may have nothing to save. The uids of a statement's steps begin with its target.
        let is_shared = |target: &&String| {
            *target == name
                || uids.contains(&sink_uid(target))
                || uids.iter().any(|uid| uid.split(['/', '#']).next() == Some(target))
        };
        let sinks: BTreeSet<_> = self.targets.iter().map(|target| sink_uid(target)).collect();
        let sources: BTreeSet<_> = all_like(source_uid("")).map(|uid| (*uid).clone()).collect();
        let shares_source = !sources.is_disjoint(&self.sources);

        Likeness {
            shared_targets: self.targets.iter().filter(is_shared).count(),
            keeps_targets: all_like(sink_uid("")).all(|uid| sinks.contains(*uid)),
            saved_at: metadata.created,
            name: name.to_owned(),
            shares_source,
            has_same_sources: shares_source && sources == self.sources,
        }
    }
}
