//! Reads some key groups of a log, and verifies them. Bytes beyond the length that a checkpoint names are never read, so a torn
//! end does no harm.

use super::piece::{HEADER_BYTES, PieceGroup, index_checksum};
use crate::checkpoint::checksum::Checksum;
use crate::checkpoint::codec::decode;
use crate::checkpoint::error::CheckpointError;
use crate::checkpoint::incremental::FilesIndex;
use crate::checkpoint::metadata::FileRef;
use crate::checkpoint::progress;
use crate::checkpoint::storage::CheckpointStorage;
use crate::checkpoint::transfers::transfer_all;
use crate::error::{Error, Result};
use std::collections::VecDeque;
use std::ops::Range;

/// The most bytes of one request, unless a single key group is larger.
const MAX_REQUEST_BYTES: u64 = if cfg!(test) { 256 } else { 4 << 20 };

/// The size up to which a piece is read together with its successors. Alone, each would take three requests.
const SMALL_PIECE_BYTES: u64 = if cfg!(test) { 128 } else { 64 << 10 };

/// The bytes that a request after a small piece fetches. They are wasted if a large piece follows.
const SMALL_PIECES_REQUEST_BYTES: u64 = 1 << 20;

/// The files of a bucket whose first requests are made at the same time. Most have no more than one piece.
const FILES_AT_ONCE: usize = 6;

/// The changes of one key group in one piece.
pub(crate) struct GroupChanges<'a> {
    pub group: u32,
    pub removed: &'a [u8],
    pub entries: &'a [u8],
}

/// Calls `visit` with all changes of these key groups, oldest first. `unreadable` words the errors of the storage.
pub(crate) fn replay(
    storage: &dyn CheckpointStorage,
    index: &FilesIndex,
    groups: &Range<u32>,
    unreadable: &dyn Fn(CheckpointError) -> Error,
    visit: &mut dyn FnMut(GroupChanges<'_>) -> Result,
) -> Result {
    let wants_all =
        index.groups.is_some_and(|(first, last)| groups.contains(&first) && groups.contains(&last));
    let files: Vec<&FileRef> = index.log_files().collect();
    let at_once = if storage.can_append() { 1 } else { FILES_AT_ONCE };

    for files in files.chunks(at_once) {
        let readers = transfer_all(storage, files, at_once, |file| {
            let mut reader = PieceReader::new(file, 0..file.length, groups.clone());
            reader.reads_ahead = wants_all;
            reader.fetch_next_group(storage)?;

            // In a bucket, a file with further pieces is the copy of one on a disk. Two requests for each would take hours.
            reader.reads_ahead |= !storage.can_append();
            Ok(reader)
        });

        for mut reader in readers.map_err(unreadable)? {
            while let Some(changes) = reader.next_group(storage).map_err(unreadable)? {
                visit(changes)?;
            }
        }
    }
    Ok(())
}

/// Reads all key groups of a log, from its newest piece to its oldest.
pub(crate) struct NewestFirst {
    files: Vec<FileRef>,
    /// The pieces of the present file that are still to come.
    pieces: Vec<PieceReader>,
}

impl NewestFirst {
    pub fn new(index: &FilesIndex) -> Self {
        NewestFirst { files: index.log_files().cloned().collect(), pieces: Vec::new() }
    }

    pub fn next_group(
        &mut self,
        storage: &dyn CheckpointStorage,
    ) -> Result<Option<GroupChanges<'_>>, CheckpointError> {
        self.pieces.pop_if(|piece| piece.unread.is_empty() && piece.wanted.is_empty());

        if self.pieces.is_empty()
            && let Some(file) = self.files.pop()
        {
            // A piece only tells where the next one begins.
            let mut indexes = PieceReader::new(&file, 0..file.length, 0..0);
            while !indexes.unread.is_empty() {
                let start = indexes.unread.start;
                indexes.read_index(storage)?;
                self.pieces.push(PieceReader::new(&file, start..indexes.unread.start, 0..u32::MAX));
            }
        }
        self.pieces.last_mut().map_or(Ok(None), |piece| piece.next_group(storage))
    }
}

/// Reads consecutive pieces of one file.
struct PieceReader {
    path: String,
    /// The pieces whose indexes are still to come.
    unread: Range<u64>,
    groups: Range<u32>,
    /// `true` if a request may include other key groups and later pieces.
    reads_ahead: bool,
    /// `true` if the present piece is small, so that the next ones probably are too.
    has_small_piece: bool,
    /// The key groups of the present piece that are still to come, each with its place in the file.
    wanted: VecDeque<(PieceGroup, Range<u64>)>,
    /// The offset of the latest request, and its answer.
    fetched_from: u64,
    fetched: Vec<u8>,
}

impl PieceReader {
    fn new(file: &FileRef, pieces: Range<u64>, groups: Range<u32>) -> Self {
        PieceReader {
            path: file.path.clone(),
            unread: pieces,
            groups,
            reads_ahead: false,
            has_small_piece: false,
            wanted: VecDeque::new(),
            fetched_from: 0,
            fetched: Vec::new(),
        }
    }

    fn next_group(
        &mut self,
        storage: &dyn CheckpointStorage,
    ) -> Result<Option<GroupChanges<'_>>, CheckpointError> {
        self.fetch_next_group(storage)?;
        let Some((index, range)) = self.wanted.pop_front() else {
            return Ok(None);
        };

        let bytes = self.bytes(&range);
        if Checksum::of(bytes) != index.checksum {
            return Err(self.damaged(storage, &range, "their checksum is wrong"));
        }
        let (removed, entries) = bytes.split_at(index.removed_bytes as usize);
        Ok(Some(GroupChanges { group: index.group, removed, entries }))
    }

    fn fetch_next_group(&mut self, storage: &dyn CheckpointStorage) -> Result<(), CheckpointError> {
        while self.wanted.is_empty() && !self.unread.is_empty() {
            self.read_index(storage)?;
        }
        match self.wanted.front() {
            Some((_, range)) => self.fetch(storage, &range.clone()),
            None => Ok(()),
        }
    }

    fn read_index(&mut self, storage: &dyn CheckpointStorage) -> Result<(), CheckpointError> {
        let offset = self.unread.start;
        let header = offset..offset.saturating_add(HEADER_BYTES);
        self.fetch(storage, &header)?;
        let (length, checksum) = self.bytes(&header).split_at(size_of::<u32>());
        let length = u32::from_le_bytes(length.try_into().expect("it has 4 bytes"));
        let checksum = u64::from_le_bytes(checksum.try_into().expect("it has 8 bytes"));

        let range = header.end..header.end.saturating_add(length.into());
        self.fetch(storage, &range)?;
        let bytes = self.bytes(&range);
        if index_checksum(&self.path, offset, bytes) != Checksum(checksum) {
            return Err(self.damaged(storage, &range, "they are not the index that was written"));
        }
        let index: Vec<PieceGroup> =
            decode(bytes).map_err(|error| self.damaged(storage, &range, error.message()))?;

        let mut end = range.end;
        for group in index {
            let start = end;
            end = start.saturating_add(group.removed_bytes).saturating_add(group.entry_bytes);
            if self.groups.contains(&group.group) {
                self.wanted.push_back((group, start..end));
            }
        }
        self.has_small_piece = end - offset <= SMALL_PIECE_BYTES;
        self.unread.start = end;
        Ok(())
    }

    /// Brings a range into memory, together with what is probably needed next.
    fn fetch(
        &mut self,
        storage: &dyn CheckpointStorage,
        range: &Range<u64>,
    ) -> Result<(), CheckpointError> {
        if range.end > self.unread.end {
            return Err(self.damaged(storage, range, "they lie beyond the checkpoint's end"));
        }
        let fetched_until = self.fetched_from + self.fetched.len() as u64;
        if range.end <= fetched_until {
            return Ok(());
        }

        let useful_until = match self.wanted.back() {
            _ if self.reads_ahead => self.unread.end,
            _ if self.has_small_piece => {
                self.unread.end.min(range.start.saturating_add(SMALL_PIECES_REQUEST_BYTES))
            }
            Some((_, last)) => last.end.min(self.unread.end),
            None => range.end,
        };
        let start = range.start.max(fetched_until);
        let end = useful_until.min(start.saturating_add(MAX_REQUEST_BYTES)).max(range.end);

        // The previous request may have ended within the range.
        let kept = (start - range.start) as usize;
        self.fetched = self.fetched[self.fetched.len() - kept..].to_vec();
        self.fetched_from = range.start;

        let bytes = storage.read_range(&self.path, start, end - start)?;
        if (bytes.len() as u64) < end - start {
            return Err(self.damaged(storage, &(start..end), "the file ends before them"));
        }
        progress::fetched(bytes.len());
        if self.fetched.is_empty() {
            self.fetched = bytes;
        } else {
            self.fetched.extend(bytes);
        }
        Ok(())
    }

    /// Returns a range that was fetched.
    fn bytes(&self, range: &Range<u64>) -> &[u8] {
        let start = (range.start - self.fetched_from) as usize;
        &self.fetched[start..(range.end - self.fetched_from) as usize]
    }

    fn damaged(
        &self,
        storage: &dyn CheckpointStorage,
        range: &Range<u64>,
        reason: &str,
    ) -> CheckpointError {
        let section = format!("{} bytes from {} on", range.end - range.start, range.start);
        CheckpointError::damaged(&storage.location(&self.path), &section, reason)
    }
}
