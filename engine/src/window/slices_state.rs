//! Checkpoints of slices: saved slice by slice while records are processed, and restored into any
//! number of subtasks.
//!
//! Each slice is saved with the first window that had not fired at that time. This window can
//! differ between subtasks, above all in processing time. After a restore, all begin with the
//! smallest of these numbers. For the other subtasks' keys, they remember which windows have fired.

mod logged;

pub(super) use logged::DroppedSlices;

use super::slices::{Slice, Slices};
use super::spilled::{GroupsFired, SpilledSlices};
use crate::checkpoint::codec::encode;
use crate::checkpoint::log::LoggedState;
use crate::checkpoint::stream::EntryStream;
use crate::checkpoint::{
    CheckpointedState, Entries, EntryCodec, FoundEntries, IncrementalSnapshot, Key, KeyedSection,
    Layout, Named, OpenBacking, RestoredFiles, StateValue, StateVisitor, progress, stored_name,
};
use crate::error::{Error, Result};
use crate::hash::{key_group, key_hash};
use crate::state::KeyTable;
use std::collections::VecDeque;
use std::hash::Hash;

/// Keys that are loaded between two checks of the memory limit.
const LOADED_AT_ONCE: usize = 1024;

/// Snapshot that is not complete yet.
pub(super) struct PendingSliceSnapshot {
    /// Slices that are not saved yet, oldest first.
    left: VecDeque<i64>,
    /// First window that had not fired at the barrier.
    unfired: i64,
    /// Slices that were removed before they were saved in order; `None` until the first part is
    /// saved.
    rescued: Option<KeyedSection>,
}

impl PendingSliceSnapshot {
    /// Saves a slice that is about to be removed, if the snapshot still needs it.
    pub fn rescue<K: Key, V: StateValue>(&mut self, slice: &mut Slice<K, V>) -> Result {
        let Some(at) = self.left.iter().position(|number| *number == slice.number) else {
            return Ok(());
        };
        self.left.remove(at);

        let Some(rescued) = &mut self.rescued else {
            return Err(Error::internal("a slice went before anything was saved"));
        };
        let mut section = rescued.fresh();
        // The table leaves now, so its snapshot can't continue later.
        slice.table.write_snapshot(&mut section, usize::MAX)?;
        rescued.append_section(&(slice.number, self.unfired), section)
    }
}

/// Windows that fired for some keys only, because their subtask was ahead of others before a
/// restore. Maps each of these keys to its first window that has not fired.
///
/// Slices that are restored as files record whole key groups instead, because all keys of a group
/// were equally far.
pub(super) struct FiredWindows<K> {
    keys: KeyTable<K, i64>,
    groups: GroupsFired,
    max_parallelism: u32,
    /// Largest window number in the maps.
    until: i64,
    /// `true` while a checkpoint still has to save the keys.
    frozen: bool,
}

impl<K> Default for FiredWindows<K> {
    fn default() -> Self {
        FiredWindows {
            keys: KeyTable::default(),
            groups: GroupsFired::new(),
            max_parallelism: 1,
            until: i64::MIN,
            frozen: false,
        }
    }
}

impl<K> FiredWindows<K> {
    /// Forgets which keys were ahead, if any has fired `first_open`.
    pub fn rewind(&mut self, first_open: i64) {
        if self.until > first_open {
            *self =
                FiredWindows { max_parallelism: self.max_parallelism, ..FiredWindows::default() };
        }
    }
}

impl<K: Hash + Eq> FiredWindows<K> {
    /// Returns `true` if no key is ahead of this window.
    #[inline]
    pub fn has_no_key_ahead(&self, window: i64) -> bool {
        window >= self.until
    }

    /// Returns `true` if the window has fired for this key, though not for all.
    pub fn has_fired(&self, window: i64, hash: u64, key: &K) -> bool {
        if self.has_no_key_ahead(window) {
            return false;
        }

        // After several restores, both maps may have the key. Then the later window counts.
        let of_key = self.keys.get(hash, key);
        let of_group = self.groups.get(&key_group(hash, self.max_parallelism));
        of_key.max(of_group).is_some_and(|first| window < *first)
    }

    fn insert(&mut self, hash: u64, key: K, first: i64) {
        self.until = self.until.max(first);
        // An earlier restore may have recorded a later window.
        let known = self.keys.get_or_insert_with(hash, key, || first);
        *known = first.max(*known);
    }

    fn insert_group(&mut self, group: u32, first: i64) {
        self.until = self.until.max(first);
        let known = self.groups.entry(group).or_insert(first);
        *known = first.max(*known);
    }
}

fn pairwise_min(a: Option<(i64, i64)>, b: Option<(i64, i64)>) -> Option<(i64, i64)> {
    match (a, b) {
        (Some(a), Some(b)) => Some((a.0.min(b.0), a.1.min(b.1))),
        _ => a.or(b),
    }
}

/// Slices of an operator as checkpointed state.
struct CheckpointedSlices<'a, K, V> {
    slices: &'a mut Slices<K, V>,
    /// First window that has not fired. After a restore, the smallest number of all subtasks.
    unfired: i64,
    /// Largest of these numbers in the slices that were loaded.
    furthest: i64,
}

impl<K: Key, V: StateValue> Slices<K, V> {
    /// Saves or loads the slices and `next_window`, the first window that has not fired. `reached`
    /// is the first window that is not complete.
    ///
    /// `by_clock` is `None` for event time. In processing time, it is the next window with
    /// something to emit, if there is one. No record can arrive for earlier windows, so these count
    /// as fired.
    pub fn state(
        &mut self,
        state: &mut StateVisitor<'_>,
        next_window: &mut i64,
        reached: i64,
        by_clock: Option<Option<i64>>,
        values: &'static str,
    ) -> Result {
        let types = (stored_name::<K>(), values);

        // `next_window` lags behind while no window has anything to emit.
        let fired = reached.max(*next_window);
        let mut unfired = match by_clock {
            // In event time, a record may still arrive for any unfired window.
            None => Some((fired, i64::MIN)),
            Some(upcoming) => upcoming.map(|k| (fired, k)),
        };
        state.value("unfired", &mut unfired, pairwise_min)?;

        // In processing time, windows without records count as fired once the clock has passed them.
        let least = unfired.map(|(fired, upcoming)| fired.max(upcoming.min(reached)));
        let mut fired_windows = CheckpointedFiredWindows {
            fired: &mut self.fired_windows,
            unfired: least.unwrap_or(i64::MAX),
        };
        if !state.answers_query() {
            state.keyed("settled", &mut fired_windows)?;
        }

        let loads = state.loads();
        let mut checkpointed = CheckpointedSlices {
            unfired: match least {
                Some(least) if loads => least,
                // No window waits to be emitted, so no key is ahead of others.
                _ if loads => i64::MAX,
                _ => fired,
            },
            slices: self,
            furthest: i64::MIN,
        };
        state.keyed("slices", &mut Named(&mut checkpointed, types))?;

        if loads {
            *next_window = least.unwrap_or(checkpointed.furthest);
        }
        Ok(())
    }

    /// Forgets which keys were ahead, once all have fired the same windows.
    pub fn forget_fired(&mut self, next_window: i64) {
        let fired_windows = &self.fired_windows;
        if fired_windows.until > i64::MIN
            && fired_windows.has_no_key_ahead(next_window)
            && !fired_windows.frozen
        {
            self.fired_windows = FiredWindows {
                max_parallelism: fired_windows.max_parallelism,
                ..FiredWindows::default()
            };
        }
    }
}

impl<K: Key, V: StateValue> CheckpointedState for CheckpointedSlices<'_, K, V> {
    fn types(&self) -> (&'static str, &'static str) {
        (stored_name::<K>(), stored_name::<V>())
    }

    fn entry_codec(&self) -> Option<EntryCodec> {
        Some(EntryCodec::keyed::<K, V>(Layout::Slices))
    }

    fn find_entries(&mut self, found: &mut FoundEntries<'_>) -> Result {
        self.slices.forget_current();
        if let Some(spilled) = &mut self.slices.spilled {
            return spilled.find_entries(found, self.unfired);
        }

        self.slices.ring.iter().try_for_each(|slice| {
            slice.table.find_for(found, &encode(&(slice.number, self.unfired))?)
        })
    }

    fn start_snapshot(&mut self) -> Result {
        if let Some(spilled) = &mut self.slices.spilled {
            spilled.start_snapshot(self.unfired, &self.slices.fired_windows.groups);
            return Ok(());
        }

        self.slices.forget_current();
        for slice in &mut self.slices.ring {
            slice.table.start_snapshot()?;
        }

        let left = self.slices.ring.iter().map(|slice| slice.number).collect();
        self.slices.saving =
            Some(PendingSliceSnapshot { left, unfired: self.unfired, rescued: None });
        Ok(())
    }

    fn write_snapshot(&mut self, into: &mut KeyedSection, mut budget: usize) -> Result<bool> {
        if let Some(spilled) = &mut self.slices.spilled {
            return spilled.write_snapshot(into, budget);
        }

        self.slices.forget_current();
        let Some(mut saving) = self.slices.saving.take() else {
            return Ok(true);
        };

        if let Some(rescued) = saving.rescued.take() {
            into.append(rescued);
        }
        // Only the caller's section knows the number of key groups.
        saving.rescued = Some(into.fresh());

        while let Some(number) = saving.left.front() {
            let mut whole = true;
            if let Ok(index) = self.slices.find_slice(*number) {
                let mut section = into.fresh();
                whole = self.slices.ring[index].table.write_snapshot(&mut section, budget)?;
                budget = budget.saturating_sub(section.entries() as usize);
                into.append_section(&(*number, saving.unfired), section)?;
            }

            // The next call continues this slice, in another section with the same header.
            if !whole {
                self.slices.saving = Some(saving);
                return Ok(false);
            }
            saving.left.pop_front();
        }
        Ok(true)
    }

    fn abort_snapshot(&mut self) {
        if let Some(spilled) = &mut self.slices.spilled {
            return spilled.abort_snapshot();
        }

        self.slices.forget_current();
        for slice in &mut self.slices.ring {
            slice.table.abort_snapshot();
        }
        self.slices.saving = None;
    }

    fn load(&mut self, entries: &mut Entries<'_>) -> Result {
        let mut loaded = 0;
        while let Some(((number, unfired), mut section)) = entries.next_section::<(i64, i64)>()? {
            self.furthest = self.furthest.max(unfired);
            while let Some((hash, key, value)) = section.next_owned::<K, V>()? {
                // This key's subtask was ahead of others. Its results must not be emitted again.
                if unfired > self.unfired {
                    self.slices.fired_windows.insert(hash, key.clone(), unfired);
                }

                // Only slices with keys of this subtask are created.
                let (index, _) = self.slices.enter(number);
                let mut unused = Some(value);
                let take = || unused.take().expect("it is taken once");
                let entry = self.slices.entry(index, hash, key, take)?;
                // A log may have had an older value.
                if let Some(newer) = unused {
                    *entry = newer;
                }

                loaded += 1;
                if loaded % LOADED_AT_ONCE == 0 {
                    self.enforce_memory_limit()?;
                }
            }
        }
        Ok(())
    }

    fn logged(&mut self) -> Option<&mut dyn LoggedState> {
        if self.slices.spilled.is_some() {
            return None;
        }
        self.slices.forget_current();
        Some(self)
    }

    fn spill(&mut self, open: &mut OpenBacking<'_>) -> Result {
        if self.slices.spilled.is_some() {
            return Ok(());
        }

        self.slices.forget_current();
        let (max_parallelism, backing, claim) = open()?;
        let mut spilled = Box::new(SpilledSlices::new(backing, claim, max_parallelism));

        // State never spills during a snapshot, so no table has entries that must still be saved.
        for slice in self.slices.ring.drain(..) {
            let (index, _) = spilled.enter(slice.number);
            for (key, value) in slice.table {
                spilled.entry(index, key_hash(&key), key, || value)?;
                progress::entry_moved();
            }
        }

        // Restored files record fired windows by key group, which `has_fired` must compute.
        self.slices.fired_windows.max_parallelism = max_parallelism;
        self.slices.spilled = Some(spilled);
        Ok(())
    }

    fn enforce_memory_limit(&mut self) -> Result {
        match &mut self.slices.spilled {
            Some(spilled) => spilled.enforce_memory_limit(),
            None => Ok(()),
        }
    }

    fn load_files(&mut self, files: &RestoredFiles<'_>) -> Result {
        let Some(spilled) = &mut self.slices.spilled else {
            return Err(files.in_memory());
        };

        let fired = spilled.load_files(files)?;
        self.furthest = fired.values().copied().fold(self.furthest, i64::max);
        for (group, unfired) in fired {
            if unfired > self.unfired {
                self.slices.fired_windows.insert_group(group, unfired);
            }
        }
        Ok(())
    }

    fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn EntryStream>> {
        match &mut self.slices.spilled {
            Some(spilled) => spilled.read_files(files, image),
            None => Err(files.in_memory()),
        }
    }
}

/// Fired windows as checkpointed state.
struct CheckpointedFiredWindows<'a, K> {
    fired: &'a mut FiredWindows<K>,
    /// First window that has not fired for all keys.
    unfired: i64,
}

impl<K: Key> CheckpointedState for CheckpointedFiredWindows<'_, K> {
    fn types(&self) -> (&'static str, &'static str) {
        self.fired.keys.types()
    }

    fn entry_codec(&self) -> Option<EntryCodec> {
        Some(EntryCodec::keyed::<K, i64>(Layout::Table))
    }

    fn start_snapshot(&mut self) -> Result {
        self.fired.frozen = true;
        self.fired.keys.start_snapshot()
    }

    fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        let whole = self.fired.keys.write_snapshot(into, budget)?;
        self.fired.frozen = !whole;
        Ok(whole)
    }

    fn abort_snapshot(&mut self) {
        self.fired.frozen = false;
        self.fired.keys.abort_snapshot();
    }

    fn load(&mut self, entries: &mut Entries<'_>) -> Result {
        while let Some((hash, key, first)) = entries.next_owned()? {
            // All keys have fired the windows before `unfired`, so a smaller number says nothing new.
            if first > self.unfired {
                self.fired.insert(hash, key, first);
            }
        }
        Ok(())
    }
}
