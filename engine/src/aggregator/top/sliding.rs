//! The best rows of a frame, by [two stacks](crate::aggregator::partials). Checkpoints contain these types.
//!
//! A partial result for each row would take `n` times the memory. So the older rows are ranked once, the newest first, and each
//! notes how to undo its step when it leaves.

use super::Top;
use crate::aggregator::partials::PartialPages;
use crate::aggregator::{Aggregator, Retract, Slide, Tails};
use crate::checkpoint::schema::Shape;
use crate::checkpoint::{Key, StateValue, StateVisitor};
use crate::error::Result;
use crate::state::paged::Queue;
use serde::{Deserialize, Serialize};

/// The accumulator of a frame, whose rows are divided into older and newer ones.
#[derive(Serialize, Deserialize)]
pub(super) struct Rankings<T> {
    /// The best of the newer rows. If no row ever leaves, they may continue in pages, as those of a group do.
    newer: Vec<T>,
    queue: Queue<Ranked<T>>,
    /// The best of the older rows.
    older: Vec<T>,
}

impl<T> Default for Rankings<T> {
    fn default() -> Self {
        Rankings { newer: Vec::new(), queue: Queue::default(), older: Vec::new() }
    }
}

/// A row of the frame.
#[derive(Serialize, Deserialize)]
pub(super) enum Ranked<T> {
    Newer(T),
    /// An older row that `n` later ones beat.
    Beaten,
    /// An older row with its place among the later ones, and the row that it has pushed out.
    Placed(usize, Option<T>),
}

/// The rule of [`top`](super::top) for frames.
#[derive(Clone)]
pub(super) struct SlidingTop<F> {
    pub top: Top<F>,
    pub do_rows_leave: bool,
}

impl<G, T, S, F> Slide<G, T> for SlidingTop<F>
where
    G: Key,
    T: StateValue + Clone,
    S: PartialOrd + 'static,
    F: Fn(&T) -> S + Clone + Send + 'static,
{
    type Acc = Rankings<T>;
    type Running = Vec<T>;
    type Pages = (Tails, PartialPages<G, Ranked<T>>);
    type Out = Vec<T>;

    fn enter(
        &self,
        acc: &mut Rankings<T>,
        row: &T,
        key: &G,
        (tails, pages): &mut Self::Pages,
    ) -> Result {
        if !self.do_rows_leave {
            return self.top.insert_for_good(&mut acc.newer, row, key, tails);
        }
        self.top.add_ref(&mut acc.newer, row);
        acc.queue.push(pages.tree(key), Ranked::Newer(row.clone()))
    }

    fn leave(
        &self,
        acc: &mut Rankings<T>,
        _: &T,
        key: &G,
        (_, pages): &mut Self::Pages,
    ) -> Result<bool> {
        let Rankings { newer, queue, older } = acc;
        if let Some(Ranked::Newer(_)) = queue.front() {
            newer.clear();
            queue.update_backwards(pages.tree(key), |ranked| {
                if let Ranked::Newer(row) = std::mem::replace(ranked, Ranked::Beaten)
                    && let Some(place) = self.top.place(older, &row)
                {
                    older.insert(place, row);
                    let pushed_out = if older.len() > self.top.n { older.pop() } else { None };
                    *ranked = Ranked::Placed(place, pushed_out);
                }
            })?;
        }

        Ok(match queue.pop(pages.tree(key))? {
            Some(Ranked::Placed(place, pushed_out)) if place < older.len() => {
                older.remove(place);
                older.extend(pushed_out);
                true
            }
            oldest => matches!(oldest, Some(Ranked::Beaten)),
        })
    }

    fn evaluate(
        &self,
        acc: &mut Rankings<T>,
        key: &G,
        (tails, _): &mut Self::Pages,
    ) -> Result<Vec<T>> {
        if !self.do_rows_leave {
            return self.top.current_paged(&mut acc.newer, key, tails);
        }
        let mut best = Vec::with_capacity(acc.older.len() + acc.newer.len());
        best.extend_from_slice(&acc.older);
        self.top.merge(&mut best, &acc.newer);
        Ok(best)
    }

    fn rereads_rows(&self) -> bool {
        false
    }

    fn upgrade(newer: Vec<T>) -> Rankings<T> {
        Rankings { newer, ..Rankings::default() }
    }

    fn pages(&self, way: &[u32]) -> Self::Pages {
        (self.top.tails::<G>(way), PartialPages::new(way))
    }

    fn clear(key: &G, (tails, pages): &mut Self::Pages) -> Result {
        tails.clear_any(key)?;
        pages.pages.clear(key, &[])
    }

    fn state<E: StateValue>(
        (tails, pages): &mut Self::Pages,
        state: &mut StateVisitor<'_>,
    ) -> Result {
        tails.state(Shape::of::<E>, state)?;
        pages.pages.state::<E>(true, state)
    }
}
