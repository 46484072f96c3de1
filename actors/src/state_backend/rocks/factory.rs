//! Opens the stores of a subtask for the engine.

use super::database::Database;
use super::database::backend::Backend;
use super::shards::Shards;
use super::store::RocksStore;
use std::sync::Arc;
use tidegate_engine::checkpoint::Notice;
use tidegate_engine::checkpoint::backing_store::{BackingStore, BackingStoreFactory, StateMemory};
use tidegate_engine::error::Result;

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
        let path = self.backend.fresh_folder("database")?;
        let state = format!("{uid}/{state}");
        let database = Database::open(self.backend.clone(), path, &state, false)?;
        let layout = database.layout(max_parallelism)?;
        let shards = Shards::new(database, layout, 0..max_parallelism);
        Ok(Box::new(RocksStore::new(shards)))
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
