//! The name of a script's job, under which its checkpoints lie.
//!
//! Without `pipeline.name`, a new job is named after its first target. An edit may put another target first, so a job that resumes
//! also looks under the names of its other targets, and keeps the one that it finds.

use crate::plan::{Plan, TARGET_PARAMETER, sink_uid, source_uid};
use crate::script::Script;
use crate::settings::JOB_NAME;
use crate::tables::Table;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidegate::SavedJobs;
use tidegate::engine::checkpoint::CheckpointMetadata;
use tidegate::eprintln;
use tidegate::prelude::*;

/// Returns the name of a job that continues no other.
pub(super) fn of_new_job(script: &Script, plan: &Plan) -> String {
    let first_target = || plan.inserts.first().map(|(table, _)| table.name.clone());
    script.settings.job_name().or_else(first_target).unwrap_or("query".to_owned())
}

/// The search for the job that a script continues.
pub(super) struct Search<'a> {
    saved: SavedJobs<'a>,
    /// The uids of the script's sources.
    sources: BTreeSet<String>,
    /// Never empty.
    targets: Vec<Arc<Table>>,
    /// `true` if the user allows the job to lose a target.
    pub may_drop: bool,
    /// `true` if other jobs are expected to read the same tables, as in the shell.
    pub has_neighbours: bool,
}

/// The likeness of a saved job and the script.
struct Likeness {
    name: String,
    saved_at: Timestamp,
    shared_targets: usize,
    /// `true` if the script has all targets of the job.
    keeps_targets: bool,
    /// `true` if both write to one path, topic or table, under any name.
    shares_output: bool,
    shares_source: bool,
}

impl Likeness {
    fn shares_source_and_target(&self) -> bool {
        self.shares_source && self.shared_targets > 0
    }
}

fn newest<'a>(jobs: impl IntoIterator<Item = &'a Likeness>) -> Option<&'a Likeness> {
    jobs.into_iter().max_by_key(|job| job.saved_at)
}

/// Returns the statement that gives a job this name.
fn naming(name: &str) -> String {
    format!("SET '{JOB_NAME}' = '{}'", name.replace('\'', "''"))
}

impl<'a> Search<'a> {
    /// Returns `None` if the name doesn't depend on any checkpoint.
    pub fn new(env: &'a StreamEnv, script: &Script, plan: &Plan) -> Option<Self> {
        let is_open = script.settings.job_name().is_none() && !plan.inserts.is_empty();
        Some(Search {
            saved: env.resumable_jobs().filter(|_| is_open)?,
            sources: plan.scans.iter().map(|scan| source_uid(&scan.table.name)).collect(),
            targets: plan.inserts.iter().map(|(table, _)| table.clone()).collect(),
            may_drop: false,
            has_neighbours: false,
        })
    }

    /// Returns the name of the job to continue, if that isn't the first target.
    pub fn run(&self) -> Result<Option<String>> {
        // The job itself reports damage in its own folder.
        let Ok(own) = self.compare(&self.targets[0].name) else { return Ok(None) };

        let others =
            self.targets[1..].iter().filter_map(|table| self.compare(&table.name).transpose());
        if let Some(own) = own {
            return Ok(self.find_successor(&own, &others.flatten().collect::<Vec<_>>()));
        }

        let others: Vec<_> = others.collect::<Result<_>>()?;
        match newest(others.iter().filter(|job| self.continues(job))) {
            Some(job) => Ok(Some(job.name.clone())),
            None => self.check_is_new().map(|()| None),
        }
    }

    fn continues(&self, job: &Likeness) -> bool {
        job.shares_source_and_target() && (job.keeps_targets || self.may_drop)
    }

    /// Returns the job that has replaced the one with the usual name, as after a start in another order without `--restore latest`.
    fn find_successor(&self, own: &Likeness, others: &[Likeness]) -> Option<String> {
        let is_later = |job: &&Likeness| job.saved_at > own.saved_at && self.continues(job);
        let later = newest(others.iter().filter(is_later))?;
        if later.shared_targets >= own.shared_targets {
            return Some(later.name.clone());
        }

        // It may be another script, which still runs.
        eprintln!(
            "warning: resumes the job '{}', although '{}' has a newer checkpoint with some of its tables; add {} to continue that one",
            own.name,
            later.name,
            naming(&later.name)
        );
        None
    }

    /// Fails if a job in the folder may be an earlier form of the script. It may as well be another one that still runs, so only the
    /// user can tell.
    fn check_is_new(&self) -> Result {
        let saved = self.saved.all().map_err(Error::user)?;
        let jobs: Vec<_> =
            saved.iter().map(|metadata| self.likeness(&metadata.job, metadata)).collect();
        let new = &self.targets[0].name;

        let is_alike = |job: &&Likeness| {
            let is_renamed = job.shares_source && job.shares_output && !self.has_neighbours;
            job.shares_source_and_target() || is_renamed
        };
        if let Some(Likeness { name: old, .. }) = newest(jobs.iter().filter(is_alike)) {
            return Err(Error::user(format_args!(
                "could not resume: the job '{new}' has no checkpoint, but '{old}' has, and uses the same tables; add {} to \
                 continue that job, or {} to start a new one",
                naming(old),
                naming(new)
            )));
        }

        let sharing = jobs.iter().filter(|job| job.shares_source && !self.has_neighbours);
        if let Some(Likeness { name: old, .. }) = newest(sharing) {
            eprintln!(
                "warning: the job '{new}' has no checkpoint, and starts from the beginning; if it is an edit of '{old}', which reads \
                 one of its tables, add {}",
                naming(old)
            );
        }
        Ok(())
    }

    /// Returns `None` if the job with this name has no checkpoint.
    fn compare(&self, name: &str) -> Result<Option<Likeness>> {
        let newest = self.saved.newest(name).map_err(Error::user)?;
        Ok(newest.map(|metadata| self.likeness(name, &metadata)))
    }

    fn likeness(&self, name: &str, metadata: &CheckpointMetadata) -> Likeness {
        let operators = metadata.subtasks.iter().flat_map(|file| &file.index.operators);
        let with_parameters = metadata.parameters.iter().flat_map(|all| all.keys());
        let uids: BTreeSet<_> = operators.map(|saved| &saved.uid).chain(with_parameters).collect();
        let all_like = |start: String| uids.iter().filter(move |uid| uid.starts_with(&start));

        let output_of =
            |uid: &String| metadata.parameters.as_ref()?.get(uid)?.get(TARGET_PARAMETER);
        let outputs: BTreeSet<_> =
            all_like(sink_uid("")).filter_map(|uid| output_of(uid)).collect();

        let is_shared = |target: &&Arc<Table>| {
            let uid = sink_uid(&target.name);
            if let Some(output) = output_of(&uid) {
                return *output == target.fingerprint();
            }
            // Checkpoints of version 0.1 lack the sinks that have nothing to save. The uids of a statement's steps begin with its target.
            target.name == name
                || uids.contains(&uid)
                || uids.iter().any(|uid| uid.split(['/', '#']).next() == Some(&target.name))
        };
        let sinks: BTreeSet<_> = self.targets.iter().map(|target| sink_uid(&target.name)).collect();

        Likeness {
            name: name.to_owned(),
            saved_at: metadata.created,
            shared_targets: self.targets.iter().filter(is_shared).count(),
            keeps_targets: all_like(sink_uid("")).all(|uid| sinks.contains(*uid)),
            shares_output: self
                .targets
                .iter()
                .any(|target| outputs.contains(&target.fingerprint())),
            shares_source: self.sources.iter().any(|source| uids.contains(source)),
        }
    }
}
