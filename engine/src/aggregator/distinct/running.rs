//! The different values of rows that come and go. The mark of a value is its number of rows.

use super::Seen;
use crate::aggregator::Tails;
use crate::aggregator::retract::{Tally, count_down};
use crate::checkpoint::Key;
use crate::error::Result;
use crate::state::paged::{HashHead, Hashed, HashedMap};

impl<V: Key> HashHead<V, u64> for Seen<V, u64> {
    fn len(&self) -> usize {
        self.0.len()
    }

    fn get_mut(&mut self, value: &V) -> Option<&mut u64> {
        self.0.get_mut(value)
    }

    fn get_or_insert_with(&mut self, value: V, make: impl FnOnce() -> u64) -> &mut u64 {
        self.0.entry(value).or_insert_with(make)
    }

    fn insert(&mut self, value: V, rows: u64) -> Option<u64> {
        self.0.insert(value, rows)
    }

    fn remove(&mut self, value: &V) -> Option<u64> {
        self.0.remove(value)
    }

    fn into_entries(self) -> impl Iterator<Item = (V, u64)> {
        self.0.into_iter()
    }

    fn merge(known: &mut u64, other: u64) {
        *known += other;
    }
}

impl<V: Key> Tally<V> for Seen<V, u64> {
    type Out = u64;

    fn insert(&mut self, value: V) {
        *self.mark_of(value) += 1;
    }

    fn retract(&mut self, value: V) -> bool {
        match self.0.get_mut(&value) {
            Some(1) => self.0.remove(&value).is_some(),
            rows => rows.is_some_and(count_down),
        }
    }

    fn current(&self) -> u64 {
        self.0.len() as u64
    }

    fn tails<G: Key>(way: &[u32]) -> Tails {
        Tails::new::<G, Hashed, (V, u64), V>(way)
    }

    fn insert_paged<G: Key>(&mut self, value: V, group: &G, tails: &mut Tails) -> Result {
        let Some(tail) = tails.after(self.0.len(), group) else {
            Tally::insert(self, value);
            return Ok(());
        };
        HashedMap::new(self, tail)?.update(value, || 0, |rows| *rows += 1)
    }

    fn retract_paged<G: Key>(&mut self, value: V, group: &G, tails: &mut Tails) -> Result<bool> {
        let Some(tail) = tails.after(self.0.len(), group) else { return Ok(self.retract(value)) };

        let mut values = HashedMap::new(self, tail)?;
        Ok(match values.get_mut(&value)? {
            Some(1) => values.remove(&value)?.is_some(),
            rows => rows.is_some_and(count_down),
        })
    }

    fn current_paged<G: Key>(&mut self, group: &G, tails: &mut Tails) -> Result<u64> {
        let Some(tail) = tails.after(self.0.len(), group) else { return Ok(self.current()) };
        Ok(HashedMap::new(self, tail)?.count()? as u64)
    }
}
