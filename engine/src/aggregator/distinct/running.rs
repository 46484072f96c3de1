//! The different values of rows that come and go. The mark of a value is its number of rows.
//!
//! Values have no order, so a tail is sorted by their hashes. Of several with one hash, the others stay in the head.

use super::Seen;
use crate::aggregator::Tails;
use crate::aggregator::retract::{Tally, count_down};
use crate::checkpoint::Key;
use crate::error::Result;
use crate::hash::key_hash;
use crate::state::paged::{Cursor, LIMITS, Tree};

/// The version of a value's type, and its hash.
type Place = (u32, u64);

/// The values of one large group.
struct PagedValues<'a, G, V> {
    head: &'a mut Seen<V, u64>,
    tail: Tree<'a, G, Place, (V, u64)>,
    version: u32,
}

impl<'a, G: Key, V: Key> PagedValues<'a, G, V> {
    /// Returns `None` if the head is enough. In memory, it is at any size.
    fn open(
        head: &'a mut Seen<V, u64>,
        group: &'a G,
        tails: &'a mut Tails,
    ) -> Result<Option<Self>> {
        let version = tails.version;
        let Some(tail) = tails.after(head.0.len(), group) else { return Ok(None) };
        let mut values = PagedValues { head, tail, version };
        if values.tail.count()? == 0 {
            return Ok(values.tail.spills().then_some(values));
        }

        // Another program may have had other hashes.
        let (place, (value, _)) = values.tail.item(0)?;
        if *place != (version, key_hash(value)) {
            values.fill_head(usize::MAX)?;
        }
        Ok(Some(values))
    }

    fn fill_head(&mut self, length: usize) -> Result {
        while self.head.0.len() < length && self.tail.count()? > 0 {
            let (_, (value, rows)) = self.tail.at(0)?.remove()?;
            *self.head.mark_of(value) += rows;
        }
        Ok(())
    }

    fn cut_head(&mut self) -> Result {
        for (value, rows) in std::mem::take(self.head).0 {
            let place = (self.version, key_hash(&value));
            if self.head.0.len() < LIMITS.head || self.tail.find(&place)?.is_some() {
                self.head.0.insert(value, rows);
            } else {
                self.tail.insert_new(place, (value, rows))?;
            }
        }
        Ok(())
    }

    fn find_in_tail(&mut self, value: &V) -> Result<Option<Found<'_, G, V>>> {
        let Some(mut cursor) = self.tail.find(&(self.version, key_hash(value)))? else {
            return Ok(None);
        };
        let (known, _) = cursor.value_mut()?;
        Ok((known == value).then_some(cursor))
    }

    fn insert(&mut self, value: V) -> Result {
        match self.find_in_tail(&value)? {
            Some(mut cursor) => cursor.value_mut()?.1 += 1,
            None => self.head.insert(value),
        }

        if self.tail.spills() && self.head.0.len() > 2 * LIMITS.head {
            self.cut_head()
        } else {
            Ok(())
        }
    }

    fn retract(&mut self, value: V) -> Result<bool> {
        let Some(mut cursor) = self.find_in_tail(&value)? else {
            let was_added = self.head.retract(value);
            self.fill_head(LIMITS.head)?;
            return Ok(was_added);
        };

        match cursor.value_mut()? {
            (_, 1) => cursor.remove().map(|_| true),
            (_, rows) => Ok(count_down(rows)),
        }
    }
}

type Found<'a, G, V> = Cursor<'a, G, Place, (V, u64)>;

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
        Tails::new::<G, Place, (V, u64)>(way)
    }

    fn insert_paged<G: Key>(&mut self, value: V, group: &G, tails: &mut Tails) -> Result {
        match PagedValues::open(self, group, tails)? {
            Some(mut values) => values.insert(value)?,
            None => self.insert(value),
        }
        Ok(())
    }

    fn retract_paged<G: Key>(&mut self, value: V, group: &G, tails: &mut Tails) -> Result<bool> {
        match PagedValues::open(self, group, tails)? {
            Some(mut values) => values.retract(value),
            None => Ok(self.retract(value)),
        }
    }

    fn current_paged<G: Key>(&self, group: &G, tails: &mut Tails) -> Result<u64> {
        let tail = tails.after::<G, Place, (V, u64)>(self.0.len(), group);
        let in_tail = tail.map_or(Ok(0), |mut tail| tail.count())?;
        Ok(self.current() + in_tail as u64)
    }
}
