//! Open windows of a subtask by key, and their timers in the order of time.
//!
//! Each timer belongs to one window and is deleted with it. So watermark and clock only visit
//! windows that are due.

mod spilled;

use self::spilled::SpilledPanes;
use super::{TimeKind, TimeWindow};
use crate::checkpoint::stream::EntryStream;
use crate::checkpoint::{
    CheckpointedState, Entries, EntryCodec, FoundEntries, IncrementalSnapshot, Key, KeyedSection,
    Layout, OpenBacking, RestoredFiles, StateValue, Wanted, stored_name,
};
use crate::error::Result;
use crate::state::KeyTable;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::hash::Hash;

/// Number of an open window. It is reused after the window is removed.
pub(super) type PaneId = usize;

/// Timer of a window. The order of the fields matters: at the same time, triggers fire before
/// windows are dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Timer {
    pub at: Timestamp,
    pub drops: bool,
    pub pane: PaneId,
}

/// Open window of a key.
pub(super) struct Pane<K, C, S> {
    pub hash: u64,
    pub key: K,
    pub window: TimeWindow,
    pub contents: C,
    /// `true` if the window has received a record since it was created or purged.
    pub filled: bool,
    /// Latest timestamp of the records.
    pub newest: Timestamp,
    pub state: S,
    timers: Vec<(TimeKind, Timer)>,
}

/// Window as a checkpoint stores it, after its key.
#[derive(Serialize, Deserialize)]
struct SavedPane<C, S> {
    window: TimeWindow,
    contents: C,
    filled: bool,
    newest: Timestamp,
    state: S,
    /// Time domain and time of each timer, and `true` if it drops the window.
    timers: Vec<(TimeKind, Timestamp, bool)>,
}

impl<K, C, S> Pane<K, C, S> {
    fn as_saved(&self) -> SavedPane<&C, &S> {
        SavedPane {
            window: self.window,
            contents: &self.contents,
            filled: self.filled,
            newest: self.newest,
            state: &self.state,
            timers: self
                .timers
                .iter()
                .map(|(kind, timer)| (*kind, timer.at, timer.drops))
                .collect(),
        }
    }
}

/// Open windows of all keys.
pub(super) struct Panes<K, C, S> {
    slots: Vec<Option<Pane<K, C, S>>>,
    free: Vec<PaneId>,
    /// Windows of each key in order.
    by_key: KeyTable<K, Vec<(TimeWindow, PaneId)>>,
    event: BTreeSet<Timer>,
    processing: BTreeSet<Timer>,
    /// Windows in the backing store, used if they may exceed memory. Then only those of the current
    /// key are open.
    spilled: Option<Box<SpilledPanes<K, C, S>>>,
}

impl<K, C, S> Default for Panes<K, C, S> {
    fn default() -> Self {
        Panes {
            slots: Vec::new(),
            free: Vec::new(),
            by_key: KeyTable::default(),
            event: BTreeSet::new(),
            processing: BTreeSet::new(),
            spilled: None,
        }
    }
}

impl<K: Hash + Eq + Clone, C, S: Default> Panes<K, C, S> {
    pub fn get(&mut self, id: PaneId) -> &mut Pane<K, C, S> {
        self.slots[id].as_mut().expect("a timer or list names only open windows")
    }

    pub fn find(&self, hash: u64, key: &K, window: TimeWindow) -> Option<PaneId> {
        let list = self.by_key.get(hash, key)?;
        let at = list.binary_search_by_key(&window, |(window, _)| *window).ok()?;
        Some(list[at].1)
    }

    /// Returns the windows of a key that overlap or touch `window`, in order. Skips those that
    /// `gone` selects.
    pub fn touching(
        &self,
        hash: u64,
        key: &K,
        window: TimeWindow,
        gone: impl Fn(TimeWindow) -> bool,
    ) -> Vec<PaneId> {
        let list = self.by_key.get(hash, key).map(Vec::as_slice).unwrap_or_default();
        let touches = |other: TimeWindow| other.start <= window.end && window.start <= other.end;
        list.iter()
            .filter(|(other, _)| touches(*other) && !gone(*other))
            .map(|(_, id)| *id)
            .collect()
    }

    pub fn create(&mut self, hash: u64, key: &K, window: TimeWindow, contents: C) -> PaneId {
        let pane = Pane {
            hash,
            key: key.clone(),
            window,
            contents,
            filled: false,
            newest: Timestamp::MIN,
            state: S::default(),
            timers: Vec::new(),
        };

        let id = self.free.pop().unwrap_or(self.slots.len());
        if id == self.slots.len() {
            self.slots.push(Some(pane));
        } else {
            self.slots[id] = Some(pane);
        }

        self.list(id);
        id
    }

    /// Removes a window with its timers.
    pub fn remove(&mut self, id: PaneId) -> Pane<K, C, S> {
        self.clear_timers(id);
        self.unlist(id);
        self.free.push(id);
        self.slots[id].take().expect("only open windows are removed")
    }

    /// Changes the start and end of a window.
    pub fn move_to(&mut self, id: PaneId, window: TimeWindow) {
        self.unlist(id);
        self.get(id).window = window;
        self.list(id);
    }

    fn list(&mut self, id: PaneId) {
        let pane = self.slots[id].as_ref().expect("only open windows are listed");
        let entry = (pane.window, id);
        let list = self.by_key.get_or_insert_with(pane.hash, pane.key.clone(), Vec::new);
        list.insert(list.partition_point(|other| *other < entry), entry);
    }

    fn unlist(&mut self, id: PaneId) {
        let pane = self.slots[id].as_ref().expect("only open windows are listed");
        let Some(list) = self.by_key.get_mut(pane.hash, &pane.key) else {
            return;
        };

        list.retain(|(_, other)| *other != id);
        if list.is_empty() {
            self.by_key.remove(pane.hash, &pane.key);
        }
    }

    fn timers(&mut self, kind: TimeKind) -> &mut BTreeSet<Timer> {
        match kind {
            TimeKind::Event => &mut self.event,
            TimeKind::Processing => &mut self.processing,
        }
    }

    /// Sets a timer. Setting it again has no effect.
    pub fn set_timer(&mut self, kind: TimeKind, timer: Timer) {
        if self.timers(kind).insert(timer) {
            self.get(timer.pane).timers.push((kind, timer));
        }
    }

    pub fn delete_timer(&mut self, kind: TimeKind, timer: Timer) {
        if self.timers(kind).remove(&timer) {
            self.get(timer.pane).timers.retain(|set| *set != (kind, timer));
        }
    }

    /// Deletes all timers of a window.
    pub fn clear_timers(&mut self, id: PaneId) {
        for (kind, timer) in std::mem::take(&mut self.get(id).timers) {
            self.timers(kind).remove(&timer);
        }
    }

    /// Removes and returns the earliest timer in this time domain if it is due by `now`.
    pub fn next_due(&mut self, kind: TimeKind, now: Timestamp) -> Option<Timer> {
        let timer = *self.timers(kind).first()?;
        if timer.at > now {
            return None;
        }
        self.delete_timer(kind, timer);
        Some(timer)
    }

    /// Returns the numbers of timers, open windows, and keys with open windows.
    #[cfg(test)]
    pub fn sizes(&self) -> (usize, usize, usize) {
        let timers = self.event.len() + self.processing.len();
        (timers, self.slots.len() - self.free.len(), self.by_key.len())
    }
}

impl<K: Key, C: StateValue, S: StateValue + Default> Panes<K, C, S> {
    /// Returns the time of the next timer in a time domain, or a lower bound.
    pub fn next_timer(&self, kind: TimeKind) -> Option<Timestamp> {
        let timers = match kind {
            TimeKind::Event => &self.event,
            TimeKind::Processing => &self.processing,
        };
        // Spilled windows are only open during a call, so their timers are in the backing store.
        timers.first().map(|timer| timer.at).or_else(|| self.next_spilled(kind))
    }

    /// Adds a window from a checkpoint.
    fn insert_restored(&mut self, hash: u64, key: &K, saved: SavedPane<C, S>) {
        let id = self.create(hash, key, saved.window, saved.contents);
        let pane = self.get(id);
        pane.filled = saved.filled;
        pane.newest = saved.newest;
        pane.state = saved.state;

        for (kind, at, drops) in saved.timers {
            self.set_timer(kind, Timer { at, drops, pane: id });
        }
    }
}

/// Saves all windows at once: there are about as many as active keys.
impl<K, C, S> CheckpointedState for Panes<K, C, S>
where
    K: Key,
    C: StateValue,
    S: StateValue + Default,
{
    fn types(&self) -> (&'static str, &'static str) {
        (stored_name::<K>(), stored_name::<(C, S)>())
    }

    fn entry_codec(&self) -> Option<EntryCodec> {
        Some(EntryCodec::keyed::<K, SavedPane<C, S>>(Layout::Panes))
    }

    fn find_entries(&mut self, found: &mut FoundEntries<'_>) -> Result {
        if let Some(spilled) = &mut self.spilled {
            return spilled.find_entries(found);
        }

        let panes: Box<dyn Iterator<Item = &Option<Pane<K, C, S>>>> = match found.wanted()? {
            Wanted::Nothing => return Ok(()),
            Wanted::Key(hash, key) => Box::new(
                self.by_key.get(hash, &key).into_iter().flatten().map(|(_, id)| &self.slots[*id]),
            ),
            Wanted::Any => Box::new(self.slots.iter()),
        };

        for pane in panes.flatten() {
            found.add(&pane.key, &pane.as_saved())?;
            if found.is_full() {
                break;
            }
        }
        Ok(())
    }

    fn start_snapshot(&mut self) -> Result {
        match &mut self.spilled {
            Some(spilled) => spilled.start_snapshot(),
            None => Ok(()),
        }
    }

    fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        if let Some(spilled) = &mut self.spilled {
            return spilled.write_snapshot(into, budget);
        }

        for pane in self.slots.iter().flatten() {
            into.put(pane.hash, &(&pane.key, pane.as_saved()))?;
        }
        Ok(true)
    }

    fn abort_snapshot(&mut self) {
        if let Some(spilled) = &mut self.spilled {
            spilled.abort_snapshot();
        }
    }

    fn spill(&mut self, open: &mut OpenBacking<'_>) -> Result {
        self.spilled.get_or_insert_default().spill(open)
    }

    fn enforce_memory_limit(&mut self) -> Result {
        match &mut self.spilled {
            Some(spilled) => spilled.enforce_memory_limit(),
            None => Ok(()),
        }
    }

    fn load(&mut self, entries: &mut Entries<'_>) -> Result {
        if let Some(spilled) = &mut self.spilled {
            return spilled.load(entries);
        }

        while let Some((hash, key, saved)) = entries.next_owned::<K, SavedPane<C, S>>()? {
            self.insert_restored(hash, &key, saved);
        }
        Ok(())
    }

    fn load_files(&mut self, files: &RestoredFiles<'_>) -> Result {
        match &mut self.spilled {
            Some(spilled) => spilled.load_files(files),
            None => Err(files.in_memory()),
        }
    }

    fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn EntryStream>> {
        match &mut self.spilled {
            Some(spilled) => spilled.read_files(files, image),
            None => Err(files.in_memory()),
        }
    }
}
