//! Windows over all records of a stream, in two phases. Each subtask aggregates its records per
//! slice; one subtask merges the results into windows.
//!
//! A subtask sends a slice's accumulator when the watermark passes the slice, or when it becomes idle. So the merging
//! subtask receives a few records per slice instead of all.

use super::slices::SliceLayout;
use super::{AlignedWindows, SlicedWindows, TimeKind, Windowed};
use crate::aggregator::Aggregator;
use crate::build::OpenContext;
use crate::channel::Signal;
use crate::checkpoint::codec::{decode, encode};
use crate::checkpoint::visitor::CheckpointedList;
use crate::checkpoint::{EntryCodec, Layout, StateParameters, StateVisitor, stored_name};
use crate::error::Result;
use crate::exchange::Keyed;
use crate::hash::key_hash;
use crate::observe::SubtaskStats;
use crate::operator::{Operator, Progress};
use crate::side::{SideBuffer, SideOutput};
use crate::stage::{Collector, EmitBudget};
use crate::time::{Timestamp, millis};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Partial aggregate or late record, sent from [`PartialAggregation`] to [`FinalAggregation`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PartialResult<T, A> {
    /// Accumulator of a slice. In event time, its timestamp is the last one of the slice.
    Slice(A),
    /// Late record for the side output.
    Late(T),
}

/// Aggregates a subtask's records per slice. [`FinalAggregation`] must follow.
///
/// Processing-time windows follow the clock of the merging subtask. So this operator sends each of
/// their records immediately, as a separate partial result.
pub struct PartialAggregation<T, A: Aggregator<T>> {
    aggregator: A,
    spec: AlignedWindows,
    layout: SliceLayout,
    /// Allowed lateness in milliseconds.
    lateness: i64,
    keeps_late: bool,
    /// Slice of the last record: first timestamp, length (0 if there is no slice), number,
    /// accumulator.
    first: i64,
    length: u64,
    number: i64,
    current: A::Acc,
    others: BTreeMap<i64, A::Acc>,
    watermark: Timestamp,
    stats: Arc<SubtaskStats>,
}

impl<T, A: Aggregator<T>> Clone for PartialAggregation<T, A> {
    fn clone(&self) -> Self {
        PartialAggregation {
            aggregator: self.aggregator.clone(),
            current: self.aggregator.create(),
            spec: self.spec,
            layout: self.layout,
            lateness: self.lateness,
            keeps_late: self.keeps_late,
            first: 0,
            length: 0,
            number: 0,
            others: BTreeMap::new(),
            watermark: Timestamp::MIN,
            stats: Arc::default(),
        }
    }
}

impl<T: 'static, A: Aggregator<T>> PartialAggregation<T, A> {
    /// Creates the operator for the windows of `spec`. It sends late records on if `keeps_late` is
    /// `true`.
    pub fn new(spec: AlignedWindows, aggregator: A, lateness: Duration, keeps_late: bool) -> Self {
        PartialAggregation {
            current: aggregator.create(),
            aggregator,
            spec,
            layout: spec.layout(),
            lateness: millis(lateness),
            keeps_late,
            first: 0,
            length: 0,
            number: 0,
            others: BTreeMap::new(),
            watermark: Timestamp::MIN,
            stats: Arc::default(),
        }
    }

    /// Moves the current slice to the others.
    fn park(&mut self) {
        if self.length > 0 {
            self.length = 0;
            let acc = std::mem::replace(&mut self.current, self.aggregator.create());
            self.others.insert(self.number, acc);
        }
    }

    #[inline(never)]
    fn add_to_other_slice<C>(&mut self, at: Timestamp, value: T, out: &mut C) -> Result
    where
        C: Collector<PartialResult<T, A::Acc>>,
    {
        if self.spec.time() == TimeKind::Processing {
            return self.emit_single(at, value, out);
        }
        if at == Timestamp::MIN {
            return Err(super::no_event_time());
        }

        let number = self.layout.slice_of(at);
        if self.layout.cleanup_time(self.layout.last_window(number), self.lateness)
            <= self.watermark
        {
            self.stats.late.fetch_add(1, Relaxed);
            return if self.keeps_late {
                out.collect(at, PartialResult::Late(value))
            } else {
                Ok(())
            };
        }

        let (_, last) = self.layout.span(number);
        if last <= self.watermark {
            // The slice was sent before. Within the allowed lateness, the merging subtask adds the
            // record to it.
            return self.emit_single(last, value, out);
        }

        self.park();
        // Otherwise the empty accumulator that `park` has left serves the new slice.
        if let Some(acc) = self.others.remove(&number) {
            self.current = acc;
        }
        self.aggregator.add(&mut self.current, value);

        let (first, last) = self.layout.span_around(number, at);
        self.number = number;
        self.first = first.0;
        self.length = (last.0.wrapping_sub(first.0) as u64).saturating_add(1);
        Ok(())
    }

    fn emit_single<C>(&mut self, at: Timestamp, value: T, out: &mut C) -> Result
    where
        C: Collector<PartialResult<T, A::Acc>>,
    {
        let mut acc = self.aggregator.create();
        self.aggregator.add(&mut acc, value);
        out.collect(at, PartialResult::Slice(acc))
    }
}

impl<T: 'static, A: Aggregator<T>> Operator<T> for PartialAggregation<T, A> {
    type Out = PartialResult<T, A::Acc>;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.stats = context.stats();
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<Self::Out>>(&mut self, at: Timestamp, value: T, out: &mut C) -> Result {
        // One comparison checks both ends of the slice: earlier timestamps wrap to large numbers.
        if (at.0.wrapping_sub(self.first) as u64) < self.length {
            self.aggregator.add(&mut self.current, value);
            return Ok(());
        }
        self.add_to_other_slice(at, value, out)
    }

    fn watermark<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        out: &mut C,
    ) -> Result<Progress> {
        self.watermark = at;
        self.resume(out)
    }

    fn resume<C: Collector<Self::Out>>(&mut self, out: &mut C) -> Result<Progress> {
        if self.length > 0 && self.layout.span(self.number).1 <= self.watermark {
            self.park();
        }

        let mut budget = EmitBudget::default();
        while let Some(oldest) = self.others.first_entry() {
            let (_, last) = self.layout.span(*oldest.key());
            if last > self.watermark {
                break;
            }
            if !budget.allows(out) {
                return Ok(Progress::Suspended);
            }
            out.collect(last, PartialResult::Slice(oldest.remove()))?;
        }
        Ok(Progress::Forward)
    }

    /// Sends all slices, because event time now advances without this subtask.
    fn idle<C: Collector<Self::Out>>(&mut self, out: &mut C) -> Result {
        self.park();
        std::mem::take(&mut self.others).into_iter().try_for_each(|(number, acc)| {
            out.collect(self.layout.span(number).1, PartialResult::Slice(acc))
        })
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        state.list("slices", self)
    }

    fn state_parameters(&self) -> StateParameters {
        self.spec.parameters().and(self.aggregator.state_parameters()).auxiliary()
    }
}

/// Saves and loads the slices that were not sent yet.
impl<T: 'static, A: Aggregator<T>> CheckpointedList for PartialAggregation<T, A> {
    fn type_name(&self) -> &'static str {
        stored_name::<(i64, A::Acc)>()
    }

    fn element_codec(&self) -> Option<EntryCodec> {
        Some(EntryCodec::of::<(), (i64, A::Acc)>(Layout::List))
    }

    fn write_snapshot(&self) -> Result<Vec<Vec<u8>>> {
        let current = (self.length > 0).then_some((&self.number, &self.current));
        self.others.iter().chain(current).map(|slice| encode(&slice)).collect()
    }

    fn load(&mut self, elements: &[&[u8]]) -> Result {
        for element in elements {
            let (number, acc) = decode::<(i64, A::Acc)>(element)?;
            // After a restore, partial results of several subtasks may belong to the same slice.
            match self.others.entry(number) {
                Entry::Vacant(entry) => {
                    entry.insert(acc);
                }
                Entry::Occupied(entry) => self.aggregator.merge(entry.into_mut(), &acc),
            }
        }
        Ok(())
    }
}

/// Merges accumulators of another aggregator, as if they were records.
pub struct MergeAccumulators<T, A> {
    inner: A,
    record: PhantomData<fn(T)>,
}

impl<T, A> MergeAccumulators<T, A> {
    pub(crate) fn new(inner: A) -> Self {
        MergeAccumulators { inner, record: PhantomData }
    }
}

impl<T, A: Clone> Clone for MergeAccumulators<T, A> {
    fn clone(&self) -> Self {
        MergeAccumulators::new(self.inner.clone())
    }
}

impl<T: 'static, A: Aggregator<T>> Aggregator<A::Acc> for MergeAccumulators<T, A> {
    type Acc = A::Acc;
    type Out = A::Out;

    fn create(&self) -> A::Acc {
        self.inner.create()
    }

    fn add(&self, acc: &mut A::Acc, partial: A::Acc) {
        self.inner.merge(acc, &partial);
    }

    fn merge(&self, into: &mut A::Acc, other: &A::Acc) {
        self.inner.merge(into, other);
    }

    fn result(&self, acc: &A::Acc) -> A::Out {
        self.inner.result(acc)
    }

    fn state_parameters(&self) -> StateParameters {
        self.inner.state_parameters()
    }
}

/// Merges the slices of all subtasks into windows. It follows [`PartialAggregation`] and runs in
/// one subtask.
pub struct FinalAggregation<T, A: Aggregator<T>>
where
    T: 'static,
{
    windows: SlicedWindows<(), A::Acc, MergeAccumulators<T, A>>,
    late_output: Option<SideOutput<T>>,
    late: SideBuffer<T>,
}

impl<T: 'static, A: Aggregator<T>> Clone for FinalAggregation<T, A> {
    fn clone(&self) -> Self {
        FinalAggregation {
            windows: self.windows.clone(),
            late_output: self.late_output.clone(),
            late: SideBuffer::default(),
        }
    }
}

impl<T: 'static, A: Aggregator<T>> FinalAggregation<T, A> {
    /// Creates the operator for the windows of `spec`. Late records go to `late_output`.
    pub fn new(
        spec: AlignedWindows,
        aggregator: A,
        lateness: Duration,
        late_output: Option<SideOutput<T>>,
    ) -> Self {
        let merging = MergeAccumulators::new(aggregator);
        // Slices don't show single records, so only `PartialAggregation` can find late ones.
        let windows = SlicedWindows::new(spec, merging).allowed_lateness(lateness);
        FinalAggregation { windows, late_output, late: SideBuffer::default() }
    }
}

impl<T: 'static, A: Aggregator<T>> Operator<PartialResult<T, A::Acc>> for FinalAggregation<T, A> {
    type Out = Windowed<(), A::Out>;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        if let Some(tag) = &self.late_output {
            self.late = context.side_output(tag);
        }
        self.windows.open(context)
    }

    fn process<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        partial: PartialResult<T, A::Acc>,
        out: &mut C,
    ) -> Result {
        match partial {
            PartialResult::Slice(value) => {
                self.windows.process(at, Keyed { hash: key_hash(&()), key: (), value }, out)
            }
            PartialResult::Late(value) => {
                // `PartialAggregation` has already counted this record as late.
                self.late.collect(at, value);
                Ok(())
            }
        }
    }

    fn watermark<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        out: &mut C,
    ) -> Result<Progress> {
        self.windows.watermark(at, out)
    }

    fn resume<C: Collector<Self::Out>>(&mut self, out: &mut C) -> Result<Progress> {
        self.windows.resume(out)
    }

    fn turn(&mut self, now: Timestamp) -> Option<Signal> {
        self.windows.turn(now)
    }

    fn next_timer(&self) -> Option<Timestamp> {
        self.windows.next_timer()
    }

    fn timer<C: Collector<Self::Out>>(&mut self, now: Timestamp, out: &mut C) -> Result {
        self.windows.timer(now, out)
    }

    fn emitting(&self) -> bool {
        self.windows.emitting()
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.windows.state(state)
    }

    fn state_parameters(&self) -> StateParameters {
        self.windows.state_parameters()
    }
}

#[cfg(test)]
mod tests;
