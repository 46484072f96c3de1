//! Delays the deletions for a target with a key, so that a row which is only being replaced never disappears from it.

use super::held::{Held, Patience};
use crate::row::{RowChange, Value};
use tidegate::operator::{Operator, Progress, StateVisitor};
use tidegate::prelude::*;

/// Half a second without input, or five seconds. Less patience only costs a needless deletion.
const PATIENCE: Patience = Patience { when_quiet: 2, at_most: 20 };

/// Turns a deletion and the next insertion of its key into one update.
#[derive(Clone)]
pub struct HeldDeletions {
    keys: usize,
    held: Held<Value, (Timestamp, RowChange)>,
}

impl HeldDeletions {
    /// Creates the operator for rows whose first `keys` columns are the key.
    pub fn new(keys: usize) -> Self {
        HeldDeletions { keys, held: Held::new(PATIENCE) }
    }

    fn release_all(&mut self, out: &mut impl Collector<RowChange>) -> Result {
        emit(self.held.take_all(), out)
    }
}

fn emit(deletions: Vec<(Timestamp, RowChange)>, out: &mut impl Collector<RowChange>) -> Result {
    deletions.into_iter().try_for_each(|(at, deletion)| out.collect(at, deletion))
}

impl Operator<RowChange> for HeldDeletions {
    type Out = RowChange;

    fn process<C: Collector<RowChange>>(
        &mut self,
        at: Timestamp,
        mut change: RowChange,
        out: &mut C,
    ) -> Result {
        self.held.note_input();
        if self.held.is_empty() && change.after.is_some() {
            return out.collect(at, change);
        }

        // The target still has the row of a held deletion.
        let key = change.key(self.keys);
        if let Some((_, deletion)) = self.held.remove(&key) {
            change.before = deletion.before;
        }
        if change.after.is_some() {
            return out.collect(at, change);
        }

        self.held.insert(key, (at, change));
        if self.held.is_full() { self.release_all(out) } else { Ok(()) }
    }

    fn uses_monotonic_time(&self) -> bool {
        true
    }

    fn next_timer(&self) -> Option<Timestamp> {
        self.held.next_tick()
    }

    fn timer<C: Collector<RowChange>>(&mut self, now: Timestamp, out: &mut C) -> Result {
        emit(self.held.tick(now), out)
    }

    /// Makes a barrier wait for [`Operator::resume`].
    fn emitting(&self) -> bool {
        !self.held.is_empty()
    }

    fn resume<C: Collector<RowChange>>(&mut self, out: &mut C) -> Result<Progress> {
        self.release_all(out).map(|()| Progress::Forward)
    }

    fn finish<C: Collector<RowChange>>(&mut self, out: &mut C) -> Result {
        self.release_all(out)
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
