//! Locks the outputs of a job from before its first attempt until its last thread has ended.

use crate::checkpoints::checkpointing::{Checkpointing, Restore};
use crate::execution::attempt::JobControl;
use crate::execution::run_settings::RunSettings;
use std::thread;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::{CheckpointError, CheckpointStorage};
use tidegate_engine::error::{ErrorKind, Result, catch};
use tidegate_engine::hash::random;
use tidegate_engine::job::Job;
use tidegate_engine::sink::{JobRun, OutputLock};

/// The longest wait for locked outputs after a restore or a handover: the previous run may not have exited yet.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The file with the job's id, next to its checkpoints. It moves with them.
const JOB_ID: &str = "job-id";

/// The maximum length of an id.
const MAX_ID_BYTES: u64 = 256;

/// Returns the id of the job to which the checkpoints in `storage` belong. If none is stored yet, stores `given` or a
/// new one.
fn job_id(storage: &dyn CheckpointStorage, given: Option<&str>) -> Option<String> {
    let read = || storage.read(JOB_ID, MAX_ID_BYTES);
    let stored = read().or_else(|error| {
        let CheckpointError::Missing { .. } = error else {
            return Err(error);
        };
        let id = given.map_or_else(|| storage.fresh_name(), str::to_owned);
        match storage.publish(JOB_ID, id.as_bytes()) {
            Ok(()) => Ok(id.into_bytes()),
            // Another run was faster.
            Err(CheckpointError::Exists { .. }) => read(),
            Err(error) => Err(error),
        }
    });

    match stored {
        Ok(id) => String::from_utf8(id).ok().filter(|id| !id.is_empty()),
        // The first attempt also reads the storage: it reports the error, or waits.
        Err(error) => {
            tracing::debug!("could not read the job's id: {error}");
            None
        }
    }
}

/// Locks the outputs of all sinks, or none of them.
pub(crate) fn lock(
    job: &Job,
    settings: &RunSettings,
    control: &JobControl,
) -> Result<Vec<OutputLock>> {
    let checkpointing =
        if job.settings.checkpoints.is_some() { settings.checkpointing.as_ref() } else { None };
    let run = JobRun {
        id: random(),
        checkpoints: checkpointing.map(|c| c.storage.permanent_location("")),
        job_id: checkpointing.and_then(|c| {
            // Only a cluster gives a job an id for more than one run.
            let given = if c.ledger.is_some() { settings.id.as_deref() } else { None };
            job_id(&*c.storage, given)
        }),
        begins_anew: settings
            .checkpointing
            .as_ref()
            .is_none_or(Checkpointing::starts_without_checkpoint),
    };

    let misses_checkpoint =
        run.begins_anew && checkpointing.is_some_and(Checkpointing::expects_checkpoint);
    let restored = checkpointing
        .is_some_and(|c| matches!(c.restore, Restore::From(_)) || c.handover.start().is_some());
    let began = Instant::now();
    loop {
        let locked = catch(|| job.lock_outputs_with(&run, misses_checkpoint));
        let held = matches!(&locked, Err(error) if error.kind() == ErrorKind::External);
        // Without a restore, another job holds the outputs, and it may run for days.
        if !held || !restored || began.elapsed() > LOCK_TIMEOUT || control.is_cancelled() {
            return locked;
        }
        thread::park_timeout(RETRY_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_engine::testing::MemoryStorage;

    #[test]
    fn the_id_stays_with_the_checkpoints() {
        let storage = MemoryStorage::default();
        let id = job_id(&storage, None).expect("the storage is writable");
        assert_eq!(id.len(), 32);
        assert_eq!(job_id(&storage, Some("other")), Some(id));
        let storage = MemoryStorage::default();
        assert_eq!(job_id(&storage, Some("of the cluster")).as_deref(), Some("of the cluster"));
        storage.damage(JOB_ID, |id| *id = vec![0xff]);
        assert_eq!(job_id(&storage, None), None);
        let full = MemoryStorage::default();
        full.set_room(3);
        assert_eq!((job_id(&full, None), full.paths()), (None, vec![]));
    }
}
