//! Firing of windows over two streams: assembles their groups one by one, and drops old slices.

use super::{CoGroupWindows, JoinBuffer};
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use crate::hash::key_hash;
use crate::stage::Collector;
use crate::state::KeyTable;
use crate::window::group_function::{Group, GroupFunction};
use crate::window::{TimeWindow, spilled};

/// Window that is being emitted, and the keys that are left.
pub(super) enum Firing<K, A, B> {
    /// Records from the window's only slice, which no other window needs.
    Sole(TimeWindow, Vec<(K, JoinBuffer<A, B>)>),
    /// Number of the window and its keys. Their records are still in the slices.
    Merged(i64, Vec<K>),
    /// Number of the window, the next keys, and the rest in the backing store.
    Spilled(i64, Vec<(K, JoinBuffer<A, B>)>, Option<Box<spilled::Firing<K, JoinBuffer<A, B>>>>),
}

impl<K, A, B, G> CoGroupWindows<K, A, B, G>
where
    K: Key,
    A: StateValue + Clone,
    B: StateValue + Clone,
    G: GroupFunction<K, A, B>,
{
    /// Emits all results that are due. Returns `false` if the rest must wait for room.
    pub(super) fn emit<C: Collector<G::Out>>(&mut self, out: &mut C) -> Result<bool> {
        self.slices.forget_current();

        loop {
            if let Some(group) = &self.group
                && !self.function.emit(group, &mut self.budget, out)?
            {
                return Ok(false);
            }

            self.group = self.next_group()?;
            if self.group.is_some() {
                continue;
            }

            match self.schedule.next_to_fire(&self.slices) {
                Some(k) if self.schedule.layout.completes(k) <= self.schedule.watermark => {
                    self.fire(k)?
                }
                _ => break,
            }
        }

        if self.schedule.watermark >= self.schedule.due {
            self.schedule.finish_firing(&mut self.slices)?;
        }
        Ok(true)
    }

    /// Starts to emit a window.
    fn fire(&mut self, k: i64) -> Result {
        // This must come first: `first_needed` counts from the next window.
        self.schedule.next_window = k.saturating_add(1);
        let slices = self.schedule.layout.slices_of(k);
        let needed = self.schedule.first_needed();

        if let Some(firing) = self.slices.fire(slices.clone(), needed)? {
            self.firing = Some(Firing::Spilled(k, Vec::new(), Some(Box::new(firing))));
            return Ok(());
        }

        if let Some(mut table) = self.slices.take_sole(slices.clone(), needed)? {
            let mut groups: Vec<_> = table.drain().collect();
            self.slices.recycle(table, groups.len());
            if !self.slices.fired_windows.has_no_key_ahead(k) {
                groups
                    .retain(|(key, _)| !self.slices.fired_windows.has_fired(k, key_hash(key), key));
            }
            self.firing = Some(Firing::Sole(self.schedule.layout.window(k), groups));
            return Ok(());
        }

        // Only the keys are collected. `next_group` gathers their records one key at a time.
        let mut keys = KeyTable::default();
        for table in self.slices.tables(slices) {
            for (key, _) in table.iter() {
                keys.upsert(key_hash(key), key, |()| (), || ());
            }
        }

        let fired = &self.slices.fired_windows;
        let keys =
            keys.drain().map(|(key, ())| key).filter(|key| !fired.has_fired(k, key_hash(key), key));
        self.firing = Some(Firing::Merged(k, keys.collect()));
        Ok(())
    }

    /// Returns the next group to emit: of refined windows first, then of the window that fires.
    fn next_group(&mut self) -> Result<Option<Group<K, A, B>>> {
        while let Some((k, hash, key)) = self.refined.pop_front() {
            let group = self.gather(k, hash, key)?;
            if has_output::<K, A, B, G>(&group) {
                return Ok(Some(group));
            }
        }

        while let Some(firing) = &mut self.firing {
            let group = match firing {
                Firing::Sole(window, groups) => {
                    let window = *window;
                    groups.pop().map(|(key, both)| both.into_group(key, window))
                }
                Firing::Merged(k, keys) => {
                    let k = *k;
                    keys.pop().map(|key| self.gather(k, key_hash(&key), key)).transpose()?
                }
                Firing::Spilled(k, ..) => {
                    let window = self.schedule.layout.window(*k);
                    self.next_spilled()?.map(|(key, both)| both.into_group(key, window))
                }
            };

            match group {
                Some(group) if has_output::<K, A, B, G>(&group) => return Ok(Some(group)),
                Some(_) => {}
                None => {
                    self.firing = None;
                    // The groups were read from the slices, so these are only dropped now.
                    self.slices.drop_before(self.schedule.first_needed())?;
                }
            }
        }
        Ok(None)
    }

    /// Collects a key's records in a window.
    fn gather(&mut self, k: i64, hash: u64, key: K) -> Result<Group<K, A, B>> {
        let mut all = JoinBuffer::new();
        let slices = self.schedule.layout.slices_of(k);
        self.slices.each_of_key(slices, hash, &key, |both| all.extend(both))?;
        Ok(all.into_group(key, self.schedule.layout.window(k)))
    }

    /// Returns the next key and its records from a window in the backing store.
    fn next_spilled(&mut self) -> Result<Option<(K, JoinBuffer<A, B>)>> {
        let Some(Firing::Spilled(k, keys, left)) = &mut self.firing else {
            return Ok(None);
        };

        while keys.is_empty()
            && let Some(firing) = left.as_mut()
        {
            if self.slices.next_piece(firing, JoinBuffer::extend, &|_| false, keys)? {
                *left = None;
            }

            let fired = &self.slices.fired_windows;
            if !fired.has_no_key_ahead(*k) {
                keys.retain(|(key, _)| !fired.has_fired(*k, key_hash(key), key));
            }
        }
        Ok(keys.pop())
    }
}

/// Returns `true` if the function can emit something for the group.
fn has_output<K, A, B, G: GroupFunction<K, A, B>>(group: &Group<K, A, B>) -> bool {
    let has_first = !group.first.is_empty();
    let has_second = !group.second.is_empty();
    if G::INNER { has_first && has_second } else { has_first || has_second }
}
