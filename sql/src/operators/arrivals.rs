//! The values of `FIRST_VALUE` and `LAST_VALUE` over rows that change, in one sorted map that may continue in pages.
//!
//! Each row has a number in the order of arrival. Of the rows with one value, the oldest is taken back first, as in Flink. So
//! those form a queue. Checkpoints contain the keys of the map, each of which is a list that begins with a [`Part`].

use crate::row::Value;
use std::collections::BTreeMap;
use tidegate::Result;
use tidegate_engine::state::paged::{Edit, PagedMap};

#[derive(Clone, Copy)]
enum Part {
    /// A row's number and its value. The first such key has the result.
    Row = 0,
    /// The number of rows so far.
    Counter = 1,
    /// The first and the last number in the queue of a value.
    Oldest = 2,
    Newest = 3,
    /// The number that follows one in its queue.
    Next = 4,
}

pub struct Arrivals<'a, 'h> {
    pub map: PagedMap<'a, Value, Value, i64, &'h mut BTreeMap<Value, i64>>,
    /// Numbers count downwards, so that the newest row comes first.
    pub prefers_newer: bool,
}

pub fn result(head: &BTreeMap<Value, i64>) -> Value {
    head.keys().next().map(|first| first.items()[2].clone()).into()
}

impl Arrivals<'_, '_> {
    pub fn add(&mut self, value: &Value) -> Result {
        let count = self
            .replace(Part::Counter, 0, Value::NULL, |count| Some(count.unwrap_or(0) + 1))?
            .unwrap_or(0);
        let number = if self.prefers_newer { -count } else { count };

        self.replace(Part::Row, number, value, |_| Some(1))?;
        match self.replace(Part::Newest, 0, value, |_| Some(number))? {
            Some(previous) => self.replace(Part::Next, previous, Value::NULL, |_| Some(number))?,
            None => self.replace(Part::Oldest, 0, value, |_| Some(number))?,
        };
        Ok(())
    }

    pub fn take_back(&mut self, value: &Value) -> Result {
        let Some(number) = self.replace(Part::Oldest, 0, value, |_| None)? else { return Ok(()) };

        self.replace(Part::Row, number, value, |_| None)?;
        match self.replace(Part::Next, number, Value::NULL, |_| None)? {
            Some(next) => self.replace(Part::Oldest, 0, value, |_| Some(next))?,
            None => self.replace(Part::Newest, 0, value, |_| None)?,
        };
        Ok(())
    }

    /// Sets or removes one entry, and returns what it had.
    fn replace(
        &mut self,
        part: Part,
        number: i64,
        value: &Value,
        new: impl FnOnce(Option<i64>) -> Option<i64>,
    ) -> Result<Option<i64>> {
        let key = Value::list([Value::Int(part as i64), Value::Int(number), value.clone()]);
        self.map.edit(key, |found| match (new(found.as_deref().copied()), found) {
            (None, None) => (Edit::Keep, None),
            (None, Some(old)) => (Edit::Remove, Some(*old)),
            (Some(new), None) => (Edit::Insert(new), None),
            (Some(new), Some(old)) => (Edit::Keep, Some(std::mem::replace(old, new))),
        })
    }
}
