//! The tables that the subtasks of a thread have loaded in advance, until the subtasks that do the real work take them.
//!
//! Tables can't leave their thread. A worker runs one job, and a subtask has the same thread in all attempts.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::{Participant, Rehearsal, SubtaskRef};

/// The time after its start until which a trial warms up its tables. Its first turn has a timeout, like any other.
const TRIAL_WARM_UP_TIME: Duration = Duration::from_secs(30);

/// The time for the warm-up of the first load. Changes pile up meanwhile, so a larger state continues to warm up after the switch.
const LOAD_WARM_UP_TIME: Duration = Duration::from_secs(1);

thread_local! {
    static PRELOADED: RefCell<BTreeMap<SubtaskRef, Participant>> = const { RefCell::new(BTreeMap::new()) };
}

/// Returns the deadline for the warm-up of a rehearsal that starts now.
pub(super) fn warm_up_deadline(rehearsal: Rehearsal, has_predecessor: bool) -> Instant {
    let time = match rehearsal {
        Rehearsal::Trial => TRIAL_WARM_UP_TIME,
        Rehearsal::Preload if !has_predecessor => LOAD_WARM_UP_TIME,
        _ => Duration::ZERO,
    };
    Instant::now() + time
}

/// Keeps the participant that has the tables of a subtask.
pub(super) fn keep(subtask: SubtaskRef, participant: Participant) {
    PRELOADED.with_borrow_mut(|all| all.insert(subtask, participant));
}

/// Removes and returns the participant that has the tables of a subtask.
pub(super) fn remove(subtask: SubtaskRef) -> Option<Participant> {
    PRELOADED.with_borrow_mut(|all| all.remove(&subtask))
}
