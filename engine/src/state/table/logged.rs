//! A table's part in a log of changes.

use super::{KeyTable, encode_entry};
use crate::checkpoint::codec::encode_fast;
use crate::checkpoint::log::{FileMark, LogId, LoggedState, PieceBuilder};
use crate::checkpoint::schema::has_interior_mutability;
use crate::checkpoint::{EncodedEntries, Key, StateValue};
use crate::error::Result;
use crate::hash::key_hash;
use crate::state::changes::{Changes, EntryFormat};

impl<K: Key, V: StateValue> KeyTable<K, V> {
    /// Returns the number of entries that the next piece of a log would save; `None` if the table has not tracked them.
    pub(crate) fn count_changes(&self, log: LogId) -> Option<usize> {
        self.changes.as_ref()?.slots.count_for(log)
    }

    /// Starts to track changes for a log that has none of the entries yet.
    pub(crate) fn join_log(&mut self, log: LogId) {
        self.start_tracking(log);
        if let Some(changes) = &mut self.changes {
            changes.slots.mark_all_changed(&mut self.entries.iter_buckets());
        }
    }

    /// Stops to track changes, and returns the entries that the piece in progress still lacks.
    pub(crate) fn leave_log(&mut self) -> Result<EncodedEntries> {
        let Some(mut changes) = self.changes.take() else {
            return Ok(EncodedEntries::default());
        };
        changes.before_all_change(&|bucket| self.entries.get_bucket(bucket));
        changes.slots.into_unsaved()
    }
}

impl<K: Key, V: StateValue> LoggedState for KeyTable<K, V> {
    fn entries(&self) -> usize {
        self.len()
    }

    fn hides_changes(&self) -> bool {
        has_interior_mutability::<V>()
    }

    fn start_tracking(&mut self, log: LogId) {
        let format = EntryFormat::<(K, V)> {
            hash: |(key, _)| key_hash(key),
            encode: |(key, value), bytes| encode_entry(key, value, bytes),
            encode_removed: |(key, _), bytes| encode_fast(key, bytes),
        };
        self.changes = Some(Changes::new(log, format, self.buckets(), self.len()));
    }

    fn stop_tracking(&mut self) {
        self.changes = None;
    }

    fn limit_tracking(&mut self, accesses: u64) {
        if let Some(changes) = &mut self.changes {
            changes.slots.accesses_left = accesses;
        }
    }

    fn start_piece(&mut self, log: LogId, file: FileMark) -> bool {
        let entries = self.len();
        self.changes.as_mut().is_some_and(|changes| changes.slots.start_piece(log, file, entries))
    }

    fn has_piece_for(&self, log: LogId) -> bool {
        self.changes.as_ref().is_some_and(|changes| changes.slots.log == log)
    }

    fn write_changes(&mut self, piece: &mut PieceBuilder) -> Result<bool> {
        let Some(changes) = &mut self.changes else { return Ok(true) };
        changes.write(piece, &|bucket| self.entries.get_bucket(bucket))
    }

    fn sweep(&mut self, old: FileMark, piece: &mut PieceBuilder) -> Result<bool> {
        let Some(changes) = &mut self.changes else { return Ok(true) };
        changes.sweep(old, piece, &|bucket| self.entries.get_bucket(bucket))
    }
}
