//! Windows over two streams: the records of both, for each key and window.
//!
//! Records are stored by slice, like accumulators. When a window ends, the operator emits it key by
//! key. Only the current group is assembled from the slices, so a window needs no second copy of
//! its records. If there is no room downstream, new records wait and the slices don't change.

use super::group_function::{Group, GroupFunction};
use super::schedule::WindowSchedule;
use super::slices::Slices;
use super::{AlignedWindows, LateRecords, TimeWindow};
use crate::build::OpenContext;
use crate::checkpoint::{Key, StateParameters, StateValue, StateVisitor, stored_name};
use crate::error::Result;
use crate::exchange::{Either, Keyed};
use crate::operator::{Operator, Progress};
use crate::side::SideOutput;
use crate::stage::{Collector, EmitBudget};
use crate::time::{Timestamp, millis};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::hash::Hash;
use std::time::Duration;

mod fire;

use fire::Firing;

/// Records of a key in a slice.
#[derive(Clone, Serialize, Deserialize)]
struct JoinBuffer<A, B> {
    first: Vec<A>,
    second: Vec<B>,
}

impl<A, B> JoinBuffer<A, B> {
    fn new() -> Self {
        JoinBuffer { first: Vec::new(), second: Vec::new() }
    }

    #[inline(always)]
    fn add(&mut self, value: Either<A, B>) {
        match value {
            Either::First(value) => self.first.push(value),
            Either::Second(value) => self.second.push(value),
        }
    }

    /// Adds the records of another slice.
    fn extend(&mut self, other: &JoinBuffer<A, B>)
    where
        A: Clone,
        B: Clone,
    {
        self.first.extend_from_slice(&other.first);
        self.second.extend_from_slice(&other.second);
    }

    fn into_group<K>(self, key: K, window: TimeWindow) -> Group<K, A, B> {
        let JoinBuffer { first, second } = self;
        Group { key, window, first, second }
    }
}

/// Record that arrived while others were being emitted, with its timestamp.
type Waiting<K, A, B> = (Timestamp, Keyed<K, Either<A, B>>);

/// Joins or groups the records of two streams by key and event-time window.
pub struct CoGroupWindows<K, A, B, G> {
    function: G,
    spec: AlignedWindows,
    schedule: WindowSchedule,
    slices: Slices<K, JoinBuffer<A, B>>,
    /// Rest of the window that is being emitted, and its current group.
    firing: Option<Firing<K, A, B>>,
    group: Option<Group<K, A, B>>,
    /// Fired windows that received another record, with the hash and the key.
    refined: VecDeque<(i64, u64, K)>,
    budget: EmitBudget,
    /// `true` while a watermark waits for the results that it made due. New records wait too.
    suspended: bool,
    waiting: Vec<Waiting<K, A, B>>,
    late: LateRecords<Either<A, B>>,
}

impl<K: Hash + Eq, A, B, G: Clone> Clone for CoGroupWindows<K, A, B, G> {
    fn clone(&self) -> Self {
        let mut fresh = CoGroupWindows::new(self.spec, self.function.clone());
        fresh.schedule.lateness = self.schedule.lateness;
        fresh.late = self.late.clone();
        fresh
    }
}

impl<K: Hash + Eq, A, B, G> CoGroupWindows<K, A, B, G> {
    /// Creates the operator for the windows of `spec`; `function` emits their groups.
    pub fn new(spec: AlignedWindows, function: G) -> Self {
        CoGroupWindows {
            function,
            spec,
            schedule: WindowSchedule::new(spec.layout()),
            slices: Slices::default(),
            firing: None,
            group: None,
            refined: VecDeque::new(),
            budget: EmitBudget::default(),
            suspended: false,
            waiting: Vec::new(),
            late: LateRecords::new(None),
        }
    }

    /// Keeps windows for `lateness` after their end. Each late record emits its key's group again.
    pub fn allowed_lateness(mut self, lateness: Duration) -> Self {
        self.schedule.lateness = millis(lateness);
        self
    }

    /// Sends records to the side output `tag` if all their windows were dropped.
    pub fn late_output(mut self, tag: Option<SideOutput<Either<A, B>>>) -> Self {
        self.late = LateRecords::new(tag);
        self
    }

    fn is_busy(&self) -> bool {
        self.group.is_some() || self.firing.is_some() || !self.refined.is_empty()
    }
}

impl<K, A, B, G> CoGroupWindows<K, A, B, G>
where
    K: Key,
    A: StateValue + Clone,
    B: StateValue + Clone,
    G: GroupFunction<K, A, B>,
{
    /// Adds a record that is not in the current slice. Returns `false` if results must wait for
    /// room.
    #[inline(never)]
    fn add_to_other_slice<C>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, Either<A, B>>,
        out: &mut C,
    ) -> Result<bool>
    where
        C: Collector<G::Out>,
    {
        // `process` only finds the current slice if it is in memory.
        if let Some(index) = self.slices.current_spilled(at) {
            let Keyed { hash, key, value } = record;
            self.slices.entry(index, hash, key, JoinBuffer::new)?.add(value);
            return Ok(true);
        }

        if at == Timestamp::MIN {
            return Err(super::no_event_time());
        }
        let slice = self.schedule.layout.slice_of(at);
        let last = self.schedule.layout.last_window(slice);
        if self.schedule.cleanup_time(last) <= self.schedule.watermark {
            self.late.emit(at, record.value);
            return Ok(true);
        }

        let first = self.schedule.layout.first_window(slice);
        // After a restore, some keys may have fired more windows than others.
        let no_key_ahead = self.slices.fired_windows.has_no_key_ahead(first);
        if !no_key_ahead && self.is_too_late(last, &record) {
            self.late.emit(at, record.value);
            return Ok(true);
        }

        let (index, new) = self.slices.enter(slice);
        // Empty windows that have ended count as fired. Otherwise this record would fire them late.
        if new {
            self.schedule.skip_ended_windows();
        }

        let Keyed { hash, key, value } = record;
        let refines =
            self.schedule.lateness > 0 && (first < self.schedule.next_window || !no_key_ahead);
        if refines {
            let has_fired = |k| self.slices.fired_windows.has_fired(k, hash, &key);
            let again: Vec<_> = (first..=last)
                .filter(|k| !self.schedule.layout.repeats_previous(*k))
                .filter(|k| *k < self.schedule.next_window || has_fired(*k))
                .filter(|k| self.schedule.cleanup_time(*k) > self.schedule.watermark)
                .map(|k| (k, hash, key.clone()))
                .collect();
            // A group can have many results, so `emit` sends them while there is room.
            self.refined.extend(again);
        }

        self.slices.entry(index, hash, key, JoinBuffer::new)?.add(value);
        // Only a new slice can bring the next firing forward.
        if new {
            self.schedule.update(&self.slices);
        }

        if refines {
            return self.emit(out);
        }
        // Records of the current slice skip the checks above, so no key may be ahead in it.
        if no_key_ahead {
            self.slices.set_current(self.schedule.layout.span_around(slice, at), index);
        }
        Ok(true)
    }

    /// Returns `true` if the record's last window has fired for its key and can't be refined.
    #[cold]
    fn is_too_late(&self, last: i64, record: &Keyed<K, Either<A, B>>) -> bool {
        let fired = &self.slices.fired_windows;
        self.schedule.lateness == 0 && fired.has_fired(last, record.hash, &record.key)
    }

    /// Continues to emit, then adds the records that waited.
    fn continue_output<C: Collector<G::Out>>(&mut self, out: &mut C) -> Result<Progress> {
        if !self.emit(out)? {
            self.suspended = true;
            return Ok(Progress::Suspended);
        }

        self.suspended = false;
        // These records came after the windows were due, so they join their slices only now.
        for (at, record) in std::mem::take(&mut self.waiting) {
            self.add_to_other_slice(at, record, out)?;
        }
        Ok(Progress::Forward)
    }
}

impl<K, A, B, G> Operator<Keyed<K, Either<A, B>>> for CoGroupWindows<K, A, B, G>
where
    K: Key,
    A: StateValue + Clone,
    B: StateValue + Clone,
    G: GroupFunction<K, A, B>,
{
    type Out = G::Out;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.late.open(context);
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, Either<A, B>>,
        out: &mut C,
    ) -> Result {
        // There is no current slice while suspended: `emit` has put its table back into the ring.
        if let Some(table) = self.slices.current(at) {
            let Keyed { hash, key, value } = record;
            table.get_or_insert_with(hash, key, JoinBuffer::new).add(value);
            return Ok(());
        }

        if self.suspended {
            self.waiting.push((at, record));
            return Ok(());
        }
        self.add_to_other_slice(at, record, out).map(drop)
    }

    fn watermark<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        out: &mut C,
    ) -> Result<Progress> {
        self.schedule.watermark = self.schedule.watermark.max(at);
        // Refined results that wait for room must go before the watermark.
        if self.schedule.watermark < self.schedule.due && !self.is_busy() {
            return Ok(Progress::Forward);
        }
        self.continue_output(out)
    }

    fn resume<C: Collector<Self::Out>>(&mut self, out: &mut C) -> Result<Progress> {
        self.continue_output(out)
    }

    fn next_timer(&self) -> Option<Timestamp> {
        // After a watermark, `resume` continues. Refined results have none, so they need a timer.
        (!self.suspended && self.is_busy()).then_some(Timestamp::MIN)
    }

    fn timer<C: Collector<Self::Out>>(&mut self, _now: Timestamp, out: &mut C) -> Result {
        self.emit(out).map(drop)
    }

    fn emitting(&self) -> bool {
        self.suspended || self.is_busy()
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        let reached = self.schedule.layout.first_open(self.schedule.watermark);
        let values = stored_name::<(A, B)>();
        self.slices.state(state, &mut self.schedule.next_window, reached, None, values)?;

        if let Some(to) = state.rewound_event_time() {
            self.schedule.rewind(to, &mut self.slices);
        }
        if state.loads() {
            self.schedule.update(&self.slices);
        }
        Ok(())
    }

    fn state_parameters(&self) -> StateParameters {
        self.spec.parameters().allowed_lateness(self.schedule.lateness)
    }
}
