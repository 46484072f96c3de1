//! Slices: the division of time that aligned windows share, and the state that is stored per slice.
//!
//! Slices and windows are numbered. Window `k` consists of `per_window` slices from `k * per_slide`
//! on. A slice is as long as the greatest common divisor of size and slide, so no window border
//! divides it. Cumulative window `k` ends with slice `k`, and begins with the first slice of its period.

use super::TimeWindow;
use super::calendar::Calendar;
use super::slices_state::{DroppedSlices, FiredWindows, PendingSliceSnapshot};
use super::spilled::{Firing, SpilledSlices};
use crate::checkpoint::{Key, Millis, SavedParameters, StateValue};
use crate::error::Result;
use crate::state::KeyTable;
use crate::time::Timestamp;
use std::collections::VecDeque;
use std::hash::Hash;
use std::ops::Range;

/// Maps timestamps to slices and windows, by number. Times that don't fit into a timestamp are
/// clamped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SliceLayout {
    size: i64,
    slide: i64,
    /// Start of a window, in `0..slide`, or of a period.
    offset: i64,
    /// Length of a slice.
    step: i64,
    per_window: i64,
    per_slide: i64,
    /// The number of windows that share their start: 1 unless they are cumulative.
    per_period: i64,
    /// All lengths count its positions.
    calendar: Calendar,
}

fn gcd(a: i64, b: i64) -> i64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

pub(super) fn clamped(millis: i128) -> i64 {
    millis.clamp(i64::MIN.into(), i64::MAX.into()) as i64
}

impl SliceLayout {
    /// Creates the layout for windows of `size` ms every `slide` ms, one of which begins at
    /// `offset`. `size` and `slide` must be greater than 0.
    pub(super) fn new(size: i64, slide: i64, offset: i64) -> Self {
        let step = gcd(size, slide);
        let offset = offset.rem_euclid(slide);
        SliceLayout {
            size,
            slide,
            offset,
            step,
            per_window: size / step,
            per_slide: slide / step,
            per_period: 1,
            calendar: Calendar::default(),
        }
    }

    /// Creates the layout for windows that grow by `step` ms to `period` ms. Apart from their start, they are tumbling.
    pub(super) fn cumulative(period: i64, step: i64, offset: i64) -> Self {
        SliceLayout {
            offset: offset.rem_euclid(period),
            per_period: period / step,
            ..SliceLayout::new(step, step, 0)
        }
    }

    pub(super) fn on(self, calendar: Calendar) -> Self {
        SliceLayout { calendar, ..self }
    }

    /// Returns the layout of the windows that have saved these parameters.
    pub(crate) fn from_parameters(saved: &SavedParameters) -> Option<Self> {
        let millis = |name: &str| Some(Millis::parse(saved.get(name)?)?.0);
        let length = |name| millis(name).filter(|length| *length > 0);

        let months = saved.get("months").and_then(|months| months.parse().ok());
        let layout = match (months, length("period")) {
            (Some(months @ 1..), _) => SliceLayout::new(months, months, 0),
            (_, Some(period)) => {
                SliceLayout::cumulative(period, length("step")?, millis("offset")?)
            }
            _ => SliceLayout::new(length("size")?, length("slide")?, millis("offset")?),
        };
        Some(layout.on(Calendar::from_parameters(saved)?))
    }

    /// Returns the number of earlier windows with the same start.
    fn place_in_period(&self, window: i64) -> i64 {
        // The last number stands for the end of the input, and must have no slice.
        if self.per_period == 1 || window == i64::MAX {
            0
        } else {
            window.rem_euclid(self.per_period)
        }
    }

    /// Returns the slice that contains a timestamp.
    pub fn slice_of(&self, at: Timestamp) -> i64 {
        // The last number is never used, so that each slice has a next one.
        self.calendar
            .position_at(at)
            .saturating_sub(self.offset)
            .div_euclid(self.step)
            .min(i64::MAX - 1)
    }

    /// Returns the first and the last timestamp of a slice.
    pub fn span(&self, slice: i64) -> (Timestamp, Timestamp) {
        let [first, last] = self.positions_of_slice(slice);
        (self.calendar.first_instant(first), self.calendar.last_instant(last))
    }

    /// Returns the part of that span around `at` that has no other slice. A slice in a repeated hour has two such parts.
    pub(super) fn span_around(&self, slice: i64, at: Timestamp) -> (Timestamp, Timestamp) {
        self.calendar.run_around(at, self.positions_of_slice(slice))
    }

    /// Returns the first and the last position of a slice.
    fn positions_of_slice(&self, slice: i64) -> [i64; 2] {
        let first = i128::from(slice) * i128::from(self.step) + i128::from(self.offset);
        [first, first + i128::from(self.step) - 1].map(clamped)
    }

    /// Returns the first window that contains a slice.
    pub fn first_window(&self, slice: i64) -> i64 {
        let before = slice.saturating_sub(self.per_window).div_euclid(self.per_slide);
        // Near the start of time the subtraction saturates, and the result would be too large.
        (before + 1).min(self.last_window(slice))
    }

    /// Returns the last window that contains a slice.
    pub fn last_window(&self, slice: i64) -> i64 {
        if self.per_period > 1 {
            let later = self.per_period - 1 - self.place_in_period(slice);
            return slice.saturating_add(later).min(i64::MAX - 1);
        }
        slice.div_euclid(self.per_slide)
    }

    /// Returns the slices of a window.
    pub fn slices_of(&self, window: i64) -> Range<i64> {
        let first = window.saturating_mul(self.per_slide);
        first.saturating_sub(self.place_in_period(window))..first.saturating_add(self.per_window)
    }

    /// Returns the start and end of a window.
    pub fn window(&self, window: i64) -> TimeWindow {
        let Range { start, end } = self.positions_of_window(window);
        let calendar = &self.calendar;
        if calendar.zone.is_none() || calendar.has_local_bounds {
            return TimeWindow::new(calendar.first_local(start), calendar.first_local(end));
        }
        TimeWindow::new(calendar.first_instant(start), self.completes(window).0.saturating_add(1))
    }

    fn positions_of_window(&self, window: i64) -> Range<i64> {
        let start = i128::from(window) * i128::from(self.slide) + i128::from(self.offset);
        let end = start + i128::from(self.size);
        let earlier = i128::from(self.place_in_period(window) * self.step);
        clamped(start - earlier)..clamped(end)
    }

    /// Returns `true` for a cumulative window that has only grown by a time which the clocks skip.
    pub(super) fn repeats_previous(&self, window: i64) -> bool {
        self.calendar.zone.is_some()
            && self.place_in_period(window) > 0
            && self.window(window) == self.window(window.saturating_sub(1))
    }

    /// Returns the last timestamp of a window. It is complete when time reaches it.
    pub fn completes(&self, window: i64) -> Timestamp {
        self.calendar.last_instant(self.positions_of_window(window).end.saturating_sub(1))
    }

    /// Returns the time at which a window is dropped, `lateness` ms after it is complete.
    pub fn cleanup_time(&self, window: i64, lateness: i64) -> Timestamp {
        Timestamp(self.completes(window).0.saturating_add(lateness))
    }

    /// Returns the first window that is not complete at `watermark`.
    pub fn first_open(&self, watermark: Timestamp) -> i64 {
        // The end of the input completes all windows, also those that would end later.
        if watermark == Timestamp::MAX {
            return i64::MAX;
        }
        let lowest = self.calendar.lowest_from(Timestamp(watermark.0 + 1));
        let beyond = i128::from(lowest) - i128::from(self.size) - i128::from(self.offset);
        clamped(beyond.div_euclid(i128::from(self.slide)) + 1)
    }

    /// Returns the windows that contain a timestamp, in order.
    pub fn windows_of(self, at: Timestamp) -> impl Iterator<Item = TimeWindow> {
        let slice = self.slice_of(at);
        let windows = self.first_window(slice)..=self.last_window(slice);
        windows.filter(move |k| !self.repeats_previous(*k)).map(move |k| self.window(k))
    }
}

pub(super) struct Slice<K, V> {
    pub number: i64,
    pub table: KeyTable<K, V>,
}

/// Emptied tables that are kept for later slices.
const SPARE: usize = 4;

/// State per slice, for all slices that have records; the oldest first.
pub(super) struct Slices<K, V> {
    pub(super) ring: VecDeque<Slice<K, V>>,
    /// Table of the last record's slice, its index in the ring, its first timestamp, and its
    /// length. The length is 0 if there is no current slice. Meanwhile the ring holds an empty
    /// table instead.
    current: KeyTable<K, V>,
    current_index: usize,
    first: i64,
    length: u64,
    /// Length of the current slice if slices are in the backing store. Their tables stay in the
    /// ring.
    spilled_length: u64,
    spare: Vec<KeyTable<K, V>>,
    /// Number of keys in the slice that was emptied last; the capacity of new tables.
    expected_keys: usize,
    /// Slices that the current checkpoint still has to save.
    pub(super) saving: Option<PendingSliceSnapshot>,
    pub(super) dropped: DroppedSlices,
    /// Windows that fired for some keys before the last restore.
    pub fired_windows: FiredWindows<K>,
    /// Slices in the backing store, used if they may exceed memory. Then the ring is empty.
    pub(super) spilled: Option<Box<SpilledSlices<K, V>>>,
}

impl<K, V> Default for Slices<K, V> {
    fn default() -> Self {
        Slices {
            ring: VecDeque::new(),
            current: KeyTable::default(),
            current_index: 0,
            first: 0,
            length: 0,
            spilled_length: 0,
            spare: Vec::new(),
            expected_keys: 0,
            saving: None,
            dropped: DroppedSlices::default(),
            fired_windows: FiredWindows::default(),
            spilled: None,
        }
    }
}

impl<K: Hash + Eq, V> Slices<K, V> {
    /// Returns the table of the current slice if it contains the timestamp.
    #[inline(always)]
    pub fn current(&mut self, at: Timestamp) -> Option<&mut KeyTable<K, V>> {
        // One comparison checks both ends: earlier timestamps wrap to large numbers.
        let within = (at.0.wrapping_sub(self.first) as u64) < self.length;
        within.then_some(&mut self.current)
    }

    /// Returns the index of the current slice if it contains the timestamp and slices are in the
    /// backing store.
    #[inline]
    pub fn current_spilled(&self, at: Timestamp) -> Option<usize> {
        let within = (at.0.wrapping_sub(self.first) as u64) < self.spilled_length;
        within.then_some(self.current_index)
    }

    /// Makes a slice the current one for the times from `first` to `last`; `index` is its index in the ring.
    pub fn set_current(&mut self, (first, last): (Timestamp, Timestamp), index: usize) {
        self.forget_current();

        let length = (last.0.wrapping_sub(first.0) as u64).saturating_add(1);
        self.first = first.0;
        self.current_index = index;

        if self.spilled.is_some() {
            self.spilled_length = length;
            return;
        }
        self.length = length;
        std::mem::swap(&mut self.current, &mut self.ring[index].table);
    }

    /// Puts the table of the current slice back into the ring. Call it before any other access to
    /// the slices.
    pub fn forget_current(&mut self) {
        self.spilled_length = 0;
        if self.length > 0 {
            self.length = 0;
            std::mem::swap(&mut self.current, &mut self.ring[self.current_index].table);
        }
    }

    pub(super) fn find_slice(&self, number: i64) -> Result<usize, usize> {
        match self.ring.back() {
            None => Err(0),
            // A new slice is usually the newest, which needs no search.
            Some(last) if last.number < number => Err(self.ring.len()),
            Some(_) => self.ring.binary_search_by_key(&number, |slice| slice.number),
        }
    }

    /// Returns the tables of the slices in a range, the oldest first.
    pub fn tables(&self, range: Range<i64>) -> impl Iterator<Item = &KeyTable<K, V>> {
        let from = self.find_slice(range.start).unwrap_or_else(|index| index);
        self.ring
            .range(from..)
            .take_while(move |slice| slice.number < range.end)
            .map(|slice| &slice.table)
    }

    /// Takes back an emptied table, which held `keys` keys, so that its memory is used again.
    pub fn recycle(&mut self, mut table: KeyTable<K, V>, keys: usize) {
        self.expected_keys = keys;
        // A mostly empty table is slow to iterate.
        if self.spare.len() < SPARE && table.capacity() <= 8 * keys.max(64) {
            table.clear();
            self.spare.push(table);
        }
    }
}

impl<K: Key, V: StateValue> Slices<K, V> {
    /// Returns the number of the first slice with records, from `from` on.
    pub fn first_from(&self, from: i64) -> Option<i64> {
        if let Some(spilled) = &self.spilled {
            return spilled.first_from(from);
        }
        let index = self.find_slice(from).unwrap_or_else(|index| index);
        self.ring.get(index).map(|slice| slice.number)
    }

    /// Returns the memory limit of all state, if slices are in the backing store.
    pub fn memory_limit(&self) -> Option<u64> {
        self.spilled.as_ref().map(|spilled| spilled.memory_limit())
    }

    /// Returns the index of a slice, and `true` if it was created just now.
    pub fn enter(&mut self, number: i64) -> (usize, bool) {
        self.forget_current();
        if let Some(spilled) = &mut self.spilled {
            return spilled.enter(number);
        }

        match self.find_slice(number) {
            Ok(index) => (index, false),
            Err(index) => {
                // A table that grows step by step moves its entries several times.
                let table =
                    self.spare.pop().unwrap_or_else(|| KeyTable::with_capacity(self.expected_keys));
                self.ring.insert(index, Slice { number, table });
                (index, true)
            }
        }
    }

    /// Returns the value of a key in the slice at `index`, which `enter` returned. Creates the
    /// value if there is none.
    #[inline]
    pub fn entry(
        &mut self,
        index: usize,
        hash: u64,
        key: K,
        make: impl FnOnce() -> V,
    ) -> Result<&mut V> {
        match &mut self.spilled {
            None => Ok(self.ring[index].table.get_or_insert_with(hash, key, make)),
            Some(spilled) => spilled.entry(index, hash, key, make),
        }
    }

    /// Passes the values of a key in a range of slices to `visit`, the oldest first.
    pub fn each_of_key(
        &mut self,
        range: Range<i64>,
        hash: u64,
        key: &K,
        visit: impl FnMut(&V),
    ) -> Result {
        match &mut self.spilled {
            None => {
                self.tables(range).filter_map(|table| table.get(hash, key)).for_each(visit);
                Ok(())
            }
            Some(spilled) => spilled.each_of_key(range, hash, key, visit),
        }
    }

    /// Starts to fire a window from the backing store; returns `None` if slices are in memory.
    /// Slices before `needed` are not needed after this window.
    pub fn fire(&mut self, range: Range<i64>, needed: i64) -> Result<Option<Firing<K, V>>>
    where
        V: Clone,
    {
        self.spilled.as_mut().map(|spilled| spilled.fire(range, needed)).transpose()
    }

    /// Adds the next keys of a firing window to `into`, with their values. Returns `true` once
    /// there are no more. Keys can only be skipped in a window with several slices.
    pub fn next_piece(
        &mut self,
        firing: &mut Firing<K, V>,
        merge: impl Fn(&mut V, &V),
        is_skipped: &dyn Fn(&K) -> bool,
        into: &mut Vec<(K, V)>,
    ) -> Result<bool>
    where
        V: Clone,
    {
        match &mut self.spilled {
            Some(spilled) => spilled.next_piece(firing, merge, is_skipped, into),
            None => Ok(true),
        }
    }

    /// Removes and returns the oldest slice if it is the only one of `range` and lies before
    /// `until`.
    pub fn take_sole(&mut self, range: Range<i64>, until: i64) -> Result<Option<KeyTable<K, V>>> {
        // The ring is in order, so its second slice shows if the window has more than one.
        let sole = self.ring.get(1).is_none_or(|next| next.number >= range.end);
        let fits = |slice: &Slice<K, V>| range.contains(&slice.number) && slice.number < until;
        if !sole || !self.ring.front().is_some_and(fits) {
            return Ok(None);
        }
        self.take_oldest()
    }

    /// Drops the slices before `until`.
    pub fn drop_before(&mut self, until: i64) -> Result {
        if let Some(spilled) = &mut self.spilled {
            return spilled.drop_before(until);
        }

        while self.ring.front().is_some_and(|oldest| oldest.number < until) {
            if let Some(table) = self.take_oldest()? {
                let keys = table.len();
                self.recycle(table, keys);
            }
        }
        Ok(())
    }

    fn take_oldest(&mut self) -> Result<Option<KeyTable<K, V>>> {
        let Some(mut slice) = self.ring.pop_front() else {
            return Ok(None);
        };
        if let Some(saving) = &mut self.saving {
            saving.rescue(&mut slice)?;
        }
        self.dropped.add(&mut slice)?;
        Ok(Some(slice.table))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn slices_are_as_long_as_the_common_divisor_of_size_and_slide() {
        let layout = SliceLayout::new(10, 4, 0);
        assert_eq!(layout.span(3), (Timestamp(6), Timestamp(7)));
        let windows: Vec<_> = layout.windows_of(Timestamp(9)).collect();
        assert_eq!(
            windows,
            [TimeWindow::new(0, 10), TimeWindow::new(4, 14), TimeWindow::new(8, 18)]
        );
    }

    #[test]
    fn the_first_and_last_timestamps_have_slices_and_windows() {
        for (size, slide, offset) in
            [(1, 1, 0), (10, 3, -7), (i64::MAX, 1, 5), (i64::MAX, i64::MAX, 9)]
        {
            let layout = SliceLayout::new(size, slide, offset);
            for at in [i64::MIN, i64::MIN + 1, -1, 0, i64::MAX - 1, i64::MAX].map(Timestamp) {
                let slice = layout.slice_of(at);
                assert!(layout.first_window(slice) <= layout.last_window(slice));
                assert!(layout.completes(layout.last_window(slice)).0 >= at.0.saturating_sub(size));
                assert!(layout.first_open(at) <= layout.first_open(Timestamp::MAX));
            }
        }
    }

    proptest! {
        #[test]
        fn windows_of_a_timestamp_are_those_that_contain_it(
            size in 1i64..50, slide in 1i64..50, offset in -99i64..99, at in -200i64..200,
        ) {
            prop_assume!(slide <= size);
            let layout = SliceLayout::new(size, slide, offset);
            let got: Vec<_> = layout.windows_of(Timestamp(at)).collect();
            let starts = (at - size + 1..=at).filter(|start| (start - offset).rem_euclid(slide) == 0);
            let want: Vec<_> = starts.map(|start| TimeWindow::new(start, start + size)).collect();
            prop_assert_eq!(&got, &want);
            let slice = layout.slice_of(Timestamp(at));
            let (first, last) = layout.span(slice);
            prop_assert!(first.0 <= at && at <= last.0);
            for k in layout.first_window(slice)..=layout.last_window(slice) {
                prop_assert!(layout.slices_of(k).contains(&slice));
            }
            let open = layout.first_open(Timestamp(at));
            prop_assert!(layout.completes(open).0 > at && layout.completes(open - 1).0 <= at);
        }
    }
}
