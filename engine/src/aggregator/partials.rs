//! Sums and extremes of a frame, from partial results. Nothing is subtracted, so a row that has left leaves no trace.
//!
//! This is the algorithm of two stacks, both in one queue. Checkpoints contain these types.

use super::GROUPS;
use super::slide::Slide;
use crate::checkpoint::{Key, StateValue, StateVisitor};
use crate::error::Result;
use crate::state::paged::{Pages, QUEUE_LIMITS, Queue, QueuePages, QueueTail};
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;

/// The position of the queue in an accumulator.
const QUEUE: u32 = 1;

/// The aggregate of some consecutive values. The default is that of none.
pub trait Partial<V>: StateValue + Clone + Default {
    /// The accumulator of the same aggregate in groups.
    type Running: StateValue;
    type Out: 'static;

    fn from_value(value: V) -> Self;

    fn from_running(running: Self::Running) -> Self;

    /// Adds the values that follow.
    fn append(&mut self, later: &Self);

    fn into_result(self) -> Self::Out;
}

/// The accumulator of a frame, whose rows are divided into older and newer ones.
#[derive(Default, Serialize, Deserialize)]
pub struct Partials<P> {
    /// The aggregate of the newer rows.
    newer: P,
    /// For an older row, the aggregate of it and the older rows after it. For a newer row, its own value.
    queue: Queue<P>,
    older_rows: u64,
}

/// The pages of all queues, and the way to their heads.
pub struct PartialPages<G, P> {
    pub(super) pages: QueuePages<G, P>,
    way: Vec<u32>,
}

impl<G: Key, P: StateValue> PartialPages<G, P> {
    /// Creates the pages for the accumulators at the end of `way`.
    pub(super) fn new(way: &[u32]) -> Self {
        let way = [way, &[QUEUE]].concat();
        PartialPages { pages: Pages::at(&way, GROUPS, QUEUE_LIMITS), way }
    }

    #[inline]
    pub(super) fn tree<'a>(&'a mut self, key: &'a G) -> QueueTail<'a, G, P> {
        self.pages.tree(key, &self.way)
    }
}

/// Aggregates the values that `F` reads, with partial results of the type `P`.
pub(super) struct ByPartials<F, P> {
    value: F,
    do_rows_leave: bool,
    partial: PhantomData<fn() -> P>,
}

impl<F, P> ByPartials<F, P> {
    pub fn new(value: F, do_rows_leave: bool) -> Self {
        ByPartials { value, do_rows_leave, partial: PhantomData }
    }
}

impl<F: Clone, P> Clone for ByPartials<F, P> {
    fn clone(&self) -> Self {
        ByPartials::new(self.value.clone(), self.do_rows_leave)
    }
}

impl<G, T, V, F, P> Slide<G, T> for ByPartials<F, P>
where
    G: Key,
    F: Fn(&T) -> V + Clone + Send + 'static,
    P: Partial<V>,
{
    type Acc = Partials<P>;
    type Running = P::Running;
    type Pages = PartialPages<G, P>;
    type Out = P::Out;

    #[inline]
    fn enter(&self, acc: &mut Partials<P>, row: &T, key: &G, pages: &mut Self::Pages) -> Result {
        let own = P::from_value((self.value)(row));
        acc.newer.append(&own);
        if self.do_rows_leave {
            acc.queue.push(pages.tree(key), own)?;
        }
        Ok(())
    }

    #[inline]
    fn leave(
        &self,
        acc: &mut Partials<P>,
        _: &T,
        key: &G,
        pages: &mut Self::Pages,
    ) -> Result<bool> {
        if acc.older_rows == 0 {
            // All rows become older ones. That happens to each row once.
            let mut later = P::default();
            acc.queue.update_backwards(pages.tree(key), |partial| {
                partial.append(&later);
                later.clone_from(partial);
            })?;
            acc.newer = P::default();
            acc.older_rows = acc.queue.len();
        }

        acc.older_rows = acc.older_rows.saturating_sub(1);
        Ok(acc.queue.pop(pages.tree(key))?.is_some())
    }

    #[inline]
    fn evaluate(&self, acc: &mut Partials<P>, _: &G, _: &mut Self::Pages) -> Result<P::Out> {
        let mut all = acc.queue.front().filter(|_| acc.older_rows > 0).cloned().unwrap_or_default();
        all.append(&acc.newer);
        Ok(all.into_result())
    }

    fn rereads_rows(&self) -> bool {
        false
    }

    fn upgrade(running: P::Running) -> Partials<P> {
        Partials { newer: P::from_running(running), ..Partials::default() }
    }

    fn pages(&self, way: &[u32]) -> Self::Pages {
        PartialPages::new(way)
    }

    fn clear(key: &G, pages: &mut Self::Pages) -> Result {
        pages.pages.clear(key, &[])
    }

    fn state<E: StateValue>(pages: &mut Self::Pages, state: &mut StateVisitor<'_>) -> Result {
        if state.loads() {
            // Drops the pages in which version 0.1.2 has sorted all values of `min` and `max`.
            let earlier = &pages.way[..pages.way.len() - 1];
            Pages::<G, (), ()>::at(earlier, GROUPS, QUEUE_LIMITS).state::<E>(false, state)?;
        }
        pages.pages.state::<E>(true, state)
    }
}
