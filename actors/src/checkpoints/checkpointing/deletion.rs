//! Deletes the checkpoints and files that a job no longer needs. Publications never wait for that.

use super::{Checkpointing, Restore};
use crate::checkpoints::fencing::FencingToken;
use crate::monitoring::journal::JobStatus;
use crate::system::failpoints::failpoint;
use std::collections::BTreeSet;
use std::time::Duration;
use tidegate_engine::checkpoint::retention::{self, CheckpointRegistry, Recorded, Retention};
use tidegate_engine::checkpoint::storage::parse_folder;
use tidegate_engine::checkpoint::{CheckpointError, CheckpointId, CheckpointMetadata};
use tidegate_engine::clock::Clock;
use tidegate_engine::error::Error;
use tidegate_engine::time::Timestamp;

/// The checkpoints that are being deleted.
#[derive(Default)]
pub(super) struct Doomed {
    pub checkpoints: Vec<CheckpointId>,
    /// See [`retention::early_files`].
    pub early_files: BTreeSet<String>,
}

/// A registry without the checkpoints that are being deleted.
pub(super) struct Remaining<'a> {
    pub registry: &'a dyn CheckpointRegistry,
    pub doomed: &'a [CheckpointId],
}

impl CheckpointRegistry for Remaining<'_> {
    fn record(&self, folder: &str, metadata: &CheckpointMetadata) -> Result<(), CheckpointError> {
        self.registry.record(folder, metadata)
    }

    fn recorded(&self) -> Result<Vec<Recorded>, CheckpointError> {
        let mut recorded = self.registry.recorded()?;
        recorded.retain(|checkpoint| !self.doomed.contains(&checkpoint.id));
        Ok(recorded)
    }

    fn newest(&self) -> Option<Recorded> {
        self.registry.newest().filter(|newest| !self.doomed.contains(&newest.id))
    }

    fn forget(&self, checkpoint: &Recorded) -> Result<(), CheckpointError> {
        self.registry.forget(checkpoint)
    }
}

impl Checkpointing {
    /// Deletes all checkpoints after the end of the job, if the settings say so for this status. Otherwise returns `false`.
    pub(crate) fn discard(&self, status: JobStatus) -> bool {
        if !self.takes_checkpoints() || !self.discard_after.applies_to(status) {
            return false;
        }

        if let Err(error) = retention::discard_all(&*self.storage) {
            tracing::warn!("could not delete the checkpoints of a job that has ended: {error}");
        }
        true
    }

    /// Deletes subsumed checkpoints whose grace period is over. Returns `true` if others are still in theirs.
    pub(crate) fn retire(&self, retain: u32, grace: Duration) -> bool {
        let retention = Retention { grace, ..self.retention(retain) };

        failpoint!("checkpointing::before_retire");
        let has_more = self.delete_subsumed(&retention).unwrap_or_else(|error| {
            tracing::warn!("could not delete subsumed checkpoints: {error}");
            false
        });
        failpoint!("checkpointing::after_retire");
        has_more
    }

    fn delete_subsumed(&self, retention: &Retention) -> Result<bool, CheckpointError> {
        let _deleting = self.deletion_lock.lock();
        let recorded = self.registry.recorded()?;
        let mut old = retention::subsumed(&recorded, retention, Clock::System.monotonic());
        let has_more = retention::subsumed(&recorded, retention, Timestamp::MAX).len() > old.len();
        let early_files = retention::early_files(&old);

        {
            let mut doomed = self.doomed.lock();
            let held = self.held();
            old.retain(|checkpoint| !held.contains(&checkpoint.id));
            let checkpoints = old.iter().map(|checkpoint| checkpoint.id).collect();
            *doomed = Doomed { checkpoints, early_files };
        }
        if old.is_empty() {
            return Ok(has_more);
        }

        let stored = self.list_and_audit()?;
        let gone = retention::delete_checkpoints(
            &*self.storage,
            &*self.registry,
            &recorded,
            &old,
            stored,
        )?;
        tracing::debug!(
            checkpoints = gone.checkpoints.len(),
            bytes = gone.bytes(),
            "deleted subsumed checkpoints"
        );
        Ok(has_more)
    }

    /// Returns the checkpoints that must stay although they may be subsumed. One is the checkpoint from which the next attempt
    /// would start: a user may have gone back to an older one.
    fn held(&self) -> Vec<CheckpointId> {
        let named = match &self.restore {
            Restore::From(named) => parse_folder(&named.folder).map(|(id, _)| id),
            Restore::Nothing | Restore::Latest => None,
        };

        let mut held = self.holds.held();
        held.extend(self.newest_complete().or(named));
        held
    }

    /// Deletes files that belong to no checkpoint, such as those of crashed processes.
    pub(crate) fn sweep(&self, retain: u32) {
        let retention = self.retention(retain);
        let now = Clock::System.now();

        failpoint!("checkpointing::before_sweep");
        match retention::delete_orphans(&*self.storage, &*self.registry, &retention, now, false) {
            Ok(gone) if !gone.files.is_empty() => tracing::info!(
                files = gone.files.len(),
                bytes = gone.bytes(),
                "deleted files that belong to no checkpoint"
            ),
            Ok(_) => {}
            Err(error) => {
                tracing::warn!("could not delete files that belong to no checkpoint: {error}")
            }
        }
        failpoint!("checkpointing::after_sweep");
    }

    /// Deletes the files that failed attempts have uploaded for checkpoint `first` and later ones. No subtask knows them any
    /// more, and a job that fails again and again would fill the storage.
    pub(crate) fn delete_spare_files(
        &self,
        first: CheckpointId,
        token: &FencingToken,
    ) -> Result<(), Error> {
        let spare = retention::spare_files(&*self.storage, &*self.registry, first);
        // After the listing, so that none of them is a file of a newer run.
        token.verify()?;

        if let Err(error) = spare.and_then(|files| retention::delete_listed(&*self.storage, &files))
        {
            tracing::warn!("could not delete the files of aborted checkpoints: {error}");
        }
        Ok(())
    }

    fn retention(&self, retain: u32) -> Retention {
        Retention { retain: retain as usize, ..self.retention }
    }
}
