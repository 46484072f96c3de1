//! Aggregates of only those records that meet a condition, like SQL's `FILTER`.

use super::retract::{Matches, Retract, count_down};
use super::{AGGREGATE, Aggregator, Folded, OfValue, Slide, Tails, named};
use crate::checkpoint::{Key, StateParameters, StateValue, StateVisitor};
use crate::error::Result;

/// Counts the records that meet a condition.
///
/// ```
/// use tidegate::window::{Aggregator, Count, count_if};
///
/// let errors_of_all = (count_if(|status: &u16| *status >= 500), Count);
/// let mut acc = errors_of_all.create();
/// errors_of_all.add(&mut acc, 200);
/// errors_of_all.add(&mut acc, 503);
/// assert_eq!(errors_of_all.result(&acc), (1, 2));
/// ```
pub fn count_if<T, F>(condition: F) -> impl Retract<T, Acc = u64, Out = u64, Running: Send>
where
    F: Fn(&T) -> bool + Clone + Send + 'static,
{
    let count = Folded {
        initial: 0,
        add: |count: &mut u64, is_met: bool| *count += u64::from(is_met),
        merge: |into: &mut u64, other: &u64| *into += other,
        finish: |count: &u64| *count,
        name: Some("count_if"),
    };
    OfValue::new(condition, count).retracting::<Matches>()
}

/// Aggregates the records that meet a condition. The result is `None` if none does.
///
/// ```
/// use tidegate::window::{Aggregator, filtered, min};
///
/// let least_delay = filtered(|delay: &i32| *delay > 0, min(|delay: &i32| *delay));
/// let mut acc = least_delay.create();
/// least_delay.add(&mut acc, -5);
/// assert_eq!(least_delay.result(&acc), None);
/// least_delay.add(&mut acc, 12);
/// assert_eq!(least_delay.result(&acc), Some(12));
/// ```
pub fn filtered<T, F, A>(condition: F, aggregator: A) -> Filtered<F, A>
where
    F: Fn(&T) -> bool + Clone + Send + 'static,
    A: Aggregator<T>,
{
    Filtered { condition, inner: aggregator }
}

/// The aggregator of [`filtered`].
#[derive(Clone)]
pub struct Filtered<F, A> {
    condition: F,
    inner: A,
}

impl<T, F, A> Aggregator<T> for Filtered<F, A>
where
    F: Fn(&T) -> bool + Clone + Send + 'static,
    A: Aggregator<T>,
{
    // Some aggregators have no result without a record.
    type Acc = Option<A::Acc>;
    type Out = Option<A::Out>;

    #[inline(always)]
    fn create(&self) -> Self::Acc {
        None
    }

    #[inline(always)]
    fn add(&self, acc: &mut Self::Acc, value: T) {
        if (self.condition)(&value) {
            self.inner.add(acc.get_or_insert_with(|| self.inner.create()), value);
        }
    }

    #[inline(always)]
    fn add_ref(&self, acc: &mut Self::Acc, value: &T)
    where
        T: Clone,
    {
        if (self.condition)(value) {
            self.inner.add_ref(acc.get_or_insert_with(|| self.inner.create()), value);
        }
    }

    #[inline]
    fn merge(&self, into: &mut Self::Acc, other: &Self::Acc) {
        match (into.as_mut(), other) {
            (Some(into), Some(other)) => self.inner.merge(into, other),
            (Some(_), None) => {}
            (None, _) => into.clone_from(other),
        }
    }

    #[inline]
    fn absorb(&self, into: &mut Self::Acc, other: Self::Acc) {
        match (into.as_mut(), other) {
            (Some(into), Some(other)) => self.inner.absorb(into, other),
            (Some(_), None) => {}
            (None, other) => *into = other,
        }
    }

    #[inline]
    fn result(&self, acc: &Self::Acc) -> Self::Out {
        acc.as_ref().map(|acc| self.inner.result(acc))
    }

    fn invalid_setting(&self) -> Option<String> {
        self.inner.invalid_setting()
    }

    fn state_parameters(&self) -> StateParameters {
        named(self.inner.state_parameters()).within("the filter").fixed(AGGREGATE, "filtered")
    }

    fn counts_repetitions(&self) -> bool {
        self.inner.counts_repetitions()
    }
}

impl<T, F, A> Retract<T> for Filtered<F, A>
where
    F: Fn(&T) -> bool + Clone + Send + 'static,
    A: Retract<T>,
{
    /// The number of rows that meet the condition, and their accumulator.
    type Running = (u64, A::Running);

    fn insert(&self, (rows, acc): &mut Self::Running, row: &T) {
        if (self.condition)(row) {
            *rows += 1;
            self.inner.insert(acc, row);
        }
    }

    fn retract(&self, (rows, acc): &mut Self::Running, row: &T) -> bool {
        let was_added = !(self.condition)(row) || count_down(rows) && self.inner.retract(acc, row);
        if *rows == 0 {
            *acc = A::Running::default();
        }
        was_added
    }

    fn current(&self, (rows, acc): &Self::Running) -> Self::Out {
        (*rows > 0).then(|| self.inner.current(acc))
    }

    fn tails<G: Key>(&self, way: &[u32]) -> Tails {
        self.inner.tails::<G>(&[way, &[1]].concat())
    }

    fn insert_paged<G: Key>(
        &self,
        (rows, acc): &mut Self::Running,
        row: &T,
        group: &G,
        tails: &mut Tails,
    ) -> Result {
        if (self.condition)(row) {
            *rows += 1;
            self.inner.insert_paged(acc, row, group, tails)?;
        }
        Ok(())
    }

    fn retract_paged<G: Key>(
        &self,
        (rows, acc): &mut Self::Running,
        row: &T,
        group: &G,
        tails: &mut Tails,
    ) -> Result<bool> {
        if !(self.condition)(row) {
            return Ok(true);
        }

        let was_added = count_down(rows) && self.inner.retract_paged(acc, row, group, tails)?;
        if *rows == 0 {
            *acc = A::Running::default();
            tails.clear(group)?;
        }
        Ok(was_added)
    }

    fn current_paged<G: Key>(
        &self,
        (rows, acc): &mut Self::Running,
        group: &G,
        tails: &mut Tails,
    ) -> Result<Self::Out> {
        (*rows > 0).then(|| self.inner.current_paged(acc, group, tails)).transpose()
    }

    fn can_retract(&self) -> bool {
        self.inner.can_retract()
    }

    fn sliding<G: Key>(
        &self,
        do_rows_leave: bool,
    ) -> impl Slide<G, T, Running = Self::Running, Out = Self::Out> + use<T, F, A, G> {
        Filtered {
            condition: self.condition.clone(),
            inner: self.inner.sliding::<G>(do_rows_leave),
        }
    }
}

impl<G, T, F, S> Slide<G, T> for Filtered<F, S>
where
    F: Fn(&T) -> bool + Clone + Send + 'static,
    S: Slide<G, T>,
{
    type Acc = (u64, S::Acc);
    type Running = (u64, S::Running);
    type Pages = S::Pages;
    type Out = Option<S::Out>;

    fn enter(&self, (rows, acc): &mut Self::Acc, row: &T, key: &G, pages: &mut S::Pages) -> Result {
        if (self.condition)(row) {
            *rows += 1;
            self.inner.enter(acc, row, key, pages)?;
        }
        Ok(())
    }

    fn leave(
        &self,
        (rows, acc): &mut Self::Acc,
        row: &T,
        key: &G,
        pages: &mut S::Pages,
    ) -> Result<bool> {
        if !(self.condition)(row) {
            return Ok(true);
        }

        let was_added = count_down(rows) && self.inner.leave(acc, row, key, pages)?;
        if *rows == 0 && self.inner.rereads_rows() {
            *acc = S::Acc::default();
            S::clear(key, pages)?;
        }
        Ok(was_added)
    }

    fn evaluate(
        &self,
        (rows, acc): &mut Self::Acc,
        key: &G,
        pages: &mut S::Pages,
    ) -> Result<Self::Out> {
        (*rows > 0).then(|| self.inner.evaluate(acc, key, pages)).transpose()
    }

    fn upgrade((rows, running): Self::Running) -> Self::Acc {
        (rows, S::upgrade(running))
    }

    fn pages(&self, way: &[u32]) -> S::Pages {
        self.inner.pages(&[way, &[1]].concat())
    }

    fn clear(key: &G, pages: &mut S::Pages) -> Result {
        S::clear(key, pages)
    }

    fn state<E: StateValue>(pages: &mut S::Pages, state: &mut StateVisitor<'_>) -> Result {
        S::state::<E>(pages, state)
    }
}
