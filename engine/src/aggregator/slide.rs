//! Aggregates of frames. Rows leave a frame in the order in which they have entered it, or never.
//!
//! That allows other accumulators than those of groups, from which any row may be retracted.

use super::{Retract, Tails};
use crate::checkpoint::schema::Shape;
use crate::checkpoint::{Key, StateValue, StateVisitor};
use crate::error::Result;

/// An aggregator for the frames of keys of the type `G`; made by [`Retract::sliding`].
pub trait Slide<G, T>: Clone + Send + 'static {
    /// The accumulator of a frame.
    type Acc: StateValue + Default;
    /// The accumulator that version 0.1.2 has stored instead.
    type Running: StateValue;
    /// The pages in which large accumulators continue.
    type Pages;
    /// The type of the result.
    type Out: 'static;

    /// Adds a row.
    fn enter(&self, acc: &mut Self::Acc, row: &T, key: &G, pages: &mut Self::Pages) -> Result;

    /// Takes the oldest row out. Returns `false` if the accumulator shows that it was never added.
    fn leave(&self, acc: &mut Self::Acc, row: &T, key: &G, pages: &mut Self::Pages)
    -> Result<bool>;

    /// Returns the result of a frame.
    fn evaluate(&self, acc: &mut Self::Acc, key: &G, pages: &mut Self::Pages) -> Result<Self::Out>;

    /// Returns `true` if a row is read again when it leaves. The program may have changed since it entered.
    fn rereads_rows(&self) -> bool {
        true
    }

    /// Converts an earlier accumulator. No row can leave the result, so a frame with a start must add its rows again.
    fn upgrade(running: Self::Running) -> Self::Acc;

    /// Creates the pages for accumulators at the end of `way`.
    fn pages(&self, way: &[u32]) -> Self::Pages;

    /// Removes the pages of a key.
    fn clear(key: &G, pages: &mut Self::Pages) -> Result;

    /// Saves or loads the pages of entries of the type `E`.
    fn state<E: StateValue>(pages: &mut Self::Pages, state: &mut StateVisitor<'_>) -> Result;
}

/// Uses the accumulator of groups in frames.
#[derive(Clone)]
pub(super) struct Retracting<A>(pub A);

impl<G: Key, T, A: Retract<T>> Slide<G, T> for Retracting<A> {
    type Acc = A::Running;
    type Running = A::Running;
    type Pages = Tails;
    type Out = A::Out;

    fn enter(&self, acc: &mut A::Running, row: &T, key: &G, tails: &mut Tails) -> Result {
        self.0.insert_paged(acc, row, key, tails)
    }

    fn leave(&self, acc: &mut A::Running, row: &T, key: &G, tails: &mut Tails) -> Result<bool> {
        self.0.retract_paged(acc, row, key, tails)
    }

    fn evaluate(&self, acc: &mut A::Running, key: &G, tails: &mut Tails) -> Result<A::Out> {
        self.0.current_paged(acc, key, tails)
    }

    fn upgrade(running: A::Running) -> A::Running {
        running
    }

    fn pages(&self, way: &[u32]) -> Tails {
        self.0.tails::<G>(way)
    }

    fn clear(key: &G, tails: &mut Tails) -> Result {
        tails.clear_any(key)
    }

    fn state<E: StateValue>(tails: &mut Tails, state: &mut StateVisitor<'_>) -> Result {
        tails.state(Shape::of::<E>, state)
    }
}
