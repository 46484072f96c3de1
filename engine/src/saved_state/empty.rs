//! Writes the savepoint of a job that has never run: all its states with their types, for an import to fill.

use super::import::write_into_new_folder;
use crate::build::BuildContext;
use crate::checkpoint::visitor::SnapshotBuilder;
use crate::checkpoint::{
    Barrier, BarrierKind, CheckpointMetadata, CheckpointStorage, OperatorSnapshot, Participant,
    ParticipantSettings, Rehearsal, StateVisitor, TaskStateSnapshot, Timing, write_snapshot_to,
};
use crate::clock::Clock;
use crate::error::{Error, Result, catch};
use crate::graph::TaskId;
use crate::job::Job;
use crate::observe::JobStats;
use crate::time::Timestamp;
use crate::waker::Waker;
use std::sync::Arc;

/// Writes the savepoint into a new folder. Sources and sinks are not opened, and start from scratch after a restore.
pub fn write_empty_savepoint(
    job: &Job,
    stats: &Arc<JobStats>,
    storage: &dyn CheckpointStorage,
    folder: &str,
) -> Result {
    let barrier = Barrier { kind: BarrierKind::Savepoint, ..Barrier::checkpoint(1) };
    let mut metadata = CheckpointMetadata::new(barrier.id, barrier.kind, &job.name);
    metadata.created = Clock::System.now();
    metadata.parameters = Some(job.saved_parameters(None));

    write_into_new_folder(storage, folder, || {
        for task in job.task_ids() {
            let operators = catch(|| empty_operators(job, task, stats))?;
            let subtask = TaskStateSnapshot {
                barrier,
                task: task.0,
                subtask: 0,
                operators,
                timing: Timing::default(),
                positions: Vec::new(),
            };
            metadata
                .subtasks
                .push(write_snapshot_to(storage, folder, &subtask).map_err(Error::user)?);
        }
        Ok(metadata)
    })?;
    Ok(())
}

fn empty_operators(
    job: &Job,
    task: TaskId,
    stats: &Arc<JobStats>,
) -> Result<Vec<OperatorSnapshot>> {
    let mut context =
        BuildContext::new(job.graph().clone(), 0, Clock::System, stats.clone(), Waker::new(|| {}));
    context.participant = Participant::new(ParticipantSettings {
        mode: job.settings.channels.mode,
        rehearsal: Some(Rehearsal::Check),
        ..ParticipantSettings::default()
    });
    let mut operators = Vec::new();

    job.build(task, &mut context)?.each_state(&mut |operator| {
        let mut builder = SnapshotBuilder::new(operator.identity.max_parallelism);
        (operator.declare)(&mut StateVisitor::start_snapshot(&mut builder))?;
        (operator.declare)(&mut StateVisitor::save(&mut builder, usize::MAX))?;

        // Initial values are left out, so that each subtask sets its own. One state only describes the others.
        let mut states = builder.into_described_states();
        states.retain(|state| state.data.bytes() == 0);
        if states.len() > 1 {
            operators.push(operator.identity.image(operator.name, Timestamp::MIN, states));
        }
        Ok(())
    })?;
    Ok(operators)
}
