//! The rows that wait for their checkpoint, and the form in which that stores them.

use super::Row;
use crate::kit::buffered_writer::RecordLimit;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::Result;

/// The memory of a row, besides its key and its value.
const ROW_BYTES: usize = 100;

/// The value of a key; `None` for its deletion.
type Value = Option<Vec<u8>>;

/// A committable. A new form gets a new variant.
#[derive(Serialize, Deserialize)]
enum Stored {
    First(HashMap<Vec<u8>, Value>),
}

/// The last row of each key since the last barrier.
pub(super) struct Held {
    rows: HashMap<Vec<u8>, Value>,
    bytes: usize,
    /// The size of the committables that are not written yet.
    prepared_bytes: usize,
    budget: usize,
    /// Makes the job take a checkpoint early, and wait for its commit.
    pub limit: RecordLimit,
}

impl Held {
    pub fn new(budget: usize) -> Self {
        Held {
            rows: HashMap::new(),
            bytes: 0,
            prepared_bytes: 0,
            budget,
            limit: RecordLimit::new(u64::MAX),
        }
    }

    pub fn add(&mut self, rows: Vec<Row>) {
        for Row { key, value, is_deletion } in rows {
            let key_bytes = key.len();
            let size = |value: &Value| ROW_BYTES + key_bytes + value.as_ref().map_or(0, Vec::len);
            let value = (!is_deletion).then_some(value);

            self.bytes += size(&value);
            self.bytes -= self.rows.insert(key, value).as_ref().map_or(0, size);
        }
        self.update_limit();
    }

    /// Takes the rows as a committable, which is empty if there are none.
    pub fn prepare(&mut self) -> Result<Vec<u8>> {
        if self.rows.is_empty() {
            return Ok(Vec::new());
        }

        let committable = codec::encode(&Stored::First(std::mem::take(&mut self.rows)))?;
        self.bytes = 0;
        self.prepared_bytes += committable.len();
        Ok(committable)
    }

    /// Makes room, because a committable is written.
    pub fn release(&mut self, committable: &[u8]) {
        self.prepared_bytes = self.prepared_bytes.saturating_sub(committable.len());
        self.update_limit();
    }

    fn update_limit(&self) {
        let is_full = self.bytes + self.prepared_bytes > self.budget;
        self.limit.set(if is_full { 0 } else { u64::MAX });
    }
}

pub(super) fn rows_of(committable: &[u8]) -> Result<impl Iterator<Item = Row>> {
    let Stored::First(rows) = codec::decode(committable)?;
    Ok(rows.into_iter().map(|(key, value)| Row {
        key,
        is_deletion: value.is_none(),
        value: value.unwrap_or_default(),
    }))
}
