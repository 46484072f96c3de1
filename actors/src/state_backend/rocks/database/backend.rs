//! The RocksDB stores of one subtask: a folder with a database for each state.

use super::Database;
use crate::state_backend::rocks::local_copies::LocalCopies;
use crate::state_backend::rocks::resources::SharedResources;
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use tidegate_engine::error::Result;
use tidegate_engine::sync::Mutex;

/// The databases of one subtask. Deletes its folder when dropped.
pub struct Backend {
    pub(crate) resources: Arc<SharedResources>,
    pub(crate) copies: Arc<LocalCopies>,
    /// Name of its folder in that of the process.
    name: String,
    folders: AtomicU64,
    databases: Mutex<Vec<Weak<Database>>>,
}

impl Backend {
    /// Creates a backend. Its folder is created with the first database.
    pub(crate) fn new(
        resources: Arc<SharedResources>,
        copies: Arc<LocalCopies>,
        name: String,
    ) -> Self {
        Backend { resources, copies, name, folders: AtomicU64::new(0), databases: Mutex::default() }
    }

    /// Returns the path of a new folder in this backend; the caller creates it.
    pub(crate) fn fresh_folder(&self, prefix: &str) -> Result<PathBuf> {
        let number = self.folders.fetch_add(1, Ordering::Relaxed);
        let folder = self.resources.folder()?.join(&self.name);
        Ok(folder.join(format!("{prefix}-{number}")))
    }

    pub(crate) fn opened(&self, database: &Arc<Database>) {
        self.databases.lock().push(Arc::downgrade(database));
    }

    /// Returns the open databases.
    pub(crate) fn databases(&self) -> Vec<Arc<Database>> {
        let mut databases = self.databases.lock();
        databases.retain(|database| database.strong_count() > 0);
        databases.iter().filter_map(Weak::upgrade).collect()
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        // A failed restore may have left many files. If this fails, they are deleted with the process's folder.
        if let (1.., Ok(folder)) = (self.folders.get_mut(), self.resources.folder()) {
            drop(fs::remove_dir_all(folder.join(&self.name)));
        }
    }
}
