//! Keeps the rows of a table that is read as upserts, and adds the old version to each change.

use super::slots::Slots;
use super::stateful::{Context, Logic, Timed};
use crate::row::{Row, RowChange, Value};
use tidegate::Result;
use tidegate::operator::StateVisitor;

#[derive(Clone)]
pub struct Latest {
    pub keys: usize,
    pub slots: Slots,
}

impl Latest {
    fn load(&self, stored: Option<&Row>) -> Option<Row> {
        stored.map(|stored| self.slots.load(stored).collect())
    }
}

impl Logic for Latest {
    type Input = RowChange;
    type Content = Row;

    fn add(
        &self,
        _: &Value,
        entry: &mut Timed<Row>,
        upsert: RowChange,
        context: &mut Context,
    ) -> Result {
        let new = upsert.after.map(|row| self.slots.store(&row[self.keys..]));
        if context.emits_at_once() {
            context
                .emit(RowChange::new(self.load(entry.content.as_ref()), self.load(new.as_ref())));
        }

        *entry = Timed { due: context.due(context.time), content: new };
        Ok(())
    }

    fn fire(&self, _: &Value, entry: &mut Timed<Row>, context: &mut Context) -> Result {
        let last = entry.content.take();
        if !context.emits_at_once() {
            context.emit(RowChange::new(None, self.load(last.as_ref())));
        }
        Ok(())
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.slots.state("columns", state)
    }
}
