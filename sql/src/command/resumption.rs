//! The checkpoints of `INSERT`s that run in turn.
//!
//! Each job has its own, under a name that tells its target. With `--restore latest`, each resumes from those, so a job that has ended
//! repeats nothing. State of the script as one job fits none of them.

use super::Arguments;
use super::name::{self, Search};
use super::turns::{Planned, Turn};
use crate::plan::sink_uid;
use crate::problem::{PlanResult, Problem};
use std::path::{Path, PathBuf};
use tidegate::actors::checkpoint_storage::of_checkpoint;
use tidegate::config::Config;
use tidegate::engine::checkpoint::CheckpointMetadata;
use tidegate::engine::checkpoint::storage::read_metadata;
use tidegate::operator::{Clock, StateParameters};
use tidegate::prelude::*;
use tidegate::{CheckpointArgs, SavedJobs, job_name};

const LATEST: &str = "latest";
const RETENTION: &str = "execution.checkpointing.externalized-checkpoint-retention";

/// The parameter of a sink that has [`Saving::start`].
const START_PARAMETER: &str = "start of the script";

const OLDER_STATE: &str = "the restored state is not that of jobs in turn";

/// The way in which one of several jobs saves and restores its state.
pub(super) struct Saving {
    pub name: String,
    pub folder: Option<PathBuf>,
    pub restore: Option<String>,
    /// `true` if the script resumes in a later job.
    has_ended: bool,
    /// The time at which the script last started without state. Checkpoints of earlier starts don't count.
    start: String,
}

impl Saving {
    pub fn parameters(&self) -> StateParameters {
        StateParameters::default().changeable(START_PARAMETER, &self.start, |_| true)
    }
}

/// Gives each job its checkpoints, and leaves out those that have ended.
pub(super) fn apply(savings: Vec<Saving>, mut turns: Vec<Turn>) -> Vec<Turn> {
    turns.iter_mut().zip(savings).for_each(|(turn, saving)| turn.saving = Some(saving));
    turns.retain(|turn| turn.saving.as_ref().is_none_or(|saving| !saving.has_ended));
    turns
}

/// Returns one entry for each job, or none without checkpoints. The inner error tells why the jobs could not resume in turn.
pub(super) fn of_turns(
    arguments: &Arguments,
    jobs: &[Planned],
) -> PlanResult<Result<Vec<Saving>, &'static str>> {
    // A script may name its folder only before its last statement.
    let last = &jobs[jobs.len() - 1].script;
    let folder = arguments.checkpoint_folder(last)?;
    let restore = &arguments.job.checkpoints.restore;
    if folder.is_none() && restore.is_none() && !arguments.has_savepoint_folder(last)? {
        return Ok(Ok(Vec::new()));
    }
    if let Some(reason) = obstacle(jobs)? {
        return Ok(Err(reason));
    }

    let start = Clock::System.now().0.to_string();
    let saving = |name| Saving {
        name,
        folder: folder.clone(),
        restore: None,
        has_ended: false,
        start: start.clone(),
    };
    let mut savings: Vec<_> = names_of(jobs).into_iter().map(saving).collect();

    let fits = match restore.as_deref() {
        None => true,
        Some(LATEST) => resume_all(&mut savings, jobs, folder),
        Some(path) => resume_one(&mut savings, path),
    };
    Ok(if fits { Ok(savings) } else { Err(OLDER_STATE) })
}

fn obstacle(jobs: &[Planned]) -> PlanResult<Option<&'static str>> {
    let config = Config::of_process().map_err(Problem::new)?;
    let keeps_none = |job: &Planned| {
        let set = job.script.settings.options.text(RETENTION);
        let retention = set.as_deref().or(config.text(RETENTION));
        retention.is_some_and(|value| value.eq_ignore_ascii_case("NO_EXTERNALIZED_CHECKPOINTS"))
    };

    Ok(if jobs.iter().any(|job| job.plan.select.is_some()) {
        Some("a SELECT that runs in turn can't resume from checkpoints; run it separately")
    } else if jobs.iter().any(keeps_none) {
        Some("a job that deletes its checkpoints would be repeated after a crash; retain them")
    } else if !job_name("").is_empty() {
        Some("the environment gives all jobs one name, and so one folder of checkpoints")
    } else {
        None
    })
}

fn names_of(jobs: &[Planned]) -> Vec<String> {
    let mut names = Vec::new();
    for Planned { script, plan } in jobs {
        let usual = name::of_turn(script, &plan.inserts[0].0.name);
        let numbered = (2..).map(|number| format!("{usual}-{number}"));
        let free = [usual.clone()].into_iter().chain(numbered).find(|name| !names.contains(name));
        names.extend(free);
    }
    names
}

/// Resumes the job that has saved the state at a path. Returns `false` if there is none.
fn resume_one(savings: &mut [Saving], path: &str) -> bool {
    let located = of_checkpoint(Path::new(path));
    let saved = located.and_then(|(storage, folder)| read_metadata(&*storage, &folder));
    // The one job reports a path that can't be read.
    let Ok(saved) = saved else { return false };
    let Some(index) = savings.iter().position(|saving| saving.name == saved.job) else {
        return false;
    };

    savings[index].restore = Some(path.to_owned());
    savings[..index].iter_mut().for_each(|saving| saving.has_ended = true);
    continue_start(savings, &saved);
    true
}

/// Resumes each job from its newest checkpoint. Returns `false` if the script has run as one job since.
fn resume_all(savings: &mut [Saving], jobs: &[Planned], folder: Option<PathBuf>) -> bool {
    let restore = Some(LATEST.to_owned());
    savings.iter_mut().for_each(|saving| saving.restore = restore.clone());
    let checkpoints = CheckpointArgs { checkpoint_dir: folder, restore, ..Default::default() };
    let env = StreamEnv::new(EnvArgs { checkpoints, ..EnvArgs::default() });
    let Some(saved) = env.resumable_jobs() else { return true };

    // A job reports damage in its own folder.
    let own: Vec<_> = savings.iter().map(|saving| saved.newest(&saving.name).ok()?).collect();
    let newest = own.iter().flatten().max_by_key(|checkpoint| checkpoint.created);
    if last_run_as_one(&env, &saved, jobs, savings) > newest.map(|checkpoint| checkpoint.created) {
        return false;
    }

    if let Some(newest) = newest {
        continue_start(savings, newest);
    }
    for (saving, checkpoint) in savings.iter_mut().zip(&own) {
        if checkpoint.as_ref().and_then(start_of).is_some_and(|start| *start != saving.start) {
            saving.restore = None;
        }
    }
    true
}

/// Returns the time of the newest checkpoint that the statements may have taken under another name.
fn last_run_as_one(
    env: &StreamEnv,
    saved: &SavedJobs<'_>,
    jobs: &[Planned],
    savings: &[Saving],
) -> Option<Timestamp> {
    let mut times = Vec::new();
    let mut others = saved.all().unwrap_or_default();
    others.retain(|other| savings.iter().all(|saving| saving.name != other.job));

    for Planned { script, plan } in jobs {
        for name in script.settings.job_name().map_or(plan.targets(), |name| vec![name]) {
            // The one job reports the damage.
            let newest = saved.newest(&name).map(|newest| newest.map(|newest| newest.created));
            times.extend(newest.unwrap_or(Some(Timestamp::MAX)));
        }
        if let Some(search) = Search::new(env, script, plan) {
            let alike = others.iter().filter(|other| search.resembles(other));
            times.extend(alike.map(|other| other.created));
        }
    }
    times.into_iter().max()
}

fn continue_start(savings: &mut [Saving], checkpoint: &CheckpointMetadata) {
    if let Some(start) = start_of(checkpoint) {
        savings.iter_mut().for_each(|saving| saving.start = start.clone());
    }
}

fn start_of(checkpoint: &CheckpointMetadata) -> Option<&String> {
    let mut parameters = checkpoint.parameters.iter().flatten();
    let (_, of_sink) = parameters.find(|(uid, _)| uid.starts_with(&sink_uid("")))?;
    of_sink.get(START_PARAMETER)
}
