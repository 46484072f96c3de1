//! Combines the records of each key and emits the new value for each record.

use crate::checkpoint::{Key, StateValue, StateVisitor};
use crate::error::Result;
use crate::exchange::Keyed;
use crate::operator::Operator;
use crate::stage::Collector;
use crate::state::BackedTable;
use crate::time::Timestamp;

/// Combines each record with the key's value by a function `(value, record) -> value`.
pub struct Reduce<K, T, F> {
    combine: F,
    values: BackedTable<K, T>,
}

impl<K, T, F: Clone> Clone for Reduce<K, T, F> {
    fn clone(&self) -> Self {
        Reduce { combine: self.combine.clone(), values: BackedTable::default() }
    }
}

impl<K, T, F> Reduce<K, T, F> {
    /// Creates the operator with the user's function.
    pub fn new(combine: F) -> Self {
        Reduce { combine, values: BackedTable::default() }
    }
}

impl<K, T, F> Operator<Keyed<K, T>> for Reduce<K, T, F>
where
    K: Key,
    T: StateValue + Clone,
    F: FnMut(&T, T) -> T + 'static,
{
    type Out = T;

    #[inline(always)]
    fn process<C: Collector<T>>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, T>,
        out: &mut C,
    ) -> Result {
        let Keyed { hash, key, value } = record;
        let combined = match self.values.get_mut(hash, &key)? {
            Some(current) => {
                *current = (self.combine)(current, value);
                current.clone()
            }
            None => {
                // The table gets the copy: a read right after the insertion would wait for memory.
                self.values.insert_new(hash, key, value.clone())?;
                value
            }
        };
        out.collect(at, combined)
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        state.keyed("values", &mut self.values)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::OperatorHarness;

    #[test]
    fn combines_per_key() {
        let mut harness = OperatorHarness::keyed(Reduce::new(|a: &u64, b| a + b), |x: &u64| x % 2);
        for x in 1..=4 {
            harness.push(0, x).expect("reduces");
        }
        assert_eq!(harness.values(), [1, 2, 4, 6]);
    }
}
