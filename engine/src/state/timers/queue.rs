//! Timers that are in memory, or spill to a backing store.

use super::spilled::SpilledTimers;
use super::{Timer, Timers};
use crate::checkpoint::backing_store::AccessPattern;
use crate::checkpoint::codec::decode;
use crate::checkpoint::log::LoggedState;
use crate::checkpoint::stream::EntryStream;
use crate::checkpoint::{
    CheckpointedState, Entries, EntryCodec, IncrementalSnapshot, Key, KeyedSection, Layout,
    OpenBacking, RestoredFiles, stored_name,
};
use crate::error::Result;
use crate::hash::key_hash;
use crate::time::Timestamp;

/// Timers that a restore or a spill moves before it enforces the memory limit.
const LOADED_AT_ONCE: usize = 1024;

/// Timers of one time domain. Timers for the same time fire in the order of their registration while they are in
/// memory, and in the order of their encoded keys once they spill.
pub(crate) struct TimerQueue<K> {
    memory: Timers<K>,
    spilled: Option<Box<SpilledTimers>>,
}

impl<K> Default for TimerQueue<K> {
    fn default() -> Self {
        TimerQueue { memory: Timers::default(), spilled: None }
    }
}

impl<K: Key> TimerQueue<K> {
    /// Sets a timer. Returns `false` if it was set already.
    #[inline]
    pub fn register(&mut self, at: Timestamp, hash: u64, key: &K) -> Result<bool> {
        match &mut self.spilled {
            None => Ok(self.memory.register(at, hash, key)),
            Some(spilled) => spilled.register(at.0, hash, key, None),
        }
    }

    /// Deletes a timer. Returns `false` if it was not set.
    pub fn delete(&mut self, at: Timestamp, hash: u64, key: &K) -> Result<bool> {
        match &mut self.spilled {
            None => Ok(self.memory.delete(at, hash, key)),
            Some(spilled) => {
                let timer = spilled.encode(at.0, hash, key)?;
                spilled.delete(&timer)
            }
        }
    }

    /// Removes and returns the earliest timer that is due at `now`.
    pub fn pop_due(&mut self, now: Timestamp) -> Result<Option<Timer<K>>> {
        let Some(spilled) = &mut self.spilled else {
            return Ok(self.memory.pop_due(now));
        };
        let Some((at, bytes)) = spilled.pop_due(now.0)? else {
            return Ok(None);
        };

        let key: K = decode(bytes)?;
        Ok(Some(Timer { at: Timestamp(at), hash: key_hash(&key), key }))
    }

    /// Returns the time of the earliest timer, or a lower bound once timers spill.
    #[inline]
    pub fn next(&self) -> Option<Timestamp> {
        match &self.spilled {
            None => self.memory.next(),
            Some(spilled) => spilled.next(),
        }
    }

    /// Returns the number of timers, or an estimate once timers spill.
    pub fn len(&self) -> usize {
        match &self.spilled {
            None => self.memory.len(),
            Some(spilled) => spilled.len(),
        }
    }

    /// Returns `true` if timers spill to a backing store.
    pub fn spills(&self) -> bool {
        self.spilled.is_some()
    }
}

impl<K: Key> CheckpointedState for TimerQueue<K> {
    fn types(&self) -> (&'static str, &'static str) {
        (stored_name::<K>(), "timer")
    }

    fn entry_codec(&self) -> Option<EntryCodec> {
        Some(EntryCodec::keyed::<K, ()>(Layout::Timers))
    }

    fn start_snapshot(&mut self) -> Result {
        match &mut self.spilled {
            None => self.memory.start_snapshot(),
            Some(spilled) => spilled.start_snapshot(),
        }
    }

    fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        match &mut self.spilled {
            None => self.memory.write_snapshot(into, budget),
            Some(spilled) => spilled.write_snapshot(into, budget),
        }
    }

    fn abort_snapshot(&mut self) {
        match &mut self.spilled {
            None => self.memory.abort_snapshot(),
            Some(spilled) => spilled.abort_snapshot(),
        }
    }

    fn spill(&mut self, open: &mut OpenBacking<'_>) -> Result {
        if self.spilled.is_some() {
            return Ok(());
        }

        let (max_parallelism, mut backing, claim) = open()?;
        backing.set_access_pattern(AccessPattern::Queue)?;
        let mut spilled = Box::new(SpilledTimers::new(backing, claim, max_parallelism));

        // The timers leave in the order in which they would fire, and their new registrations keep it.
        while let Some(timer) = self.memory.pop_due(Timestamp::MAX) {
            spilled.register(timer.at.0, timer.hash, &timer.key, None)?;
            if self.memory.len().is_multiple_of(LOADED_AT_ONCE) {
                spilled.enforce_memory_limit()?;
            }
        }

        // Frees the empty tables.
        self.memory = Timers::default();
        self.spilled = Some(spilled);
        Ok(())
    }

    fn enforce_memory_limit(&mut self) -> Result {
        match &mut self.spilled {
            None => Ok(()),
            Some(spilled) => spilled.enforce_memory_limit(),
        }
    }

    fn load(&mut self, entries: &mut Entries<'_>) -> Result {
        let Some(spilled) = &mut self.spilled else {
            return self.memory.load(entries);
        };

        let mut loaded = 0;
        while let Some((at, registration, key)) = entries.take_next::<(Timestamp, u64, K)>()? {
            let hash = key_hash(&key);
            if !entries.owns(hash) {
                continue;
            }

            spilled.register(at.0, hash, &key, Some(registration))?;
            loaded += 1;
            if loaded % LOADED_AT_ONCE == 0 {
                spilled.enforce_memory_limit()?;
            }
        }
        Ok(())
    }

    fn logged(&mut self) -> Option<&mut dyn LoggedState> {
        if self.spills() { None } else { Some(&mut self.memory) }
    }

    fn unload(&mut self, removed: &mut Entries<'_>) -> Result {
        while let Some((at, _, key)) = removed.take_next::<(Timestamp, u64, K)>()? {
            let hash = key_hash(&key);
            if removed.owns(hash) {
                self.delete(at, hash, &key)?;
            }
        }
        Ok(())
    }

    fn load_files(&mut self, files: &RestoredFiles<'_>) -> Result {
        match &mut self.spilled {
            None => Err(files.in_memory()),
            Some(spilled) => spilled.load_files(files),
        }
    }

    fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn EntryStream>> {
        match &mut self.spilled {
            None => Err(files.in_memory()),
            Some(spilled) => spilled.read_files(files, image),
        }
    }
}

#[cfg(test)]
mod tests;
