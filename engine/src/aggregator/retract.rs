//! Aggregates from which a row can be taken out again.

use super::partials::{ByPartials, Partial};
use super::slide::{Retracting, Slide};
use super::{Aggregator, Count, OfValue, Tails, checked, is_less};
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use crate::state::paged::{Edit, PagedMap, Tree};
use serde::{Deserialize, Serialize};
use std::any::type_name;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::{Add, Sub};

/// An aggregate of rows that may be updated and deleted, for `group_by` and `over`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't take a changed row out of its result",
    note = "use `Count`, `count_if`, `sum`, `avg`, `min`, `max`, `distinct`, `top`, `filtered` or a tuple of them, or implement `Retract`"
)]
pub trait Retract<T>: Aggregator<T> {
    /// The accumulator of a group. It may need more than that of a window: a minimum needs all values.
    type Running: StateValue + Default;

    /// Adds a row.
    fn insert(&self, acc: &mut Self::Running, row: &T);

    /// Takes a row out. Returns `false` if the accumulator shows that the row was never added.
    fn retract(&self, acc: &mut Self::Running, row: &T) -> bool;

    /// Returns the result of a group that has at least one row.
    fn current(&self, acc: &Self::Running) -> Self::Out;

    /// Creates the pages for accumulators at the end of `way`. The methods below do the same as those above, with these pages.
    #[doc(hidden)]
    fn tails<G: Key>(&self, _way: &[u32]) -> Tails {
        Tails::default()
    }

    #[doc(hidden)]
    fn insert_paged<G: Key>(
        &self,
        acc: &mut Self::Running,
        row: &T,
        _: &G,
        _: &mut Tails,
    ) -> Result {
        self.insert(acc, row);
        Ok(())
    }

    #[doc(hidden)]
    fn retract_paged<G: Key>(
        &self,
        acc: &mut Self::Running,
        row: &T,
        _: &G,
        _: &mut Tails,
    ) -> Result<bool> {
        Ok(self.retract(acc, row))
    }

    #[doc(hidden)]
    fn current_paged<G: Key>(
        &self,
        acc: &mut Self::Running,
        _: &G,
        _: &mut Tails,
    ) -> Result<Self::Out> {
        Ok(self.current(acc))
    }

    /// Returns `false` for a sketch, which works only in a frame that no row leaves.
    #[doc(hidden)]
    fn can_retract(&self) -> bool {
        true
    }

    /// Returns the aggregator for frames.
    #[doc(hidden)]
    fn sliding<G: Key>(
        &self,
        _do_rows_leave: bool,
    ) -> impl Slide<G, T, Running = Self::Running, Out = Self::Out> + use<Self, T, G> {
        Retracting(self.clone())
    }
}

/// Returns the reason why an aggregator can't be used where rows are retracted, with a remedy.
pub(crate) fn retraction_problem<T>(aggregator: &impl Retract<T>, remedy: &str) -> Option<String> {
    (!aggregator.can_retract()).then(|| {
        format!("approx_distinct and quantiles can't take a row out of their estimates; {remedy}")
    })
}

/// Lowers a count. Returns `false` if it is 0.
pub(super) fn count_down(count: &mut u64) -> bool {
    count.checked_sub(1).map(|lower| *count = lower).is_some()
}

impl<T> Retract<T> for Count {
    type Running = u64;

    fn insert(&self, count: &mut u64, _: &T) {
        *count += 1;
    }

    fn retract(&self, count: &mut u64, _: &T) -> bool {
        count_down(count)
    }

    fn current(&self, count: &u64) -> u64 {
        *count
    }
}

/// The accumulator of a built-in aggregate of values that come and go.
pub trait Tally<V>: StateValue + Default {
    type Out: 'static;

    const CAN_RETRACT: bool = true;

    fn insert(&mut self, value: V);

    fn retract(&mut self, value: V) -> bool;

    fn current(&self) -> Self::Out;

    fn tails<G: Key>(_way: &[u32]) -> Tails {
        Tails::default()
    }

    fn insert_paged<G: Key>(&mut self, value: V, _: &G, _: &mut Tails) -> Result {
        self.insert(value);
        Ok(())
    }

    fn retract_paged<G: Key>(&mut self, value: V, _: &G, _: &mut Tails) -> Result<bool> {
        Ok(self.retract(value))
    }

    fn current_paged<G: Key>(&mut self, _: &G, _: &mut Tails) -> Result<Self::Out> {
        Ok(self.current())
    }

    fn sliding<G, T, F, A>(
        aggregator: OfValue<F, A, Self>,
        _do_rows_leave: bool,
    ) -> impl Slide<G, T, Running = Self, Out = Self::Out>
    where
        G: Key,
        F: Fn(&T) -> V + Clone + Send + 'static,
        A: Aggregator<V, Out = Self::Out>,
    {
        Retracting(aggregator)
    }
}

/// Implements [`Tally::sliding`] with partial results.
macro_rules! slide_by {
    ($partial:ty, $value:ty) => {
        fn sliding<G, T, F, A>(
            aggregator: OfValue<F, A, Self>,
            do_rows_leave: bool,
        ) -> impl Slide<G, T, Running = Self, Out = Self::Out>
        where
            G: Key,
            F: Fn(&T) -> $value + Clone + Send + 'static,
            A: Aggregator<$value, Out = Self::Out>,
        {
            ByPartials::<F, $partial>::new(aggregator.value, do_rows_leave)
        }
    };
}

impl<T, V, F, A, R> Retract<T> for OfValue<F, A, R>
where
    F: Fn(&T) -> V + Clone + Send + 'static,
    A: Aggregator<V>,
    R: Tally<V, Out = A::Out>,
{
    type Running = R;

    fn insert(&self, tally: &mut R, row: &T) {
        tally.insert((self.value)(row));
    }

    fn retract(&self, tally: &mut R, row: &T) -> bool {
        tally.retract((self.value)(row))
    }

    fn current(&self, tally: &R) -> R::Out {
        tally.current()
    }

    fn tails<G: Key>(&self, way: &[u32]) -> Tails {
        R::tails::<G>(way)
    }

    fn insert_paged<G: Key>(&self, tally: &mut R, row: &T, group: &G, tails: &mut Tails) -> Result {
        tally.insert_paged((self.value)(row), group, tails)
    }

    fn retract_paged<G: Key>(
        &self,
        tally: &mut R,
        row: &T,
        group: &G,
        tails: &mut Tails,
    ) -> Result<bool> {
        tally.retract_paged((self.value)(row), group, tails)
    }

    fn current_paged<G: Key>(&self, tally: &mut R, group: &G, tails: &mut Tails) -> Result<R::Out> {
        tally.current_paged(group, tails)
    }

    fn can_retract(&self) -> bool {
        R::CAN_RETRACT
    }

    fn sliding<G: Key>(
        &self,
        do_rows_leave: bool,
    ) -> impl Slide<G, T, Running = R, Out = A::Out> + use<T, V, F, A, R, G> {
        R::sliding::<G, T, F, A>(self.clone(), do_rows_leave)
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Sum<V>(V);

impl<V: StateValue + Default + Copy + Send + Add<Output = V> + Sub<Output = V>> Tally<V>
    for Sum<V>
{
    type Out = V;

    fn insert(&mut self, value: V) {
        self.0 = checked::add(self.0, value);
    }

    fn retract(&mut self, value: V) -> bool {
        self.0 = checked::subtract(self.0, value);
        true
    }

    fn current(&self) -> V {
        self.0
    }

    slide_by!(PartialSum<V>, V);
}

/// A part of a sum. It may overflow although the whole fits, so integers wrap around and count how often.
#[derive(Clone, Default, Serialize, Deserialize)]
struct PartialSum<V> {
    sum: V,
    carry: i64,
}

impl<V: StateValue + Default + Copy + Add<Output = V>> Partial<V> for PartialSum<V> {
    type Running = Sum<V>;
    type Out = V;

    fn from_value(sum: V) -> Self {
        PartialSum { sum, carry: 0 }
    }

    fn from_running(Sum(sum): Sum<V>) -> Self {
        PartialSum::from_value(sum)
    }

    fn append(&mut self, later: &Self) {
        let (sum, carry) = checked::add_with_carry(self.sum, later.sum);
        *self = PartialSum { sum, carry: self.carry + later.carry + carry };
    }

    fn into_result(self) -> V {
        if self.carry == 0 { self.sum } else { checked::fail(type_name::<V>()) }
    }
}

/// The number of rows that meet a condition.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Matches(u64);

impl Tally<bool> for Matches {
    type Out = u64;

    fn insert(&mut self, is_met: bool) {
        self.0 += u64::from(is_met);
    }

    fn retract(&mut self, is_met: bool) -> bool {
        !is_met || count_down(&mut self.0)
    }

    fn current(&self) -> u64 {
        self.0
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Mean {
    sum: f64,
    count: u64,
}

impl Tally<f64> for Mean {
    type Out = f64;

    fn insert(&mut self, value: f64) {
        self.sum += value;
        self.count += 1;
    }

    fn retract(&mut self, value: f64) -> bool {
        self.sum -= value;
        count_down(&mut self.count)
    }

    fn current(&self) -> f64 {
        self.sum / self.count as f64
    }

    slide_by!(Mean, f64);
}

impl Partial<f64> for Mean {
    type Running = Mean;
    type Out = f64;

    fn from_value(sum: f64) -> Self {
        Mean { sum, count: 1 }
    }

    fn from_running(running: Mean) -> Self {
        running
    }

    fn append(&mut self, later: &Self) {
        self.sum += later.sum;
        self.count += later.count;
    }

    fn into_result(self) -> f64 {
        self.current()
    }
}

/// All values in order, each with its number of rows.
#[derive(Serialize, Deserialize)]
#[serde(bound = "V: StateValue + PartialOrd")]
pub(super) struct Extreme<V, const IS_MAX: bool>(BTreeMap<Ordered<V>, u64>);

impl<V, const IS_MAX: bool> Default for Extreme<V, IS_MAX> {
    fn default() -> Self {
        Extreme(BTreeMap::new())
    }
}

impl<V: StateValue + PartialOrd + Clone + Send, const IS_MAX: bool> Tally<V>
    for Extreme<V, IS_MAX>
{
    type Out = V;

    fn insert(&mut self, value: V) {
        *self.0.entry(Ordered(value)).or_default() += 1;
    }

    fn retract(&mut self, value: V) -> bool {
        match self.0.entry(Ordered(value)) {
            Entry::Vacant(_) => false,
            Entry::Occupied(last) if *last.get() == 1 => last.remove() == 1,
            Entry::Occupied(several) => count_down(several.into_mut()),
        }
    }

    fn current(&self) -> V {
        let extreme = if IS_MAX { self.0.keys().next_back() } else { self.0.keys().next() };
        extreme.expect("a group has a row").0.clone()
    }

    fn tails<G: Key>(way: &[u32]) -> Tails {
        Tails::new::<G, Ordered<V>, u64, V>(way)
    }

    fn insert_paged<G: Key>(&mut self, value: V, group: &G, tails: &mut Tails) -> Result {
        let Some(tail) = tails.after(self.0.len(), group) else {
            self.insert(value);
            return Ok(());
        };
        self.with_tail(tail)?.update(Ordered(value), |rows| *rows += 1)
    }

    fn retract_paged<G: Key>(&mut self, value: V, group: &G, tails: &mut Tails) -> Result<bool> {
        let Some(tail) = tails.after(self.0.len(), group) else { return Ok(self.retract(value)) };
        self.with_tail(tail)?.edit(Ordered(value), |found| match found {
            Some(1) => (Edit::Remove, true),
            rows => (Edit::Keep, rows.is_some_and(count_down)),
        })
    }

    fn current_paged<G: Key>(&mut self, group: &G, tails: &mut Tails) -> Result<V> {
        // After a change of the order, the extreme may be in the tail.
        if let Some(tail) = tails.after(self.0.len(), group) {
            self.with_tail(tail)?;
        }
        Ok(self.current())
    }

    slide_by!(Best<V, IS_MAX>, V);
}

/// The least or the greatest of some values.
#[derive(Clone, Serialize, Deserialize)]
struct Best<V, const IS_MAX: bool>(Option<V>);

impl<V, const IS_MAX: bool> Default for Best<V, IS_MAX> {
    fn default() -> Self {
        Best(None)
    }
}

impl<V: StateValue + PartialOrd + Clone, const IS_MAX: bool> Partial<V> for Best<V, IS_MAX> {
    type Running = Extreme<V, IS_MAX>;
    type Out = V;

    fn from_value(value: V) -> Self {
        Best(Some(value))
    }

    /// The head of a map with pages has both of its ends.
    fn from_running(Extreme(mut head): Self::Running) -> Self {
        let end = if IS_MAX { head.pop_last() } else { head.pop_first() };
        Best(end.map(|(Ordered(value), _)| value))
    }

    fn append(&mut self, Best(later): &Self) {
        let Some(new) = later else { return };
        if self
            .0
            .as_ref()
            .is_none_or(|old| if IS_MAX { is_less(old, new) } else { is_less(new, old) })
        {
            self.0.clone_from(later);
        }
    }

    fn into_result(self) -> V {
        self.0.expect("a frame has its current row")
    }
}

type Counts<'a, G, V> = PagedMap<'a, G, Ordered<V>, u64, &'a mut BTreeMap<Ordered<V>, u64>>;

impl<V: StateValue + PartialOrd + Clone, const IS_MAX: bool> Extreme<V, IS_MAX> {
    /// Returns the values of a large group, in this program's order.
    fn with_tail<'a, G: Key>(
        &'a mut self,
        tail: Tree<'a, G, Ordered<V>, u64>,
    ) -> Result<Counts<'a, G, V>> {
        let mut counts = PagedMap::new(&mut self.0, tail);
        if counts.has_other_order()? {
            counts.repair(|known, other| *known += other)?;
        }
        Ok(counts)
    }
}

/// A value in the total order of `min` and `max`.
#[derive(Clone, Serialize, Deserialize)]
struct Ordered<V>(V);

impl<V: PartialOrd + 'static> Ord for Ordered<V> {
    fn cmp(&self, other: &Self) -> Ordering {
        is_less(&other.0, &self.0).cmp(&is_less(&self.0, &other.0))
    }
}

impl<V: PartialOrd + 'static> PartialOrd for Ordered<V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<V: PartialOrd + 'static> PartialEq for Ordered<V> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<V: PartialOrd + 'static> Eq for Ordered<V> {}
