//! Brings the results of a join by a foreign key into the order of their own key.
//!
//! A row that refers to another partner leaves one subtask of the join, and enters another. Either may be faster, and a late
//! deletion must not remove the newer result.

use crate::change::{Change, Repetitions};
use crate::checkpoint::{Key, StateParameters, StateValue, StateVisitor};
use crate::error::Result;
use crate::exchange::Keyed;
use crate::operator::Operator;
use crate::stage::Collector;
use crate::state::BackedTable;
use crate::time::Timestamp;

/// Takes the key `K` of a row, its foreign key `F`, and its result with that.
pub(crate) struct OrderMoves<K, F, T> {
    /// The results that each row has under any foreign key. The last one counts, and the others will be deleted.
    results: BackedTable<K, Vec<(F, T)>>,
    repetitions: Repetitions,
}

impl<K, F, T> Default for OrderMoves<K, F, T> {
    fn default() -> Self {
        OrderMoves { results: BackedTable::default(), repetitions: Repetitions::default() }
    }
}

impl<K, F, T> Clone for OrderMoves<K, F, T> {
    fn clone(&self) -> Self {
        OrderMoves::default()
    }
}

impl<K: Key, F: Key, T: StateValue + Clone> Operator<Keyed<K, (K, F, Option<T>)>>
    for OrderMoves<K, F, T>
{
    type Out = Change<K, T>;

    fn process<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, (K, F, Option<T>)>,
        out: &mut C,
    ) -> Result {
        let (key, foreign, result) = record.value;
        let results =
            self.results.get_or_insert_with(record.hash, record.key, || Vec::with_capacity(1))?;
        let shown = |results: &[(F, T)]| results.last().map(|(_, result)| result.clone());
        let before = shown(results);

        match (results.iter().position(|(known, _)| *known == foreign), result) {
            (Some(index), Some(result)) => results[index].1 = result,
            (Some(index), None) => drop(results.remove(index)),
            (None, result) => results.extend(result.map(|result| (foreign, result))),
        }

        let after = shown(results);
        if after.is_none() {
            self.results.remove(record.hash, &key)?;
        }
        if self.repetitions.is_same(before.as_ref(), after.as_ref())? {
            return Ok(());
        }
        out.collect(at, Change { key, before, after })
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        state.keyed("results", &mut self.results)
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("results of a join by a foreign key")
    }
}
