//! Gives readers of metrics the state coordinator of a job, once it has one.

use super::StateCoordinator;
use std::fmt;
use std::sync::{Arc, OnceLock};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::state::StateBackend;

/// Gives readers outside of actors access to a job's state coordinator, once it has started. Clones share it.
#[derive(Clone, Default)]
pub struct StateBoard(Arc<OnceLock<Arc<StateCoordinator>>>);

impl StateBoard {
    /// Returns the state coordinator, if the job's state can spill.
    pub fn coordinator(&self) -> Option<&Arc<StateCoordinator>> {
        self.0.get()
    }

    /// Starts the coordinator that a job's state backend needs, unless an earlier attempt has done so.
    pub(crate) fn start(&self, backend: &StateBackend) -> Result {
        let (Some(settings), None) = (backend.rocksdb(), self.coordinator()) else {
            return Ok(());
        };
        settings.check().map_err(Error::user)?;

        let required = match backend {
            StateBackend::Auto(auto) => auto.required,
            _ => true,
        };
        if let Some(coordinator) = StateCoordinator::start(settings, required)? {
            let _ = self.0.set(Arc::new(coordinator));
        }
        Ok(())
    }

    /// Deletes the files that were kept for another attempt, because none follows.
    pub(crate) fn end(&self) {
        if let Some(coordinator) = self.coordinator() {
            coordinator.release_copies();
        }
    }
}

impl fmt::Debug for StateBoard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StateBoard").finish_non_exhaustive()
    }
}
