//! The state log: the store of states that are read by key. It answers in a tenth of the time that RocksDB needs.
//!
//! Changes are appended to the log, and a hash index finds the newest entry of each key. RocksDB receives the changes as
//! sorted files: at a barrier, and whenever they would fill a write buffer. It remains the format of checkpoints.
//!
//! A key that isn't in the index is *cold*: RocksDB has its current value, if it has one. Keys are cold after a restore
//! until its warm-up, and when the index has outgrown its memory. A filter knows them, so a new key costs no read. An entry
//! leaves the log only after its ingestion. This includes deletions, or the old value would come back.

mod backlog;
mod block_cache;
mod cleaning;
mod entry;
mod file;
mod index;
mod read_ahead;
mod streak;
mod warm_up;

pub(super) use self::backlog::Backlog;

use self::file::LogFile;
use self::index::{Index, MAX_SPAN_BYTES};
use self::read_ahead::ReadAhead;
use self::warm_up::WarmUp;
use super::error::failed;
use super::jobs::Jobs;
use super::key_filter::{KeyFilter, hash_of};
use super::layout::PREFETCH_KEYS;
use super::layout::group_of;
use super::memory::MemoryShare;
use super::shards::Shards;
use entry::{Entry, Stored, entry_bytes};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tidegate_engine::checkpoint::backing_store::{WriteBatch, WriteOp};
use tidegate_engine::error::{Error, Result};

/// Bounds for the size of a file. Between them, it is the memory limit.
const MIN_SEGMENT_BYTES: u64 = 256 << 10;
const MAX_SEGMENT_BYTES: u64 = 64 << 20;
/// Number of reads whose entries are remembered, and the length of the longest key among them.
const RECENT_READS: usize = 8192;
const RECENT_KEY_BYTES: usize = 39;

/// The newest entry of a key.
#[derive(Clone, Copy)]
struct Located {
    position: u64,
    /// The size of the entry; 0 for a deletion.
    live_bytes: u64,
    stored: Stored,
}

/// An entry that was read, with its key. A change that follows needn't read the key again.
#[derive(Clone, Copy)]
struct RecentRead {
    located: Located,
    key: [u8; RECENT_KEY_BYTES],
    key_length: u8,
}

/// The entries of a state; see the module.
pub(super) struct StateLog {
    shards: Arc<Shards>,
    file: LogFile,
    index: Index,
    share: MemoryShare,
    cold_keys: KeyFilter,
    read_ahead: ReadAhead,
    warm_up: WarmUp,
    /// Recent reads by their hash. Empty until an entry is read from a file.
    recent: Vec<Option<RecentRead>>,
    /// RocksDB has all changes before this position.
    ingested: Arc<AtomicU64>,
    /// No ingestion has started for the entries from this position on.
    sealed: u64,
    /// The number of these entries, and of the keys that they add to RocksDB's.
    unsealed_entries: u64,
    unsealed_keys: u64,
    /// The number of entries in the log.
    entries: u64,
    /// The size of the entries that hold current values.
    live_bytes: u64,
    /// The end of the log at the last step of cleaning.
    cleaned_at: u64,
}

impl StateLog {
    /// Creates an empty log. `is_restored` is `true` if RocksDB already has entries.
    pub fn new(shards: Arc<Shards>, is_restored: bool) -> Self {
        let memory = &shards.database.backend.resources.memory;
        let limit = memory.tables.limit();
        let segment_bytes = limit.clamp(MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES);

        StateLog {
            file: LogFile::new(shards.database.path(), segment_bytes),
            index: Index::default(),
            share: memory.index_share(),
            cold_keys: KeyFilter::new(shards.clone(), is_restored),
            read_ahead: ReadAhead::default(),
            warm_up: if is_restored {
                WarmUp::after_restore(shards.estimate())
            } else {
                WarmUp::Ended
            },
            recent: Vec::new(),
            ingested: Arc::default(),
            sealed: 0,
            unsealed_entries: 0,
            unsealed_keys: 0,
            entries: 0,
            live_bytes: 0,
            cleaned_at: 0,
            shards,
        }
    }

    fn ingested(&self) -> u64 {
        self.ingested.load(Ordering::Acquire)
    }

    /// Replaces the content of `into` with the value of `key`. Returns `false` if the key has no value.
    pub fn get(&mut self, key: &[u8], into: &mut Vec<u8>) -> Result<bool> {
        let hash = hash_of(key);
        into.clear();
        self.warm_up.count_read();

        let is_read_ahead = self.read_ahead.is_next(key);
        if !is_read_ahead {
            // This access to memory overlaps with that of the index.
            self.cold_keys.prefetch(&[hash]);
        }
        if let Some(located) = self.read(hash, key, |value| into.extend_from_slice(value))? {
            if located.position < self.file.written() {
                self.file.blocks.count_read(key);
                self.remember(hash, key, located);
            }
            return Ok(located.live_bytes > 0);
        }

        // The index doesn't have the key, so the key is cold or has no value.
        if !is_read_ahead && !self.cold_keys.may_contain(hash) {
            return Ok(false);
        }
        let ingested = self.ingested();
        if let Some(found) = self.read_ahead.get(&self.shards, ingested, key, into)? {
            return Ok(found);
        }

        let found = self.cold_keys.look_up(hash, key, into)?;
        if found {
            self.warm_up.count_lookup();
            // The key is in use again, so its next read should be cheap, too.
            let copy = Entry { key, value: Some(into.as_slice()), stored: Stored::Same };
            self.append(hash, None, &copy)?;
        }
        Ok(found)
    }

    /// Finds the newest entry of a key, and passes its value to `visit`.
    fn read(
        &mut self,
        hash: u64,
        key: &[u8],
        visit: impl FnOnce(&[u8]),
    ) -> Result<Option<Located>> {
        let mut nth = 0;
        while let Some(position) = self.index.candidate(hash, nth, self.file.start()) {
            let (entry, size) = self.file.read(position)?;
            if entry.key == key {
                return Ok(Some(Located {
                    position,
                    live_bytes: entry.value.map(visit).map_or(0, |()| size),
                    stored: entry.stored,
                }));
            }
            nth += 1;
        }
        Ok(None)
    }

    fn remember(&mut self, hash: u64, key: &[u8], located: Located) {
        if key.len() <= RECENT_KEY_BYTES {
            let mut read =
                RecentRead { located, key: [0; RECENT_KEY_BYTES], key_length: key.len() as u8 };
            read.key[..key.len()].copy_from_slice(key);
            self.recent.resize(RECENT_READS, None);
            self.recent[hash as usize % RECENT_READS] = Some(read);
        }
    }

    /// Finds the newest entry of a key.
    fn locate(&mut self, hash: u64, key: &[u8]) -> Result<Option<Located>> {
        let Some(position) = self.index.candidate(hash, 0, self.file.start()) else {
            return Ok(None);
        };

        match self.recent.get(hash as usize % RECENT_READS) {
            Some(Some(read))
                if read.located.position == position
                    && read.key[..usize::from(read.key_length)] == *key =>
            {
                Ok(Some(read.located))
            }
            _ => self.read(hash, key, |_| {}),
        }
    }

    /// Finds the entry of a key that has a value of this length, without reading it. Returns `None` if that isn't possible.
    fn locate_known(&self, hash: u64, key: &[u8], length: u16) -> Option<Located> {
        let candidate = |nth| self.index.candidate(hash, nth, self.file.start());
        // Only a later entry could be one that RocksDB will never get.
        let position = candidate(0).filter(|position| *position < self.sealed)?;

        // A key that isn't cold is in the index, so a single candidate is its entry.
        (candidate(1).is_none() && !self.cold_keys.may_contain(hash)).then(|| Located {
            position,
            live_bytes: entry_bytes(key.len(), length.into()),
            stored: Stored::Older,
        })
    }

    pub fn write(&mut self, changes: &WriteBatch, jobs: &mut Jobs) -> Result {
        let mut changes = changes
            .iter()
            .zip(changes.replaced())
            .map(|(change, replaced)| match change {
                WriteOp::Put(key, value) => Ok((key, Some(value), replaced)),
                WriteOp::Delete(key) => Ok((key, None, replaced)),
                WriteOp::DeleteRange(..) => Err(Error::internal("a state log can't delete ranges")),
            })
            .collect::<Result<Vec<_>>>()?;
        // The block cache needs the entries of a key group side by side. The sort is stable, so the changes of one key
        // keep their order.
        changes.sort_by_cached_key(|(key, ..)| group_of(key));

        let mut hashes = Vec::with_capacity(PREFETCH_KEYS);
        for changes in changes.chunks(PREFETCH_KEYS) {
            hashes.extend(changes.iter().map(|(key, ..)| hash_of(key)));
            self.index.prefetch(&hashes);
            self.cold_keys.prefetch(&hashes);

            for (&(key, value, replaced), hash) in changes.iter().zip(hashes.drain(..)) {
                let old = match replaced.and_then(|length| self.locate_known(hash, key, length)) {
                    None => self.locate(hash, key)?,
                    known => known,
                };
                self.change(hash, old, key, value)?;
            }
        }

        self.maintain(jobs)?;
        if !self.has_room() {
            jobs.wait()?;
            self.maintain(jobs)?;
        }
        Ok(())
    }

    /// Sets the value of a key whose newest entry is `old`, or deletes it.
    fn change(
        &mut self,
        hash: u64,
        old: Option<Located>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result {
        let (has_value, may_be_stored) = match old {
            Some(old) => {
                (old.live_bytes > 0, old.stored != Stored::Never || old.position < self.sealed)
            }
            None if self.cold_keys.may_contain(hash) => (true, true),
            None => (false, false),
        };
        if !has_value && value.is_none() {
            return Ok(());
        }

        let stored = if may_be_stored {
            self.cold_keys.count_removed(u64::from(value.is_none()));
            Stored::Older
        } else {
            self.unsealed_keys += u64::from(value.is_some());
            self.unsealed_keys -= u64::from(has_value);
            Stored::Never
        };
        self.append(hash, old, &Entry { key, value, stored })
    }

    /// Appends the new entry of a key whose newest one was `old`.
    fn append(&mut self, hash: u64, old: Option<Located>, entry: &Entry<'_>) -> Result {
        if self.file.end() - self.file.start() >= MAX_SPAN_BYTES {
            let reason = "one turn changes several gigabytes; divide the largest values";
            let folder = self.shards.database.path();
            return Err(failed("write the state log", folder, reason));
        }

        let positions = self.file.append(entry);
        self.entries += 1;
        self.unsealed_entries += 1;
        if entry.value.is_some() {
            self.live_bytes += positions.end - positions.start;
        }

        match old {
            None => self.index.insert(hash, positions.start),
            Some(old) => {
                self.live_bytes -= old.live_bytes;
                // A deletion needs the index only to hide a value in RocksDB.
                let is_needed = entry.value.is_some() || entry.stored != Stored::Never;
                let new = is_needed.then_some(positions.start);
                self.index.replace(hash, old.position, new);
            }
        }
        Ok(())
    }

    /// Returns the entries that RocksDB lacks so far. The caller starts the job that ingests them.
    pub fn seal(&mut self) -> Result<Backlog> {
        self.file.flush()?;
        self.sealed = self.file.end();
        self.unsealed_entries = 0;

        Ok(Backlog {
            segments: self.file.segments.clone(),
            ingested: self.ingested.clone(),
            end: self.sealed,
            new_keys: std::mem::take(&mut self.unsealed_keys),
        })
    }

    /// Starts a job that ingests all entries.
    pub fn start_ingestion(&mut self, jobs: &mut Jobs) -> Result {
        let backlog = self.seal()?;
        let shards = self.shards.clone();
        let folder = self.shards.database.path();
        jobs.start(folder, move || backlog.ingest(&shards), || {})
    }
}
