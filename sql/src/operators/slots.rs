//! The places of columns in stored rows and accumulators. They let an edited query read its state without converting it.
//!
//! A column keeps its slot for ever, and a new one gets the next. So what was stored before an edit is just shorter.

use crate::row::{Row, Value};
use std::sync::{Arc, Once};
use tidegate::Result;
use tidegate::operator::StateVisitor;

#[derive(Clone)]
pub struct Slots {
    step: String,
    /// The names of the query's columns.
    names: Vec<String>,
    /// The column in each slot. One that was removed loses its name, so that its stale values never come back.
    saved: Vec<Option<String>>,
    of_column: Vec<usize>,
    report: Arc<Once>,
}

impl Slots {
    pub fn new(step: &str, names: Vec<String>) -> Self {
        let saved = names.iter().cloned().map(Some).collect();
        Slots {
            step: step.to_owned(),
            of_column: (0..names.len()).collect(),
            names,
            saved,
            report: Arc::new(Once::new()),
        }
    }

    pub fn state(&mut self, name: &str, state: &mut StateVisitor<'_>) -> Result {
        state.value(name, &mut self.saved, |first, _| first)?;
        if state.loads() {
            self.assign();
        }
        Ok(())
    }

    fn assign(&mut self) {
        let mut unclaimed = self.saved.clone();
        let mut added = Vec::new();
        self.saved.fill(None);

        for (name, slot) in self.names.iter().zip(&mut self.of_column) {
            let found = unclaimed
                .iter_mut()
                .position(|saved| saved.take_if(|saved| saved == name).is_some());
            *slot = found.unwrap_or_else(|| {
                added.push(name.as_str());
                self.saved.push(None);
                self.saved.len() - 1
            });
            self.saved[*slot] = Some(name.clone());
        }

        if !added.is_empty() {
            self.report.call_once(|| {
                tracing::warn!("'{}' didn't store {}, which is NULL for the windows, groups and rows that it has already", self.step, added.join(", "));
            });
        }
    }

    pub fn count(&self) -> usize {
        self.saved.len()
    }

    pub fn of_columns(&self) -> &[usize] {
        &self.of_column
    }

    pub fn store(&self, values: &[Value]) -> Row {
        let mut stored = Row::from_iter(self.saved.iter().map(|_| Value::Null));
        for (slot, value) in self.of_column.iter().zip(values) {
            stored[*slot] = value.clone();
        }
        stored
    }

    pub fn get<'a>(&self, stored: &'a [Value], column: usize) -> &'a Value {
        stored.get(self.of_column[column]).unwrap_or(Value::NULL)
    }

    pub fn load<'a>(&'a self, stored: &'a [Value]) -> impl Iterator<Item = Value> + 'a {
        (0..self.of_column.len()).map(|column| self.get(stored, column).clone())
    }

    /// Finds the stored row that a change takes back. One from before an edit fits if the columns that it has do.
    pub fn find<'a>(
        &self,
        rows: impl Iterator<Item = (usize, &'a Row)>,
        values: &[Value],
    ) -> Option<usize> {
        let mut best = None;
        for (index, stored) in rows {
            if self
                .of_column
                .iter()
                .zip(values)
                .all(|(slot, value)| stored.get(*slot).is_none_or(|known| known == value))
            {
                if stored.len() == self.count() {
                    return Some(index);
                }
                best = best.max(Some((stored.len(), index)));
            }
        }
        best.map(|(_, index)| index)
    }
}
