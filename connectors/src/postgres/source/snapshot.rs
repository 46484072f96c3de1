//! Merges the present rows of a table into its log.
//!
//! The transaction that reads a chunk writes a mark into the log, and the rows are emitted there. All changes that the chunk has
//! seen precede its mark, so no row is too new. A row is too old if a change precedes the mark that the chunk hasn't seen. Such a
//! row is dropped: the log has delivered its successor.

use super::catalog::Catalog;
use super::chunks::{Chunk, Request};
use super::database::Database;
use crate::kit::reader_thread::{ReaderThread, Received};
use crate::postgres::shape::{Row, Shape};
use std::collections::HashMap;
use std::sync::Arc;
use tidegate_engine::error::Result;
use tidegate_engine::hash::random;
use tidegate_engine::waker::Waker;

/// The limit of the keys that change between two marks. Beyond it, the chunk is read again.
const MAX_CHANGED_BYTES: usize = 32 << 20;
/// The memory of a key, besides its text.
const ENTRY_BYTES: usize = 128;

/// The meaning of a mark in the log.
pub(super) enum Marked {
    /// It belongs to somebody else, or to a try that has failed.
    Nothing,
    /// Its chunk has not arrived yet.
    Pending,
    Rows(Chunk),
    /// It is unknown which rows are too old, so the snapshot must start again at its present key.
    Outdated,
}

pub(super) struct Snapshot {
    pub table: usize,
    prefix: String,
    chunks: ReaderThread<Chunk>,
    next: Option<Chunk>,
    /// The last transaction that has changed each key, unless a chunk has seen it.
    changed: HashMap<Vec<String>, u32>,
    changed_bytes: usize,
}

impl Snapshot {
    pub fn start(
        database: &Database,
        catalog: Arc<Catalog>,
        table: usize,
        after: Vec<String>,
        waker: Waker,
    ) -> Result<Self> {
        let prefix = format!("tidegate-{:016x}", random());
        let chunks =
            Request { catalog, table, after, prefix: prefix.clone() }.start(database, waker)?;
        Ok(Snapshot {
            table,
            prefix,
            chunks,
            next: None,
            changed: HashMap::new(),
            changed_bytes: 0,
        })
    }

    /// Takes the next chunk or the error of the thread.
    pub fn poll(&mut self) -> Result {
        if self.next.is_none()
            && let Received::Item(chunk) = self.chunks.poll()?
        {
            self.next = Some(chunk);
        }
        Ok(())
    }

    pub fn note_change(&mut self, shape: &Shape, row: Row<'_>, transaction: u32) {
        if self.changed_bytes <= MAX_CHANGED_BYTES {
            let key = shape.owned_key(row);
            let bytes = size_of_key(&key);
            if self.changed.insert(key, transaction).is_none() {
                self.changed_bytes += bytes;
            }
        }
    }

    pub fn reach_mark(&mut self, prefix: &str, content: &[u8]) -> Result<Marked> {
        if prefix != self.prefix {
            return Ok(Marked::Nothing);
        }
        if self.changed_bytes > MAX_CHANGED_BYTES {
            return Ok(Marked::Outdated);
        }

        self.poll()?;
        let Some(mut chunk) = self.next.take_if(|chunk| chunk.mark.as_bytes() == content) else {
            return Ok(if self.next.is_some() { Marked::Nothing } else { Marked::Pending });
        };

        self.changed.retain(|_, transaction| !chunk.visibility.sees(*transaction));
        self.changed_bytes = self.changed.keys().map(|key| size_of_key(key)).sum();
        if !self.changed.is_empty() {
            chunk.rows.retain(|row| {
                !self.changed.contains_key(&chunk.shape.owned_key(Row::Queried(row)))
            });
        }
        Ok(Marked::Rows(chunk))
    }
}

fn size_of_key(key: &[String]) -> usize {
    key.iter().map(|text| ENTRY_BYTES + text.len()).sum()
}
