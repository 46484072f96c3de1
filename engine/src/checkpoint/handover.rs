//! The engine's part in a handover: one run of a job passes its state to the next one, which loads most of it in advance.
//!
//! The present run takes a *base* checkpoint, and its tables remember the keys that change from then on. The next run loads
//! the base in a [`Rehearsal`] and keeps the tables. The next base has only the changed entries, and names the files of the
//! previous one for all others. Any run can resume from it; the next run only has to apply the changes. Once these are few,
//! the present run pauses with a last checkpoint of that kind.

use super::barrier::{Barrier, BarrierKind, CheckpointId};
use super::keyed::{Entries, KeyedSection};
use crate::error::Result;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::time::Instant;

/// The step of a handover, for the subtasks of the present run. A subtask that misses a notice saves all of its state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HandoverNotice {
    /// No handover is in progress. Sources that have paused continue.
    #[default]
    None,
    /// Tables track their changes from the first checkpoint on that has at least this number. If this notice follows
    /// [`HandoverNotice::Loading`], that checkpoint saves only the changes until then.
    Track(CheckpointId),
    /// The next run loads this checkpoint. Later ones may save only the changes since then, which leaves it the processor.
    Loading(CheckpointId),
    /// Sources pause after the barrier of checkpoint `id`, which may save only the changes since `base`.
    Pause {
        /// The checkpoint.
        id: CheckpointId,
        /// The checkpoint that the next run has loaded.
        base: Option<CheckpointId>,
    },
}

/// A start of subtasks that leaves no trace outside: no sink is opened, and no checkpoint is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rehearsal {
    /// Compares the names and types of all states with the saved ones. Reads no entries and no records.
    Check,
    /// Loads the state and processes records, to see if the program works.
    Trial,
    /// Loads the tables, and keeps them for the subtask that follows. Reads no records.
    Preload,
}

/// The way in which an operator's snapshot treats the changes of its tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tracking {
    /// Saves everything, and tracks changes or not, as before.
    #[default]
    Unchanged,
    /// Saves everything, and tracks the changes from now on.
    Restart,
    /// Saves everything, and no longer tracks changes.
    Stop,
    /// Saves only the changes of tables that have tracked them.
    SaveChanges,
    /// Does the same for tables whose changes are much cheaper to save than their entries.
    PreferChanges,
}

impl HandoverNotice {
    /// Returns the way in which an operator saves a checkpoint. `since` is the checkpoint from which its tables track.
    pub fn tracking(self, barrier: Barrier, since: &mut Option<CheckpointId>) -> Tracking {
        let id = barrier.id;
        match self {
            HandoverNotice::None if since.take().is_some() => Tracking::Stop,
            HandoverNotice::Track(from) if id >= from && *since < Some(from) => {
                *since = Some(id);
                Tracking::Restart
            }
            // A savepoint must not depend on the files of a checkpoint. It may get the number of an aborted pause.
            _ if barrier.kind != BarrierKind::Checkpoint => Tracking::Unchanged,
            // Changes since an earlier checkpoint include those since the base.
            HandoverNotice::Pause { id: pause, base }
                if id == pause && since.is_some() && *since <= base =>
            {
                Tracking::SaveChanges
            }
            HandoverNotice::Loading(base) if since.is_some_and(|since| since <= base) => {
                Tracking::PreferChanges
            }
            _ => Tracking::Unchanged,
        }
    }
}

/// A table that can be loaded in advance, and brought up to date with its changes.
pub trait TrackedTable {
    /// Starts to track the keys that change, and forgets earlier ones; or stops.
    fn track_changes(&mut self, is_on: bool);

    /// Returns `true` if the table has tracked its changes, and they are much cheaper to save than its entries.
    fn has_few_changes(&self) -> bool;

    /// Writes the entries of changed keys, and the keys that were removed. Returns `false` if it hasn't tracked them.
    #[deprecated(note = "use `start_changes` and `continue_changes`")]
    fn write_changes(
        &mut self,
        changed: &mut KeyedSection,
        removed: &mut KeyedSection,
    ) -> Result<bool> {
        Ok(self.start_changes(false) && self.continue_changes([changed, removed], usize::MAX)?)
    }

    /// Starts a snapshot of the changes. If it `restarts` the tracking, the next one lacks them. Returns `false` if the
    /// table hasn't tracked them.
    fn start_changes(&mut self, _restarts: bool) -> bool {
        false
    }

    /// Writes up to `budget` changes as they were at the start: entries into the first section, and removed keys into the
    /// second. Returns `true` once all are written.
    fn continue_changes(&mut self, _into: [&mut KeyedSection; 2], _budget: usize) -> Result<bool> {
        Ok(true)
    }

    /// Removes the keys that [`TrackedTable::continue_changes`] has listed as removed.
    fn remove_keys(&mut self, keys: &mut Entries<'_>) -> Result;

    /// Reserves room for the entries that are about to be loaded, so that the table needn't grow meanwhile.
    fn reserve(&mut self, entries: usize);

    /// Does the work that would slow down the first reads and the first checkpoint after a load, until `deadline` at most.
    fn warm_up(&mut self, _deadline: Instant) -> Result {
        Ok(())
    }

    /// Moves all entries out.
    fn move_out(&mut self) -> Box<dyn Any>;

    /// Replaces this empty table with what [`TrackedTable::move_out`] has returned. Returns `false` if that doesn't fit.
    fn adopt(&mut self, table: Box<dyn Any>) -> bool;
}

/// A function that is called with the table of a state.
pub type VisitTable<'a> = dyn FnMut(&mut dyn TrackedTable) -> Result + 'a;

/// The end of the name under which the changed entries of a state are saved.
const CHANGED: &str = " (changed entries)";

/// The end of the name under which the removed keys of a state are saved.
const REMOVED: &str = " (removed keys)";

/// The value type of removed keys.
pub(super) const NO_VALUE: &str = "()";

/// Returns the names of the changed entries and of the removed keys of a state.
pub(crate) fn change_names(state: &str) -> [String; 2] {
    [CHANGED, REMOVED].map(|end| format!("{state}{end}"))
}

/// Returns the name under which a restore finds the changes that precede those of `layer`. The newest ones have the name of
/// their state.
pub(crate) fn earlier(layer: &str) -> String {
    format!("{layer} (earlier)")
}

/// Returns the state whose changed entries have this name.
pub(super) fn changed_state(name: &str) -> Option<&str> {
    name.strip_suffix(CHANGED)
}

/// Returns `true` for the name of changed entries or removed keys.
pub(crate) fn is_change(name: &str) -> bool {
    name.ends_with(CHANGED) || name.ends_with(REMOVED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tables_that_have_tracked_since_the_base_save_changes() {
        let [three, four, five, nine] = [3, 4, 5, 9].map(CheckpointId);
        let pause = |base| HandoverNotice::Pause { id: nine, base };
        let at = |id: CheckpointId| Barrier::checkpoint(id.0);
        let mut since = None;
        assert_eq!(pause(Some(four)).tracking(at(nine), &mut since), Tracking::Unchanged);
        let track = HandoverNotice::Track(four);
        assert_eq!(track.tracking(at(three), &mut since), Tracking::Unchanged);
        assert_eq!(track.tracking(at(four), &mut since), Tracking::Restart);
        assert_eq!(track.tracking(at(five), &mut since), Tracking::Unchanged);
        for (base, expected) in [
            (Some(four), Tracking::SaveChanges),
            (Some(five), Tracking::SaveChanges),
            (Some(three), Tracking::Unchanged),
            (None, Tracking::Unchanged),
        ] {
            assert_eq!(pause(base).tracking(at(nine), &mut since), expected, "{base:?}");
        }
        let savepoint = Barrier { kind: BarrierKind::Savepoint, ..at(nine) };
        for (base, barrier, expected) in [
            (four, at(nine), Tracking::PreferChanges),
            (four, savepoint, Tracking::Unchanged),
            (three, at(nine), Tracking::Unchanged),
        ] {
            assert_eq!(HandoverNotice::Loading(base).tracking(barrier, &mut since), expected);
        }
        let other = nine.next();
        assert_eq!(pause(Some(four)).tracking(at(other), &mut since), Tracking::Unchanged);
        assert_eq!(HandoverNotice::None.tracking(at(other), &mut since), Tracking::Stop);
        assert_eq!(since, None);
    }

    #[test]
    fn a_savepoint_with_the_number_of_an_aborted_pause_is_whole() {
        let mut base = Some(CheckpointId(4));
        let pause = HandoverNotice::Pause { id: CheckpointId(9), base };
        let savepoint = Barrier { kind: BarrierKind::Savepoint, ..Barrier::checkpoint(9) };

        assert_eq!(pause.tracking(savepoint, &mut base), Tracking::Unchanged);
    }
}
