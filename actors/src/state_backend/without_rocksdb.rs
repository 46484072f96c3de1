//! Replaces the state coordinator in builds without RocksDB. A job that requires RocksDB fails and names the feature
//! that it needs.

use super::report::StateReport;
use std::rc::Rc;
use tidegate_engine::checkpoint::backing_store::{BackingStoreFactory, StateMemory};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::metrics::MetricSample;
use tidegate_engine::state::RocksDbSettings;

/// The state coordinator, which can't exist in this build.
pub enum StateCoordinator {}

impl StateCoordinator {
    /// Returns `None` if the state may stay in memory, and an error if the job requires RocksDB.
    pub(super) fn start(_: &RocksDbSettings, required: bool) -> Result<Option<Self>> {
        if required {
            return Err(Error::user(
                "could not keep state in RocksDB: this program was built without it; add the feature `rocksdb` of \
                 tidegate, or choose --state-backend memory",
            ));
        }
        Ok(None)
    }

    pub(crate) fn spill(&self, _: &str, _: &str) -> Rc<dyn BackingStoreFactory> {
        match *self {}
    }

    pub(crate) fn release_copies(&self) {
        match *self {}
    }

    pub(crate) fn memory(&self) -> &StateMemory {
        match *self {}
    }

    pub(crate) fn report(&self) -> StateReport {
        match *self {}
    }

    pub(crate) fn samples(&self) -> Vec<MetricSample> {
        match *self {}
    }
}
