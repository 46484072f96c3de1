//! The Raft log of one member, with all other state that must survive a restart, in its own database.
//!
//! The log is short, because each snapshot compacts it. So memory holds all of it, and the database is read only when the
//! member starts.

use super::wire::{WireConf, WireEntry, WireSnapshot};
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::util::limit_size;
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use rocksdb::{DB, DBRecoveryMode, IteratorMode, Options, WriteBatch, WriteOptions};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::Cell;
use std::collections::VecDeque;
use std::path::Path;

/// Keys of the database. The key of an entry is `e` and its index.
const HARD_KEY: &[u8] = b"hard";
const CONF_KEY: &[u8] = b"conf";
const SNAPSHOT_KEY: &[u8] = b"snapshot";
const COMPACTED_KEY: &[u8] = b"cut";
const MEMBER_KEY: &[u8] = b"member";
const ENTRY_PREFIX: u8 = b'e';

/// The size of RocksDB's write buffer. Most entries are deleted soon, and would fill a larger one for days.
const WRITE_BUFFER_BYTES: usize = 4 << 20;
/// The size at which RocksDB starts a new file for its own messages.
const MAX_DIAGNOSTIC_BYTES: usize = 512 << 10;

/// The reasons why the Raft log can't be read or written. The member must end then, because it can't store what it confirms to
/// others.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The database can't be opened, read or written.
    #[error(
        "the record's database failed: {0}; check the disk and its free space. If the disk has damaged it, remove its \
         folder, and let this JobManager join again"
    )]
    Database(#[from] rocksdb::Error),
    /// A newer version of this program has written the cluster state.
    #[error(
        "the cluster's record has version {found}, and this program understands version {known} at most: the cluster was \
         upgraded; start its JobManagers with the newer program"
    )]
    Newer {
        /// The version of the cluster state.
        found: u32,
        /// The latest version that this program understands.
        known: u32,
    },
    /// The content of the database is invalid.
    #[error(
        "the record's database is damaged: {0}; remove its folder, and let this JobManager join again"
    )]
    Damaged(String),
}

/// The Raft log, in memory and in its database.
pub(super) struct Log {
    database: DB,
    /// The number of the member whose log this is.
    pub member: u64,
    /// `true` if the next round must take a snapshot: a follower needs a newer one, or the cluster state has a new version.
    pub wants_snapshot: Cell<bool>,
    hard: HardState,
    conf: ConfState,
    snapshot: Snapshot,
    /// Index and term of the latest entry that was compacted.
    compacted: (u64, u64),
    entries: VecDeque<Entry>,
}

/// Changes that become durable together.
#[derive(Default)]
pub(super) struct Changes(WriteBatch);

fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, LogError> {
    serde_json::to_vec(value).map_err(|error| LogError::Damaged(error.to_string()))
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, LogError> {
    serde_json::from_slice(bytes).map_err(|error| LogError::Damaged(error.to_string()))
}

fn entry_key(index: u64) -> [u8; 9] {
    let mut key = [ENTRY_PREFIX; 9];
    // The database sorts by bytes, and big-endian numbers keep their order.
    key[1..].copy_from_slice(&index.to_be_bytes());
    key
}

impl Log {
    /// Opens the Raft log in a folder. `first` returns the member's number and the snapshot with which a new log starts; if it returns
    /// `None`, only an existing log is opened.
    pub fn open(
        folder: &Path,
        first: impl FnOnce() -> Option<(u64, Snapshot)>,
    ) -> Result<Option<Self>, LogError> {
        Self::open_with(Options::default(), folder, first)
    }

    /// Opens the log with options for the database.
    pub fn open_with(
        mut options: Options,
        folder: &Path,
        first: impl FnOnce() -> Option<(u64, Snapshot)>,
    ) -> Result<Option<Self>, LogError> {
        options.create_if_missing(true);
        // By default, RocksDB silently drops everything after damaged bytes. This member would lose entries that it has
        // confirmed to others.
        options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
        options.set_write_buffer_size(WRITE_BUFFER_BYTES);
        // By default, its messages grow for ever, and each start adds a file.
        options.set_max_log_file_size(MAX_DIAGNOSTIC_BYTES);
        options.set_keep_log_file_num(2);
        let database = DB::open(&options, folder)?;

        match database.get(SNAPSHOT_KEY)? {
            Some(snapshot) => Self::read(database, &snapshot).map(Some),
            None => first()
                .map(|(member, snapshot)| Self::create(database, member, snapshot))
                .transpose(),
        }
    }

    fn create(database: DB, member: u64, snapshot: Snapshot) -> Result<Self, LogError> {
        let mut log = Log {
            database,
            member,
            wants_snapshot: Cell::new(false),
            hard: HardState::default(),
            conf: ConfState::default(),
            snapshot: Snapshot::default(),
            compacted: (0, 0),
            entries: VecDeque::new(),
        };

        let mut changes = Changes::default();
        changes.0.put(MEMBER_KEY, encode(&member)?);
        log.install(snapshot, &mut changes)?;
        log.write(changes, true)?;
        Ok(log)
    }

    fn read(database: DB, snapshot: &[u8]) -> Result<Self, LogError> {
        let read = |key: &[u8]| Ok::<_, LogError>(database.get(key)?.unwrap_or_default());
        let mut hard = HardState::default();
        (hard.term, hard.vote, hard.commit) = decode(&read(HARD_KEY)?)?;
        let compacted = decode(&read(COMPACTED_KEY)?)?;

        Ok(Log {
            member: decode(&read(MEMBER_KEY)?)?,
            wants_snapshot: Cell::new(false),
            hard,
            conf: decode::<WireConf>(&read(CONF_KEY)?)?.into(),
            snapshot: decode::<WireSnapshot>(snapshot)?.into(),
            compacted,
            entries: read_entries(&database, compacted.0 + 1)?,
            database,
        })
    }

    /// Returns the snapshot that precedes the log's entries.
    pub fn first_snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// Adds entries. They replace those with the same or a higher index.
    pub fn append(&mut self, entries: Vec<Entry>, changes: &mut Changes) -> Result<(), LogError> {
        let Some(first) = entries.first().map(|entry| entry.index) else {
            return Ok(());
        };

        let kept = first.saturating_sub(self.compacted.0 + 1) as usize;
        // A new leader's entries replace those that were never committed.
        for replaced in self.entries.drain(kept.min(self.entries.len())..) {
            changes.0.delete(entry_key(replaced.index));
        }

        for entry in entries {
            let wire = encode(&WireEntry::from(entry.clone()))?;
            changes.0.put(entry_key(entry.index), wire);
            self.entries.push_back(entry);
        }
        Ok(())
    }

    /// Replaces term, vote and commit index.
    pub fn set_hard(&mut self, hard: HardState, changes: &mut Changes) -> Result<(), LogError> {
        changes.0.put(HARD_KEY, encode(&(hard.term, hard.vote, hard.commit))?);
        self.hard = hard;
        Ok(())
    }

    /// Sets the commit index.
    pub fn commit(&mut self, index: u64, changes: &mut Changes) -> Result<(), LogError> {
        let mut hard = self.hard.clone();
        hard.commit = index;
        self.set_hard(hard, changes)
    }

    /// Replaces the members.
    pub fn set_conf(&mut self, conf: ConfState, changes: &mut Changes) -> Result<(), LogError> {
        changes.0.put(CONF_KEY, encode(&WireConf::from(&conf))?);
        self.conf = conf;
        Ok(())
    }

    /// Replaces the log by a snapshot, such as one from the leader.
    pub fn install(&mut self, snapshot: Snapshot, changes: &mut Changes) -> Result<(), LogError> {
        for entry in self.entries.drain(..) {
            changes.0.delete(entry_key(entry.index));
        }

        let metadata = snapshot.get_metadata();
        let index = metadata.index;
        let term = metadata.term;
        let mut hard = self.hard.clone();
        // With a lower term, this member could vote twice in the same term.
        hard.term = hard.term.max(term);
        hard.commit = hard.commit.max(index);
        self.set_hard(hard, changes)?;
        self.set_conf(metadata.get_conf_state().clone(), changes)?;

        self.compacted = (index, term);
        changes.0.put(COMPACTED_KEY, encode(&self.compacted)?);
        changes.0.put(SNAPSHOT_KEY, encode(&WireSnapshot::from(&snapshot))?);
        self.snapshot = snapshot;
        Ok(())
    }

    /// Stores a snapshot of the cluster state at an applied index, and removes the entries before it. The latest `keep`
    /// entries stay, so followers that lag a little need no snapshot.
    pub fn compact(
        &mut self,
        data: Vec<u8>,
        applied: u64,
        keep: u64,
        changes: &mut Changes,
    ) -> Result<(), LogError> {
        let term = self.term(applied).unwrap_or(self.compacted.1);
        let mut snapshot = Snapshot::default();
        snapshot.set_data(data.into());
        let metadata = snapshot.mut_metadata();
        metadata.index = applied;
        metadata.term = term;
        metadata.set_conf_state(self.conf.clone());
        changes.0.put(SNAPSHOT_KEY, encode(&WireSnapshot::from(&snapshot))?);
        self.snapshot = snapshot;

        // The snapshot lacks the entries that are not applied yet.
        while self.entries.len() as u64 > keep && self.compacted.0 < applied {
            let Some(first) = self.entries.pop_front() else {
                break;
            };
            changes.0.delete(entry_key(first.index));
            self.compacted = (first.index, first.term);
        }
        changes.0.put(COMPACTED_KEY, encode(&self.compacted)?);
        Ok(())
    }

    /// Writes changes to the database. With `sync`, they survive a power failure, too.
    pub fn write(&self, changes: Changes, sync: bool) -> Result<(), LogError> {
        if !changes.0.is_empty() {
            let mut options = WriteOptions::default();
            options.set_sync(sync);
            self.database.write_opt(changes.0, &options)?;
        }
        Ok(())
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }
}

/// Reads all entries from an index on. Fails if one is missing.
fn read_entries(database: &DB, first: u64) -> Result<VecDeque<Entry>, LogError> {
    let mut entries = VecDeque::new();
    let key = entry_key(first);
    let from = IteratorMode::From(&key, rocksdb::Direction::Forward);
    for found in database.iterator(from) {
        let (key, value) = found?;
        // Other keys follow the entries.
        if key.first() != Some(&ENTRY_PREFIX) || key.len() != 9 {
            break;
        }

        let entry: Entry = decode::<WireEntry>(&value)?.into();
        if entry.index != first + entries.len() as u64 {
            let reason = format!("log entries before {} are missing", entry.index);
            return Err(LogError::Damaged(reason));
        }
        entries.push_back(entry);
    }
    Ok(entries)
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard.clone(), self.conf.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        // After this error, the library sends a snapshot to the member that lacks the entries.
        if low <= self.compacted.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }

        let begin = (low - self.compacted.0 - 1) as usize;
        let count = high.saturating_sub(low) as usize;
        let mut found: Vec<Entry> = self.entries.iter().skip(begin).take(count).cloned().collect();
        if found.len() < count {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }

        limit_size(&mut found, max_size.into());
        Ok(found)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.compacted.0 {
            return Ok(self.compacted.1);
        }
        if index < self.compacted.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }

        self.entries
            .get((index - self.compacted.0 - 1) as usize)
            .map(|entry| entry.term)
            .ok_or(raft::Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.compacted.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.compacted.0 + self.entries.len() as u64)
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        // A member ignores a snapshot that doesn't name it.
        let metadata = self.snapshot.get_metadata();
        let conf = metadata.get_conf_state();
        let is_named = conf.voters.contains(&to) || conf.learners.contains(&to);
        if metadata.index < request_index || !is_named {
            self.wants_snapshot.set(true);
            return Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        Ok(self.snapshot.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first() -> Snapshot {
        let mut snapshot = Snapshot::default();
        snapshot.set_data(b"{}".to_vec().into());
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (1, 1);
        metadata.mut_conf_state().set_voters(vec![1, 2, 3]);
        snapshot
    }

    fn entries(indices: std::ops::RangeInclusive<u64>, term: u64) -> Vec<Entry> {
        let entry = |index| {
            let mut entry = Entry::default();
            (entry.index, entry.term) = (index, term);
            entry
        };
        indices.map(entry).collect()
    }

    #[test]
    fn a_restart_preserves_the_log() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("log");
        assert!(Log::open(&path, || None).expect("it opens").is_none());
        let log = Log::open(&path, || Some((7, first()))).expect("it is new");
        let mut log = log.expect("it has a first snapshot");
        let mut changes = Changes::default();
        log.append(entries(2..=6, 1), &mut changes).expect("encodes");
        log.append(entries(5..=5, 2), &mut changes).expect("encodes");
        log.commit(5, &mut changes).expect("encodes");
        log.compact(b"record".to_vec(), 4, 2, &mut changes).expect("encodes");
        log.write(changes, true).expect("writes");
        drop(log);
        let log = Log::open(&path, || unreachable!("it exists")).expect("opens");
        let log = log.expect("it exists");
        assert_eq!(log.member, 7);
        assert_eq!((log.first_index(), log.last_index()), (Ok(4), Ok(5)));
        assert_eq!((log.term(3), log.term(4), log.term(5)), (Ok(1), Ok(1), Ok(2)));
        assert_eq!(log.hard.commit, 5);
        assert_eq!(log.first_snapshot().get_data(), b"record");
        assert_eq!(log.first_snapshot().get_metadata().index, 4);
        assert_eq!(log.conf.get_voters(), [1, 2, 3]);
        assert!(log.term(2).is_err() && log.term(6).is_err());
    }

    #[test]
    fn damage_is_an_error_and_does_not_shorten_the_log() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("log");
        let log = Log::open(&path, || Some((7, first()))).expect("it is new");
        let mut log = log.expect("it has a first snapshot");
        for index in 2..=50 {
            let mut changes = Changes::default();
            log.append(entries(index..=index, 1), &mut changes).expect("encodes");
            log.write(changes, true).expect("writes");
        }
        drop(log);
        let files = std::fs::read_dir(&path).expect("it is there").flatten();
        let mut logs = files.map(|file| file.path());
        let wal = logs.find(|path| path.extension().is_some_and(|e| e == "log"));
        let wal = wal.expect("the latest entries are there");
        let mut bytes = std::fs::read(&wal).expect("it is a file");
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(&wal, bytes).expect("it can be written");
        let opened = Log::open(&path, || unreachable!("it exists"));
        let error = opened.err().expect("it is damaged").to_string();
        assert!(error.contains("let this JobManager join again"), "{error}");
    }
}
