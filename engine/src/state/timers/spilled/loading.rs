//! Loads the next spilled timers. The store orders timers by key group first, so a load merges the key groups.

use super::{SpilledTimers, TIMER_BYTES, TimerEntry};
use crate::checkpoint::codec::decode;
use crate::error::Result;
use crate::state::timers::encoded::{EncodedTimer, end_of};

/// Timers that are loaded at once if they fit into a quarter of the memory limit.
const LOAD_SIZE: u64 = 4096;
/// Timers that are loaded for each key group, if they fit. A seek in one costs as much as reading dozens.
const LOAD_SIZE_PER_GROUP: u64 = 64;
/// Timers that are loaded at once if they fit into a 64th of the memory limit.
const MAX_LOAD_SIZE: u64 = 16_384;

/// Timers from the store, each with the number of its registration.
type Loaded = Vec<(EncodedTimer, u64)>;

impl SpilledTimers {
    /// Returns the number of timers to load at once, and to keep when memory is short.
    pub(super) fn load_size(&self) -> usize {
        let memory = self.store.reservation.memory();
        let fit = memory.limit() / TIMER_BYTES as u64;

        // Many queues share the limit, so their large loads must give way once it is reached.
        let wanted = match memory.pressure() {
            1.0.. => LOAD_SIZE,
            _ => LOAD_SIZE.max(LOAD_SIZE_PER_GROUP * self.groups.count()),
        };
        let size = (fit / 4).clamp(4, wanted);
        size.max((fit / 64).min(MAX_LOAD_SIZE)) as usize
    }

    /// Loads the next timers and moves the horizon after them. All timers before the horizon must have fired.
    pub(super) fn load_next(&mut self) -> Result {
        let Some(from) = self.horizon.clone() else {
            return Ok(());
        };

        let (mut found, horizon) = self.read_next(&from)?;
        if !self.deleted.is_empty() {
            // The horizon moves past these timers, so their marks are never read again.
            found.retain(|(timer, _)| !self.deleted.remove(timer));
        }
        self.spilled_count = self.spilled_count.saturating_sub(found.len() as u64);
        self.key_bytes += found.iter().map(|(timer, _)| timer.heap_bytes()).sum::<usize>();

        let unwritten = self
            .far
            .take_before(horizon.as_ref())
            .into_iter()
            .map(|(timer, registration)| (timer, self.new_entry(registration)));
        let stored = found.into_iter().map(|(timer, registration)| {
            let entry = TimerEntry { registration, dirty: 0, stored: true };
            (timer, entry)
        });
        self.near = stored.chain(unwritten).collect();

        if horizon.is_none() {
            self.spilled_count = 0;
            self.groups = Default::default();
        }
        self.horizon = horizon;
        Ok(())
    }

    /// Reads all timers from `from` up to a bound that keeps their number small. Returns them with the bound, which is
    /// `None` if the store has no further timers.
    fn read_next(&mut self, from: &EncodedTimer) -> Result<(Loaded, Option<EncodedTimer>)> {
        let mut groups: Vec<u32> = self.groups.iter().collect();
        // Many timers may have the same time. Then the first key group sets a bound that spares all other reads.
        let earlier = groups.partition_point(|group| *group < from.group());
        groups.rotate_left(earlier);

        let size = self.load_size();
        let budget = self.group_budget.max(size / groups.len().max(1)).clamp(2, size);

        let mut found = Loaded::new();
        let mut bound: Option<EncodedTimer> = None;
        let mut was_too_much = false;
        for group in groups {
            let start = from.bound_in(group);
            let end = bound.as_ref().map_or_else(|| end_of(group), |bound| bound.bound_in(group));
            if start < end && !self.read_range(&start, &end, budget, &mut found)? {
                // The key group has unread timers, so the load is only complete up to the last one that was read.
                bound = found.last().map(|(timer, _)| timer.successor());
            }

            // With too many timers, drop those beyond the bound. If that isn't enough, lower the bound.
            if found.len() > 2 * size {
                found.retain(|(timer, _)| bound.as_ref().is_none_or(|bound| timer < bound));
            }
            if found.len() > 2 * size {
                let (_, (first_dropped, _), _) = found.select_nth_unstable(size);
                bound = Some(first_dropped.clone());
                found.truncate(size);
                was_too_much = true;
            }
        }
        found.retain(|(timer, _)| bound.as_ref().is_none_or(|bound| timer < bound));

        self.group_budget = if was_too_much {
            budget / 2
        } else if found.len() < size / 2 {
            budget * 2
        } else {
            budget
        };
        Ok((found, bound))
    }

    /// Reads timers from the store. Returns `true` at the end of the range.
    fn read_range(
        &mut self,
        from: &[u8],
        until: &[u8],
        budget: usize,
        found: &mut Loaded,
    ) -> Result<bool> {
        self.store.walk(from, until, budget, &mut |bytes, value| {
            if let Some(timer) = EncodedTimer::from_stored(bytes) {
                found.push((timer, decode(value)?));
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::backing_store::StateMemory;
    use crate::hash::key_hash;
    use crate::testing::MapBacking;

    #[test]
    fn a_load_finds_many_timers_for_each_key_group_in_which_it_seeks() {
        const GROUPS: u32 = 1024;
        let memory = StateMemory::new(64 << 20);
        let mut timers = SpilledTimers::new(Box::<MapBacking>::default(), memory.claim(), GROUPS);
        timers.horizon = Some(EncodedTimer::new(i64::MIN, 0, &[]));
        for at in 0..100_000 {
            timers.register(at, key_hash(&at), &at, None).expect("registers");
        }
        timers.evict_far().expect("evicts");

        timers.load_next().expect("loads");

        let per_group = timers.near.len() / GROUPS as usize;
        assert!((24..=64).contains(&per_group), "{per_group} timers for each key group");

        let mut others = memory.claim();
        others.set(memory.limit());
        assert!(timers.load_size() as u64 <= MAX_LOAD_SIZE, "it gives way at the limit");
    }
}
