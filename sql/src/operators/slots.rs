//! The places of columns in stored rows and accumulators. They let an edited query read its state without converting it.
//!
//! A column keeps its slot for ever, and a new one gets the next. So what was stored before an edit is just shorter.

use crate::row::{Row, Value};
use std::hash::{Hash, Hasher};
use tidegate::Result;
use tidegate::operator::StateVisitor;
use tidegate_engine::hash::{KeyHasher, key_hash};

/// The part of a clustered fingerprint that depends on all columns.
const LOW_BITS: u64 = (1 << 40) - 1;

/// The slots of one step's columns.
#[derive(Clone)]
pub struct Slots {
    /// The names of the query's columns.
    names: Vec<String>,
    /// The column in each slot. One that was removed loses its name, so that its stale values never come back.
    saved: Vec<Option<String>>,
    of_column: Vec<usize>,
    /// For each column, the first one that has the same value.
    originals: Vec<usize>,
    stores_as_given: bool,
}

impl Slots {
    pub fn new(names: Vec<String>) -> Self {
        let saved = names.iter().cloned().map(Some).collect();
        let of_column: Vec<usize> = (0..names.len()).collect();
        Slots { originals: of_column.clone(), of_column, names, saved, stores_as_given: true }
    }

    /// Names for each column the first one with the same value. A copy that an edit adds then has the past of its original.
    pub fn with_originals(self, originals: Vec<usize>) -> Self {
        Slots { originals, ..self }
    }

    pub fn state(&mut self, name: &str, state: &mut StateVisitor<'_>) -> Result {
        state.value(name, &mut self.saved, |first, _| first)?;
        if state.loads() {
            self.assign();
        }
        state.note_places(&self.of_column);
        Ok(())
    }

    fn assign(&mut self) {
        let mut unclaimed = self.saved.clone();
        self.saved.fill(None);

        for (column, name) in self.names.iter().enumerate() {
            let original = self.originals[column];
            let slot = match unclaimed.iter().position(|saved| saved.as_ref() == Some(name)) {
                Some(found) => {
                    unclaimed[found] = None;
                    found
                }
                None if original != column => self.of_column[original],
                None => {
                    self.saved.push(None);
                    self.saved.len() - 1
                }
            };
            self.of_column[column] = slot;
            self.saved[slot] = Some(name.clone());
        }
        self.stores_as_given = self.of_column.iter().copied().eq(0..self.saved.len());
    }

    pub fn names(&self) -> &[String] {
        &self.names
    }

    pub fn count(&self) -> usize {
        self.saved.len()
    }

    pub fn of_columns(&self) -> &[usize] {
        &self.of_column
    }

    /// Returns `true` unless an edit has moved or removed a column.
    #[inline]
    pub fn stores_as_given(&self) -> bool {
        self.stores_as_given
    }

    #[inline]
    pub fn store(&self, values: &[Value]) -> Row {
        match values.get(..self.count()) {
            Some(given) if self.stores_as_given() => given.into(),
            _ => self.store_after(&[], values),
        }
    }

    /// Returns a stored row that begins with other values.
    #[inline]
    pub fn store_after(&self, start: &[Value], values: &[Value]) -> Row {
        let mut stored: Row =
            start.iter().cloned().chain(self.saved.iter().map(|_| Value::Null)).collect();
        for (slot, value) in self.of_column.iter().zip(values) {
            stored[start.len() + slot] = value.clone();
        }
        stored
    }

    /// Returns the value of a column, which is unknown in a row from before the column was added.
    #[inline]
    pub fn get<'a>(&self, stored: &'a [Value], column: usize) -> &'a Value {
        stored.get(self.of_column[column]).unwrap_or(Value::UNKNOWN)
    }

    /// Returns the values of all columns, if a stored row consists of just those.
    #[inline]
    pub fn as_given<'a>(&self, stored: &'a [Value]) -> Option<&'a [Value]> {
        (self.stores_as_given && stored.len() == self.count()).then_some(stored)
    }

    pub fn load<'a>(&'a self, stored: &'a [Value]) -> impl Iterator<Item = Value> + 'a {
        (0..self.of_column.len()).map(|column| self.get(stored, column).clone())
    }

    /// Returns numbers that differ after each edit of the columns, and never return.
    pub fn version(&self) -> [u32; 2] {
        [self.saved.len(), self.saved.iter().flatten().count()].map(|count| count as u32)
    }

    /// Returns a hash that is the same for all stored rows of one length that [fit](Slots::fits) a change. Checkpoints contain it.
    #[inline]
    pub fn fingerprint(&self, stored: &[Value]) -> u64 {
        let mut hasher = KeyHasher::default();
        hasher.write_usize(stored.len());
        for (value, _) in stored.iter().zip(&self.saved).filter(|(_, name)| name.is_some()) {
            add_to_fingerprint(value, &mut hasher);
        }
        hasher.finish()
    }

    /// Returns a [fingerprint](Slots::fingerprint) whose high bits depend only on the first column. That is usually the key of
    /// a changing row, so both versions of an update are sorted into the same page. Checkpoints contain it.
    #[inline]
    pub fn clustered_fingerprint(&self, stored: &[Value]) -> u64 {
        self.cluster(stored) | self.fingerprint(stored) & LOW_BITS
    }

    /// Returns only those high bits.
    #[inline]
    pub fn cluster(&self, stored: &[Value]) -> u64 {
        let first = self.saved.iter().position(Option::is_some).and_then(|slot| stored.get(slot));
        cluster_of(first.map_or(0, key_hash))
    }

    /// Returns `true` if a change can take back a stored row. One from before an edit fits if the columns that it has do.
    #[inline]
    pub fn fits(&self, stored: &[Value], values: &[Value]) -> bool {
        // Version 0.1.1 stored an unknown value as `NULL`.
        let is_same =
            |known: &Value, value: &Value| known == value || known.is_null() && value.is_unknown();
        let mut columns = self.of_column.iter().zip(values);
        columns.all(|(slot, value)| stored.get(*slot).is_none_or(|known| is_same(known, value)))
    }

    /// Finds the stored row that a change takes back: the first that fits and has all columns, or else the longest.
    pub fn find<'a>(
        &self,
        rows: impl Iterator<Item = (usize, &'a [Value])>,
        values: &[Value],
    ) -> Option<usize> {
        let mut best = None;
        for (index, stored) in rows.filter(|(_, stored)| self.fits(stored, values)) {
            if stored.len() == self.count() {
                return Some(index);
            }
            best = best.max(Some((stored.len(), index)));
        }
        best.map(|(_, index)| index)
    }
}

/// Returns the high bits of a [clustered fingerprint](Slots::clustered_fingerprint).
#[inline]
pub fn cluster_of(fingerprint: u64) -> u64 {
    fingerprint & !LOW_BITS
}

/// Unlike the hash of a key, this tells `NULL` from -1, and lists by their lengths. A search visits all rows that collide.
fn add_to_fingerprint(value: &Value, hasher: &mut KeyHasher) {
    const UNLIKELY_NUMBER: u64 = 0x8d1f_53a7_c96e_04b3;

    match value {
        Value::Null | Value::Unknown => hasher.write_u64(UNLIKELY_NUMBER),
        Value::List(items) => {
            hasher.write_usize(items.len());
            items.iter().for_each(|item| add_to_fingerprint(item, hasher));
        }
        _ => value.hash(hasher),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn usual_rows_have_different_fingerprints() {
        let [null, minus_one] = [Value::Null, Value::Int(-1)];
        let lists = [&[][..], std::slice::from_ref(&null), std::slice::from_ref(&minus_one)];
        let lists = lists.map(|items| Value::list(items.to_vec()));
        let values = [&[null.clone(), minus_one.clone()][..], &lists].concat();

        let slots = Slots::new(vec!["a".to_owned(), "b".to_owned()]);
        let rows = values.iter().flat_map(|a| values.iter().map(|b| [a.clone(), b.clone()]));
        assert_eq!(BTreeSet::from_iter(rows.map(|row| slots.fingerprint(&row))).len(), 25);
    }
}
