//! The state that a job has left, from which another job can continue it.

use super::arguments::restore_location;
use super::job::JobRecord;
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
}

impl JobRecord {
    /// Returns the savepoints that users have requested, oldest first, each with its order.
    pub(crate) fn savepoints(&self) -> impl DoubleEndedIterator<Item = (&OrderAction, &str)> {
        self.orders.iter().filter_map(|known| {
            let action = &known.order.action;
            let location = known.answer.as_ref()?.as_ref().ok()?;
            let saves = matches!(action, OrderAction::Savepoint { .. } | OrderAction::Stop { .. });
            saves.then_some((action, location.as_str()))
        })
    }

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
        let stop =
            self.savepoints().rfind(|(action, _)| matches!(action, OrderAction::Stop { .. }));
        match stop {
            Some((OrderAction::Stop { drain: true, .. }, _)) => return Err(NoState::Drained),
            Some((_, location)) => return Ok(location),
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

fn is_savepoint(location: &str) -> bool {
    location.rsplit('/').next().is_some_and(|name| name.starts_with("savepoint-"))
}
