//! Compares the state of a checkpoint with the operators of a program, and names everything that would be lost.

use crate::checkpoints::checkpointing::{Checkpointing, Restored};
use crate::monitoring::job_stats::job_stats;
use std::rc::Rc;
use std::sync::Arc;
use tidegate_engine::build::BuildContext;
use tidegate_engine::checkpoint::index::StateIndex;
use tidegate_engine::checkpoint::{
    CheckpointId, CheckpointMetadata, Loaded, Participant, ParticipantSettings, Rehearsal,
    RestoredJob, StateKind,
};
use tidegate_engine::clock::Clock;
use tidegate_engine::error::{Error, Result, catch};
use tidegate_engine::graph::OperatorId;
use tidegate_engine::job::Job;
use tidegate_engine::testing::MemorySpill;
use tidegate_engine::waker::Waker;

/// Checks that a job can resume from checkpoint `id`, which the present run has stored at `location`. Reads no entries.
pub(super) fn check(
    job: &Job,
    checkpointing: &Checkpointing,
    id: CheckpointId,
    location: &str,
) -> Result<Restored> {
    let (metadata, restored) = checkpointing.read_for_rehearsal(job, id).map_err(|error| {
        Error::user(format_args!(
            "could not read the job's checkpoint {location}: {error}; give the new program the same --checkpoint-dir"
        ))
    })?;

    if job.needs_earlier_plan(&restored.job) {
        return Err(Error::user(
            "the new program has chosen its plan before the job had a checkpoint; it has one now, so try again",
        ));
    }

    let problems = losses(job, &metadata, &restored.job, checkpointing.allow_non_restored_state);
    if problems.is_empty() {
        return Ok(restored);
    }
    Err(Error::user(format_args!(
        "the new program would lose state:\n  - {}",
        problems.join("\n  - ")
    )))
}

/// Describes all state of a checkpoint or savepoint that a job would lose, like `tidegate upgrade --check`.
#[doc(hidden)]
pub fn find_losses(job: &Job, loaded: Loaded) -> Vec<String> {
    let renames = job.match_parts(&loaded.job).renames;
    losses(job, &loaded.metadata, &Arc::new(loaded.job.renamed(&renames)), false)
}

fn losses(
    job: &Job,
    metadata: &CheckpointMetadata,
    restored: &Arc<RestoredJob>,
    may_drop: bool,
) -> Vec<String> {
    let mut losses = Vec::new();
    if !may_drop {
        losses = missing_operators(job, metadata, restored);
    }
    losses.extend(job.find_conflicts(restored));
    losses.extend(changed_states(job, restored).iter().map(Error::to_string));
    losses
}

/// Describes the operators that have saved state, and that the job doesn't have.
fn missing_operators(
    job: &Job,
    metadata: &CheckpointMetadata,
    restored: &RestoredJob,
) -> Vec<String> {
    let known: Vec<String> =
        (0..job.operators.len() as u32).map(|id| job.uid(OperatorId(id))).collect();
    let mut missing: Vec<&str> =
        restored.uids().filter(|uid| !known.iter().any(|known| known == uid)).collect();
    missing.sort_unstable();

    let describe = |uid| describe_missing_operator(metadata, uid, restored.saved_uid(uid));
    missing.into_iter().map(describe).collect()
}

fn describe_missing_operator(metadata: &CheckpointMetadata, uid: &str, saved_uid: &str) -> String {
    let states: Vec<_> = metadata
        .subtasks
        .iter()
        .flat_map(|subtask| &subtask.index.operators)
        .filter(|operator| operator.uid == saved_uid)
        .flat_map(|operator| &operator.states)
        .collect();
    let size = describe_size(&states);

    format!(
        "'{uid}' ({size}) has no operator in the new program: give one the uid '{uid}', or leave it behind with \
         --allow-non-restored-state"
    )
}

fn describe_size(states: &[&StateIndex]) -> String {
    let size = match states.iter().map(|state| state.data.bytes()).sum::<u64>() {
        bytes @ ..10_000 => format!("{bytes} bytes"),
        bytes @ ..10_000_000 => format!("{} kB", bytes / 1_000),
        bytes => format!("{} MB", bytes / 1_000_000),
    };

    let keyed = states.iter().filter(|state| state.kind == StateKind::Keyed);
    match keyed.map(|state| state.data.entries()).sum::<u64>() {
        0 => size,
        entries => format!("{size}, {entries} entries"),
    }
}

/// Builds the first subtask of each task, and returns the errors of all states that it couldn't load.
fn changed_states(job: &Job, restored: &Arc<RestoredJob>) -> Vec<Error> {
    let stats = Arc::new(job_stats(job));
    let check_task = |task| {
        let mut settings = ParticipantSettings {
            mode: job.settings.channels.mode,
            restored: Some(restored.clone()),
            rehearsal: Some(Rehearsal::Check),
            ..ParticipantSettings::default()
        };
        // Operators that spill declare further states. Their stores stay empty, so they need no
        // database.
        if job.settings.state.rocksdb().is_some() {
            settings.spill = Some(Rc::new(MemorySpill::new(u64::MAX).sharing_files(true)));
        }
        let participant = Participant::new(settings);

        let waker = Waker::new(|| {});
        let mut context =
            BuildContext::new(job.graph().clone(), 0, Clock::System, stats.clone(), waker);
        context.participant = participant.clone();

        let built = catch(|| job.build(task, &mut context).map(drop));
        let mut problems = participant.take_problems();
        problems.extend(built.err());
        // A chain is built from its end, so this puts the problems in the order of its operators.
        problems.into_iter().rev()
    };

    job.task_ids().flat_map(check_task).collect()
}
