//! The part of `over` that knows the rows: their order, and their aggregates.

use super::Remaining;
use crate::aggregator::{Retract, Slide};
use crate::checkpoint::{Key, StateParameters, StateValue, StateVisitor};
use crate::error::Result;
use crate::state::paged::{ByArrival, ListOrder};
use crate::time::Timestamp;
use std::cmp::Ordering;
use std::marker::PhantomData;

/// The way to the accumulator in the entry of a key.
pub const ACCUMULATOR: u32 = 1;

/// A row with its time.
pub type Stamped<R> = (Timestamp, R);

/// Computes the results of frames. Rows leave a frame in the order in which they have entered it.
pub trait FrameFunction<K>: Clone + Send + 'static {
    /// A record of the input.
    type In: 'static;
    /// Its stored form.
    type Row: StateValue + Clone;
    /// The part of a row that sorts those of equal time.
    type Rank: StateValue + Clone;
    /// The accumulator of a frame.
    type Acc: StateValue;
    /// The accumulator that version 0.1.2 has stored.
    type EarlierAcc: StateValue;
    /// The pages in which large accumulators continue.
    type Tails;
    /// A record with its results.
    type Out: 'static;

    /// Returns the row of a record.
    fn store(&self, record: Self::In) -> Self::Row;

    /// Returns as much of a row as its order and the aggregates need.
    fn arguments(&self, row: &Self::Row) -> Self::Row;

    /// Returns the order of rows with equal times.
    fn order(&self) -> impl ListOrder<Self::Row, Rank = Self::Rank>;

    /// Compares a row with the place at a [distance](super::Bound::Range) from the current one.
    fn locate(
        &self,
        row: &Stamped<Self::Row>,
        current: &Stamped<Self::Row>,
        distance: i64,
    ) -> Ordering;

    /// Returns an empty accumulator.
    fn create(&self) -> Self::Acc;

    /// Converts an earlier accumulator. If rows leave the frame, it is replaced before its next use.
    fn upgrade(earlier: Self::EarlierAcc) -> Self::Acc;

    /// Adds a row.
    fn insert(&self, target: Target<'_, K, Self>, row: &Self::Row) -> Result;

    /// Takes the oldest row out. Returns `false` if the accumulator shows that it was never added.
    fn retract(
        &self,
        target: Target<'_, K, Self>,
        row: &Self::Row,
        remaining: Remaining<'_, K, Self::Row>,
    ) -> Result<bool>;

    /// Returns `true` if rows that have left may still affect an accumulator, as through rounding.
    fn may_have_traces(&self, acc: &Self::Acc) -> bool;

    /// Returns the result of the current row.
    fn result(&self, target: Target<'_, K, Self>, row: Self::Row) -> Result<Self::Out>;

    /// Creates the pages of one subtask.
    fn tails(&self) -> Self::Tails;

    /// Removes the pages of a key.
    fn clear(&self, key: &K, tails: &mut Self::Tails) -> Result;

    /// Saves or loads the pages of entries of the type `E`, and what all keys share.
    fn state<E: StateValue>(
        &mut self,
        tails: &mut Self::Tails,
        state: &mut StateVisitor<'_>,
    ) -> Result;

    /// Returns the parameters on which rows and accumulators depend.
    fn state_parameters(&self) -> StateParameters;
}

/// The accumulator of one key.
pub struct Target<'a, K, F: FrameFunction<K>> {
    /// The key.
    pub key: &'a K,
    /// The part in its entry.
    pub acc: &'a mut F::Acc,
    /// The further parts of all keys.
    pub tails: &'a mut F::Tails,
}

/// Returns the function that gives each record with the result of an aggregator.
pub(crate) fn with_aggregate<K: Key, T: StateValue + Clone, A: Retract<T>>(
    aggregator: &A,
    do_rows_leave: bool,
) -> impl FrameFunction<K, In = T, Out = (T, A::Out)> + use<K, T, A> {
    WithAggregate {
        slide: aggregator.sliding::<K>(do_rows_leave),
        parameters: aggregator.state_parameters(),
        records: PhantomData,
    }
}

#[derive(Clone)]
struct WithAggregate<T, S> {
    slide: S,
    parameters: StateParameters,
    records: PhantomData<fn(T)>,
}

impl<K: Key, T: StateValue + Clone, S: Slide<K, T>> FrameFunction<K> for WithAggregate<T, S> {
    type In = T;
    type Row = T;
    type Rank = ();
    type Acc = S::Acc;
    type EarlierAcc = S::Running;
    type Tails = S::Pages;
    type Out = (T, S::Out);

    fn store(&self, record: T) -> T {
        record
    }

    fn arguments(&self, row: &T) -> T {
        row.clone()
    }

    fn order(&self) -> impl ListOrder<T, Rank = ()> {
        ByArrival
    }

    fn locate(&self, (time, _): &Stamped<T>, (current, _): &Stamped<T>, distance: i64) -> Ordering {
        time.0.cmp(&current.0.saturating_add(distance))
    }

    fn create(&self) -> S::Acc {
        S::Acc::default()
    }

    fn upgrade(earlier: S::Running) -> S::Acc {
        S::upgrade(earlier)
    }

    fn insert(&self, Target { key, acc, tails }: Target<'_, K, Self>, row: &T) -> Result {
        self.slide.enter(acc, row, key, tails)
    }

    fn retract(
        &self,
        Target { key, acc, tails }: Target<'_, K, Self>,
        row: &T,
        _: Remaining<'_, K, T>,
    ) -> Result<bool> {
        self.slide.leave(acc, row, key, tails)
    }

    fn may_have_traces(&self, _: &S::Acc) -> bool {
        self.slide.rereads_rows()
    }

    fn result(&self, Target { key, acc, tails }: Target<'_, K, Self>, row: T) -> Result<Self::Out> {
        Ok((row, self.slide.evaluate(acc, key, tails)?))
    }

    fn tails(&self) -> S::Pages {
        self.slide.pages(&[ACCUMULATOR])
    }

    fn clear(&self, key: &K, tails: &mut S::Pages) -> Result {
        S::clear(key, tails)
    }

    fn state<E: StateValue>(
        &mut self,
        tails: &mut S::Pages,
        state: &mut StateVisitor<'_>,
    ) -> Result {
        S::state::<E>(tails, state)
    }

    fn state_parameters(&self) -> StateParameters {
        self.parameters.clone()
    }
}
