//! Counts different values exactly, by remembering each.

mod running;

use super::retract::Retract;
use super::{AGGREGATE, Aggregator, OfValue};
use crate::checkpoint::{Key, StateParameters};
use crate::hash::KeyHasher;
use crate::memory::HugePages;
use hashbrown::HashMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::hash::BuildHasherDefault;

/// Counts the different values that `value` reads from the records. Each of them stays in the window's state.
///
/// ```
/// use tidegate::window::{Aggregator, distinct};
///
/// let visitors = distinct(|(user, _page): &(u32, char)| *user);
/// let mut acc = visitors.create();
/// for visit in [(7, 'a'), (7, 'b'), (8, 'a')] {
///     visitors.add(&mut acc, visit);
/// }
/// assert_eq!(visitors.result(&acc), 2);
/// ```
pub fn distinct<T, V, F>(value: F) -> impl Retract<T, Acc: Send, Out = u64, Running: Send>
where
    V: Key + Send,
    F: Fn(&T) -> V + Clone + Send + 'static,
{
    OfValue::new(value, Distinct).retracting::<Seen<V, u64>>()
}

/// Counts the different values under each of up to 64 conditions. Unlike several filtered [`distinct`]s, it stores and
/// looks up each value only once.
///
/// ```
/// use tidegate::window::{Aggregator, distinct_if};
///
/// let visitors_and_buyers = distinct_if(|(_, cents): &(u32, u64)| [true, *cents > 0], |(user, _)| *user);
/// let mut acc = visitors_and_buyers.create();
/// for visit in [(7, 0), (7, 250), (8, 0)] {
///     visitors_and_buyers.add(&mut acc, visit);
/// }
/// assert_eq!(visitors_and_buyers.result(&acc), [2, 1]);
/// ```
pub fn distinct_if<T, V, C, F, const N: usize>(
    conditions: C,
    value: F,
) -> impl Aggregator<T, Acc: Send, Out = [u64; N]>
where
    V: Key + Send,
    C: Fn(&T) -> [bool; N] + Clone + Send + 'static,
    F: Fn(&T) -> V + Clone + Send + 'static,
{
    const { assert!(N <= 64, "distinct_if takes at most 64 conditions") };
    OfValue::new(move |record: &T| (conditions(record), value(record)), DistinctIf)
}

#[derive(Clone)]
struct Distinct;

impl<V: Key> Aggregator<V> for Distinct {
    type Acc = Seen<V, ()>;
    type Out = u64;

    fn create(&self) -> Self::Acc {
        Seen::default()
    }

    #[inline(always)]
    fn add(&self, seen: &mut Self::Acc, value: V) {
        seen.mark_of(value);
    }

    fn merge(&self, into: &mut Self::Acc, other: &Self::Acc) {
        into.merge(other, |(), ()| {});
    }

    fn absorb(&self, into: &mut Self::Acc, other: Self::Acc) {
        let smaller = into.keep_larger(other);
        self.merge(into, &smaller);
    }

    fn result(&self, seen: &Self::Acc) -> u64 {
        seen.0.len() as u64
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::default().fixed(AGGREGATE, "distinct")
    }
}

#[derive(Clone)]
struct DistinctIf;

impl<V: Key, const N: usize> Aggregator<([bool; N], V)> for DistinctIf {
    /// Each value has a bit for each condition that it has met.
    type Acc = Seen<V, u64>;
    type Out = [u64; N];

    fn create(&self) -> Self::Acc {
        Seen::default()
    }

    #[inline(always)]
    fn add(&self, seen: &mut Self::Acc, (conditions, value): ([bool; N], V)) {
        let bits = conditions.iter().rfold(0, |bits, is_met| (bits << 1) | u64::from(*is_met));
        if bits != 0 {
            *seen.mark_of(value) |= bits;
        }
    }

    fn merge(&self, into: &mut Self::Acc, other: &Self::Acc) {
        into.merge(other, |bits, more| *bits |= more);
    }

    fn absorb(&self, into: &mut Self::Acc, other: Self::Acc) {
        let smaller = into.keep_larger(other);
        <Self as Aggregator<([bool; N], V)>>::merge(self, into, &smaller);
    }

    fn result(&self, seen: &Self::Acc) -> [u64; N] {
        let add = |counts: [u64; N], (_, bits): (&V, &u64)| {
            std::array::from_fn(|n| counts[n] + ((bits >> n) & 1))
        };
        seen.0.iter().fold([0; N], add)
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::default().fixed(AGGREGATE, "distinct_if").fixed("number of conditions", N)
    }
}

/// Different values, each with a mark. Checkpoints have them as a list of pairs.
#[derive(Clone)]
struct Seen<V, M>(HashMap<V, M, BuildHasherDefault<KeyHasher>, HugePages>);

impl<V: Key, M: Copy + Default> Seen<V, M> {
    #[inline(always)]
    fn mark_of(&mut self, value: V) -> &mut M {
        self.0.entry(value).or_default()
    }

    /// Becomes the larger of two sets, and returns the other.
    fn keep_larger(&mut self, other: Self) -> Self {
        if other.0.len() > self.0.len() { std::mem::replace(self, other) } else { other }
    }

    fn merge(&mut self, other: &Self, merge_marks: impl Fn(&mut M, M)) {
        // Values come in the order of their buckets, and would pile up in a smaller table.
        self.0.reserve(other.0.len().saturating_sub(self.0.len()));
        for (value, mark) in &other.0 {
            merge_marks(self.mark_of(value.clone()), *mark);
        }
    }
}

impl<V, M> Default for Seen<V, M> {
    fn default() -> Self {
        Seen(HashMap::with_hasher_in(BuildHasherDefault::new(), HugePages))
    }
}

impl<V: Key, M: Serialize> Serialize for Seen<V, M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(&self.0)
    }
}

impl<'de, V: Key, M: Copy + Default + Deserialize<'de>> Deserialize<'de> for Seen<V, M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut seen = Seen::default();
        seen.0.extend(Vec::<(V, M)>::deserialize(deserializer)?);
        Ok(seen)
    }
}
