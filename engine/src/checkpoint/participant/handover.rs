//! A subtask's part in a handover, in the present run or in the next one.

use super::Participant;
use crate::checkpoint::barrier::{CheckpointId, Notice};
use crate::checkpoint::handover::{HandoverNotice, Rehearsal};
use crate::error::{Error, Result};
use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::time::Instant;

/// Tables by the uid of their operator and the name of their state.
type Tables = HashMap<(String, String), Box<dyn Any>>;

#[derive(Default)]
pub(super) struct Handover {
    notice: Cell<HandoverNotice>,
    /// The checkpoint that the next run has loaded, or still loads.
    loaded: Cell<Option<CheckpointId>>,
    /// The errors that a check has found.
    problems: RefCell<Vec<Error>>,
    /// The tables that this subtask has loaded for its successor.
    tables: RefCell<Tables>,
}

impl Participant {
    /// Returns the rehearsal of this subtask; `None` if it works for real.
    pub fn rehearsal(&self) -> Option<Rehearsal> {
        self.0.settings.rehearsal
    }

    /// Returns `true` if the subtask opens its source.
    pub fn reads_records(&self) -> bool {
        matches!(self.rehearsal(), None | Some(Rehearsal::Trial))
    }

    /// Returns the step of the handover that this subtask's run gives way to.
    pub fn handover(&self) -> HandoverNotice {
        self.0.handover.notice.get()
    }

    /// Sets the step of the handover.
    pub fn set_handover(&self, notice: HandoverNotice) {
        let handover = &self.0.handover;
        handover.notice.set(notice);
        match notice {
            HandoverNotice::Loading(base) => handover.loaded.set(Some(base)),
            HandoverNotice::Track(_) => {}
            _ => handover.loaded.set(None),
        }
    }

    /// Returns `true` if the next run has loaded a checkpoint that includes all changes before checkpoint `since`.
    pub(crate) fn is_loaded_until(&self, since: CheckpointId) -> bool {
        Some(since) <= self.0.handover.loaded.get()
    }

    /// Returns the time until which tables warm up; `None` if they don't.
    pub(in crate::checkpoint) fn warm_up_deadline(&self) -> Option<Instant> {
        self.0.settings.warm_up_deadline
    }

    /// Passes an error on, unless the subtask only checks its state.
    pub fn collect_problem(&self, result: Result) -> Result {
        match result {
            Err(error) if self.rehearsal() == Some(Rehearsal::Check) => {
                self.0.handover.problems.borrow_mut().push(error);
                Ok(())
            }
            result => result,
        }
    }

    /// Removes and returns the errors that a check has found.
    pub fn take_problems(&self) -> Vec<Error> {
        self.0.handover.problems.take()
    }

    /// Keeps a loaded table for the subtask that follows this one.
    pub(in crate::checkpoint) fn keep_table(&self, uid: &str, state: &str, table: Box<dyn Any>) {
        let name = (uid.to_owned(), state.to_owned());
        self.0.handover.tables.borrow_mut().insert(name, table);
    }

    /// Returns the table that the predecessor has loaded from checkpoint `base`.
    pub(in crate::checkpoint) fn take_table(
        &self,
        base: CheckpointId,
        uid: &str,
        state: &str,
    ) -> Option<Box<dyn Any>> {
        let predecessor = self.0.settings.predecessor.as_ref()?;
        let name = (uid.to_owned(), state.to_owned());
        let table = predecessor.0.handover.tables.borrow_mut().remove(&name);

        let has_loaded_base = predecessor.restored().is_some_and(|job| job.id == base);
        if has_loaded_base { table } else { None }
    }

    /// Drops the predecessor's tables that this subtask has not taken.
    pub fn drop_preloaded_tables(&self) {
        if let Some(predecessor) = &self.0.settings.predecessor {
            predecessor.0.handover.tables.take();
        }
    }

    /// Tells the backing stores of the subtask's tables that a checkpoint was completed or aborted.
    pub fn notify_stores(&self, notice: Notice) {
        if let Some(spill) = self.spill() {
            spill.notify_checkpoint(notice);
        }
        // Tables that were loaded in advance keep their stores.
        if let Some(predecessor) = &self.0.settings.predecessor {
            predecessor.notify_stores(notice);
        }
    }
}
