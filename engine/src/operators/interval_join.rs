//! Joins records of two streams whose event times are close to each other.
//!
//! Records of both streams are stored per key in the order of time, until the watermark excludes
//! another partner. Two binary searches find the partners of a record. Expired records are removed
//! in steps of a quarter of the interval. So a key is visited only a few times per interval,
//! however often the watermark advances.

mod sides;
mod sweep;

use crate::build::OpenContext;
use crate::checkpoint::{
    Key, Millis, Named, StateParameters, StateValue, StateVisitor, stored_name,
};
use crate::error::{Error, Result};
use crate::exchange::{Either, Keyed};
use crate::operator::{Operator, Progress};
use crate::side::SideOutput;
use crate::stage::{Collector, EmitBudget};
use crate::state::{BackedTable, SpilledDeadlines};
use crate::time::Timestamp;
use crate::window::LateRecords;
use sides::{Lines, STATE, Sides, Tails};
use std::collections::{BTreeMap, VecDeque};
use std::hash::Hash;
use std::ops::Range;

/// Steps per interval in which expired records are removed. Few steps mean few visits of each key.
const STEPS_PER_INTERVAL: i64 = 4;

/// Interval in which two records are joined: `first + lower <= second <= first + upper`, in
/// milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval {
    /// Smallest difference from the first record's time to the second's. It may be negative.
    pub lower: i64,
    /// Largest difference from the first record's time to the second's. It may be negative.
    pub upper: i64,
}

impl Interval {
    /// Returns a sentence that describes invalid bounds, or `None` if they are valid.
    pub fn problem(&self) -> Option<String> {
        (self.lower > self.upper).then(|| {
            format!(
                "no record lies between {} ms and {} ms after another; give a lower bound that is \
                 at most the upper one (exclusive bounds take away 1 ms each)",
                self.lower, self.upper
            )
        })
    }

    /// Returns the watermark that excludes further partners of a record of the first stream.
    #[inline]
    fn first_expires(&self, at: Timestamp) -> Timestamp {
        Timestamp(at.0.saturating_add(self.upper))
    }

    /// Returns the watermark that excludes further partners of a record of the second stream.
    #[inline]
    fn second_expires(&self, at: Timestamp) -> Timestamp {
        Timestamp(at.0.saturating_sub(self.lower))
    }

    /// Returns the length of the steps in which expired records are removed.
    fn step(&self) -> i64 {
        (self.upper.saturating_sub(self.lower) / STEPS_PER_INTERVAL).max(1)
    }

    /// Returns the first step that ends at `at` or later.
    fn step_of(&self, at: Timestamp) -> i64 {
        let step = self.step();
        at.0.div_euclid(step) + i64::from(at.0.rem_euclid(step) > 0)
    }
}

/// Key and event times of two joined records.
#[derive(Clone, Copy, Debug)]
pub struct Pair<'a, K> {
    /// Key of both records.
    pub key: &'a K,
    /// Event time of the first stream's record.
    pub first_at: Timestamp,
    /// Event time of the second stream's record.
    pub second_at: Timestamp,
}

/// Record with the partners that still have to be emitted.
struct Matching {
    /// Index of the record on its side.
    position: Either<usize, usize>,
    /// Indexes of the partners on the other side.
    partners: Range<usize>,
}

impl Matching {
    /// Emits the record's pairs. Returns `false` if the rest must wait for room.
    #[inline]
    fn emit<K: Key, A: StateValue, B: StateValue, F, I, C>(
        &mut self,
        key: &K,
        lines: &mut Lines<'_, K, A, B>,
        function: &mut F,
        budget: &mut EmitBudget,
        out: &mut C,
    ) -> Result<bool>
    where
        F: FnMut(Pair<'_, K>, &A, &B) -> I,
        I: IntoIterator,
        C: Collector<I::Item>,
    {
        while !self.partners.is_empty() {
            if !budget.renew(out) {
                return Ok(false);
            }

            let (i, j) = match self.position {
                Either::First(i) => (i, self.partners.start),
                Either::Second(j) => (self.partners.start, j),
            };
            let (first_at, first) = lines.first.item(i)?;
            let (second_at, second) = lines.second.item(j)?;
            let pair = Pair { key, first_at: *first_at, second_at: *second_at };
            let at = (*first_at).max(*second_at);

            for value in function(pair, first, second) {
                out.collect(at, value)?;
                budget.spend();
            }
            self.partners.start += 1;
        }
        Ok(true)
    }
}

/// Record that arrived while others were being emitted, with its timestamp.
type Waiting<K, A, B> = (Timestamp, Keyed<K, Either<A, B>>);

/// Applies a function to each pair of records in an interval. Results carry the later event time of
/// the pair.
///
/// A record that is not newer than the watermark is late. It is counted, sent to the side output if
/// there is one, and not joined.
pub struct IntervalJoin<K, A, B, F> {
    interval: Interval,
    function: F,
    sides: BackedTable<K, Sides<A, B>>,
    tails: Box<Tails<K, A, B>>,
    /// Keys by the step in which their expired records are removed; each key has one entry.
    sweeps: BTreeMap<i64, Vec<(u64, K)>>,
    /// Entries of `sweeps` in the backing store, used if they may exceed memory.
    spilled_sweeps: SpilledDeadlines<K>,
    /// Current watermark; older records are late.
    watermark: Timestamp,
    /// Last watermark that was forwarded. Records that can't find a partner after it are removed.
    forwarded_watermark: Timestamp,
    /// Record whose pairs wait for room, with its hash and key, and the records after it.
    matching: Option<(u64, K, Matching)>,
    waiting: VecDeque<Waiting<K, A, B>>,
    budget: EmitBudget,
    late: LateRecords<Either<A, B>>,
}

impl<K, A, B, F: Clone> Clone for IntervalJoin<K, A, B, F>
where
    K: Hash + Eq,
{
    fn clone(&self) -> Self {
        IntervalJoin {
            late: self.late.clone(),
            ..IntervalJoin::new(self.interval, self.function.clone())
        }
    }
}

impl<K: Hash + Eq, A, B, F> IntervalJoin<K, A, B, F> {
    /// Creates the operator. `function(pair, first, second)` returns the results of a pair.
    pub fn new(interval: Interval, function: F) -> Self {
        IntervalJoin {
            interval,
            function,
            sides: BackedTable::default(),
            tails: Box::default(),
            sweeps: BTreeMap::new(),
            spilled_sweeps: SpilledDeadlines::default(),
            watermark: Timestamp::MIN,
            forwarded_watermark: Timestamp::MIN,
            matching: None,
            waiting: VecDeque::new(),
            budget: EmitBudget::default(),
            late: LateRecords::new(None),
        }
    }

    /// Sends late records to the side output `tag`.
    pub fn late_output(mut self, tag: Option<SideOutput<Either<A, B>>>) -> Self {
        self.late = LateRecords::new(tag);
        self
    }

    /// Returns the step in which a key expires that has only this record.
    fn first_sweep(&self, at: Timestamp, value: &Either<A, B>) -> i64 {
        self.interval.step_of(match value {
            Either::First(_) => self.interval.first_expires(at),
            Either::Second(_) => self.interval.second_expires(at),
        })
    }

    #[cold]
    fn emit_late(&mut self, at: Timestamp, value: Either<A, B>) -> Result {
        if at == Timestamp::MIN {
            return Err(Error::user(
                "a record without event time came to an interval join; \
                 assign timestamps with .watermarks(...)",
            ));
        }

        self.late.emit(at, value);
        Ok(())
    }
}

impl<K, A, B, F, I> IntervalJoin<K, A, B, F>
where
    K: Key,
    A: StateValue,
    B: StateValue,
    F: FnMut(Pair<'_, K>, &A, &B) -> I + 'static,
    I: IntoIterator,
{
    /// Stores a record and emits its pairs. Returns `false` if some must wait for room.
    #[inline(always)]
    fn join<C>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, Either<A, B>>,
        out: &mut C,
    ) -> Result<bool>
    where
        C: Collector<I::Item>,
    {
        let Keyed { hash, key, value } = record;
        let interval = self.interval;
        // Records that waited for room may need partners that the newest watermark excludes.
        let watermark = self.forwarded_watermark;

        let sides = match self.sides.get_mut(hash, &key)? {
            Some(sides) => sides,
            None => {
                let step = self.first_sweep(at, &value);
                self.sweep_at(step, hash, key.clone())?;
                self.sides.insert_new(hash, key.clone(), Sides::new())?
            }
        };
        let mut lines = self.tails.lines(&key, sides)?;
        lines.prune(&interval, watermark)?;
        let (position, partners) = lines.insert(interval, at, value)?;

        let mut matching = Matching { position, partners };
        let done = matching.emit(&key, &mut lines, &mut self.function, &mut self.budget, out)?;
        if !done {
            self.matching = Some((hash, key, matching));
        }
        Ok(done)
    }

    /// Continues after a lack of room. Returns `true` once all pairs are emitted.
    #[cold]
    fn resume_matching<C: Collector<I::Item>>(&mut self, out: &mut C) -> Result<bool> {
        if let Some((hash, key, matching)) = &mut self.matching
            && let Some(sides) = self.sides.get_mut(*hash, key)?
        {
            let mut lines = self.tails.lines(key, sides)?;
            if !matching.emit(key, &mut lines, &mut self.function, &mut self.budget, out)? {
                return Ok(false);
            }
        }
        self.matching = None;

        while let Some((at, record)) = self.waiting.pop_front() {
            if !self.join(at, record, out)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl<K, A, B, F, I> Operator<Keyed<K, Either<A, B>>> for IntervalJoin<K, A, B, F>
where
    K: Key,
    A: StateValue,
    B: StateValue,
    F: FnMut(Pair<'_, K>, &A, &B) -> I + 'static,
    I: IntoIterator,
    I::Item: 'static,
{
    type Out = I::Item;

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
        if at <= self.watermark {
            return self.emit_late(at, record.value);
        }
        // The pending match holds indexes, which an insertion would shift.
        if self.matching.is_some() {
            self.waiting.push_back((at, record));
            return Ok(());
        }

        self.join(at, record, out).map(drop)
    }

    fn watermark<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        out: &mut C,
    ) -> Result<Progress> {
        self.watermark = self.watermark.max(at);
        self.resume(out)
    }

    fn resume<C: Collector<Self::Out>>(&mut self, out: &mut C) -> Result<Progress> {
        // The watermark must not remove partners of records that wait, so these are joined first.
        if self.matching.is_some() && !self.resume_matching(out)? {
            return Ok(Progress::Suspended);
        }

        self.forwarded_watermark = self.watermark;
        self.sweep()?;
        Ok(Progress::Forward)
    }

    fn next_timer(&self) -> Option<Timestamp> {
        self.matching.is_some().then_some(Timestamp::MIN)
    }

    fn timer<C: Collector<Self::Out>>(&mut self, _now: Timestamp, out: &mut C) -> Result {
        if self.matching.is_some() {
            self.resume_matching(out)?;
        }
        Ok(())
    }

    fn emitting(&self) -> bool {
        self.matching.is_some()
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        let types = (stored_name::<K>(), stored_name::<(A, B)>());
        state.keyed(STATE, &mut Named(&mut self.sides, types))?;
        self.tails.state(state)?;

        let rebuild = self.spilled_sweeps.state(state, "sweeps")?;
        if state.spills() {
            for (step, keys) in std::mem::take(&mut self.sweeps) {
                for (hash, key) in keys {
                    self.spilled_sweeps.push(step, hash, &key)?;
                }
            }
        }

        if rebuild { self.rebuild_sweeps() } else { Ok(()) }
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("interval join")
            .fixed("lower bound", Millis(self.interval.lower))
            .fixed("upper bound", Millis(self.interval.upper))
    }
}

#[cfg(test)]
mod tests;
