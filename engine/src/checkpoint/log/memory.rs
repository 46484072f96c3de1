//! The log of a state in memory.
//!
//! Its first file has all entries. Each later piece has the changes, and then twice as much of a *sweep*: the entries whose
//! newest copies are in the oldest file. Once that file has none left, it is dropped. So no large snapshot ever competes with
//! the small ones for the disk, and the log has at most about three times the size of the state.

use super::manifest::{LiveSlices, LogManifest};
use super::piece::{Amount, PieceBuilder};
use super::writer::LogWriter;
use super::{FORMAT, LogLimits};
use crate::checkpoint::codec::encode;
use crate::checkpoint::error::CheckpointError;
use crate::checkpoint::incremental::{FilesIndex, IncrementalSnapshot};
use crate::checkpoint::keyed::KeyedSection;
use crate::error::Result;
use crate::hash::random;
use std::collections::VecDeque;

/// The size of a piece for each byte, and each entry, of its changes.
const PIECE_PER_CHANGE: u64 = 3;

/// A file ends at this fraction of the log. More files would lengthen each checkpoint's metadata, and fewer its restore.
const FILES_PER_LOG: u64 = 16;

/// The least number of pieces of the smallest size in a file, as a new file costs a second sync.
const MIN_PIECES_PER_FILE: u64 = 8;

/// The pieces within which the sweep visits all entries, if each piece is a file.
const MAX_FILES_PER_SWEEP: u64 = 200;

/// The logged entries for each present one from which the log begins again, as after the end of a large window.
const MAX_LOGGED_PER_ENTRY: u64 = 4;

/// Tells logs apart, because an operator may swap its tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogId(u64);

/// Stands for one file of a log. That of the first file is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileMark(pub(crate) u8);

impl FileMark {
    /// The number of marks, which are used in turn. A table needs the other two values of a byte.
    pub(crate) const COUNT: u8 = 254;

    fn plus(self, files: usize) -> FileMark {
        FileMark(((usize::from(self.0) + files) % usize::from(FileMark::COUNT)) as u8)
    }
}

/// State in memory that can tell its changes. For each entry, it remembers the file that has the newest copy.
pub trait LoggedState {
    /// Returns the number of entries.
    fn entries(&self) -> usize;

    /// Returns the present slices, if this is the state of a window.
    fn live_slices(&self) -> Option<LiveSlices> {
        None
    }

    /// Returns `true` if entries can change while they are only read, so that a log would miss changes.
    fn hides_changes(&self) -> bool {
        false
    }

    /// Starts to track changes at a barrier whose snapshot becomes the first file of a log.
    fn start_tracking(&mut self, log: LogId);

    /// Stops to track changes.
    fn stop_tracking(&mut self);

    /// Gives up the tracking after this many more changes, also of the same entries, unless a barrier comes first.
    fn limit_tracking(&mut self, _accesses: u64) {}

    /// Starts a piece for `file` at a barrier. Returns `false` if the changes are unknown, or too many.
    fn start_piece(&mut self, log: LogId, file: FileMark) -> bool;

    /// Returns `false` if the operator has replaced the state since the barrier.
    fn has_piece_for(&self, _log: LogId) -> bool {
        true
    }

    /// Adds changes from before the barrier. Returns `true` after the last one.
    fn write_changes(&mut self, piece: &mut PieceBuilder) -> Result<bool>;

    /// Adds entries whose newest copies are in the file `old`. Returns `true` after the last one.
    fn sweep(&mut self, old: FileMark, piece: &mut PieceBuilder) -> Result<bool>;
}

#[derive(Debug)]
struct LogFile {
    amount: Amount,
    /// Grows from 0 with each checkpoint. At 1, the file is due for renewal.
    age: f64,
}

impl LogFile {
    fn is_old(&self) -> bool {
        self.age >= 1.0
    }
}

/// The log of one state in memory.
#[derive(Debug)]
pub(super) struct MemoryLog {
    id: LogId,
    limits: LogLimits,
    writer: LogWriter,
    /// The files, oldest first; empty while the first one is made.
    files: VecDeque<LogFile>,
    oldest_file: FileMark,
    /// The number of old files that the sweep has finished.
    swept_files: usize,
    /// The piece in progress, and the position of its file in `files`.
    pending: Option<(PieceBuilder, usize)>,
    /// The state's entries and slices at the latest barrier.
    entries: u64,
    slices: Option<LiveSlices>,
}

impl MemoryLog {
    /// Begins a log at a barrier. [`MemoryLog::add_first_file`] must follow.
    pub fn begin(state: &mut dyn LoggedState, limits: LogLimits) -> Self {
        let id = LogId(random());
        state.start_tracking(id);

        MemoryLog {
            id,
            limits,
            writer: LogWriter::default(),
            files: VecDeque::new(),
            oldest_file: FileMark::default(),
            swept_files: 0,
            pending: None,
            entries: state.entries() as u64,
            slices: state.live_slices(),
        }
    }

    pub fn add_first_file(&mut self, entries: KeyedSection) -> Result {
        self.pending = Some((PieceBuilder::new(entries), 0));
        self.end_piece()
    }

    pub fn has_files(&self) -> bool {
        !self.files.is_empty()
    }

    fn total(&self) -> Amount {
        self.files.iter().fold(Amount::default(), |sum, file| sum + file.amount)
    }

    /// Returns the size of the log with the piece in progress.
    pub fn bytes(&self) -> u64 {
        self.total().bytes + self.pending.as_ref().map_or(0, |(piece, _)| piece.amount.bytes)
    }

    /// Starts a piece at a barrier. Returns `false` if the state must be saved whole instead.
    pub fn start_piece(
        &mut self,
        state: &mut dyn LoggedState,
        groups: u32,
        limits: LogLimits,
    ) -> Result<bool> {
        // The state counts on what an aborted checkpoint has taken from it, and still has the rest.
        self.end_piece()?;

        // Not earlier: the sweep has left entries that changed after its barrier to this piece.
        for _ in self.files.drain(..std::mem::take(&mut self.swept_files)) {
            self.writer.drop_oldest_file();
            self.oldest_file = self.oldest_file.plus(1);
        }

        self.limits = limits;
        for file in &mut self.files {
            file.age += 1.0 / limits.checkpoints_per_renewal as f64;
        }

        self.entries = state.entries() as u64;
        self.slices = state.live_slices();
        let position = self.files.len() - usize::from(self.has_room_in_newest_file());
        let can_continue = self.has_files()
            && !self.writer.has_failed()
            && position < usize::from(FileMark::COUNT)
            && self.total().entries <= self.entries * MAX_LOGGED_PER_ENTRY;

        self.pending = Some((PieceBuilder::new(KeyedSection::new(groups)), position));
        Ok(can_continue && state.start_piece(self.id, self.oldest_file.plus(position)))
    }

    fn has_room_in_newest_file(&self) -> bool {
        let min_bytes = self.limits.min_piece_bytes * MIN_PIECES_PER_FILE;
        let max_bytes = min_bytes.max(self.total().bytes / FILES_PER_LOG);
        self.limits.appends
            && self
                .files
                .back()
                .is_some_and(|newest| newest.amount.bytes < max_bytes && !newest.is_old())
    }

    /// Continues the piece by about `budget` entries. Returns `true` once it is complete.
    pub fn write_piece(&mut self, state: &mut dyn LoggedState, budget: usize) -> Result<bool> {
        let has_old_file = self.files.front().is_some_and(LogFile::is_old);
        let Some((piece, position)) = &mut self.pending else {
            return Ok(true);
        };
        piece.budget = budget;

        if piece.quota.is_none() {
            if !state.has_piece_for(self.id) {
                self.writer.fail(replaced_table());
                return Ok(true);
            }
            if !state.write_changes(piece)? {
                return Ok(false);
            }

            let is_idle = piece.amount.entries == 0 && !has_old_file;
            let quota = quota(piece.amount, self.entries, &self.limits);
            piece.quota = Some(if is_idle { Amount::default() } else { quota });
        }

        while !piece.is_full() && self.swept_files < *position && state.has_piece_for(self.id) {
            if state.sweep(self.oldest_file.plus(self.swept_files), piece)? {
                self.swept_files += 1;
            } else if !piece.is_full() {
                return Ok(false);
            }
        }
        self.end_piece()?;
        Ok(true)
    }

    fn end_piece(&mut self) -> Result {
        let pending = self.pending.take().filter(|(piece, _)| piece.amount.entries > 0);
        let Some((piece, position)) = pending else {
            return Ok(());
        };

        if let Some(file) = self.files.get_mut(position) {
            file.amount = file.amount + piece.amount;
            return self.writer.push(piece);
        }
        self.files.push_back(LogFile { amount: piece.amount, age: 0.0 });
        self.writer.push_to_new_file(piece)
    }

    /// Returns the state as it was at the latest barrier.
    pub fn snapshot(&self) -> Result<IncrementalSnapshot> {
        let total = self.total();
        let live_bytes = total.bytes / total.entries.max(1) * self.entries;
        let index =
            FilesIndex { format: FORMAT.to_owned(), entries: self.entries, ..Default::default() };

        let manifest = encode(&LogManifest { live_bytes, slices: self.slices })?;
        Ok(self.writer.add_to(IncrementalSnapshot { index, manifest, ..Default::default() }))
    }
}

/// Returns the amount up to which the sweep fills a piece with these changes, in a state with so many entries.
fn quota(changes: Amount, entries: u64, limits: &LogLimits) -> Amount {
    let max_pieces = if limits.appends { u64::MAX } else { MAX_FILES_PER_SWEEP };
    let min_swept = entries.div_ceil(max_pieces.min(limits.checkpoints_per_renewal));
    Amount {
        entries: (changes.entries * PIECE_PER_CHANGE).max(changes.entries + min_swept),
        bytes: (changes.bytes * PIECE_PER_CHANGE).max(limits.min_piece_bytes),
    }
}

fn replaced_table() -> CheckpointError {
    CheckpointError::Failed {
        action: "save",
        path: "the changes of a table".to_owned(),
        reason: "its operator has replaced it during the snapshot".to_owned(),
        advice: "empty the table with `clear` or `drain` instead",
    }
}
