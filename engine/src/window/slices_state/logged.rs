//! The part of slices in a log of changes. All slices of an operator share one log.
//!
//! Keys only leave together with their slice, and the oldest slice goes first. So the log has no removed keys: each checkpoint
//! names its oldest slice instead.

use super::{CheckpointedSlices, Slice};
use crate::checkpoint::log::{FileMark, LiveSlices, LogId, LoggedState, PieceBuilder};
use crate::checkpoint::schema::has_interior_mutability;
use crate::checkpoint::{EncodedEntries, Key, StateValue};
use crate::error::Result;
use crate::state::{KeyTable, max_changes};

/// The slices that were dropped since the log began.
#[derive(Default)]
pub(in crate::window) struct DroppedSlices {
    newest: Option<i64>,
    /// The changes of those that the piece in progress still needs, by their numbers.
    unsaved: Vec<(i64, EncodedEntries)>,
}

impl DroppedSlices {
    pub fn add<K: Key, V: StateValue>(&mut self, slice: &mut Slice<K, V>) -> Result {
        self.newest = self.newest.max(Some(slice.number));

        let unsaved = slice.table.leave_log()?;
        if !unsaved.is_empty() {
            self.unsaved.push((slice.number, unsaved));
        }
        Ok(())
    }
}

type WriteTable<'a, K, V> = &'a dyn Fn(&mut KeyTable<K, V>, &mut PieceBuilder) -> Result<bool>;

impl<K, V> CheckpointedSlices<'_, K, V> {
    fn tables(&mut self) -> impl Iterator<Item = &mut KeyTable<K, V>> {
        self.slices.ring.iter_mut().map(|slice| &mut slice.table)
    }

    /// Calls `write` with one slice after the other, until one needs a further step.
    fn write_each(
        &mut self,
        piece: &mut PieceBuilder,
        write: WriteTable<'_, K, V>,
    ) -> Result<bool> {
        for Slice { number, table } in &mut self.slices.ring {
            if !piece.in_slice(*number, |piece| write(table, piece))? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl<K: Key, V: StateValue> LoggedState for CheckpointedSlices<'_, K, V> {
    fn entries(&self) -> usize {
        self.slices.ring.iter().map(|slice| slice.table.len()).sum()
    }

    fn live_slices(&self) -> Option<LiveSlices> {
        let first = self.slices.ring.front().map_or(i64::MAX, |oldest| oldest.number);
        Some(LiveSlices { first, unfired: self.unfired })
    }

    fn hides_changes(&self) -> bool {
        has_interior_mutability::<V>()
    }

    fn start_tracking(&mut self, log: LogId) {
        self.slices.dropped = DroppedSlices::default();
        self.tables().for_each(|table| table.start_tracking(log));
    }

    fn stop_tracking(&mut self) {
        self.tables().for_each(KeyTable::stop_tracking);
    }

    fn limit_tracking(&mut self, accesses: u64) {
        self.tables().for_each(|table| table.limit_tracking(accesses));
    }

    fn start_piece(&mut self, log: LogId, file: FileMark) -> bool {
        // A slice that is older than a dropped one would bring that back.
        let oldest = self.slices.ring.front().map(|oldest| oldest.number);
        let changes: usize =
            self.tables().map(|table| table.count_changes(log).unwrap_or(table.len())).sum();
        if oldest <= self.slices.dropped.newest || changes > max_changes(self.entries()) {
            return false;
        }

        self.slices.dropped.unsaved.clear();
        self.tables().all(|table| {
            if table.count_changes(log).is_none() {
                table.join_log(log);
            }
            table.start_piece(log, file)
        })
    }

    fn write_changes(&mut self, piece: &mut PieceBuilder) -> Result<bool> {
        for (number, entries) in self.slices.dropped.unsaved.drain(..) {
            piece.in_slice(number, |piece| {
                piece.extend(&entries);
                Ok(())
            })?;
        }
        self.write_each(piece, &KeyTable::write_changes)
    }

    fn sweep(&mut self, old: FileMark, piece: &mut PieceBuilder) -> Result<bool> {
        self.write_each(piece, &|table, piece| table.sweep(old, piece))
    }
}
