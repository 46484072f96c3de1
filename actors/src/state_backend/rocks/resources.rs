//! The settings, the memory and the folder that all databases of a process share.

use super::error::failed;
use super::memory::BackendMemory;
use super::process_folder::ProcessFolder;
use crate::system::open_files::raise_file_limit;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::location::without_file_scheme;
use tidegate_engine::state::RocksDbSettings;
use tidegate_engine::sync::Mutex;

/// Settings and memory that databases of a process share.
pub(super) struct SharedResources {
    pub settings: RocksDbSettings,
    pub memory: BackendMemory,
    /// Created with the first database, in `state_dir`.
    folder: Mutex<Option<ProcessFolder>>,
    /// Counts the open databases: each has a clone.
    pub databases: Arc<()>,
}

static IN_USE: Mutex<Vec<Weak<SharedResources>>> = Mutex::new(Vec::new());

impl SharedResources {
    /// Returns the memory that all jobs of this process with the same settings share as one budget.
    pub fn shared(settings: RocksDbSettings) -> Arc<Self> {
        let mut all = IN_USE.lock();
        all.retain(|resources| resources.strong_count() > 0);
        let mut used = all.iter().filter_map(Weak::upgrade);
        if let Some(resources) = used.find(|resources| resources.settings == settings) {
            return resources;
        }

        let resources = Arc::new(SharedResources::new(settings));
        all.push(Arc::downgrade(&resources));
        resources
    }

    fn new(settings: RocksDbSettings) -> Self {
        SharedResources {
            memory: BackendMemory::new(&settings),
            settings,
            folder: Mutex::default(),
            databases: Arc::default(),
        }
    }

    /// Returns the folder of this process. The first call creates it.
    pub(super) fn folder(&self) -> Result<PathBuf> {
        let mut folder = self.folder.lock();
        if folder.is_none() {
            raise_file_limit();
            let state_dir = &without_file_scheme(&self.settings.state_dir);
            let created = ProcessFolder::create(state_dir)
                .map_err(|error| failed("create the folder", state_dir, error))?;
            *folder = Some(created);
        }

        folder
            .as_ref()
            .map(|folder| folder.path().to_owned())
            .ok_or_else(|| Error::internal("state without a folder"))
    }
}
