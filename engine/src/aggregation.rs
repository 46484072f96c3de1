//! The interface of aggregators. States use it, and the built-in aggregators use states.

use crate::checkpoint::{StateParameters, StateValue, StateVisitor};
use crate::error::Result;

/// Computes the result of a window from its records, one by one. A tuple of up to 12 aggregators computes all their results.
pub trait Aggregator<T>: Clone + Send + 'static {
    /// The accumulator that is kept for each key and slice of time.
    type Acc: StateValue + Clone;
    /// The type of the result.
    type Out: 'static;

    /// `false` if [`Aggregator::value_sets`] never returns any, so that windows need not compile the code for them.
    #[doc(hidden)]
    const MAY_HAVE_SETS: bool = false;

    /// Returns an empty accumulator.
    fn create(&self) -> Self::Acc;

    /// Adds a record to the accumulator.
    fn add(&self, acc: &mut Self::Acc, value: T);

    /// Adds a record that other aggregators of a tuple need, too. Implement it to save the clone.
    #[inline(always)]
    fn add_ref(&self, acc: &mut Self::Acc, value: &T)
    where
        T: Clone,
    {
        self.add(acc, value.clone());
    }

    /// Merges an accumulator of later records into an earlier one.
    fn merge(&self, into: &mut Self::Acc, other: &Self::Acc);

    /// Merges like [`Aggregator::merge`], but may use `other` up. Sessions call it. If accumulators can be large, implement it
    /// to copy only the smaller one: a long session may otherwise be copied again for each earlier record that joins it.
    #[inline(always)]
    fn absorb(&self, into: &mut Self::Acc, other: Self::Acc) {
        self.merge(into, &other);
    }

    /// Returns the result of the accumulated records.
    fn result(&self, acc: &Self::Acc) -> Self::Out;

    /// Returns a sentence that describes an invalid setting, if there is one. A job with such windows doesn't start.
    fn invalid_setting(&self) -> Option<String> {
        None
    }

    /// Returns the parameters on which accumulators depend. A job refuses to resume from windows with other ones.
    fn state_parameters(&self) -> StateParameters {
        StateParameters::default()
    }

    /// Returns `true` if the result is known to change when a record comes twice.
    #[doc(hidden)]
    fn counts_repetitions(&self) -> bool {
        false
    }

    /// Saves or loads what all accumulators share, such as their columns. Only keyed time windows and sessions call it.
    #[doc(hidden)]
    fn shared_state(&mut self, _state: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }

    /// Returns access to the sets of values in its accumulators, if they have any.
    #[doc(hidden)]
    fn value_sets(&self) -> Option<&dyn ValueSets<Self::Acc>> {
        None
    }
}

/// The parts of an accumulator that count each value, so that those of a slice can be taken out again.
#[doc(hidden)]
pub trait ValueSets<Acc> {
    /// Returns the number of values in all sets.
    fn count_values(&self, acc: &Acc) -> usize;

    /// Returns `false` if a set is unknown, and takes no values.
    fn has_all_sets(&self, acc: &Acc) -> bool;

    /// Adds only the sets of `other` with the `sign` 1, or takes them back with -1.
    fn add_values(&self, into: &mut Acc, other: &Acc, sign: i64);

    /// Returns an accumulator with the same result. Its sets are empty, so they add nothing in a merge.
    fn without_values(&self, acc: &Acc) -> Acc;
}
