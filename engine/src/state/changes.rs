//! Tracks the changes of entries in numbered slots, such as the buckets of a table, for a [log](crate::checkpoint::log).
//!
//! Each slot has a byte. It names the file with the newest copy of the slot's entry, or says that the entry has changed: since
//! the latest barrier, or before it and is not saved yet. Such an unsaved entry is encoded before it changes again.

use crate::checkpoint::EncodedEntries;
use crate::checkpoint::log::{FileMark, LogId, PieceBuilder};
use crate::error::{Error, Result};

/// Entries for each change from which a piece, with its sweep, is cheaper than a whole snapshot.
const MIN_ENTRIES_PER_CHANGE: usize = 4;

/// The changes that are tracked in any case. A few entries may be large enough for a log.
const MIN_TRACKED_CHANGES: usize = 8;

/// The slots that the sweep searches in about the time that it takes to save an entry.
const SEARCHED_SLOTS: usize = 4096;

/// Returns the most changes that are worth tracking among so many entries.
pub(crate) fn max_changes(entries: usize) -> usize {
    (entries / MIN_ENTRIES_PER_CHANGE).max(MIN_TRACKED_CHANGES)
}

/// The functions that a log needs of an entry. Its table knows no encoding.
#[derive(Clone, Debug)]
pub(super) struct EntryFormat<E> {
    pub hash: fn(&E) -> u64,
    pub encode: fn(&E, &mut Vec<u8>) -> Result,
    pub encode_removed: fn(&E, &mut Vec<u8>) -> Result,
}

/// Returns the entry in a slot.
pub(super) type EntryAt<'a, 'e, E> = &'a dyn Fn(usize) -> Option<&'e E>;

/// The changes of one table.
#[derive(Clone, Debug)]
pub(super) struct Changes<E> {
    format: EntryFormat<E>,
    pub slots: SlotMarks,
}

/// The part of [`Changes`] that is the same for all types.
#[derive(Clone, Debug)]
pub(super) struct SlotMarks {
    pub log: LogId,
    marks: Vec<u8>,
    /// The two marks that name no file. They swap their meanings at each barrier, which then touches no slot.
    changed_mark: u8,
    unsaved_mark: u8,
    /// The file of the piece in progress.
    file: FileMark,
    changed: Vec<usize>,
    removed: EncodedEntries,
    /// The changes from before the barrier; `None` once they are saved.
    unsaved: Option<Unsaved>,
    /// The changes of other entries, and of any entries, after which the tracking ends.
    changes_left: usize,
    pub accesses_left: u64,
    /// The file that is being swept. No slot before `sweep_cursor` has its mark.
    swept_file: FileMark,
    sweep_cursor: usize,
    /// The first error of an encoding. The record that changes an entry is not to blame, so the snapshot reports it.
    error: Option<Error>,
}

#[derive(Clone, Debug, Default)]
struct Unsaved {
    slots: Vec<usize>,
    removed: EncodedEntries,
    /// The entries that were encoded before their turn.
    early: EncodedEntries,
}

impl SlotMarks {
    fn new(log: LogId, slots: usize, entries: usize) -> Self {
        SlotMarks {
            log,
            marks: vec![0; slots],
            changed_mark: FileMark::COUNT,
            unsaved_mark: FileMark::COUNT + 1,
            file: FileMark::default(),
            changed: Vec::new(),
            removed: EncodedEntries::default(),
            unsaved: None,
            changes_left: max_changes(entries),
            accesses_left: u64::MAX,
            swept_file: FileMark::default(),
            sweep_cursor: 0,
            error: None,
        }
    }

    /// Returns the number of changed slots that the next piece of a log would save; `None` if the tracking has ended.
    pub fn count_for(&self, log: LogId) -> Option<usize> {
        let unsaved = self.unsaved.as_ref().map_or(0, |unsaved| unsaved.slots.len());
        (self.log == log && self.is_tracking()).then_some(self.changed.len() + unsaved)
    }

    #[inline]
    fn is_tracking(&self) -> bool {
        self.changes_left > 0 && self.accesses_left > 0
    }

    /// Returns `true` if neither the present piece nor the next one needs the marks.
    #[inline]
    pub fn is_useless(&self) -> bool {
        !self.is_tracking() && self.unsaved.is_none()
    }

    /// Marks a slot as changed. Returns `true` if it had an unsaved change from before the barrier.
    #[inline]
    pub fn mark_changed(&mut self, slot: usize) -> bool {
        if slot >= self.marks.len() {
            self.marks.resize(slot + 1, 0);
        }
        self.accesses_left = self.accesses_left.saturating_sub(1);

        let before = std::mem::replace(&mut self.marks[slot], self.changed_mark);
        if before != self.changed_mark && self.changes_left > 0 {
            self.changes_left -= 1;
            self.changed.push(slot);
        }
        before == self.unsaved_mark
    }

    /// Marks slots as changed, however many they are.
    pub fn mark_all_changed(&mut self, slots: &mut dyn Iterator<Item = usize>) {
        self.changes_left = usize::MAX;
        slots.for_each(|slot| _ = self.mark_changed(slot));
    }

    /// Starts a piece at a barrier, in a table with so many entries. Returns `false` if the tracking has ended.
    pub fn start_piece(&mut self, log: LogId, file: FileMark, entries: usize) -> bool {
        if self.count_for(log).is_none() {
            return false;
        }

        // An aborted checkpoint passes its changes on. The entries that it has encoded early have changed again anyway.
        let Unsaved { slots, mut removed, .. } = self.unsaved.take().unwrap_or_default();
        self.mark_all_changed(&mut slots.into_iter());
        removed.append(std::mem::take(&mut self.removed));

        let slots = std::mem::take(&mut self.changed);
        self.unsaved = Some(Unsaved { slots, removed, early: EncodedEntries::default() });
        std::mem::swap(&mut self.changed_mark, &mut self.unsaved_mark);
        self.file = file;
        self.changes_left = max_changes(entries);
        self.accesses_left = u64::MAX;
        true
    }

    /// Returns the next slot whose change from before the barrier is unsaved, and counts it as saved.
    fn next_unsaved(&mut self) -> Option<usize> {
        let slots = &mut self.unsaved.as_mut()?.slots;
        let mut latest_first = std::iter::from_fn(|| slots.pop());
        let slot = latest_first.find(|slot| self.marks[*slot] == self.unsaved_mark)?;
        self.marks[slot] = self.file.0;
        Some(slot)
    }

    fn write_changes(&mut self, piece: &mut PieceBuilder, put: &PutSlot<'_>) -> Result<bool> {
        self.error.take().map_or(Ok(()), Err)?;
        let Some(unsaved) = &mut self.unsaved else {
            return Ok(true);
        };
        piece.extend_removed(&std::mem::take(&mut unsaved.removed));
        piece.extend(&std::mem::take(&mut unsaved.early));

        while piece.spend_budget() {
            let Some(slot) = self.next_unsaved() else {
                self.unsaved = None;
                return Ok(true);
            };
            put(slot, piece)?;
        }
        Ok(false)
    }

    fn sweep(
        &mut self,
        old: FileMark,
        piece: &mut PieceBuilder,
        put: &PutSlot<'_>,
    ) -> Result<bool> {
        // The marks may be wrong, and the next checkpoint saves all entries anyway.
        if !self.is_tracking() {
            return Ok(true);
        }
        if std::mem::replace(&mut self.swept_file, old) != old {
            self.sweep_cursor = 0;
        }

        while self.sweep_cursor < self.marks.len() && piece.spend_budget() {
            let end = self.marks.len().min(self.sweep_cursor + SEARCHED_SLOTS);
            let Some(skipped) = memchr::memchr(old.0, &self.marks[self.sweep_cursor..end]) else {
                self.sweep_cursor = end;
                continue;
            };

            // With this mark, the entry is still as it was at the barrier.
            let slot = self.sweep_cursor + skipped;
            self.marks[slot] = self.file.0;
            self.sweep_cursor = slot + 1;
            put(slot, piece)?;
        }
        Ok(self.sweep_cursor >= self.marks.len())
    }

    /// Prepares for a move of all entries to so many other slots. Returns a function to call with each old and new slot.
    pub fn relocate(&mut self, slots: usize) -> impl FnMut(usize, usize) {
        let before = std::mem::replace(&mut self.marks, vec![self.file.0; slots]);
        self.sweep_cursor = 0;
        self.changed.clear();
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.slots.clear();
        }

        move |old, new| {
            let mark = before.get(old).copied().unwrap_or_default();
            self.marks[new] = mark;
            match &mut self.unsaved {
                Some(unsaved) if mark == self.unsaved_mark => unsaved.slots.push(new),
                _ if mark == self.changed_mark => self.changed.push(new),
                _ => {}
            }
        }
    }

    /// Returns the entries that the piece in progress still lacks, after [`Changes::before_all_change`].
    pub fn into_unsaved(self) -> Result<EncodedEntries> {
        self.error.map_or(Ok(self.unsaved.unwrap_or_default().early), Err)
    }

    fn note_error(&mut self, encoded: Result) {
        self.error = self.error.take().or(encoded.err());
    }
}

/// Adds the entry of a slot to a piece, if it has one.
type PutSlot<'a> = dyn Fn(usize, &mut PieceBuilder) -> Result + 'a;

impl<E> EntryFormat<E> {
    fn put(&self, entry: Option<&E>, piece: &mut PieceBuilder) -> Result {
        let Some(entry) = entry else { return Ok(()) };
        piece.put((self.hash)(entry), &|bytes| (self.encode)(entry, bytes))
    }
}

impl<E> Changes<E> {
    /// Starts to track a table whose entries are all in the first file of a log.
    pub fn new(log: LogId, format: EntryFormat<E>, slots: usize, entries: usize) -> Box<Self> {
        Box::new(Changes { format, slots: SlotMarks::new(log, slots, entries) })
    }

    #[inline]
    pub fn before_change(&mut self, slot: usize, entry: &E) {
        if self.slots.mark_changed(slot) {
            self.encode_early(entry);
        }
    }

    /// Notes the removal of an entry, after [`Changes::before_change`].
    pub fn after_removal(&mut self, entry: &E) {
        if !self.slots.is_tracking() {
            return;
        }

        let EntryFormat { hash, encode_removed, .. } = self.format;
        let encoded = self.slots.removed.put(hash(entry), |bytes| encode_removed(entry, bytes));
        self.slots.note_error(encoded);
        self.slots.changes_left -= 1;
    }

    /// Encodes all unsaved entries, and ends the tracking.
    pub fn before_all_change(&mut self, entry_at: EntryAt<'_, '_, E>) {
        while let Some(slot) = self.slots.next_unsaved() {
            if let Some(entry) = entry_at(slot) {
                self.encode_early(entry);
            }
        }
        self.slots.changes_left = 0;
    }

    #[cold]
    fn encode_early(&mut self, entry: &E) {
        let EntryFormat { hash, encode, .. } = self.format;
        if let Some(unsaved) = &mut self.slots.unsaved {
            let encoded = unsaved.early.put(hash(entry), |bytes| encode(entry, bytes));
            self.slots.note_error(encoded);
        }
    }

    /// Adds changes from before the barrier to a piece. Returns `true` after the last one.
    pub fn write(
        &mut self,
        piece: &mut PieceBuilder,
        entry_at: EntryAt<'_, '_, E>,
    ) -> Result<bool> {
        self.slots.write_changes(piece, &|slot, piece| self.format.put(entry_at(slot), piece))
    }

    /// Adds entries whose newest copies are in the file `old`. Returns `true` after the last one.
    pub fn sweep(
        &mut self,
        old: FileMark,
        piece: &mut PieceBuilder,
        entry_at: EntryAt<'_, '_, E>,
    ) -> Result<bool> {
        self.slots.sweep(old, piece, &|slot, piece| self.format.put(entry_at(slot), piece))
    }
}
