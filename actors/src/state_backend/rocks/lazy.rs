//! A store whose database is opened when it gets its first entry.
//!
//! Most jobs have no large key. A database for each kind of page would cost them files, and a thread in each checkpoint.

use super::database::backend::Backend;
use super::store::RocksStore;
use std::sync::Arc;
use std::time::Instant;
use tidegate_engine::checkpoint::backing_store::{
    AccessPattern, BackingStore, Export, Scan, WriteBatch,
};
use tidegate_engine::checkpoint::{IncrementalSnapshot, RestoredFiles};
use tidegate_engine::error::Result;

type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result;

pub(super) struct LazyStore {
    backend: Arc<Backend>,
    state: String,
    max_parallelism: u32,
    pattern: AccessPattern,
    store: Option<RocksStore>,
}

impl LazyStore {
    pub fn new(backend: Arc<Backend>, state: String, max_parallelism: u32) -> Self {
        let pattern = AccessPattern::default();
        LazyStore { backend, state, max_parallelism, pattern, store: None }
    }

    fn open(&mut self) -> Result<&mut RocksStore> {
        match &mut self.store {
            Some(store) => Ok(store),
            closed => {
                let mut store = RocksStore::open(&self.backend, &self.state, self.max_parallelism)?;
                store.set_access_pattern(self.pattern)?;
                Ok(closed.insert(store))
            }
        }
    }
}

impl BackingStore for LazyStore {
    fn set_access_pattern(&mut self, pattern: AccessPattern) -> Result {
        self.pattern = pattern;
        Ok(())
    }

    fn maintain(&mut self) -> Result {
        self.store.as_mut().map_or(Ok(()), RocksStore::maintain)
    }

    fn get(&mut self, key: &[u8], into: &mut Vec<u8>) -> Result<bool> {
        self.store.as_mut().map_or(Ok(false), |store| store.get(key, into))
    }

    fn estimate(&mut self) -> u64 {
        self.store.as_mut().map_or(0, RocksStore::estimate)
    }

    fn write(&mut self, changes: &WriteBatch) -> Result {
        self.open()?.write(changes)
    }

    fn has_room(&mut self) -> bool {
        self.store.as_mut().is_none_or(RocksStore::has_room)
    }

    fn scan(&mut self) -> Result<Box<dyn Scan>> {
        match &mut self.store {
            Some(store) => store.scan(),
            None => Ok(Box::new(NoEntries)),
        }
    }

    fn walk(&mut self, from: &[u8], until: &[u8], budget: usize, visit: Visit<'_>) -> Result<bool> {
        self.store.as_mut().map_or(Ok(true), |store| store.walk(from, until, budget, visit))
    }

    fn sweep(&mut self, cursor: &[u8], budget: usize, visit: Visit<'_>) -> Result<Option<Vec<u8>>> {
        self.store.as_mut().map_or(Ok(None), |store| store.sweep(cursor, budget, visit))
    }

    fn export(&mut self) -> Result<Option<Box<dyn Export>>> {
        self.store.as_mut().map_or(Ok(None), RocksStore::export)
    }

    fn export_beside_writes(&mut self) -> Result<Option<Box<dyn Export>>> {
        self.store.as_mut().map_or(Ok(None), RocksStore::export_beside_writes)
    }

    fn import(&mut self, files: &RestoredFiles<'_>) -> Result {
        self.open()?.import(files)
    }

    fn warm_up(&mut self, deadline: Instant) -> Result {
        self.store.as_mut().map_or(Ok(()), |store| store.warm_up(deadline))
    }

    fn forget_uploads(&mut self) {
        if let Some(store) = &mut self.store {
            store.forget_uploads();
        }
    }

    fn scan_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn Scan>> {
        self.open()?.scan_files(files, image)
    }
}

struct NoEntries;

impl Scan for NoEntries {
    fn next(&mut self, _budget: usize, _visit: Visit<'_>) -> Result<bool> {
        Ok(true)
    }
}
