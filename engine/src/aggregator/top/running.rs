//! The best of rows that come and go.

use super::Top;
use super::sliding::SlidingTop;
use crate::aggregator::{Aggregator, Retract, Slide, Tails};
use crate::checkpoint::{Key, StateValue, canonical};
use crate::error::Result;
use crate::state::paged::{ListOrder, PagedList, Place, Tree};
use std::cmp::Ordering;
use std::collections::VecDeque;

type Rows<'a, G, T, F> = PagedList<'a, G, T, &'a Top<F>, ()>;

impl<T: StateValue + Clone, S: PartialOrd + 'static, F: Fn(&T) -> S> ListOrder<T> for &Top<F> {
    /// A score can't be stored, and a tie needs the whole row.
    type Rank = T;

    fn rank(&self, row: &T) -> T {
        row.clone()
    }

    fn compare_ranks(&self, one: &T, other: &T) -> Ordering {
        self.compare(one, other)
    }

    fn compare(&self, one: &T, other: &T) -> Ordering {
        self.compare_with(one, other, &(self.score)(other))
    }
}

impl<F> Top<F> {
    /// Adds a row where none ever leaves, and keeps only the best. Version 0.1.2 has kept all of them.
    pub(super) fn insert_for_good<G: Key, T: StateValue + Clone, S: PartialOrd + 'static>(
        &self,
        first: &mut Vec<T>,
        row: &T,
        group: &G,
        tails: &mut Tails,
    ) -> Result
    where
        F: Fn(&T) -> S + Clone + Send + 'static,
    {
        let Some(tail) = tails.after(first.len(), group) else {
            first.truncate(self.n);
            self.add_ref(first, row);
            return Ok(());
        };

        self.change(first, tail, |rows| {
            rows.insert(row.clone(), Ordering::Greater)?;
            rows.truncate(self.n)
        })
    }

    /// Changes the rows of a large group.
    fn change<G: Key, T: StateValue + Clone, R>(
        &self,
        first: &mut Vec<T>,
        tail: Tree<'_, G, Place<T>, T>,
        change: impl FnOnce(&mut Rows<'_, G, T, F>) -> Result<R>,
    ) -> Result<R>
    where
        for<'a> &'a Self: ListOrder<T, Rank = T>,
    {
        let mut head = VecDeque::from(std::mem::take(first));
        let mut rows = PagedList::new(&mut head, tail, self, ())?;
        // The way back to a `Vec` may shift all rows.
        rows.shorten_head()?;

        let result = change(&mut rows);
        *first = head.into();
        result
    }
}

impl<T, S, F> Retract<T> for Top<F>
where
    T: StateValue + Clone,
    S: PartialOrd + 'static,
    F: Fn(&T) -> S + Clone + Send + 'static,
{
    /// All rows, the best first: any of them may move up.
    type Running = Vec<T>;

    fn insert(&self, all: &mut Vec<T>, row: &T) {
        all.insert(self.place(all, row).unwrap_or(all.len()), row.clone());
    }

    fn retract(&self, all: &mut Vec<T>, row: &T) -> bool {
        let bytes = canonical::encode(row).ok();
        let is_equal = |index: &usize| canonical::encode(&all[*index]).ok() == bytes;

        // An equal row would be inserted right after it. But version 0.1.1 sorted rows with maps by the chance of their order.
        let expected = self.place(all, row).unwrap_or(all.len()).checked_sub(1);
        let index = expected.filter(is_equal).or_else(|| (0..all.len()).find(is_equal));
        index.map(|index| all.remove(index)).is_some()
    }

    fn current(&self, all: &Vec<T>) -> Vec<T> {
        all.iter().take(self.n).cloned().collect()
    }

    fn tails<G: Key>(&self, way: &[u32]) -> Tails {
        Tails::new::<G, Place<T>, T, ()>(way)
    }

    fn insert_paged<G: Key>(
        &self,
        first: &mut Vec<T>,
        row: &T,
        group: &G,
        tails: &mut Tails,
    ) -> Result {
        let Some(tail) = tails.after(first.len(), group) else {
            self.insert(first, row);
            return Ok(());
        };
        self.change(first, tail, |rows| rows.insert(row.clone(), Ordering::Greater).map(drop))
    }

    fn retract_paged<G: Key>(
        &self,
        first: &mut Vec<T>,
        row: &T,
        group: &G,
        tails: &mut Tails,
    ) -> Result<bool> {
        let Some(tail) = tails.after(first.len(), group) else {
            return Ok(self.retract(first, row));
        };
        let bytes = canonical::encode(row).ok();

        self.change(first, tail, |rows| {
            // As above, an earlier program may have put the row elsewhere.
            let expected =
                rows.partition_point(|known| ListOrder::compare(&self, known, row).is_lt())?;
            for index in (expected..rows.len()).chain(0..expected) {
                if canonical::encode(rows.item(index)?).ok() == bytes {
                    return rows.remove(index).map(|_| true);
                }
            }
            Ok(false)
        })
    }

    fn current_paged<G: Key>(
        &self,
        first: &mut Vec<T>,
        group: &G,
        tails: &mut Tails,
    ) -> Result<Vec<T>> {
        let mut best = self.current(first);
        let Some(mut tail) = tails.after::<G, Place<T>, T>(first.len(), group) else {
            return Ok(best);
        };

        while best.len() < self.n
            && let items @ [_, ..] = tail.at(best.len() - first.len())?.into_items()?
        {
            best.extend(items.iter().take(self.n - best.len()).map(|(_, row)| row.clone()));
        }
        Ok(best)
    }

    fn sliding<G: Key>(
        &self,
        do_rows_leave: bool,
    ) -> impl Slide<G, T, Running = Vec<T>, Out = Vec<T>> + use<T, S, F, G> {
        SlidingTop { top: self.clone(), do_rows_leave }
    }
}
