//! Aggregators compute the result of a window, one record at a time.
//!
//! Accumulators can be merged, because overlapping windows share their slices.

mod checked;
mod distinct;
mod filtered;
mod integer;
mod partials;
mod retract;
#[cfg(feature = "sketches")]
mod sketch;
mod slide;
mod tails;
mod top;
mod tuple;

pub use crate::aggregation::{Aggregator, ValueSets};
pub use distinct::{distinct, distinct_if};
pub use filtered::{count_if, filtered};
pub use integer::Integer;
pub use retract::Retract;
pub(crate) use retract::retraction_problem;
#[cfg(feature = "sketches")]
pub use sketch::{approx_distinct, quantiles};
pub(crate) use slide::Slide;
pub(crate) use tails::{GROUPS, Tails};
pub use top::{Top, top};

use crate::checkpoint::{StateParameters, StateValue};
use retract::{Extreme, Mean, Sum};
use std::any::Any;
use std::cmp::Ordering;
use std::marker::PhantomData;
use std::ops::Add;

/// The parameter that tells built-in aggregators apart whose accumulators have the same type.
const AGGREGATE: &str = "aggregate";

/// Names a user's own aggregator in a tuple or a filter, so that a built-in one can't take over its accumulators.
fn named(parameters: StateParameters) -> StateParameters {
    if parameters.to_saved().contains_key(AGGREGATE) {
        parameters
    } else {
        parameters.fixed(AGGREGATE, "custom")
    }
}

/// Counts the records.
#[derive(Clone, Copy, Debug, Default)]
pub struct Count;

impl<T> Aggregator<T> for Count {
    type Acc = u64;
    type Out = u64;

    #[inline(always)]
    fn create(&self) -> u64 {
        0
    }

    #[inline(always)]
    fn add(&self, acc: &mut u64, _value: T) {
        *acc += 1;
    }

    #[inline(always)]
    fn add_ref(&self, acc: &mut u64, _value: &T) {
        *acc += 1;
    }

    #[inline(always)]
    fn merge(&self, into: &mut u64, other: &u64) {
        *into += other;
    }

    #[inline(always)]
    fn result(&self, acc: &u64) -> u64 {
        *acc
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::default().fixed(AGGREGATE, "count")
    }

    fn counts_repetitions(&self) -> bool {
        true
    }
}

/// An aggregator made of functions; see [`aggregate_with`].
#[derive(Clone)]
pub struct Folded<A, Add, Merge, Finish> {
    initial: A,
    add: Add,
    merge: Merge,
    finish: Finish,
    /// The name of a built-in aggregator.
    name: Option<&'static str>,
}

/// Creates an aggregator that starts from `initial` and works by `add(accumulator, record)`, `merge(into, other)` and
/// `result(accumulator)`.
///
/// ```
/// use tidegate::window::{Aggregator, aggregate_with};
///
/// let longest = aggregate_with(
///     0,
///     |longest: &mut usize, word: &str| *longest = word.len().max(*longest),
///     |into, other| *into = *other.max(into),
///     |longest| *longest,
/// );
/// let mut acc = longest.create();
/// longest.add(&mut acc, "tide");
/// longest.add(&mut acc, "of");
/// assert_eq!(longest.result(&acc), 4);
/// ```
pub fn aggregate_with<T, A, V>(
    initial: A,
    add: impl Fn(&mut A, T) + Clone + Send + 'static,
    merge: impl Fn(&mut A, &A) + Clone + Send + 'static,
    result: impl Fn(&A) -> V + Clone + Send + 'static,
) -> impl Aggregator<T, Acc = A, Out = V>
where
    A: StateValue + Clone + Send,
    V: 'static,
{
    Folded { initial, add, merge, finish: result, name: None }
}

impl<T, A, V, AddFn, MergeFn, Finish> Aggregator<T> for Folded<A, AddFn, MergeFn, Finish>
where
    A: StateValue + Clone + Send,
    V: 'static,
    AddFn: Fn(&mut A, T) + Clone + Send + 'static,
    MergeFn: Fn(&mut A, &A) + Clone + Send + 'static,
    Finish: Fn(&A) -> V + Clone + Send + 'static,
{
    type Acc = A;
    type Out = V;

    #[inline(always)]
    fn create(&self) -> A {
        self.initial.clone()
    }

    #[inline(always)]
    fn add(&self, acc: &mut A, value: T) {
        (self.add)(acc, value);
    }

    #[inline(always)]
    fn merge(&self, into: &mut A, other: &A) {
        (self.merge)(into, other);
    }

    #[inline(always)]
    fn result(&self, acc: &A) -> V {
        (self.finish)(acc)
    }

    fn state_parameters(&self) -> StateParameters {
        match self.name {
            Some(name) => StateParameters::default().fixed(AGGREGATE, name),
            None => StateParameters::default(),
        }
    }

    fn counts_repetitions(&self) -> bool {
        matches!(self.name, Some("count_if" | "sum" | "avg"))
    }
}

/// Aggregates the value that a function reads from each record.
pub struct OfValue<F, A, R = ()> {
    value: F,
    inner: A,
    /// The accumulator for rows that change, if the aggregate has one.
    running: PhantomData<fn() -> R>,
}

impl<F, A> OfValue<F, A> {
    pub(crate) fn new(value: F, inner: A) -> Self {
        OfValue { value, inner, running: PhantomData }
    }

    fn retracting<R>(self) -> OfValue<F, A, R> {
        OfValue { value: self.value, inner: self.inner, running: PhantomData }
    }
}

impl<F: Clone, A: Clone, R> Clone for OfValue<F, A, R> {
    fn clone(&self) -> Self {
        OfValue::new(self.value.clone(), self.inner.clone()).retracting()
    }
}

impl<T, V, F, A, R: 'static> Aggregator<T> for OfValue<F, A, R>
where
    F: Fn(&T) -> V + Clone + Send + 'static,
    A: Aggregator<V>,
{
    type Acc = A::Acc;
    type Out = A::Out;

    #[inline(always)]
    fn create(&self) -> A::Acc {
        self.inner.create()
    }

    #[inline(always)]
    fn add(&self, acc: &mut A::Acc, record: T) {
        self.inner.add(acc, (self.value)(&record));
    }

    #[inline(always)]
    fn add_ref(&self, acc: &mut A::Acc, record: &T) {
        self.inner.add(acc, (self.value)(record));
    }

    #[inline(always)]
    fn merge(&self, into: &mut A::Acc, other: &A::Acc) {
        self.inner.merge(into, other);
    }

    #[inline(always)]
    fn absorb(&self, into: &mut A::Acc, other: A::Acc) {
        self.inner.absorb(into, other);
    }

    #[inline(always)]
    fn result(&self, acc: &A::Acc) -> A::Out {
        self.inner.result(acc)
    }

    fn invalid_setting(&self) -> Option<String> {
        self.inner.invalid_setting()
    }

    fn state_parameters(&self) -> StateParameters {
        self.inner.state_parameters()
    }

    fn counts_repetitions(&self) -> bool {
        self.inner.counts_repetitions()
    }
}

/// Combines records pair by pair: `function(so far, record)`.
#[derive(Clone)]
pub struct Reduced<F>(F);

impl<F> Reduced<F> {
    /// Creates the aggregator. The result of `function` must not depend on how the records are grouped.
    pub fn new(function: F) -> Self {
        Reduced(function)
    }
}

impl<T, F> Aggregator<T> for Reduced<F>
where
    T: StateValue + Clone,
    F: Fn(&T, T) -> T + Clone + Send + 'static,
{
    type Acc = Option<T>;
    type Out = T;

    #[inline(always)]
    fn create(&self) -> Option<T> {
        None
    }

    #[inline(always)]
    fn add(&self, acc: &mut Option<T>, value: T) {
        *acc = Some(match acc {
            Some(so_far) => (self.0)(so_far, value),
            None => value,
        });
    }

    #[inline(always)]
    fn merge(&self, into: &mut Option<T>, other: &Option<T>) {
        if let Some(value) = other {
            Aggregator::<T>::add(self, into, value.clone());
        }
    }

    #[inline(always)]
    fn result(&self, acc: &Option<T>) -> T {
        acc.clone().expect("a window is emitted for keys that have a record")
    }
}

/// Computes the sum of the values that `value` reads from the records. A sum that doesn't fit its integer type fails the job.
pub fn sum<T, V, F>(value: F) -> OfValue<F, impl Aggregator<V, Acc = V, Out = V>, Sum<V>>
where
    V: StateValue + Default + Copy + Add<Output = V> + Send,
    F: Fn(&T) -> V + Clone + Send + 'static,
{
    let sum = Folded {
        initial: V::default(),
        add: |acc: &mut V, value: V| *acc = checked::add(*acc, value),
        merge: |into: &mut V, other: &V| *into = checked::add(*into, *other),
        finish: |acc: &V| *acc,
        name: Some("sum"),
    };
    OfValue::new(value, sum).retracting()
}

/// Computes the least value that `value` reads from the records, in the order of [`max`]: NaN only if there is no
/// number.
pub fn min<T, V, F>(value: F) -> impl Retract<T, Acc = Option<V>, Out = V, Running: Send>
where
    T: 'static,
    V: StateValue + PartialOrd + Clone + Send,
    F: Fn(&T) -> V + Clone + Send + 'static,
{
    best("min", value, |new, old| is_less(new, old)).retracting::<Extreme<V, false>>()
}

/// Computes the greatest value that `value` reads from the records. NaN is greater than all numbers, and 0 is greater
/// than -0, so the result doesn't depend on the order of the records.
///
/// ```
/// use tidegate::window::{Aggregator, max, min};
///
/// let (min, max) = (min(|t: &f64| *t), max(|t: &f64| *t));
/// let (mut coldest, mut warmest) = (min.create(), max.create());
/// for degrees in [f64::NAN, 21.5, -3.0] {
///     min.add(&mut coldest, degrees);
///     max.add(&mut warmest, degrees);
/// }
/// assert_eq!(min.result(&coldest), -3.0);
/// assert!(max.result(&warmest).is_nan());
/// ```
pub fn max<T, V, F>(value: F) -> impl Retract<T, Acc = Option<V>, Out = V, Running: Send>
where
    T: 'static,
    V: StateValue + PartialOrd + Clone + Send,
    F: Fn(&T) -> V + Clone + Send + 'static,
{
    best("max", value, |new, old| is_less(old, new)).retracting::<Extreme<V, true>>()
}

/// Compares in a total order, even if some values are not ordered by themselves, as Java's `Double.compare` does.
#[inline(always)]
#[allow(clippy::eq_op, reason = "what doesn't equal itself is NaN")]
fn is_less<V: PartialOrd + 'static>(left: &V, right: &V) -> bool {
    match left.partial_cmp(right) {
        Some(Ordering::Equal) => is_negative_zero(left) && !is_negative_zero(right),
        Some(order) => order == Ordering::Less,
        // At least one of the two is NaN. A number is less than NaN, but NaN is not less than anything.
        None => left == left,
    }
}

/// Returns `true` for -0.0. The compiler knows the answer for all types but floating-point numbers.
#[inline(always)]
fn is_negative_zero<V: 'static>(value: &V) -> bool {
    let value: &dyn Any = value;
    let double = value.downcast_ref::<f64>().copied();
    let number = double.or_else(|| value.downcast_ref::<f32>().copied().map(f64::from));
    number.is_some_and(|number| number == 0.0 && number.is_sign_negative())
}

fn best<T, V, F>(
    name: &'static str,
    value: F,
    better: impl Fn(&V, &V) -> bool + Copy + Send + 'static,
) -> OfValue<F, impl Aggregator<V, Acc = Option<V>, Out = V>>
where
    T: 'static,
    V: StateValue + Clone + Send,
    F: Fn(&T) -> V + Clone + Send + 'static,
{
    let keep = move |acc: &mut Option<V>, new: V| {
        if acc.as_ref().is_none_or(|old| better(&new, old)) {
            *acc = Some(new);
        }
    };

    let best = Folded {
        name: Some(name),
        initial: None,
        add: keep,
        merge: move |into: &mut Option<V>, other: &Option<V>| {
            if let Some(new) = other {
                keep(into, new.clone());
            }
        },
        finish: |acc: &Option<V>| {
            acc.clone().expect("a window is emitted for keys that have a record")
        },
    };
    OfValue::new(value, best)
}

/// Computes the arithmetic mean of the floats that `value` reads from the records. [`avg_int`] takes integers.
pub fn avg<T, F>(value: F) -> impl Retract<T, Acc = (f64, u64), Out = f64, Running: Send>
where
    // Closures rely on this type to infer their own, as in `fold(0.0, |a, b| a.max(*b))`, so it can't become generic.
    F: Fn(&T) -> f64 + Clone + Send + 'static,
{
    let mean = Folded {
        initial: (0.0, 0),
        add: |acc: &mut (f64, u64), value: f64| *acc = (acc.0 + value, acc.1 + 1),
        merge: |into: &mut (f64, u64), other: &(f64, u64)| {
            *into = (into.0 + other.0, into.1 + other.1)
        },
        finish: |acc: &(f64, u64)| acc.0 / acc.1 as f64,
        name: Some("avg"),
    };
    OfValue::new(value, mean).retracting::<Mean>()
}

/// Computes the arithmetic mean of the integers that `value` reads from the records, with its fraction.
///
/// Its state is that of [`avg`], so a savepoint of one resumes with the other.
pub fn avg_int<T, N, F>(value: F) -> impl Retract<T, Acc = (f64, u64), Out = f64, Running: Send>
where
    N: Integer,
    F: Fn(&T) -> N + Clone + Send + 'static,
{
    avg(move |record: &T| value(record).to_f64())
}

#[cfg(test)]
mod tests;
