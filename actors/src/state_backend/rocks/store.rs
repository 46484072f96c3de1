//! The backing store of one state: its database, and what its access pattern puts in front of it.

use super::database::Database;
use super::database::backend::Backend;
use super::export::ThreadExport;
use super::import;
use super::jobs::Jobs;
use super::log::{Backlog, StateLog};
use super::queue::QueueStore;
use super::scan::ThreadScan;
use super::shards::Shards;
use std::sync::Arc;
use std::time::Instant;
use tidegate_engine::checkpoint::backing_store::{
    AccessPattern, BackingStore, Export, Scan, WriteBatch, sweep_in_order,
};
use tidegate_engine::checkpoint::{IncrementalSnapshot, RestoredFiles};
use tidegate_engine::error::Result;

/// The way in which changes reach RocksDB.
enum Front {
    /// Through its write buffers.
    Buffers,
    Log(Box<StateLog>),
    Queue(Box<QueueStore>),
}

impl Front {
    fn new(pattern: AccessPattern, shards: &Arc<Shards>, is_restored: bool) -> Self {
        let shards = shards.clone();
        match pattern {
            AccessPattern::Keys => Front::Log(Box::new(StateLog::new(shards, is_restored))),
            AccessPattern::Queue => Front::Queue(Box::new(QueueStore::new(shards, is_restored))),
            _ => Front::Buffers,
        }
    }

    /// Prepares for a job that needs all present entries in RocksDB. Returns the backlog that it must ingest first.
    fn seal(&mut self) -> Option<Result<Backlog>> {
        match self {
            Front::Buffers => {}
            Front::Log(log) => return Some(log.seal()),
            Front::Queue(queue) => queue.seal(),
        }
        None
    }
}

pub(super) struct RocksStore {
    pattern: AccessPattern,
    front: Front,
    jobs: Jobs,
    shards: Arc<Shards>,
}

impl RocksStore {
    /// Opens a new database for the state with this name.
    pub fn open(backend: &Arc<Backend>, state: &str, max_parallelism: u32) -> Result<Self> {
        let path = backend.fresh_folder("database")?;
        let database = Database::open(backend.clone(), path, state, false)?;
        let layout = database.layout(max_parallelism)?;

        Ok(RocksStore {
            pattern: AccessPattern::Ranges,
            front: Front::Buffers,
            jobs: Jobs::default(),
            shards: Shards::new(database, layout, 0..max_parallelism),
        })
    }
}

impl BackingStore for RocksStore {
    fn set_access_pattern(&mut self, pattern: AccessPattern) -> Result {
        self.pattern = pattern;
        self.front = Front::new(pattern, &self.shards, false);
        if !matches!(self.front, Front::Buffers) {
            self.shards.database.set_filtered()?;
        }
        Ok(())
    }

    fn maintain(&mut self) -> Result {
        self.shards.database.integrity.check()?;
        self.shards.database.backend.resources.memory.rebalance();
        match &mut self.front {
            Front::Buffers => self.jobs.is_busy().map(drop),
            Front::Log(log) => log.maintain(&mut self.jobs),
            Front::Queue(queue) => queue.maintain(&mut self.jobs),
        }
    }

    fn get(&mut self, key: &[u8], into: &mut Vec<u8>) -> Result<bool> {
        match &mut self.front {
            Front::Buffers => self.shards.get(key, into),
            Front::Log(log) => log.get(key, into),
            Front::Queue(queue) => queue.get(key, into),
        }
    }

    fn estimate(&mut self) -> u64 {
        match &self.front {
            Front::Buffers => self.shards.estimate(),
            Front::Log(log) => log.estimate(),
            Front::Queue(queue) => queue.estimate(),
        }
    }

    fn write(&mut self, changes: &WriteBatch) -> Result {
        match &mut self.front {
            Front::Buffers => {
                // These may move the mark, which decides where the changes must go. It must rest during an export.
                if !self.jobs.is_busy()? {
                    self.shards.divide_if_large(changes.bytes());
                    self.shards.move_entries(changes.bytes())?;
                }
                self.shards.write(changes)
            }
            Front::Log(log) => log.write(changes, &mut self.jobs),
            Front::Queue(queue) => queue.write(changes, &mut self.jobs),
        }
    }

    fn has_room(&mut self) -> bool {
        // After a job has failed, a write returns its error immediately.
        let is_busy = self.jobs.is_busy().unwrap_or(false);
        match &self.front {
            Front::Log(log) => !is_busy || log.has_room(),
            Front::Queue(_) if is_busy => false,
            _ => !self.shards.database.is_stalling(),
        }
    }

    fn walk(
        &mut self,
        from: &[u8],
        until: &[u8],
        budget: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Result,
    ) -> Result<bool> {
        match &mut self.front {
            Front::Buffers => {}
            // Only RocksDB knows the order of keys.
            Front::Log(log) => {
                log.start_ingestion(&mut self.jobs)?;
                self.jobs.wait()?;
            }
            Front::Queue(queue) => return queue.walk(from, until, budget, visit),
        }

        self.shards.walk(from, until, budget, visit)
    }

    fn sweep(
        &mut self,
        cursor: &[u8],
        budget: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Result,
    ) -> Result<Option<Vec<u8>>> {
        match &mut self.front {
            Front::Log(log) => log.sweep(cursor, budget, visit),
            _ => sweep_in_order(self, cursor, budget, visit),
        }
    }

    fn scan(&mut self) -> Result<Box<dyn Scan>> {
        if matches!(self.front, Front::Buffers) {
            return Ok(Box::new(ThreadScan::begin(&self.shards)?));
        }

        let backlog = self.front.seal().transpose()?;
        let ingest =
            move |shards: &Shards| backlog.map_or(Ok(()), |backlog| backlog.ingest(shards));
        let scan = ThreadScan::begin_after(&self.shards, ingest, &mut self.jobs)?;
        Ok(Box::new(scan))
    }

    fn export(&mut self) -> Result<Option<Box<dyn Export>>> {
        let export = ThreadExport::begin(&self.shards, self.front.seal(), &mut self.jobs)?;
        Ok(Some(Box::new(export)))
    }

    fn export_beside_writes(&mut self) -> Result<Option<Box<dyn Export>>> {
        let Front::Queue(queue) = &mut self.front else {
            return self.export();
        };

        queue.freeze_layout();
        Ok(Some(Box::new(ThreadExport::begin(&self.shards, None, &mut self.jobs)?)))
    }

    fn import(&mut self, files: &RestoredFiles<'_>) -> Result {
        self.jobs.wait()?;
        if let Some(shards) = import::import(&self.shards, files)? {
            self.front = Front::new(self.pattern, &shards, true);
            self.shards = shards;
        }
        Ok(())
    }

    fn forget_uploads(&mut self) {
        self.shards.database.uploaded_files.clear();
    }

    fn warm_up(&mut self, deadline: Instant) -> Result {
        match &mut self.front {
            Front::Log(log) => log.warm_up(&mut self.jobs, deadline),
            _ => Ok(()),
        }
    }

    fn scan_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn Scan>> {
        let folder = import::fetch_database(&self.shards, files, image)?;
        let (database, layout) = import::open(&self.shards, files, folder)?;
        // These files are read once. Compacting them would take as much time again, and a buffer for each.
        database.db.cancel_all_background_work(true);

        let shards = Shards::new(database, layout, 0..files.key_groups);
        Ok(Box::new(ThreadScan::begin_within(&shards, files.groups.clone())?))
    }
}

impl Drop for RocksStore {
    fn drop(&mut self) {
        // A savepoint may still need an ingestion, which `stop` would cancel.
        drop(self.jobs.wait());

        // The thread of an export may be compacting, and `Jobs` would wait for that.
        let database = &self.shards.database;
        database.compactor.stop(database);

        self.front = Front::Buffers;
        database.backend.resources.memory.rebalance();
    }
}
