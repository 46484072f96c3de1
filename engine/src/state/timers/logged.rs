//! The part of timers in a log of changes. A timer that has fired or was deleted is logged in the form in which it was set.

use super::{Slot, Timers};
use crate::checkpoint::Key;
use crate::checkpoint::codec::encode_into;
use crate::checkpoint::log::{FileMark, LogId, LoggedState, PieceBuilder};
use crate::error::Result;
use crate::state::changes::{Changes, EntryFormat};

pub(super) fn encode_timer<K: Key>(slot: &Slot<K>, bytes: &mut Vec<u8>) -> Result {
    encode_into(&(slot.timer.at, slot.registration, &slot.timer.key), bytes)
}

impl<K> Timers<K> {
    /// Tracks that a slot was filled, or that the timer `left` has left it.
    #[cold]
    pub(super) fn track_change(&mut self, slot: usize, left: Option<&Slot<K>>) {
        self.changes.take_if(|changes| changes.slots.is_useless());
        let Some(changes) = &mut self.changes else { return };

        if let Some(left) = left {
            changes.before_change(slot, left);
            changes.after_removal(left);
        } else {
            changes.slots.mark_changed(slot);
        }
    }
}

impl<K: Key> LoggedState for Timers<K> {
    fn entries(&self) -> usize {
        self.len()
    }

    fn start_tracking(&mut self, log: LogId) {
        let format = EntryFormat::<Slot<K>> {
            hash: |slot| slot.timer.hash,
            encode: encode_timer,
            encode_removed: encode_timer,
        };
        self.changes = Some(Changes::new(log, format, self.slots.len(), self.len()));
    }

    fn stop_tracking(&mut self) {
        self.changes = None;
    }

    fn start_piece(&mut self, log: LogId, file: FileMark) -> bool {
        let entries = self.len();
        self.changes.as_mut().is_some_and(|changes| changes.slots.start_piece(log, file, entries))
    }

    fn write_changes(&mut self, piece: &mut PieceBuilder) -> Result<bool> {
        let Some(changes) = &mut self.changes else { return Ok(true) };
        changes.write(piece, &|slot| self.slots[slot].as_ref())
    }

    fn sweep(&mut self, old: FileMark, piece: &mut PieceBuilder) -> Result<bool> {
        let Some(changes) = &mut self.changes else { return Ok(true) };
        changes.sweep(old, piece, &|slot| self.slots[slot].as_ref())
    }
}
