//! A backing store for tests: an ordered map in memory.

use crate::checkpoint::backing_store::{
    BackingStore, BackingStoreFactory, Export, Scan, StateMemory, WriteBatch, WriteOp,
};
use crate::checkpoint::codec::{decode, encode};
use crate::checkpoint::{FilesIndex, IncrementalSnapshot, RestoredFiles};
use crate::error::Result;
use crate::sync::Mutex;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

/// Opens an empty [`MapBacking`] for each state.
#[derive(Debug)]
pub struct MemorySpill {
    memory: StateMemory,
    shares_files: bool,
}

impl MemorySpill {
    /// Creates a factory whose tables may use `limit` bytes of memory.
    pub fn new(limit: u64) -> Self {
        MemorySpill { memory: StateMemory::new(limit), shares_files: false }
    }

    /// Sets whether checkpoints get the entries as exported files.
    pub fn sharing_files(mut self, shares: bool) -> Self {
        self.shares_files = shares;
        self
    }
}

impl BackingStoreFactory for MemorySpill {
    fn open(&self, _uid: &str, _state: &str, _: u32) -> Result<Box<dyn BackingStore>> {
        Ok(Box::new(MapBacking::default().sharing_files(self.shares_files)))
    }

    fn memory(&self) -> &StateMemory {
        &self.memory
    }
}

/// The backing store of one state. Clones share its entries.
#[derive(Clone, Debug, Default)]
pub struct MapBacking {
    map: Arc<Mutex<Map>>,
    look_ups: Arc<AtomicU64>,
    busy: Arc<AtomicBool>,
    shares_files: bool,
}

impl MapBacking {
    /// Sets whether checkpoints get the entries as exported files.
    pub fn sharing_files(mut self, shares: bool) -> Self {
        self.shares_files = shares;
        self
    }

    /// Sets whether writes would have to wait.
    pub fn set_busy(&self, busy: bool) {
        self.busy.store(busy, Ordering::Relaxed);
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.map.lock().len()
    }

    /// Returns the number of look-ups of single keys.
    pub fn look_ups(&self) -> u64 {
        self.look_ups.load(Ordering::Relaxed)
    }

    /// Returns `true` if there are no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl BackingStore for MapBacking {
    fn get(&mut self, key: &[u8], into: &mut Vec<u8>) -> Result<bool> {
        self.look_ups.fetch_add(1, Ordering::Relaxed);
        let map = self.map.lock();
        let found = map.get(key);
        into.clear();
        into.extend(found.into_iter().flatten());
        Ok(found.is_some())
    }

    fn estimate(&mut self) -> u64 {
        self.len() as u64
    }

    fn write(&mut self, changes: &WriteBatch) -> Result {
        let mut map = self.map.lock();
        for (change, replaced) in changes.iter().zip(changes.replaced()) {
            let old = match change {
                WriteOp::Put(key, value) => map.insert(key.to_vec(), value.to_vec()),
                WriteOp::Delete(key) => map.remove(key),
                WriteOp::DeleteRange(from, to) => {
                    map.retain(|key, _| &**key < from || &**key >= to);
                    None
                }
            };

            if let Some(length) = replaced {
                assert_eq!(old.map(|old| old.len()), Some(length.into()), "as promised");
            }
        }
        Ok(())
    }

    fn has_room(&mut self) -> bool {
        !self.busy.load(Ordering::Relaxed)
    }

    fn walk(
        &mut self,
        from: &[u8],
        until: &[u8],
        budget: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Result,
    ) -> Result<bool> {
        let map = self.map.lock();
        let until = match until {
            [] => Bound::Unbounded,
            // `range` panics if the end lies before the beginning.
            until => Bound::Excluded(until.max(from)),
        };

        let mut entries = map.range::<[u8], _>((Bound::Included(from), until));
        for (key, value) in entries.by_ref().take(budget) {
            visit(key, value)?;
        }
        Ok(entries.next().is_none())
    }

    fn scan(&mut self) -> Result<Box<dyn Scan>> {
        // A copy, because later writes must not change the scan.
        Ok(Box::new(MapScan(self.map.lock().clone())))
    }

    fn export(&mut self) -> Result<Option<Box<dyn Export>>> {
        if !self.shares_files {
            return Ok(None);
        }
        // An export to real files may take several polls, so this one does too.
        let copy = Arc::new(Mutex::new(self.map.lock().clone()));
        Ok(Some(Box::new(MapExport { map: copy, polls_left: 2 })))
    }

    /// The files get all writes until they are complete.
    fn export_beside_writes(&mut self) -> Result<Option<Box<dyn Export>>> {
        if !self.shares_files {
            return Ok(None);
        }
        Ok(Some(Box::new(MapExport { map: self.map.clone(), polls_left: 2 })))
    }

    fn import(&mut self, files: &RestoredFiles<'_>) -> Result {
        for image in &files.images {
            // The files may hold key groups that other subtasks own now.
            let mine = decode::<Map>(&image.manifest)?
                .into_iter()
                .filter(|(key, _)| group(key).is_some_and(|group| files.groups.contains(&group)));
            self.map.lock().extend(mine);
        }
        Ok(())
    }

    fn scan_files(
        &mut self,
        _: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn Scan>> {
        Ok(Box::new(MapScan(decode(&image.manifest)?)))
    }
}

/// Returns the key group that a key begins with.
fn group(key: &[u8]) -> Option<u32> {
    Some(u32::from(u16::from_be_bytes(*key.first_chunk()?)))
}

/// A map that is being exported, and the number of polls until it is complete.
struct MapExport {
    map: Arc<Mutex<Map>>,
    polls_left: u32,
}

impl Export for MapExport {
    fn poll(&mut self, wait: bool) -> Result<Option<IncrementalSnapshot>> {
        self.polls_left = self.polls_left.saturating_sub(1);
        if self.polls_left > 0 && !wait {
            return Ok(None);
        }

        let map = self.map.lock();
        let groups = || map.keys().filter_map(|key| group(key));
        Ok(Some(IncrementalSnapshot {
            index: FilesIndex {
                format: "map".to_owned(),
                groups: groups().min().zip(groups().max()),
                entries: map.len() as u64,
                files: Vec::new(),
            },
            manifest: encode(&*map)?,
            ..IncrementalSnapshot::default()
        }))
    }
}

struct MapScan(Map);

impl Scan for MapScan {
    fn next(
        &mut self,
        budget: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Result,
    ) -> Result<bool> {
        for _ in 0..budget {
            let Some((key, value)) = self.0.pop_first() else {
                return Ok(true);
            };
            visit(&key, &value)?;
        }
        Ok(self.0.is_empty())
    }
}
