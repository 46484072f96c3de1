//! Firing of windows: merges their slices, emits the results while there is room, and drops old
//! slices.

use super::SlicedWindows;
use crate::aggregator::Aggregator;
use crate::checkpoint::Key;
use crate::error::Result;
use crate::hash::key_hash;
use crate::stage::{Collector, EmitBudget};
use crate::state::KeyTable;
use crate::time::Timestamp;
use crate::window::{TimeWindow, Windowed};

/// Results from the backing store that are emitted before other work gets a turn.
const MAX_RESULTS_PER_TURN: usize = 16384;

impl<K, T, A> SlicedWindows<K, T, A>
where
    K: Key,
    T: 'static,
    A: Aggregator<T>,
{
    /// Emits the results of a key again for windows that have fired but were not dropped yet.
    #[cold]
    pub(super) fn refine<C>(
        &mut self,
        windows: std::ops::RangeInclusive<i64>,
        hash: u64,
        key: &K,
        out: &mut C,
    ) -> Result
    where
        C: Collector<Windowed<K, A::Out>>,
    {
        for k in windows {
            if self.schedule.layout.repeats_previous(k) {
                continue;
            }
            let fired =
                k < self.schedule.next_window || self.slices.fired_windows.has_fired(k, hash, key);
            // An unfired window emits the record at its end. A dropped one may lack slices.
            if !fired || self.schedule.cleanup_time(k) <= self.schedule.watermark {
                continue;
            }

            let mut total = self.aggregator.create();
            let aggregator = &self.aggregator;
            let slices = self.schedule.layout.slices_of(k);
            self.slices.each_of_key(slices, hash, key, |acc| aggregator.merge(&mut total, acc))?;

            let window = self.schedule.layout.window(k);
            let value = self.aggregator.result(&total);
            out.collect(window.max_timestamp(), Windowed { key: key.clone(), window, value })?;
        }
        Ok(())
    }

    /// Advances the time and fires what is due. Returns `true` once all results are emitted.
    pub(super) fn advance<C>(&mut self, to: Timestamp, out: &mut C) -> Result<bool>
    where
        C: Collector<Windowed<K, A::Out>>,
    {
        self.schedule.watermark = self.schedule.watermark.max(to);
        if self.schedule.watermark < self.schedule.due {
            return Ok(true);
        }

        // Firing needs the table in the ring, and the next record of this slice may be late.
        self.slices.forget_current();
        self.fire_due(out)
    }

    fn fire_due<C>(&mut self, out: &mut C) -> Result<bool>
    where
        C: Collector<Windowed<K, A::Out>>,
    {
        if self.slices.spilled.is_some() {
            return self.fire_spilled(out);
        }

        while let Some(k) = self.schedule.next_to_fire(&self.slices) {
            if self.schedule.layout.completes(k) > self.schedule.watermark {
                break;
            }

            // This must come first: `table_of` drops the slices that no window from here on needs.
            self.schedule.next_window = k.saturating_add(1);
            self.window = self.schedule.layout.window(k);
            self.fire_carried(k)?;
            let (table, merged) = self.table_of(k)?;
            if !self.emit(table, merged, out)? || A::MAY_HAVE_SETS && !self.emit_unsent(out)? {
                self.suspended = true;
                return Ok(false);
            }
        }

        self.schedule.finish_firing(&mut self.slices)?;
        Ok(true)
    }

    /// Fires windows from the backing store in small steps, with a limited number of results per
    /// turn.
    #[cold]
    fn fire_spilled<C>(&mut self, out: &mut C) -> Result<bool>
    where
        C: Collector<Windowed<K, A::Out>>,
    {
        let mut emitted = 0;
        loop {
            emitted += self.unsent.len();
            if !self.emit_unsent(out)? || emitted > MAX_RESULTS_PER_TURN {
                self.suspended = true;
                return Ok(false);
            }

            if let Some(firing) = &mut self.firing {
                let aggregator = &self.aggregator;
                let merge = |into: &mut A::Acc, acc: &A::Acc| aggregator.merge(into, acc);
                let is_skipped = |key: &K| A::MAY_HAVE_SETS && self.carried.has_key(key);
                if self.slices.next_piece(firing, merge, &is_skipped, &mut self.unsent)? {
                    self.firing = None;
                    // The window reads its slices piece by piece, so they are only dropped now.
                    self.slices.drop_before(self.schedule.first_needed())?;
                }

                if A::MAY_HAVE_SETS {
                    self.unsent
                        .iter()
                        .for_each(|(key, acc)| self.carried.consider(aggregator, key, acc));
                }

                // `next_window` already follows the window that fires.
                let k = self.schedule.next_window - 1;
                let fired = &self.slices.fired_windows;
                if !fired.has_no_key_ahead(k) {
                    self.unsent.retain(|(key, _)| !fired.has_fired(k, key_hash(key), key));
                }
                continue;
            }

            match self.schedule.next_to_fire(&self.slices) {
                Some(k) if self.schedule.layout.completes(k) <= self.schedule.watermark => {
                    self.schedule.next_window = k.saturating_add(1);
                    self.window = self.schedule.layout.window(k);
                    self.fire_carried(k)?;
                    let slices = self.schedule.layout.slices_of(k);
                    self.firing = self.slices.fire(slices, self.schedule.first_needed())?;
                }
                _ => break,
            }
        }

        self.schedule.finish_firing(&mut self.slices)?;
        Ok(true)
    }

    /// Queues the results of the keys that need no merge. It needs all slices of the window.
    fn fire_carried(&mut self, k: i64) -> Result {
        if A::MAY_HAVE_SETS {
            let results =
                self.carried.fire(&self.aggregator, k, &self.schedule.layout, &mut self.slices)?;
            self.unsent.extend(results);
        }
        Ok(())
    }

    /// Returns all other keys of a window, and `true` if slices were merged. Drops slices that are no
    /// longer needed.
    fn table_of(&mut self, k: i64) -> Result<(KeyTable<K, A::Acc>, bool)> {
        let slices = self.schedule.layout.slices_of(k);
        let needed = self.schedule.first_needed();
        if let Some(mut table) = self.slices.take_sole(slices.clone(), needed)? {
            self.retain_unfired(k, &mut table);
            return Ok((table, false));
        }

        let aggregator = &self.aggregator;
        let mut total = std::mem::take(&mut self.total);
        for table in self.slices.tables(slices) {
            // Neighbouring slices often have the same keys, so only the difference needs space.
            total.reserve(table.len().saturating_sub(total.len()));
            for (key, acc) in table.iter() {
                if A::MAY_HAVE_SETS && self.carried.has_key(key) {
                    continue;
                }
                total.upsert(
                    key_hash(key),
                    key,
                    |into| aggregator.merge(into, acc),
                    || acc.clone(),
                );
            }
        }

        if A::MAY_HAVE_SETS {
            total.iter().for_each(|(key, acc)| self.carried.consider(aggregator, key, acc));
        }
        self.slices.drop_before(needed)?;
        self.retain_unfired(k, &mut total);
        Ok((total, true))
    }

    /// Removes the keys for which the window fired before the last restore.
    fn retain_unfired(&self, k: i64, table: &mut KeyTable<K, A::Acc>) {
        let fired = &self.slices.fired_windows;
        if !fired.has_no_key_ahead(k) {
            table.retain(|key, _| !fired.has_fired(k, key_hash(key), key));
        }
    }

    /// Emits the results of a window. Returns `false` if the rest must wait for room.
    fn emit<C>(&mut self, mut table: KeyTable<K, A::Acc>, merged: bool, out: &mut C) -> Result<bool>
    where
        C: Collector<Windowed<K, A::Out>>,
    {
        let keys = table.len();
        let mut results = table.drain();
        let done =
            emit_results(&mut results, self.window, &self.aggregator, &mut self.budget, out)?;

        // The table is used again, so the results that wait for room must leave it.
        self.unsent.extend(results);
        if merged {
            self.total = table;
        } else {
            self.slices.recycle(table, keys);
        }
        Ok(done)
    }

    /// Emits the results that wait for room. Returns `true` once all are emitted.
    fn emit_unsent<C>(&mut self, out: &mut C) -> Result<bool>
    where
        C: Collector<Windowed<K, A::Out>>,
    {
        let mut results = std::iter::from_fn(|| self.unsent.pop());
        emit_results(&mut results, self.window, &self.aggregator, &mut self.budget, out)
    }

    /// Continues after a lack of room. Returns `true` once everything due is emitted.
    pub(super) fn resume_firing<C>(&mut self, out: &mut C) -> Result<bool>
    where
        C: Collector<Windowed<K, A::Out>>,
    {
        if !self.emit_unsent(out)? {
            return Ok(false);
        }
        if !self.fire_due(out)? {
            return Ok(false);
        }

        self.suspended = false;
        // These records came after the windows were due, so they join their slices only now.
        for (at, record) in std::mem::take(&mut self.waiting) {
            self.add_to_other_slice(at, record, out)?;
        }

        self.advance(self.upcoming, out)
    }
}

/// Emits results of a window while there is room. Returns `true` once all are emitted.
#[inline]
fn emit_results<K, T, A, C>(
    results: &mut impl Iterator<Item = (K, A::Acc)>,
    window: TimeWindow,
    aggregator: &A,
    budget: &mut EmitBudget,
    out: &mut C,
) -> Result<bool>
where
    A: Aggregator<T>,
    C: Collector<Windowed<K, A::Out>>,
{
    let at = window.max_timestamp();
    // A result that has left the iterator must be emitted, so the check for room comes first.
    while budget.renew(out) {
        let Some((key, acc)) = results.next() else {
            return Ok(true);
        };
        budget.spend();
        let value = aggregator.result(&acc);
        out.collect(at, Windowed { key, window, value })?;
    }
    Ok(false)
}
