//! Tumbling and sliding windows per key. A record is added to one slice; a window merges its slices
//! when it ends.
//!
//! While records stay in one slice, each costs a range check and a table access, however long the
//! windows are and however many overlap. A window that consists of one slice is emitted without
//! merging.

use super::schedule::WindowSchedule;
use super::slices::Slices;
use super::spilled::Firing;
use super::{AlignedWindows, LateRecords, TimeKind, TimeWindow, Windowed};
use crate::aggregator::Aggregator;
use crate::build::OpenContext;
use crate::checkpoint::{Key, StateParameters, StateVisitor, stored_name};
use crate::clock::Clock;
use crate::error::Result;
use crate::exchange::Keyed;
use crate::operator::{Operator, Progress};
use crate::side::SideOutput;
use crate::stage::{Collector, EmitBudget};
use crate::state::KeyTable;
use crate::time::{Timestamp, millis};
use carried::Carried;
use std::hash::Hash;
use std::time::Duration;

mod carried;
mod fire;

/// Computes an aggregate for each key and aligned window.
pub struct SlicedWindows<K, T, A: Aggregator<T>> {
    aggregator: A,
    spec: AlignedWindows,
    in_processing_time: bool,
    schedule: WindowSchedule,
    slices: Slices<K, A::Acc>,
    /// Window that is being emitted, and its results that wait for room.
    window: TimeWindow,
    unsent: Vec<(K, A::Acc)>,
    /// Rest of that window in the backing store.
    firing: Option<Firing<K, A::Acc>>,
    suspended: bool,
    /// Watermark that follows after the suspended results.
    upcoming: Timestamp,
    pub(super) budget: EmitBudget,
    /// Records that arrived while a window waited for room.
    waiting: Vec<(Timestamp, Keyed<K, T>)>,
    /// Table in which slices are merged; empty between windows.
    total: KeyTable<K, A::Acc>,
    carried: Carried<K, A::Acc>,
    clock: Clock,
    /// Processing time of this turn; read for its first record.
    now: Option<Timestamp>,
    late: LateRecords<T>,
}

impl<K, T, A: Aggregator<T>> Clone for SlicedWindows<K, T, A>
where
    K: Hash + Eq,
{
    fn clone(&self) -> Self {
        let mut fresh = SlicedWindows::new(self.spec, self.aggregator.clone());
        fresh.schedule.lateness = self.schedule.lateness;
        fresh.late = self.late.clone();
        fresh
    }
}

impl<K: Hash + Eq, T, A: Aggregator<T>> SlicedWindows<K, T, A> {
    /// Creates the operator that aggregates each window of `spec`.
    pub fn new(spec: AlignedWindows, aggregator: A) -> Self {
        SlicedWindows {
            aggregator,
            spec,
            in_processing_time: spec.time() == TimeKind::Processing,
            schedule: WindowSchedule::new(spec.layout()),
            slices: Slices::default(),
            window: TimeWindow::new(0, 0),
            unsent: Vec::new(),
            firing: None,
            suspended: false,
            upcoming: Timestamp::MIN,
            budget: EmitBudget::default(),
            waiting: Vec::new(),
            total: KeyTable::default(),
            carried: Carried::default(),
            clock: Clock::System,
            now: None,
            late: LateRecords::new(None),
        }
    }

    /// Keeps windows for `lateness` after their end. Each late record emits its key's result again.
    pub fn allowed_lateness(mut self, lateness: Duration) -> Self {
        self.schedule.lateness = millis(lateness);
        self
    }

    /// Sends records to the side output `tag` if all their windows were dropped.
    pub fn late_output(mut self, tag: Option<SideOutput<T>>) -> Self {
        self.late = LateRecords::new(tag);
        self
    }

    /// Returns the processing time of a record. It is never inside a window that has fired, even if
    /// the clock goes back.
    #[inline]
    fn stamp(&mut self) -> Timestamp {
        match self.now {
            Some(now) => now,
            None => {
                let least = Timestamp(self.schedule.watermark.0.saturating_add(1));
                *self.now.insert(self.clock.now().max(least))
            }
        }
    }
}

impl<K, T, A> SlicedWindows<K, T, A>
where
    K: Key,
    T: 'static,
    A: Aggregator<T>,
{
    /// Adds a record that is not in the current slice.
    #[inline(never)]
    fn add_to_other_slice<C>(&mut self, at: Timestamp, record: Keyed<K, T>, out: &mut C) -> Result
    where
        C: Collector<Windowed<K, A::Out>>,
    {
        // `process` only finds the current slice if it is in memory.
        if let Some(index) = self.slices.current_spilled(at) {
            return self.add_at(index, record);
        }

        // Windows that are due but not emitted yet must not change any more.
        if self.suspended {
            self.waiting.push((at, record));
            return Ok(());
        }
        if at == Timestamp::MIN {
            return Err(super::no_event_time());
        }

        let slice = self.schedule.layout.slice_of(at);
        let last = self.schedule.layout.last_window(slice);
        if self.schedule.cleanup_time(last) <= self.schedule.watermark {
            self.late.emit(at, record.value);
            return Ok(());
        }

        let first = self.schedule.layout.first_window(slice);
        // After a restore, some keys may have fired more windows than others.
        let no_key_ahead = self.slices.fired_windows.has_no_key_ahead(first);
        if !no_key_ahead && self.is_too_late(last, &record) {
            self.late.emit(at, record.value);
            return Ok(());
        }

        let (index, new) = self.slices.enter(slice);
        // Empty windows that have ended count as fired. Otherwise this record would fire them late.
        if new {
            self.schedule.skip_ended_windows();
        }

        let refines =
            self.schedule.lateness > 0 && (first < self.schedule.next_window || !no_key_ahead);
        let refined_key = refines.then(|| (record.hash, record.key.clone()));

        let is_carried = self.carried.has_slice(slice);
        if A::MAY_HAVE_SETS && is_carried {
            self.add_to_carried_slice(slice, index, record)?;
        } else {
            self.add_at(index, record)?;
        }
        // Only a new slice can bring the next firing forward.
        if new {
            self.schedule.update(&self.slices);
        }

        match refined_key {
            Some((hash, key)) => self.refine(first..=last, hash, &key, out),
            None => {
                // Records of the current slice skip the checks above, so no key may be ahead in it.
                if no_key_ahead && !is_carried {
                    self.slices.set_current(self.schedule.layout.span_around(slice, at), index);
                }
                Ok(())
            }
        }
    }

    #[inline(always)]
    fn add_at(&mut self, index: usize, Keyed { hash, key, value }: Keyed<K, T>) -> Result {
        let acc = self.slices.entry(index, hash, key, || self.aggregator.create())?;
        self.aggregator.add(acc, value);
        Ok(())
    }

    fn add_to_carried_slice(
        &mut self,
        slice: i64,
        index: usize,
        Keyed { hash, key, value }: Keyed<K, T>,
    ) -> Result {
        let mut single = self.aggregator.create();
        self.aggregator.add(&mut single, value);
        let acc = self.slices.entry(index, hash, key.clone(), || self.aggregator.create())?;
        self.aggregator.merge(acc, &single);

        // The total must get only what the slice will take out of it again.
        if self.aggregator.value_sets().is_some_and(|sets| sets.has_all_sets(acc)) {
            self.carried.add_late(&self.aggregator, &key, slice, &single);
        } else {
            self.carried.forget(&key);
        }
        Ok(())
    }

    /// Returns `true` if the record's last window has fired for its key and can't be refined.
    #[cold]
    fn is_too_late(&self, last: i64, record: &Keyed<K, T>) -> bool {
        let fired = &self.slices.fired_windows;
        self.schedule.lateness == 0 && fired.has_fired(last, record.hash, &record.key)
    }
}

impl<K, T, A> Operator<Keyed<K, T>> for SlicedWindows<K, T, A>
where
    K: Key,
    T: 'static,
    A: Aggregator<T>,
{
    type Out = Windowed<K, A::Out>;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.clock = context.clock();
        self.late.open(context);
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, T>,
        out: &mut C,
    ) -> Result {
        let at = if self.in_processing_time { self.stamp() } else { at };
        if let Some(table) = self.slices.current(at) {
            let aggregator = &self.aggregator;
            let Keyed { hash, key, value } = record;
            let first = |value| {
                let mut acc = aggregator.create();
                aggregator.add(&mut acc, value);
                acc
            };
            table.merge_or_insert(hash, key, value, |acc, value| aggregator.add(acc, value), first);
            return Ok(());
        }

        self.add_to_other_slice(at, record, out)
    }

    fn watermark<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        out: &mut C,
    ) -> Result<Progress> {
        // The end of the input ends processing-time windows too.
        if self.in_processing_time && at != Timestamp::MAX {
            return Ok(Progress::Forward);
        }

        // A timer may have run out of room. Its results must go before this watermark.
        if self.suspended && !self.resume_firing(out)? {
            self.upcoming = at;
            return Ok(Progress::Suspended);
        }
        Ok(Progress::of_output(self.advance(at, out)?))
    }

    fn resume<C: Collector<Self::Out>>(&mut self, out: &mut C) -> Result<Progress> {
        Ok(Progress::of_output(!self.suspended || self.resume_firing(out)?))
    }

    fn turn(&mut self, _now: Timestamp) -> Option<crate::channel::Signal> {
        self.now = None;
        None
    }

    fn next_timer(&self) -> Option<Timestamp> {
        if !self.in_processing_time {
            return None;
        }
        // Results wait for room, and `timer` is called as soon as there is some.
        if self.suspended {
            return Some(Timestamp::MIN);
        }

        // Records may still arrive in the last millisecond of a window.
        let due = self.schedule.due;
        (due != Timestamp::MAX).then(|| Timestamp(due.0 + 1))
    }

    fn timer<C: Collector<Self::Out>>(&mut self, now: Timestamp, out: &mut C) -> Result {
        if self.suspended && !self.resume_firing(out)? {
            return Ok(());
        }
        self.now = None;
        self.advance(now - Duration::from_millis(1), out)?;
        Ok(())
    }

    fn emitting(&self) -> bool {
        self.suspended
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.aggregator.shared_state(state)?;

        if self.in_processing_time {
            // Fired windows must stay closed, even if the clock of this machine is behind.
            state.value("clock", &mut self.schedule.watermark, Timestamp::max)?;
        }

        let by_clock = self.in_processing_time.then(|| self.schedule.next_to_fire(&self.slices));
        let reached = self.schedule.layout.first_open(self.schedule.watermark);
        let values = stored_name::<A::Acc>();
        self.slices.state(state, &mut self.schedule.next_window, reached, by_clock, values)?;

        if let Some(to) = state.rewound_event_time()
            && !self.in_processing_time
        {
            self.schedule.rewind(to, &mut self.slices);
        }
        if state.loads() {
            self.schedule.update(&self.slices);
        }
        Ok(())
    }

    fn state_parameters(&self) -> StateParameters {
        self.spec
            .parameters()
            .allowed_lateness(self.schedule.lateness)
            .and(self.aggregator.state_parameters())
    }
}
