//! Remembers the rows of a table, and adds the previous version to each change.

use crate::build::OpenContext;
use crate::change::{Change, Repetitions};
use crate::checkpoint::marks::Mark;
use crate::checkpoint::{Key, StateParameters, StateValue, StateVisitor};
use crate::error::Result;
use crate::exchange::Keyed;
use crate::hash::key_hash;
use crate::operator::Operator;
use crate::stage::Collector;
use crate::state::{BackedTable, Unseen};
use crate::time::Timestamp;

pub(crate) struct OldRows<K, T> {
    rows: BackedTable<K, T>,
    unseen: Unseen<K>,
    repetitions: Repetitions,
}

impl<K, T> OldRows<K, T> {
    pub fn new() -> Self {
        OldRows {
            rows: BackedTable::default(),
            unseen: Unseen::default(),
            repetitions: Repetitions::default(),
        }
    }
}

impl<K, T> Clone for OldRows<K, T> {
    fn clone(&self) -> Self {
        OldRows::new()
    }
}

impl<K: Key, T: StateValue + Clone> Operator<Keyed<K, Change<K, T>>> for OldRows<K, T> {
    type Out = Change<K, T>;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.unseen.is_needed = context.gets_marks();
        Ok(())
    }

    fn process<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, Change<K, T>>,
        out: &mut C,
    ) -> Result {
        let Keyed { hash, key, value: mut change } = record;
        self.unseen.see(hash, &key)?;

        change.before = match change.after.clone() {
            None => self.rows.remove(hash, &key)?,
            Some(row) => match self.rows.get_mut(hash, &key)? {
                Some(stored) => Some(std::mem::replace(stored, row)),
                None => {
                    self.rows.insert_new(hash, key, row)?;
                    None
                }
            },
        };

        if self.repetitions.is_same(change.before.as_ref(), change.after.as_ref())? {
            return Ok(());
        }
        out.collect(at, change)
    }

    fn mark(&mut self, mark: &Mark) -> Result {
        self.unseen.mark(mark, &mut self.rows)
    }

    fn next_timer(&self) -> Option<Timestamp> {
        self.unseen.next_timer()
    }

    fn timer<C: Collector<Self::Out>>(&mut self, now: Timestamp, out: &mut C) -> Result {
        for key in self.unseen.take_stale(now)? {
            if let before @ Some(_) = self.rows.remove(key_hash(&key), &key)? {
                out.collect(now, Change { key, before, after: None })?;
            }
        }
        Ok(())
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        state.keyed("rows", &mut self.rows)?;
        self.unseen.state(state)
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("old rows")
    }
}
