//! One value per key.

use super::entry::ValueEntry;
use super::registry::{KeyScope, KeyedStates};
use super::store::Table;
use super::ttl::{Expiring, Forever, Lifetime, StateTtl};
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use std::rc::Rc;

/// Keeps one value of type `V` for each key. Clones are handles of the same state.
pub struct ValueState<K, V: StateValue, L: Lifetime = Forever>(Rc<Table<K, ValueEntry<V, L>>>);

impl<K, V: StateValue, L: Lifetime> Clone for ValueState<K, V, L> {
    fn clone(&self) -> Self {
        ValueState(self.0.clone())
    }
}

impl<K: Key> KeyedStates<K> {
    /// Declares a state with one value per key.
    pub fn value<V: StateValue>(&mut self, name: &str) -> Result<ValueState<K, V>> {
        Ok(ValueState(self.declare("value", name, Forever)?))
    }

    /// Declares a state with one value per key that expires.
    pub fn value_with<V: StateValue>(
        &mut self,
        name: &str,
        ttl: StateTtl,
    ) -> Result<ValueState<K, V, Expiring>> {
        let life = self.expiring(ttl);
        Ok(ValueState(self.declare("value", name, life)?))
    }
}

impl<K: Key, V: StateValue, L: Lifetime> ValueState<K, V, L> {
    /// Returns a copy of the current key's value.
    #[inline(always)]
    pub fn get(&self, cx: &impl KeyScope<K>) -> Option<V>
    where
        V: Clone,
    {
        self.with(cx, |value| value.cloned())
    }

    /// Calls `look` with the current key's value. `look` must not use the same state again.
    #[inline(always)]
    pub fn with<R>(&self, cx: &impl KeyScope<K>, look: impl FnOnce(Option<&V>) -> R) -> R {
        self.0.read_value(cx, look)
    }

    /// Returns `true` if the current key has a value.
    #[inline(always)]
    pub fn is_set(&self, cx: &impl KeyScope<K>) -> bool {
        self.with(cx, |value| value.is_some())
    }

    /// Sets the current key's value and returns the previous one.
    #[inline(always)]
    pub fn set(&self, cx: &impl KeyScope<K>, value: V) -> Option<V> {
        let mut before = None;
        self.0.add(
            cx,
            value,
            |value| ValueEntry(self.0.life.keep(value, None)),
            |old, value| {
                before = Some(std::mem::replace(self.0.life.renew(&mut old.0), value));
            },
        );
        before
    }

    /// Changes the current key's value and returns the result of `change`. A missing value starts as the default.
    /// `change` must not use the same state again.
    #[inline(always)]
    pub fn update<R>(&self, cx: &impl KeyScope<K>, change: impl FnOnce(&mut V) -> R) -> R
    where
        V: Default,
    {
        self.update_or(cx, V::default, change)
    }

    /// Like [`ValueState::update`], but a missing value starts as `initial()`.
    #[inline(always)]
    pub fn update_or<R>(
        &self,
        cx: &impl KeyScope<K>,
        initial: impl FnOnce() -> V,
        change: impl FnOnce(&mut V) -> R,
    ) -> R {
        self.0.update(cx, initial, change)
    }

    /// Changes the current key's value, if there is one. Returns `true` if there was.
    #[inline(always)]
    pub fn change(&self, cx: &impl KeyScope<K>, change: impl FnOnce(&mut V)) -> bool {
        self.0.change_existing(cx, |value| change(self.0.life.renew(&mut value.0))).is_some()
    }

    /// Removes and returns the current key's value.
    pub fn take(&self, cx: &impl KeyScope<K>) -> Option<V> {
        let taken = self.0.take(cx)?;
        self.0.life.unwrap(taken.0)
    }

    /// Removes the current key's value.
    pub fn clear(&self, cx: &impl KeyScope<K>) {
        self.0.take(cx);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Clock;
    use crate::state::registry::At;

    #[test]
    fn a_value_is_set_changed_and_cleared() {
        let mut states = KeyedStates::new("values", Clock::System);
        let value = states.value::<u32>("value").expect("a first state");
        let (a, b) = (At::new(1u64), At::new(2u64));
        assert_eq!((value.set(&a, 5), value.set(&a, 6), value.get(&b)), (None, Some(5), None));
        assert_eq!(value.update_or(&b, || 10, |n| std::mem::replace(n, 11)), 10);
        assert_eq!((value.update(&a, |n| *n + 1), value.with(&b, |n| n.copied())), (7, Some(11)));
        assert_eq!(value.take(&a), Some(6));
        value.clear(&b);
        assert!(!value.is_set(&a) && states.tables().all(|t| t.is_empty()));
    }
}
