//! Publishes checkpoints. A publication with an unknown outcome is repeated until it is known: only then may the files
//! of a failed checkpoint be deleted.

use super::Checkpointing;
use super::deletion::{Doomed, Remaining};
use crate::checkpoint_storage::CheckpointLocation;
use crate::checkpoints::fencing::{self, FencingToken};
use crate::checkpoints::ledger::Recording;
use crate::system::failpoints::failpoint;
use tidegate_engine::checkpoint::storage::{METADATA, abort, join, publish_to};
use tidegate_engine::checkpoint::{
    BarrierKind, CheckpointError, CheckpointId, CheckpointMetadata, Outcome, Stopped, retention,
};
use tidegate_engine::error::Error;

/// The error after this process has lost the right to complete checkpoints. See [`crate::checkpoints::fencing`].
#[derive(Debug)]
pub(crate) struct TakenOver(pub Error);

fn taken_over() -> TakenOver {
    TakenOver(fencing::taken_over())
}

/// Logs an error that leaves the outcome of a publication unknown.
fn unknown(id: CheckpointId, error: &CheckpointError) -> Outcome {
    tracing::warn!(checkpoint = id.0, "{error}");
    Outcome::Unknown(error.to_string())
}

/// The result of a publication.
pub(crate) type Published = Result<Outcome, TakenOver>;

/// The outcome of a publication, once it is known.
enum Resolution {
    Published,
    /// The checkpoint is not published and never will be, for this reason.
    Failed(String),
}

impl Checkpointing {
    /// Publishes a checkpoint whose files are written. Also records the savepoint that stops the job.
    pub(crate) fn publish(
        &self,
        target: &CheckpointLocation,
        metadata: &CheckpointMetadata,
        token: &FencingToken,
    ) -> Published {
        failpoint!("checkpointing::before_publish");
        match token.is_fenced() {
            Ok(false) => {}
            Ok(true) => return Err(taken_over()),
            // Nothing is written yet, so the checkpoint has certainly failed.
            Err(error) => return Ok(Outcome::Failed(error.to_string())),
        }
        failpoint!("checkpointing::claimed");

        match self.record(target, metadata) {
            // A newer run may have started during the publication.
            Outcome::Published => self.verify_ownership(target, metadata, token),
            outcome => Ok(outcome),
        }
    }

    fn record(&self, target: &CheckpointLocation, metadata: &CheckpointMetadata) -> Outcome {
        let doomed = self.doomed.lock();
        match self.find_lost_files(metadata, &doomed) {
            Ok(None) => {}
            Ok(Some(reason)) => return Outcome::Failed(reason),
            Err(error) => return Outcome::Failed(error.to_string()),
        }

        // A savepoint may be in another storage than the one of the registry.
        let published = match metadata.kind {
            BarrierKind::Checkpoint => self.registry.record(&target.folder, metadata),
            _ => publish_to(&*target.storage, &target.folder, metadata),
        };
        failpoint!("checkpointing::after_publish");

        match published {
            Ok(()) => Outcome::Published,
            // The metadata may be stored although there was an error, or be stored later; `look_up` finds out.
            Err(error) => unknown(metadata.id, &error),
        }
    }

    /// Returns the reason why a checkpoint can't become complete: an incremental checkpoint names files of earlier ones,
    /// which may be deleted by now.
    fn find_lost_files(
        &self,
        metadata: &CheckpointMetadata,
        doomed: &Doomed,
    ) -> Result<Option<String>, CheckpointError> {
        let remaining = Remaining { registry: &*self.registry, doomed: &doomed.checkpoints };
        let lost =
            retention::missing_files(&*self.storage, &remaining, metadata, &doomed.early_files)?;
        let Some(first) = lost.first() else { return Ok(None) };

        let count = lost.len();
        let reason = format!(
            "{count} of its files were deleted with the checkpoint that held them, {first} first"
        );
        tracing::warn!(
            checkpoint = metadata.id.0,
            "{reason}; the next checkpoint saves that state again"
        );
        self.replace_files(lost);
        Ok(Some(reason))
    }

    /// Finds out if a checkpoint was published, after an unknown outcome. Publishes it again if the first request may
    /// still be carried out.
    pub(crate) fn look_up(
        &self,
        target: &CheckpointLocation,
        metadata: &CheckpointMetadata,
        token: &FencingToken,
    ) -> Published {
        let resolved = match token.is_fenced() {
            Ok(false) => self.resolve(target, metadata),
            Ok(true) => return Err(taken_over()),
            Err(error) => Err(error),
        };

        match resolved {
            Ok(Resolution::Published) => self.verify_ownership(target, metadata, token),
            Ok(Resolution::Failed(reason)) => Ok(Outcome::Failed(reason)),
            // Another process has published its own checkpoint under this number.
            Err(CheckpointError::Exists { .. }) => Err(taken_over()),
            Err(error) => Ok(unknown(metadata.id, &error)),
        }
    }

    /// Determines the outcome of a publication. Fails while it is still unknown.
    fn resolve(
        &self,
        target: &CheckpointLocation,
        metadata: &CheckpointMetadata,
    ) -> Result<Resolution, CheckpointError> {
        let doomed = self.doomed.lock();
        if let Some(reason) = self.find_lost_files(metadata, &doomed)? {
            // The metadata may still arrive, and must not count then.
            abort(&*target.storage, &target.folder)?;
            return Ok(Resolution::Failed(reason));
        }

        let path = join(&target.folder, METADATA);
        if target.storage.resolve_publication(&path, &metadata.encode())? {
            Ok(Resolution::Published)
        } else {
            Ok(Resolution::Failed("its metadata is not stored".to_owned()))
        }
    }

    /// Finishes a publication if this process still owns the job. Otherwise no sink may commit the covered output.
    fn verify_ownership(
        &self,
        target: &CheckpointLocation,
        metadata: &CheckpointMetadata,
        token: &FencingToken,
    ) -> Published {
        match token.is_fenced() {
            Ok(false) => match self.record_stop(target, metadata.id, metadata.kind) {
                // The job continues after any other savepoint, and never resumes from it automatically.
                Outcome::Published if metadata.kind != BarrierKind::Savepoint => {
                    self.record_in_ledger(metadata.id, &target.location())
                }
                outcome => Ok(outcome),
            },
            Ok(true) => Err(taken_over()),
            Err(error) => Ok(unknown(metadata.id, &error)),
        }
    }

    /// Records a checkpoint in the ledger, if the job has one.
    fn record_in_ledger(&self, id: CheckpointId, location: &str) -> Published {
        let Some(ledger) = &self.ledger else {
            return Ok(Outcome::Published);
        };

        failpoint!("checkpointing::before_enter");
        let recorded = ledger.record(id, location);
        failpoint!("checkpointing::after_enter");

        match recorded {
            Recording::Recorded => {
                self.ledger_progress.set_recorded(id);
                Ok(Outcome::Published)
            }
            Recording::TakenOver => Err(taken_over()),
            Recording::Older { newest } => Err(TakenOver(Error::fenced(format_args!(
                "could not complete checkpoint {id} in {location}: the cluster has recorded the later checkpoint {newest} of \
                 this job; if no other run has taken over, bring that one back and start a new job from it with --restore PATH"
            )))),
            Recording::Unknown => {
                Ok(Outcome::Unknown("the cluster has not confirmed the checkpoint".to_owned()))
            }
        }
    }

    /// Records the savepoint that stops the job, so that the next run starts from it.
    fn record_stop(
        &self,
        target: &CheckpointLocation,
        id: CheckpointId,
        kind: BarrierKind,
    ) -> Outcome {
        if kind != BarrierKind::Stop {
            return Outcome::Published;
        }

        failpoint!("checkpointing::before_record_stop");
        let stopped = Stopped::new(&*self.storage, id, (&*target.storage, &target.folder));
        let recorded = stopped.record(&*self.storage);
        failpoint!("checkpointing::after_record_stop");
        let Err(error) = recorded else {
            return Outcome::Published;
        };

        tracing::warn!(checkpoint = id.0, "{error}");
        match stopped.resolve(&*self.storage) {
            Ok(true) => return Outcome::Published,
            Ok(false) | Err(CheckpointError::Exists { .. }) => {}
            // The record may still arrive, so the savepoint must stay. The next `look_up` records it again.
            Err(_) => return Outcome::Unknown(error.to_string()),
        }

        // Without the record, the next run would start from an older checkpoint, so the savepoint must fail too.
        match target.storage.delete(&join(&target.folder, METADATA)) {
            Ok(()) => Outcome::Failed(error.to_string()),
            Err(_) => Outcome::Unknown(error.to_string()),
        }
    }
}
