//! Turns marks, which repeat, into the steps of one writer.

use crate::checkpoint::StateVisitor;
use crate::checkpoint::marks::{Mark, Step};
use crate::error::Result;

const STATE: &str = "reading of a table";

#[derive(Default)]
pub(super) struct Reading {
    id: Option<u64>,
    /// `true` once the writer knows that id.
    has_begun: bool,
    is_swept: bool,
    /// `true` in the subtask that deletes for all.
    pub sweeps: bool,
}

impl Reading {
    /// Returns the steps with which an epoch ends.
    pub fn end_epoch(&mut self, marks: &[Mark]) -> Vec<(Step, u64)> {
        let mut steps = Vec::new();
        for &Mark { step, reading, .. } in marks {
            let is_known = self.id == Some(reading);
            steps.push((Step::Flush, reading));

            match step {
                Step::Begin if !is_known => {
                    steps.extend(self.id.map(|abandoned| (Step::Close, abandoned)));
                    *self =
                        Reading { id: Some(reading), sweeps: self.sweeps, ..Reading::default() };
                }
                Step::Sweep if is_known && self.sweeps && !self.is_swept => {
                    self.is_swept = true;
                    steps.push((step, reading));
                }
                Step::Close => steps.extend(self.id.take().map(|id| (step, id))),
                _ => {}
            }
        }
        steps
    }

    /// Returns the step with which an epoch begins, if there is one.
    pub fn begin_epoch(&mut self) -> Vec<(Step, u64)> {
        let is_new = !std::mem::replace(&mut self.has_begun, true);
        self.id.filter(|_| is_new).map(|id| (Step::Begin, id)).into_iter().collect()
    }

    pub fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        // Without a reading, a sink that has committed all its output has no state, and may be removed.
        if self.id.is_none() && !state.has_saved(STATE) {
            return Ok(());
        }
        state.value(STATE, &mut self.id, Option::or)
    }
}
