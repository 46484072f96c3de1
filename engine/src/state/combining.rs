//! Reducing and aggregating state: keeps the result of a key's records instead of the records.

use super::entry::ValueEntry;
use super::registry::{KeyScope, KeyedStates};
use super::store::Table;
use super::ttl::{Expiring, Forever, Lifetime, StateTtl};
use crate::aggregation::Aggregator;
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use std::marker::PhantomData;
use std::rc::Rc;

/// Keeps one value per key and merges new values into it. Clones are handles of the same state.
pub struct ReducingState<K, V: StateValue, L: Lifetime = Forever> {
    table: Rc<Table<K, ValueEntry<V, L>>>,
    reduce: fn(&V, V) -> V,
}

impl<K, V: StateValue, L: Lifetime> Clone for ReducingState<K, V, L> {
    fn clone(&self) -> Self {
        ReducingState { table: self.table.clone(), reduce: self.reduce }
    }
}

/// Keeps one accumulator per key and adds records of type `T` to it. Clones are handles of the same state.
pub struct AggregatingState<K, T, A, L = Forever>
where
    A: Aggregator<T>,
    A::Acc: StateValue,
    L: Lifetime,
{
    table: Rc<Table<K, ValueEntry<A::Acc, L>>>,
    aggregator: A,
    input: PhantomData<fn(T)>,
}

impl<K, T, A, L> Clone for AggregatingState<K, T, A, L>
where
    A: Aggregator<T>,
    A::Acc: StateValue,
    L: Lifetime,
{
    fn clone(&self) -> Self {
        AggregatingState {
            table: self.table.clone(),
            aggregator: self.aggregator.clone(),
            input: PhantomData,
        }
    }
}

impl<K: Key> KeyedStates<K> {
    /// Declares a state with one value per key. Each added value changes it to `reduce(&old, added)`.
    pub fn reducing<V: StateValue>(
        &mut self,
        name: &str,
        reduce: fn(&V, V) -> V,
    ) -> Result<ReducingState<K, V>> {
        let table = self.declare("reducing", name, Forever)?;
        Ok(ReducingState { table, reduce })
    }

    /// Declares a reducing state that expires; see [`KeyedStates::reducing`].
    pub fn reducing_with<V: StateValue>(
        &mut self,
        name: &str,
        reduce: fn(&V, V) -> V,
        ttl: StateTtl,
    ) -> Result<ReducingState<K, V, Expiring>> {
        let life = self.expiring(ttl);
        let table = self.declare("reducing", name, life)?;
        Ok(ReducingState { table, reduce })
    }

    /// Declares a state with one accumulator per key.
    pub fn aggregating<T, A>(
        &mut self,
        name: &str,
        aggregator: A,
    ) -> Result<AggregatingState<K, T, A>>
    where
        A: Aggregator<T>,
        A::Acc: StateValue,
    {
        let table = self.declare("aggregating", name, Forever)?;
        Ok(AggregatingState { table, aggregator, input: PhantomData })
    }

    /// Declares an aggregating state that expires; see [`KeyedStates::aggregating`].
    pub fn aggregating_with<T, A>(
        &mut self,
        name: &str,
        aggregator: A,
        ttl: StateTtl,
    ) -> Result<AggregatingState<K, T, A, Expiring>>
    where
        A: Aggregator<T>,
        A::Acc: StateValue,
    {
        let life = self.expiring(ttl);
        let table = self.declare("aggregating", name, life)?;
        Ok(AggregatingState { table, aggregator, input: PhantomData })
    }
}

impl<K: Key, V: StateValue, L: Lifetime> ReducingState<K, V, L> {
    /// Merges a value into the current key's value. The first value is stored as it is.
    #[inline(always)]
    pub fn add(&self, cx: &impl KeyScope<K>, value: V) {
        let life = &self.table.life;
        self.table.add(
            cx,
            value,
            |value| ValueEntry(life.keep(value, None)),
            |entry, value| {
                let so_far = life.renew(&mut entry.0);
                *so_far = (self.reduce)(so_far, value);
            },
        );
    }

    /// Returns a copy of the current key's value.
    pub fn get(&self, cx: &impl KeyScope<K>) -> Option<V>
    where
        V: Clone,
    {
        self.with(cx, |value| value.cloned())
    }

    /// Calls `look` with the current key's value. `look` must not use the same state again.
    #[inline(always)]
    pub fn with<R>(&self, cx: &impl KeyScope<K>, look: impl FnOnce(Option<&V>) -> R) -> R {
        self.table.read_value(cx, look)
    }

    /// Removes and returns the current key's value.
    pub fn take(&self, cx: &impl KeyScope<K>) -> Option<V> {
        let taken = self.table.take(cx)?;
        self.table.life.unwrap(taken.0)
    }

    /// Removes the current key's value.
    pub fn clear(&self, cx: &impl KeyScope<K>) {
        self.table.take(cx);
    }
}

impl<K, T, A, L> AggregatingState<K, T, A, L>
where
    K: Key,
    A: Aggregator<T>,
    A::Acc: StateValue,
    L: Lifetime,
{
    /// Adds a record to the current key's accumulator.
    #[inline(always)]
    pub fn add(&self, cx: &impl KeyScope<K>, record: T) {
        let aggregator = &self.aggregator;
        self.table.update(cx, || aggregator.create(), |acc| aggregator.add(acc, record));
    }

    /// Returns the result of the current key's records, if there are any.
    pub fn get(&self, cx: &impl KeyScope<K>) -> Option<A::Out> {
        self.table.read_value(cx, |acc| acc.map(|acc| self.aggregator.result(acc)))
    }

    /// Removes the current key's accumulator and returns its result.
    pub fn take(&self, cx: &impl KeyScope<K>) -> Option<A::Out> {
        let taken = self.table.take(cx)?;
        let acc = self.table.life.unwrap(taken.0)?;
        Some(self.aggregator.result(&acc))
    }

    /// Removes the current key's accumulator.
    pub fn clear(&self, cx: &impl KeyScope<K>) {
        self.table.take(cx);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::aggregator::Count;
    use crate::clock::Clock;
    use crate::state::registry::At;

    #[test]
    fn reducing_keeps_one_value_a_key() {
        let mut states = KeyedStates::new("combining", Clock::System);
        let highest = states.reducing("highest", |a: &u32, b| b.max(*a)).expect("a first state");
        let (a, b) = (At::new('a'), At::new('b'));
        for (at, value) in [(&a, 3), (&b, 1), (&a, 7), (&a, 5)] {
            highest.add(at, value);
        }
        assert_eq!((highest.get(&a), highest.take(&b), highest.get(&b)), (Some(7), Some(1), None));
        highest.clear(&a);
        assert!(states.tables().all(|t| t.is_empty()));
    }

    #[test]
    fn aggregating_keeps_one_accumulator_a_key() {
        let mut states = KeyedStates::new("combining", Clock::System);
        let count = states.aggregating("count", Count).expect("a first state");
        let (a, b) = (At::new('a'), At::new('b'));
        for at in [&a, &b, &a] {
            count.add(at, 'r');
        }
        assert_eq!((count.get(&a), count.take(&b), count.get(&b)), (Some(2), Some(1), None));
        count.clear(&a);
        assert!(states.tables().all(|t| t.is_empty()));
    }
}
