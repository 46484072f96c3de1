//! The log of a spilled state: all writes to its backing store since the latest export.
//!
//! Each entry of a piece has a [`Write`] and two lengths, then a key, and then a value or the end of a range.

use super::piece::PieceBuilder;
use super::reader::replay;
use super::writer::LogWriter;
use crate::checkpoint::backing_store::{BackingStore, Scan, WriteBatch, WriteOp};
use crate::checkpoint::codec::{decode_from, encode_into};
use crate::checkpoint::incremental::{IncrementalSnapshot, RestoredFiles};
use crate::checkpoint::keyed::KeyedSection;
use crate::checkpoint::schema::Input;
use crate::error::{Error, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The bytes and writes after which a store exports again. A restore holds up to twice as many in memory.
const MAX_LOGGED_BYTES: usize = 16 << 20;
const MAX_LOGGED_WRITES: usize = 200_000;

/// The deleted ranges after which a store exports again. Each slows down the reads of RocksDB until an export flushes it.
const MAX_LOGGED_RANGES: usize = 4096;

/// The size of the batches in which a restore repeats the writes.
const REPLAYED_BATCH_BYTES: usize = 1 << 20;

#[derive(Serialize, Deserialize)]
enum Write {
    Put,
    Delete,
    DeleteRange,
}

/// An export of a backing store, and the writes since its start.
pub(super) struct ExportLog {
    /// The checkpoint that has started the export, by its number among those of the operator.
    pub first_checkpoint: u64,
    /// `None` until the export is complete.
    export: Option<IncrementalSnapshot>,
    writer: LogWriter,
    /// The writes since the latest piece.
    unsaved: KeyedSection,
    bytes: usize,
    writes: usize,
    ranges: usize,
}

impl ExportLog {
    /// Begins a log at the start of an export.
    pub fn begin(first_checkpoint: u64, groups: u32) -> Self {
        ExportLog {
            first_checkpoint,
            export: None,
            writer: LogWriter::default(),
            unsaved: KeyedSection::new(groups),
            bytes: 0,
            writes: 0,
            ranges: 0,
        }
    }

    /// Takes the finished export, which must not have failed.
    pub fn set_export(&mut self, export: &IncrementalSnapshot) {
        self.export = Some(export.clone());
    }

    /// Counts a batch against the limits, before it is recorded.
    pub fn count(&mut self, batch: &WriteBatch) {
        self.bytes += batch.bytes();
        self.writes += batch.len();
        self.ranges += batch.iter().filter(|op| matches!(op, WriteOp::DeleteRange(..))).count();
    }

    /// Returns `true` if the log exceeds one of its limits by this factor.
    pub fn exceeds_limits(&self, factor: usize) -> bool {
        self.bytes > factor * MAX_LOGGED_BYTES
            || self.writes > factor * MAX_LOGGED_WRITES
            || self.ranges > factor * MAX_LOGGED_RANGES
    }

    pub fn record(&mut self, batch: &WriteBatch) -> Result {
        let mut header = Vec::new();
        for change in batch.iter() {
            let (write, key, rest) = match change {
                WriteOp::Put(key, value) => (Write::Put, key, value),
                WriteOp::Delete(key) => (Write::Delete, key, &[][..]),
                WriteOp::DeleteRange(from, until) => (Write::DeleteRange, from, until),
            };

            // Each key begins with its key group, and no range goes beyond one.
            let group = key.first_chunk().map_or(0, |group| u16::from_be_bytes(*group));
            header.clear();
            encode_into(&(write, key.len(), rest.len()), &mut header)?;
            self.unsaved.put_encoded(group.into(), &[&header, key, rest]);
        }
        Ok(())
    }

    /// Makes a piece of the writes since the previous one.
    pub fn finish_piece(&mut self) -> Result {
        if self.unsaved.entries() == 0 {
            return Ok(());
        }
        let empty = self.unsaved.fresh();
        self.writer.push(PieceBuilder::new(std::mem::replace(&mut self.unsaved, empty)))
    }

    /// Returns the export with all finished pieces; `None` if the export is missing, or a piece could not be stored.
    pub fn files(&self) -> Option<IncrementalSnapshot> {
        let export = self.export.as_ref().filter(|_| !self.writer.has_failed())?;
        Some(self.writer.add_to(export.clone()))
    }
}

/// Imports exported files into a store, and repeats the writes in their logs.
pub(crate) fn import_with_log(store: &mut dyn BackingStore, files: &RestoredFiles<'_>) -> Result {
    let exports: Vec<_> = files.images.iter().map(|image| without_log(image)).collect();
    let images = exports.iter().collect();
    store.import(&RestoredFiles { images, groups: files.groups.clone(), ..*files })?;

    for image in files.images.iter().filter(|image| image.index.has_log()) {
        LoggedWrites::read(files, image)?.repeat_in(store)?;
    }
    Ok(())
}

/// Returns a scan over the entries of one snapshot, with the writes in its log.
pub(crate) fn scan_with_log(
    store: &mut dyn BackingStore,
    files: &RestoredFiles<'_>,
    image: &IncrementalSnapshot,
) -> Result<Box<dyn Scan>> {
    let exported = store.scan_files(files, &without_log(image))?;
    if !image.index.has_log() {
        return Ok(exported);
    }
    Ok(Box::new(MergedScan { exported, logged: LoggedWrites::read(files, image)? }))
}

fn without_log(image: &IncrementalSnapshot) -> IncrementalSnapshot {
    let mut export = image.clone();
    export.index.files.retain(|shared| !shared.file.is_log());
    export
}

/// The effect of a log on its export.
#[derive(Default)]
struct LoggedWrites {
    /// The ranges that are deleted from the export, as the end for each start.
    ranges: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The last value of each key; `None` if it was deleted.
    keys: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl LoggedWrites {
    fn read(files: &RestoredFiles<'_>, image: &IncrementalSnapshot) -> Result<Self> {
        let mut writes = LoggedWrites::default();
        replay(files.storage()?, &image.index, &files.groups, &Error::user, &mut |changes| {
            let mut input = Input(changes.entries);
            while !input.0.is_empty() {
                let ((write, key_bytes, rest_bytes), header_bytes) = decode_from(input.0)?;
                input.take(header_bytes)?;
                let key = input.take(key_bytes)?.to_vec();
                writes.add(write, key, input.take(rest_bytes)?.to_vec());
            }
            Ok(())
        })?;
        Ok(writes)
    }

    fn add(&mut self, write: Write, key: Vec<u8>, rest: Vec<u8>) {
        match write {
            Write::Put => drop(self.keys.insert(key, Some(rest))),
            Write::Delete => drop(self.keys.insert(key, None)),
            Write::DeleteRange if key < rest => {
                self.keys.extract_if(key.clone()..rest.clone(), |_, _| true).for_each(drop);
                let end = self.ranges.entry(key).or_default();
                if *end < rest {
                    *end = rest;
                }
            }
            Write::DeleteRange => {}
        }
    }

    fn repeat_in(mut self, store: &mut dyn BackingStore) -> Result {
        let mut batch = WriteBatch::default();
        if !self.ranges.is_empty() {
            self.ranges.iter().for_each(|(from, until)| batch.delete_range(from, until));
            store.write(&batch)?;
        }

        while !self.keys.is_empty() {
            batch.clear();
            while batch.bytes() < REPLAYED_BATCH_BYTES
                && let Some((key, value)) = self.keys.pop_first()
            {
                batch.set(&key, value.as_deref());
            }
            store.write(&batch)?;
        }
        Ok(())
    }

    /// Removes and visits the values of all keys before `end`, or of all keys.
    fn visit_before(&mut self, end: Option<&[u8]>, visit: &mut Visit<'_>) -> Result {
        while let Some(first) = self.keys.first_entry()
            && end.is_none_or(|end| first.key().as_slice() < end)
        {
            if let (key, Some(value)) = first.remove_entry() {
                visit(&key, &value)?;
            }
        }
        Ok(())
    }

    /// Returns `true` if the log replaces or deletes an exported key. All earlier keys must have been visited.
    fn hides(&mut self, key: &[u8]) -> bool {
        while let Some(passed) = self.ranges.first_entry().filter(|range| &range.get()[..] <= key) {
            passed.remove();
        }
        self.ranges.keys().next().is_some_and(|from| &from[..] <= key)
            || self.keys.keys().next().is_some_and(|next| next == key)
    }
}

type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result + 'a;

struct MergedScan {
    exported: Box<dyn Scan>,
    logged: LoggedWrites,
}

impl Scan for MergedScan {
    fn wait(&mut self) -> Result {
        self.exported.wait()
    }

    fn next(&mut self, budget: usize, visit: &mut Visit<'_>) -> Result<bool> {
        let has_ended = self.exported.next(budget, &mut |key, value| {
            self.logged.visit_before(Some(key), visit)?;
            if self.logged.hides(key) { Ok(()) } else { visit(key, value) }
        })?;

        if has_ended {
            self.logged.visit_before(None, visit)?;
        }
        Ok(has_ended)
    }
}
