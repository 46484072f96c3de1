//! Snapshots of slices in the backing store: as files with the whole store, or as the same entries
//! that slices in memory save.
//!
//! A *marker* in the store holds, for each key group, the first window that had not fired at the
//! barrier, and the slices with entries of the group. So the files describe themselves to any
//! reader.

use super::{SpilledSlice, SpilledSlices};
use crate::checkpoint::codec::{decode, encode_into};
use crate::checkpoint::stream::EntryStream;
use crate::checkpoint::{IncrementalSnapshot, Key, KeyedSection, RestoredFiles, StateValue};
use crate::error::Result;
use crate::state::cache::{
    GroupSet, Transform, UNKNOWN, WriteBackStore, split_group, split_number, take_steps,
};
use std::collections::BTreeMap;

/// Size at which a section of a slice ends, in bytes.
const SECTION_BYTES: usize = 64 << 10;

/// First unfired window of a key group, and its slices as runs `(first, count)`.
type Marker = (i64, Vec<(i64, u64)>);

/// First unfired window of the key groups that are ahead of others.
pub(in crate::window) type GroupsFired = BTreeMap<u32, i64>;

/// Snapshot that is not complete yet.
#[derive(Default)]
pub(super) struct SliceSnapshot {
    /// Number of the first slice that is not written back yet.
    flushed: i64,
    /// First window that had not fired at the barrier: for most key groups, and for those ahead.
    unfired: i64,
    ahead: GroupsFired,
    /// Slices that were removed after the barrier.
    left: Vec<(i64, GroupSet)>,
}

impl SliceSnapshot {
    /// Remembers a slice that is removed during the snapshot.
    pub fn record_removed<K, V>(&mut self, slice: &SpilledSlice<K, V>, behind: &WriteBackStore) {
        if behind.is_flushing() {
            self.left.push((slice.number, slice.slots.groups.clone()));
        }
    }

    fn sections(&self) -> SliceSections {
        SliceSections { unfired: self.unfired, ahead: self.ahead.clone(), current: None }
    }
}

fn unfired_of(unfired: i64, ahead: &GroupsFired, group: u32) -> i64 {
    ahead.get(&group).map_or(unfired, |ahead| unfired.max(*ahead))
}

/// Returns the key of a group's marker, which sorts before all entries of the group.
fn marker_key(group: u32) -> [u8; 3] {
    let [high, low] = (group as u16).to_be_bytes();
    [high, low, 0]
}

impl<K: Key, V: StateValue> SpilledSlices<K, V> {
    /// Starts a snapshot at a barrier. `unfired` is the first window that has not fired; the key
    /// groups in `ahead` are further.
    pub fn start_snapshot(&mut self, unfired: i64, ahead: &GroupsFired) {
        self.behind.start_snapshot();
        self.ring.iter_mut().for_each(|slice| slice.slots.freeze());
        self.frozen =
            SliceSnapshot { flushed: i64::MIN, unfired, ahead: ahead.clone(), left: Vec::new() };
    }

    /// Aborts the snapshot.
    pub fn abort_snapshot(&mut self) {
        self.behind.abort_snapshot();
    }

    /// Continues the snapshot. Returns `true` once it is complete.
    pub fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        take_steps(budget, || {
            if self.behind.is_flushing() {
                return self.flush(into, budget);
            }
            let mut sections = self.frozen.sections();
            self.behind.write_snapshot(into, budget, &mut sections)
        })
    }

    /// Writes back entries that were dirty at the barrier, as far as the budget allows. Returns
    /// `true` once the snapshot is complete.
    fn flush(&mut self, into: &mut KeyedSection, mut budget: usize) -> Result<bool> {
        loop {
            let index = self.find_slice(self.frozen.flushed).unwrap_or_else(|index| index);
            let Some(slice) = self.ring.get_mut(index) else {
                break;
            };
            if !slice.slots.flush(&mut self.behind, &mut budget)? {
                // Flushed slots are clean and may be evicted, so the store must have their entries.
                self.behind.write_changes()?;
                return Ok(false);
            }
            self.frozen.flushed = slice.number.saturating_add(1);
        }

        self.mark()?;
        let frozen = &self.frozen;
        self.behind.finish_flush(into, || Box::new(frozen.sections()))
    }

    /// Writes the markers of all key groups and deletes outdated ones.
    fn mark(&mut self) -> Result {
        let mut slices: BTreeMap<u32, Vec<(i64, u64)>> = BTreeMap::new();
        // Slices that were removed after the barrier still belong to this snapshot.
        let mut all = std::mem::take(&mut self.frozen.left);
        all.extend(self.ring.iter().map(|slice| (slice.number, slice.slots.groups.clone())));
        all.sort_by_key(|(number, _)| *number);

        for (number, groups) in &all {
            for group in groups.iter() {
                let runs = slices.entry(group).or_default();
                match runs.last_mut() {
                    // Most slices follow each other, so runs keep the marker short.
                    Some((first, count)) if first.saturating_add_unsigned(*count) == *number => {
                        *count += 1;
                    }
                    _ => runs.push((*number, 1)),
                }
            }
        }

        // A key group can be ahead of others without having slices.
        for group in self.frozen.ahead.keys() {
            slices.entry(*group).or_default();
        }

        let changes = &mut self.behind.changes;
        let before = std::mem::take(&mut self.marked);
        for (group, runs) in slices {
            self.marked.insert(group);
            let SliceSnapshot { unfired, ahead, .. } = &self.frozen;
            let marker: Marker = (unfired_of(*unfired, ahead, group), runs);
            changes.put(|bytes| {
                bytes.extend(marker_key(group));
                let key_end = bytes.len();
                encode_into(&marker, bytes)?;
                Ok(key_end)
            })?;
        }

        // An outdated marker would restore slices that were deleted.
        for group in before.iter().filter(|group| !self.marked.contains(*group)) {
            changes.delete(|bytes| {
                bytes.extend(marker_key(group));
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Restores the state from files. Returns the first unfired window of each key group.
    pub fn load_files(&mut self, files: &RestoredFiles<'_>) -> Result<GroupsFired> {
        self.behind.import(files)?;

        let mut fired = GroupsFired::new();
        for group in files.groups.clone() {
            let Some(marker) = self.behind.get_encoded(&marker_key(group))? else {
                continue;
            };
            let (unfired, runs): Marker = decode(marker)?;
            fired.insert(group, unfired);
            self.marked.insert(group);

            for (first, count) in runs {
                for number in first..first.saturating_add_unsigned(count) {
                    let (index, _) = self.enter(number);
                    let slots = &mut self.ring[index].slots;
                    slots.groups.insert(group);
                    // The entries stay in the store until a record or a window needs them.
                    slots.evicted = UNKNOWN;
                }
            }
        }
        Ok(fired)
    }

    /// Reads the slices from the files of a snapshot, in the format of slices in memory.
    pub fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn EntryStream>> {
        self.behind.read_files(files, image, slices_in_files())
    }
}

/// Returns the transform from the entries of a store's files to those of slices in memory.
pub(crate) fn slices_in_files() -> Box<dyn Transform> {
    // The markers in the files hold the first unfired window of each key group.
    Box::new(SliceSections { unfired: i64::MIN, ahead: GroupsFired::new(), current: None })
}

/// Groups entries by slice and writes each group as a section.
struct SliceSections {
    unfired: i64,
    ahead: GroupsFired,
    /// Key group, slice number, entries and size of the current section.
    current: Option<(u32, i64, KeyedSection, usize)>,
}

impl Transform for SliceSections {
    fn key_in<'k>(&self, stored: &'k [u8]) -> Option<&'k [u8]> {
        split_number(stored).map(|(_, key)| key)
    }

    fn put(&mut self, into: &mut KeyedSection, key: &[u8], value: &[u8]) -> Result {
        let (group, rest) = split_group(key);
        let Some((number, key)) = split_number(rest) else {
            // The marker is the first entry of its group, so `end` knows the number in time.
            let (unfired, _): Marker = decode(value)?;
            self.ahead.insert(group, unfired);
            return Ok(());
        };

        let fits = |(current_group, current_number, _, bytes): &(u32, i64, KeyedSection, usize)| {
            (*current_group, *current_number) == (group, number) && *bytes < SECTION_BYTES
        };
        if !self.current.as_ref().is_some_and(fits) {
            self.end(into)?;
        }

        let (_, _, section, bytes) =
            self.current.get_or_insert_with(|| (group, number, into.fresh(), 0));
        section.put_encoded(group, &[key, value]);
        *bytes += key.len() + value.len();
        Ok(())
    }

    fn end(&mut self, into: &mut KeyedSection) -> Result {
        match self.current.take() {
            Some((group, number, section, _)) => {
                let unfired = unfired_of(self.unfired, &self.ahead, group);
                into.append_section(&(number, unfired), section)
            }
            None => Ok(()),
        }
    }
}
