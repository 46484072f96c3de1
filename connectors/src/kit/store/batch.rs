//! The rows of a store, and the form in which they wait for their thread.

use std::collections::HashSet;
use std::sync::Arc;

/// A key with its new value, or its deletion.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Row {
    /// Rows with equal bytes here replace each other.
    pub key: Vec<u8>,
    /// The record, in any form that the store's `write` understands.
    pub value: Vec<u8>,
    /// `true` if the key is deleted.
    pub is_deletion: bool,
}

/// The rows of one call.
#[derive(Clone, Debug)]
pub struct Batch {
    pub(super) rows: Arc<[Row]>,
    pub(super) version: Version,
}

impl Batch {
    /// Returns at least one row. No two have the same key.
    pub fn rows(&self) -> &[Row] {
        &self.rows
    }

    /// Returns its place among all batches of its sink. It is the same at each try.
    pub fn version(&self) -> &Version {
        &self.version
    }
}

/// Tells a store whether a request is outdated: it comes from a replaced run, or was stuck in the network.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Version {
    /// Identifies the sink in all runs of its job.
    pub sink: String,
    /// The result of [`Store::take_over`](super::Store::take_over) in this attempt.
    pub token: u64,
    /// The subtask that sends the batch.
    pub subtask: u32,
    /// Counts the batches of this subtask and attempt, from 1.
    pub number: u64,
}

/// A row, and the reason if its record could not be encoded.
pub(super) struct Entry {
    pub row: Row,
    pub error: Option<String>,
}

impl Entry {
    /// Appends it to a buffer, so that the subtask allocates nothing for a record.
    pub fn append_to(&self, buffer: &mut Vec<u8>) {
        let Entry { row, error } = self;
        buffer.extend([u8::from(row.is_deletion), u8::from(error.is_some())]);
        for part in [&row.key, &row.value, error.as_deref().unwrap_or_default().as_bytes()] {
            buffer.extend(part.len().to_ne_bytes());
            buffer.extend_from_slice(part);
        }
    }

    /// Removes the first entry of a buffer.
    pub fn take_from(buffer: &mut &[u8]) -> Option<Entry> {
        let is_deletion = *buffer.split_off_first()? == 1;
        let has_error = *buffer.split_off_first()? == 1;
        let row = Row {
            key: take_part(buffer)?.to_vec(),
            value: take_part(buffer)?.to_vec(),
            is_deletion,
        };

        let error = String::from_utf8_lossy(take_part(buffer)?);
        Some(Entry { row, error: has_error.then(|| error.into_owned()) })
    }
}

fn take_part<'a>(buffer: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = buffer.split_first_chunk()?;
    *buffer = rest;
    buffer.split_off(..usize::from_ne_bytes(*length))
}

/// Removes each row that a later one replaces.
pub(super) fn keep_last_of_keys(rows: &mut Vec<Row>) {
    let mut later = HashSet::with_capacity(rows.len());
    let mut are_last: Vec<bool> = rows.iter().rev().map(|row| later.insert(&row.key)).collect();
    rows.retain(|_| are_last.pop() == Some(true));
}
