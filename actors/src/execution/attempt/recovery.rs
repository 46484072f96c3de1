//! The first two phases of an attempt: reads the checkpoint from which it starts, and lets sources and sinks recover.

use super::Attempts;
use crate::checkpoint_storage::is_disk_full;
use crate::checkpoints::checkpointing::{Checkpointing, FirstAttempt, Readers, Restored};
use crate::checkpoints::fencing::FencingToken;
use crate::remote::AttemptPlan;
use crate::system::blocking::blocking;
use crate::system::failpoints::failpoint;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::build::Begun;
use tidegate_engine::checkpoint::CheckpointId;
use tidegate_engine::checkpoint::SavedParameters;
use tidegate_engine::error::Result;
use tidegate_engine::job::Job;

/// The result of an attempt's recovery.
pub(super) struct Recovered {
    pub state: InitialState,
    /// `None` if the job takes no checkpoints.
    pub checkpoints: Option<CheckpointSetup>,
}

/// The state with which new subtasks start.
#[derive(Default)]
pub(super) struct InitialState {
    /// `None` if the subtasks start without state.
    pub restored: Option<Restored>,
    /// The results of the sources' and sinks' recovery.
    pub begun: Begun,
}

impl InitialState {
    pub fn checkpoint(&self) -> Option<CheckpointId> {
        self.restored.as_ref().map(|restored| restored.job.id)
    }

    /// Returns the same state for subtasks in workers.
    pub fn into_plan(self, attempt: u32) -> AttemptPlan {
        AttemptPlan { number: attempt, restored: self.restored, begun: self.begun, rehearsal: None }
    }
}

/// The inputs of an attempt's checkpoint coordinator.
pub(super) struct CheckpointSetup {
    pub ownership: Ownership,
    pub next_id: CheckpointId,
    /// Complete checkpoints of earlier attempts, without savepoints.
    pub retained: Vec<CheckpointId>,
    /// The parameters of the operators, of which some come from the restored checkpoint.
    pub parameters: BTreeMap<String, SavedParameters>,
}

/// The right of this process to write the job's checkpoints. Its first attempt acquires it for all later ones.
#[derive(Clone)]
pub(super) struct Ownership {
    pub token: Arc<FencingToken>,
    pub first: FirstAttempt,
}

impl Attempts<'_> {
    pub(super) fn readers(&self) -> Readers {
        if self.workers.is_some() { Readers::Workers } else { Readers::ThisProcess }
    }

    /// Restores the state of an attempt, and has the sinks commit the output that it covers. `ownership` comes from the first
    /// attempt; `None` if this is the one.
    pub(super) async fn recover(&self, ownership: Option<Ownership>) -> Result<Recovered> {
        let job = self.telemetry.job.clone();
        // Workers keep the state themselves.
        if self.workers.is_none() {
            self.telemetry.state.start(&job.settings.state)?;
        }

        let checkpoints = self.checkpointing().map(|(c, s)| (c.clone(), s.retained));
        let restores = self.settings.checkpointing.clone();
        let is_first = ownership.is_none();
        let readers = self.readers();

        // Code of sources and sinks runs here, which may block or panic.
        blocking(move || {
            let (restored, checkpoints) = match (checkpoints, &restores) {
                (Some((checkpointing, retained)), _) => {
                    let (restored, setup) =
                        read_checkpoint(&checkpointing, &job, ownership, retained, readers)?;
                    // One sweep for each process is enough, as most orphans come from earlier processes that died.
                    if is_first {
                        tokio::task::spawn_blocking(move || checkpointing.sweep(retained));
                    }
                    (restored, Some(setup))
                }
                // Without checkpoints the job needs no token, so the job that wrote them can continue.
                (None, Some(checkpointing)) => (checkpointing.restore_first(&job, readers)?, None),
                (None, None) => (None, None),
            };

            let begun = recover_connectors(&job, restored.as_ref())?;
            // Not earlier: the last output of a drained job must be committed even if that job has died.
            if is_first && let Some((checkpointing, restored)) = restores.zip(restored.as_ref()) {
                checkpointing.check_not_drained(&job, restored)?;
            }

            Ok(Recovered { state: InitialState { restored, begun }, checkpoints })
        })
        .await
    }
}

/// Reads the checkpoint from which an attempt starts. The first attempt of a process has no `ownership` yet, and acquires it.
fn read_checkpoint(
    checkpointing: &Checkpointing,
    job: &Job,
    ownership: Option<Ownership>,
    retain: u32,
    readers: Readers,
) -> Result<(Option<Restored>, CheckpointSetup)> {
    // Older processes must be fenced before the newest checkpoint is read.
    let token = match &ownership {
        None => {
            let token = acquire_token(checkpointing, retain)?;
            checkpointing.abort_unrecorded()?;
            Arc::new(token)
        }
        // If a newer run owns the folder by now, this one would start from its checkpoints.
        Some(ownership) => {
            ownership.token.verify()?;
            ownership.token.clone()
        }
    };

    let (next_id, retained) = checkpointing.numbers()?;
    let restored = match &ownership {
        None => checkpointing.restore_first(job, readers)?,
        Some(ownership) => {
            let restored = checkpointing.restore_again(&ownership.first, readers)?;
            // Not earlier: the files of a checkpoint that has gone missing look spare, and its user may bring it back.
            checkpointing.delete_spare_files(ownership.first.next_id, &ownership.token)?;
            restored
        }
    };

    // Sinks name their files by this number, so it must also exceed that of a savepoint in another folder.
    let after_restored = restored.as_ref().map(|restored| restored.job.id.next());
    let next_id = next_id.max(after_restored.unwrap_or_default());
    let ownership = ownership.unwrap_or_else(|| Ownership {
        token,
        first: FirstAttempt {
            next_id,
            restored: restored.as_ref().map(|restored| restored.location.clone()),
            renames: restored.as_ref().map(|r| r.from.renames.clone()).unwrap_or_default(),
        },
    });

    let parameters = job.saved_parameters(restored.as_ref().map(|restored| &*restored.job));
    Ok((restored, CheckpointSetup { ownership, next_id, retained, parameters }))
}

/// Acquires the right to write the job's checkpoints. If the disk is too full for that, deletes subsumed ones first.
fn acquire_token(checkpointing: &Checkpointing, retain: u32) -> Result<FencingToken> {
    let synced = checkpointing.storage.sync_checkpoint("");
    let acquire = || FencingToken::acquire(checkpointing.storage.clone());
    let token = match acquire() {
        // A new master doesn't know yet which checkpoints its cluster holds.
        Err(error) if is_disk_full(&error) && checkpointing.ledger.is_none() => {
            checkpointing.retire(retain, Duration::ZERO);
            acquire()
        }
        token => token,
    };

    // If both fail, the error of the token has the better advice.
    let token = token.and_then(|token| synced.map(|()| token));
    token.map_err(|error| checkpointing.unreadable(error))
}

/// Lets sources and sinks recover. Sinks commit the output that the checkpoint covers.
fn recover_connectors(job: &Job, restored: Option<&Restored>) -> Result<Begun> {
    failpoint!("attempt::before_recover");
    let begun = job.recover(restored.map(|restored| &*restored.job))?;
    failpoint!("attempt::after_recover");
    Ok(begun)
}
