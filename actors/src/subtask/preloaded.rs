//! The tables that the subtasks of a thread have loaded in advance, until the subtasks that do the real work take them.
//!
//! Tables can't leave their thread. A worker runs one job, and a subtask has the same thread in all attempts.

use std::cell::RefCell;
use std::collections::BTreeMap;
use tidegate_engine::checkpoint::{Participant, SubtaskRef};

thread_local! {
    static PRELOADED: RefCell<BTreeMap<SubtaskRef, Participant>> = const { RefCell::new(BTreeMap::new()) };
}

/// Keeps the participant that has the tables of a subtask.
pub(super) fn keep(subtask: SubtaskRef, participant: Participant) {
    PRELOADED.with_borrow_mut(|all| all.insert(subtask, participant));
}

/// Removes and returns the participant that has the tables of a subtask.
pub(super) fn remove(subtask: SubtaskRef) -> Option<Participant> {
    PRELOADED.with_borrow_mut(|all| all.remove(&subtask))
}
