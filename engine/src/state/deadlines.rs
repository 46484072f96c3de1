//! A deadline queue that may be larger than memory. An operator in memory builds such a queue from its state.
//!
//! Only incremental checkpoints contain the queue. After a restore from any other checkpoint, the operator builds it
//! from its state. It does the same if it can't use the files as they are, or if some of its state was in memory.

use super::{Timer, TimerQueue};
use crate::checkpoint::stream::EntryStream;
use crate::checkpoint::{
    CheckpointedState, Entries, EntryCodec, IncrementalSnapshot, Key, KeyedSection, Layout,
    OpenBacking, RestoredFiles, StateVisitor, stored_name,
};
use crate::error::Result;
use crate::time::Timestamp;

/// The spilled deadlines of one operator; see the module.
pub(crate) struct SpilledDeadlines<K> {
    queue: TimerQueue<K>,
    restored: bool,
}

impl<K> Default for SpilledDeadlines<K> {
    fn default() -> Self {
        SpilledDeadlines { queue: TimerQueue::default(), restored: false }
    }
}

impl<K: Key> SpilledDeadlines<K> {
    /// Returns `true` if the queue is in use.
    pub fn spills(&self) -> bool {
        self.queue.spills()
    }

    /// Adds a deadline for a key. Equal deadlines count once.
    pub fn push(&mut self, at: i64, hash: u64, key: &K) -> Result {
        self.queue.register(Timestamp(at), hash, key).map(drop)
    }

    /// Removes and returns the next key that is due at `now`.
    pub fn pop(&mut self, now: i64) -> Result<Option<Timer<K>>> {
        self.queue.pop_due(Timestamp(now))
    }

    /// Returns a lower bound for the next deadline.
    pub fn next(&self) -> Option<i64> {
        self.queue.next().map(Timestamp::millis)
    }

    /// Saves or loads the queue under this name, if it is in use or about to be. Returns `true` if the operator must
    /// build the queue from its state. Must run after the state itself.
    pub fn state(&mut self, visitor: &mut StateVisitor<'_>, name: &str) -> Result<bool> {
        if self.spills() || visitor.spills() {
            visitor.keyed(name, self)?;
        }

        // Subtasks that had not spilled saved no deadlines, so the files lack those of their keys.
        let is_complete =
            self.restored && visitor.is_saved_by_all(name) && !visitor.has_loaded_entries();
        Ok(visitor.loads() && !is_complete)
    }
}

impl<K: Key> CheckpointedState for SpilledDeadlines<K> {
    fn types(&self) -> (&'static str, &'static str) {
        (stored_name::<K>(), "due")
    }

    fn entry_codec(&self) -> Option<EntryCodec> {
        Some(EntryCodec::keyed::<K, ()>(Layout::Timers))
    }

    fn start_snapshot(&mut self) -> Result {
        self.queue.start_snapshot()
    }

    fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        // The queue can be built from the state, so only files that need no copying are worth saving.
        if !into.shares_files() {
            self.queue.abort_snapshot();
            return Ok(true);
        }

        let mut section = into.fresh();
        let complete = self.queue.write_snapshot(&mut section, budget)?;
        into.wait(section.waits());
        // A store that can't export files puts entries into the section, and these are dropped.
        if let Some(files) = section.take_files() {
            into.put_files(files);
        }
        Ok(complete)
    }

    fn abort_snapshot(&mut self) {
        self.queue.abort_snapshot();
    }

    fn spill(&mut self, open: &mut OpenBacking<'_>) -> Result {
        self.queue.spill(open)
    }

    fn enforce_memory_limit(&mut self) -> Result {
        self.queue.enforce_memory_limit()
    }

    fn load(&mut self, _: &mut Entries<'_>) -> Result {
        // The queue is only saved as files, so there are no entries.
        Ok(())
    }

    fn load_files(&mut self, files: &RestoredFiles<'_>) -> Result {
        self.restored = true;
        self.queue.load_files(files)
    }

    fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn EntryStream>> {
        // The keys of files that were taken as they are may have to be checked.
        if self.restored {
            return self.queue.read_files(files, image);
        }

        // No other entries are needed: the operator builds the queue from its state instead.
        Ok(Box::new(EmptyStream))
    }
}

/// A stream without entries.
struct EmptyStream;

impl EntryStream for EmptyStream {
    fn next(&mut self, _: &mut KeyedSection, _: usize) -> Result<bool> {
        Ok(true)
    }
}
