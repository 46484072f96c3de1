//! The RocksDB stores of one subtask: a folder with a database for each state.

use super::database::{Common, Database};
use super::shards::Shards;
use super::store::RocksStore;
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use tidegate_engine::checkpoint::Notice;
use tidegate_engine::checkpoint::backing_store::{BackingStore, BackingStoreFactory, StateMemory};
use tidegate_engine::error::Result;

/// The databases of one subtask. Deletes its folder when dropped.
pub struct Backend {
    pub(super) common: Arc<Common>,
    /// Name of its folder in that of the process.
    name: String,
    folders: AtomicU64,
    databases: Mutex<Vec<Weak<Database>>>,
}

impl Backend {
    /// Creates a backend. Its folder is created with the first database.
    pub(super) fn new(common: Arc<Common>, name: String) -> Self {
        Backend { common, name, folders: AtomicU64::new(0), databases: Mutex::default() }
    }

    /// Returns the path of a new folder in this backend; the caller creates it.
    pub(super) fn fresh_folder(&self, prefix: &str) -> Result<PathBuf> {
        let number = self.folders.fetch_add(1, Ordering::Relaxed);
        let folder = self.common.folder()?.join(&self.name);
        Ok(folder.join(format!("{prefix}-{number}")))
    }

    pub(super) fn opened(&self, database: &Arc<Database>) {
        self.list().push(Arc::downgrade(database));
    }

    fn list(&self) -> MutexGuard<'_, Vec<Weak<Database>>> {
        self.databases.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the open databases.
    pub(super) fn databases(&self) -> Vec<Arc<Database>> {
        let mut list = self.list();
        list.retain(|database| database.strong_count() > 0);
        list.iter().filter_map(Weak::upgrade).collect()
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        // A failed restore may have left many files. If this fails, they are deleted with the process's folder.
        if let (1.., Ok(folder)) = (self.folders.get_mut(), self.common.folder()) {
            drop(fs::remove_dir_all(folder.join(&self.name)));
        }
    }
}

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
        &self.backend.common.memory.tables
    }

    fn notify_checkpoint(&self, notice: Notice) {
        for database in self.backend.databases() {
            database.uploaded_files.notify_checkpoint(notice);
        }
    }
}
