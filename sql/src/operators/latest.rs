//! Keeps the rows of a table that is read as upserts, and adds the old version to each change.

use super::slots::Slots;
use super::stateful::{Content, Context, Logic, Timed, Timing};
use crate::row::{Row, RowChange, Value};
use tidegate::Result;
use tidegate::operator::StateVisitor;
use tidegate_engine::copies::Role;

/// The service that the step gives its reader.
#[derive(Clone, Copy, PartialEq)]
pub enum Duty {
    /// The reader must get only rows back that it was given.
    ExactVersions,
    /// The reader has the same key, and may have rows that this step never had, or has forgotten.
    VersionsByKey,
    /// The reader has the same key, takes all rows, and needs no old ones. Nothing is stored.
    Forwarding,
}

/// The present row of each key.
#[derive(Clone)]
pub struct Latest {
    pub keys: usize,
    pub slots: Slots,
    pub duty: Duty,
    /// For each column, `true` if it belongs to the key.
    pub is_key: Vec<bool>,
}

impl Latest {
    /// Returns its part when the table is read again. It can't delete rows that it has forgotten.
    pub fn role(&self, timing: Timing) -> Role {
        match (self.duty, timing) {
            (Duty::Forwarding, _) => Role::Passes,
            (_, Timing::AtOnce { time_to_live: None }) => Role::KeepsRows,
            _ => Role::Other,
        }
    }

    fn load(&self, stored: Option<&Row>) -> Option<Row> {
        stored.map(|stored| self.slots.load(stored).collect())
    }

    /// Returns an old version of which only the key is known, if the reader may have one.
    fn guess(&self, upsert: &RowChange, timing: Timing) -> Option<Row> {
        let may_exist = match self.duty {
            Duty::ExactVersions => false,
            Duty::VersionsByKey => upsert.after.is_none() || timing.expires(),
            Duty::Forwarding => true,
        };

        let values = upsert.row()[self.keys..].iter().zip(&self.is_key);
        let guessed = values.map(|(value, is_key)| if *is_key { value } else { Value::UNKNOWN });
        may_exist.then(|| guessed.cloned().collect())
    }
}

impl Content for Row {}

impl Logic for Latest {
    type Input = RowChange;
    type Content = Row;
    type Overflow = ();

    fn add(
        &self,
        _: &Value,
        entry: &mut Timed<Row>,
        (): &mut (),
        upsert: RowChange,
        context: &mut Context,
    ) -> Result {
        let new = upsert.after.as_ref().map(|row| self.slots.store(&row[self.keys..]));
        if context.emits_at_once() {
            let old = self.load(entry.content.as_ref());
            let old = old.or_else(|| self.guess(&upsert, context.timing));
            context.emit(RowChange::new(old, self.load(new.as_ref())));
        }

        let content = new.filter(|_| self.duty != Duty::Forwarding);
        *entry = Timed { due: context.due(context.time), content };
        Ok(())
    }

    fn fire(
        &self,
        _: &Value,
        entry: &mut Timed<Row>,
        (): &mut (),
        context: &mut Context,
    ) -> Result {
        let last = entry.content.take();
        if !context.emits_at_once() {
            context.emit(RowChange::new(None, self.load(last.as_ref())));
        }
        Ok(())
    }

    fn delete(&self, entry: &mut Timed<Row>, context: &mut Context) {
        context.emit(RowChange::new(self.load(entry.content.take().as_ref()), None));
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.slots.state("columns", state)
    }
}
