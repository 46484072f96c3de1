//! Keeps an aggregate of all records of each key.

use crate::aggregator::Aggregator;
use crate::change::Change;
use crate::checkpoint::{Key, StateParameters, StateVisitor};
use crate::error::Result;
use crate::exchange::Keyed;
use crate::operator::Operator;
use crate::stage::Collector;
use crate::state::BackedTable;
use crate::time::Timestamp;

pub(crate) struct RunningAggregate<K, A, Acc> {
    aggregator: A,
    accumulators: BackedTable<K, Acc>,
}

impl<K, A, Acc> RunningAggregate<K, A, Acc> {
    pub fn new(aggregator: A) -> Self {
        RunningAggregate { aggregator, accumulators: BackedTable::default() }
    }
}

impl<K, A: Clone, Acc> Clone for RunningAggregate<K, A, Acc> {
    fn clone(&self) -> Self {
        RunningAggregate::new(self.aggregator.clone())
    }
}

impl<K: Key, T, A: Aggregator<T>> Operator<Keyed<K, T>> for RunningAggregate<K, A, A::Acc> {
    type Out = Change<K, A::Out>;

    #[inline]
    fn process<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, T>,
        out: &mut C,
    ) -> Result {
        let Keyed { hash, key, value } = record;
        let (before, acc) = match self.accumulators.get_mut(hash, &key)? {
            Some(acc) => (Some(self.aggregator.result(acc)), acc),
            None => {
                (None, self.accumulators.insert_new(hash, key.clone(), self.aggregator.create())?)
            }
        };

        self.aggregator.add(acc, value);
        out.collect(at, Change { key, before, after: Some(self.aggregator.result(acc)) })
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        state.keyed("accumulators", &mut self.accumulators)
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("running aggregate").and(self.aggregator.state_parameters())
    }
}
