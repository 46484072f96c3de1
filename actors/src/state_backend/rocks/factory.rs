//! Opens the stores of a subtask for the engine.

use super::database::backend::Backend;
use super::lazy::LazyStore;
use super::store::RocksStore;
use std::sync::Arc;
use tidegate_engine::checkpoint::Notice;
use tidegate_engine::checkpoint::backing_store::{BackingStore, BackingStoreFactory, StateMemory};
use tidegate_engine::error::Result;
use tidegate_engine::state::paged::owner_of;

/// Opens a RocksDB database for each state of one subtask.
pub struct RocksStoreFactory {
    pub(super) backend: Arc<Backend>,
}

impl RocksStoreFactory {
    pub(super) fn new(backend: Arc<Backend>) -> Self {
        RocksStoreFactory { backend }
    }
}

impl BackingStoreFactory for RocksStoreFactory {
    fn open(&self, uid: &str, state: &str, max_parallelism: u32) -> Result<Box<dyn BackingStore>> {
        let name = format!("{uid}/{state}");
        if owner_of(state).is_some() {
            return Ok(Box::new(LazyStore::new(self.backend.clone(), name, max_parallelism)));
        }
        Ok(Box::new(RocksStore::open(&self.backend, &name, max_parallelism)?))
    }

    fn memory(&self) -> &StateMemory {
        &self.backend.resources.memory.tables
    }

    fn notify_checkpoint(&self, notice: Notice) {
        for database in self.backend.databases() {
            database.uploaded_files.notify_checkpoint(notice);
        }
    }
}
