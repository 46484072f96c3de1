//! Remembers what a lookup has found for rows that change. Its table may be another one when they are taken back.

use super::stateful::{Content, Context, Logic, Timed};
use crate::row::{Row, RowChange, Value};
use std::collections::VecDeque;
use tidegate::Result;
use tidegate::operator::StateVisitor;

/// Takes changes with the identity of a left row. A new version also has the list of its results.
#[derive(Clone)]
pub struct FoundPairs;

/// Such lists in the order of arrival, each with the number of equal rows that have got it.
type Lists = VecDeque<(Value, u64)>;

impl Content for Lists {}

impl Logic for FoundPairs {
    type Input = RowChange;
    type Content = Lists;
    type Overflow = ();

    fn add(
        &self,
        _: &Value,
        entry: &mut Timed<Lists>,
        (): &mut (),
        change: RowChange,
        context: &mut Context,
    ) -> Result {
        let lists = entry.content.get_or_insert_default();
        let mut old = Value::Null;
        if let Some((list, count)) = lists.front_mut().filter(|_| change.before.is_some()) {
            old = list.clone();
            *count = count.saturating_sub(1);
            lists.pop_front_if(|(_, count)| *count == 0);
        }

        let new = change.after.as_ref().map_or(Value::NULL, |row| &row[1]);
        match lists.back_mut() {
            Some((list, count)) if list == new => *count += 1,
            _ => lists.extend(change.after.is_some().then(|| (new.clone(), 1))),
        }

        let result =
            |list: &Value, index: usize| list.items().get(index).map(|row| Row::from(row.items()));
        for index in 0..old.items().len().max(new.items().len()) {
            context.emit(RowChange::new(result(&old, index), result(new, index)));
        }

        entry.content.take_if(|lists| lists.is_empty());
        entry.due = context.due(context.time);
        Ok(())
    }

    fn fire(&self, _: &Value, entry: &mut Timed<Lists>, (): &mut (), _: &mut Context) -> Result {
        entry.content = None;
        Ok(())
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
