//! The state that a job has left, from which another job can continue it.

use super::arguments::restore_location;
use super::job::JobRecord;
use super::savepoints::is_savepoint;
use tidegate_actors::cluster_client::OrderAction;
use tidegate_actors::journal::JobStatus;

const RETENTION: &str = "execution.checkpointing.externalized-checkpoint-retention";

/// The reason why a job that has ended can't be continued. It completes "job ID ..".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoState {
    #[error("has processed all of its input, so there is nothing to resume")]
    Finished,
    #[error("has no complete checkpoint from which it could resume; submit its program again")]
    NoCheckpoint,
    #[error("was drained, so its input has ended and all of its windows have fired")]
    Drained,
    #[error("has deleted its checkpoints, because {RETENTION} is {0}")]
    Deleted(String),
    #[error("has ended with the savepoint {0}, which was deleted; submit its program again")]
    Disposed(String),
}

impl JobRecord {
    /// Returns the location of the newest checkpoint. A run that starts without one records the number 0.
    pub(crate) fn checkpoint_location(&self) -> Option<&str> {
        let newest = self.checkpoints.last().filter(|newest| newest.id > 0)?;
        Some(&newest.location)
    }

    /// Returns `true` if the job may have committed output.
    pub(super) fn has_advanced(&self) -> bool {
        self.newest_checkpoint() > 0 || self.status == JobStatus::Finished
    }

    /// Returns the location from which a job that has ended resumes.
    pub(super) fn resume_location(&self) -> Result<&str, NoState> {
        let location = self.last_state()?;
        match self.find_savepoint(location) {
            Some(savepoint) if savepoint.is_deleted => Err(NoState::Disposed(savepoint.location)),
            _ => Ok(location),
        }
    }

    fn last_state(&self) -> Result<&str, NoState> {
        let stop =
            self.orders.iter().rev().find_map(|known| match (&known.order.action, &known.answer) {
                (OrderAction::Stop { drain, .. }, Some(Ok(location))) => Some((*drain, location)),
                _ => None,
            });
        match stop {
            Some((true, _)) => return Err(NoState::Drained),
            Some((false, location)) => return Ok(location),
            None => {}
        }

        match self.checkpoint_location() {
            // The master has died after the savepoint of a stop, and before its answer.
            Some(location) if is_savepoint(location) => Ok(location),
            _ if self.status == JobStatus::Finished => Err(NoState::Finished),
            Some(location) => self.check_retention().map(|()| location),
            None => restore_location(&self.spec.arguments).ok_or(NoState::NoCheckpoint),
        }
    }

    /// Fails if the job has deleted its checkpoints at its end.
    fn check_retention(&self) -> Result<(), NoState> {
        let retention = self.spec.settings().remove(RETENTION).unwrap_or_default();
        match (retention.to_ascii_uppercase().as_str(), self.status) {
            ("NO_EXTERNALIZED_CHECKPOINTS", _)
            | ("DELETE_ON_CANCELLATION", JobStatus::Canceled) => Err(NoState::Deleted(retention)),
            _ => Ok(()),
        }
    }
}
