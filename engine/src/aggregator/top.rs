//! The records of a window with the highest scores.

mod running;
mod sliding;

use super::{AGGREGATE, Aggregator, Retract, is_less};
use crate::checkpoint::{StateParameters, StateValue, canonical};
use std::cmp::Ordering;

/// Keeps the `n` records with the highest scores, the highest first. For the lowest, wrap the score in
/// [`Reverse`](std::cmp::Reverse).
///
/// Records with equal scores are ordered by their encoded bytes, so the result doesn't depend on the order in which they
/// came. That is slow and means nothing to a reader: if ties are common, use a pair as the score.
///
/// ```
/// use tidegate::window::{Aggregator, top};
///
/// let podium = top(2, |(_, points): &(char, u32)| *points);
/// let mut acc = podium.create();
/// for player in [('a', 10), ('b', 30), ('c', 20)] {
///     podium.add(&mut acc, player);
/// }
/// assert_eq!(podium.result(&acc), [('b', 30), ('c', 20)]);
/// ```
pub fn top<T, S, F>(
    n: usize,
    score: F,
) -> impl Retract<T, Acc = Vec<T>, Out = Vec<T>, Running = Vec<T>>
where
    T: StateValue + Clone,
    S: PartialOrd + 'static,
    F: Fn(&T) -> S + Clone + Send + 'static,
{
    Top { n, score }
}

/// The rule of [`top`].
#[derive(Clone)]
pub struct Top<F> {
    pub(crate) n: usize,
    pub(crate) score: F,
}

impl<F> Top<F> {
    /// Returns the place of a record among the best ones, if it has one.
    #[inline(always)]
    pub(crate) fn place<T, S>(&self, best: &[T], record: &T) -> Option<usize>
    where
        T: StateValue,
        S: PartialOrd + 'static,
        F: Fn(&T) -> S,
    {
        let score = (self.score)(record);
        let stays_ahead = |other: &T| self.compare_with(other, record, &score).is_le();

        // Most records lose against the last one.
        if best.len() >= self.n && best.last().is_none_or(stays_ahead) {
            return None;
        }
        Some(best.partition_point(stays_ahead))
    }

    /// Compares a record with another one whose score is known. The better one is less.
    #[inline(always)]
    fn compare_with<T, S>(&self, record: &T, other: &T, other_score: &S) -> Ordering
    where
        T: StateValue,
        S: PartialOrd + 'static,
        F: Fn(&T) -> S,
    {
        let score = (self.score)(record);
        if is_less(other_score, &score) {
            Ordering::Less
        } else if is_less(&score, other_score) {
            Ordering::Greater
        } else {
            break_tie(record, other)
        }
    }

    fn keep<T>(&self, best: &mut Vec<T>, place: usize, record: T) {
        best.insert(place, record);
        best.truncate(self.n);
    }
}

#[cold]
fn break_tie<T: StateValue>(record: &T, other: &T) -> Ordering {
    // A record that can't be encoded fails the next checkpoint.
    canonical::encode(record).ok().cmp(&canonical::encode(other).ok())
}

impl<T, S, F> Aggregator<T> for Top<F>
where
    T: StateValue + Clone,
    S: PartialOrd + 'static,
    F: Fn(&T) -> S + Clone + Send + 'static,
{
    type Acc = Vec<T>;
    type Out = Vec<T>;

    #[inline(always)]
    fn create(&self) -> Vec<T> {
        Vec::new()
    }

    #[inline(always)]
    fn add(&self, best: &mut Vec<T>, record: T) {
        if let Some(place) = self.place(best, &record) {
            self.keep(best, place, record);
        }
    }

    #[inline(always)]
    fn add_ref(&self, best: &mut Vec<T>, record: &T) {
        if let Some(place) = self.place(best, record) {
            self.keep(best, place, record.clone());
        }
    }

    fn merge(&self, into: &mut Vec<T>, other: &Vec<T>) {
        for record in other {
            self.add_ref(into, record);
        }
    }

    fn result(&self, best: &Vec<T>) -> Vec<T> {
        best.clone()
    }

    fn invalid_setting(&self) -> Option<String> {
        (self.n == 0).then(|| "top(0, ..) keeps no record; ask for at least 1".to_owned())
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::default().fixed(AGGREGATE, format_args!("top {}", self.n))
    }

    fn counts_repetitions(&self) -> bool {
        true
    }
}
