//! The rows and steps that wait for their checkpoint, and the form in which that stores them.

use super::Row;
use crate::kit::buffered_writer::RecordLimit;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::error::Result;

/// The memory of a row, besides its key and its value.
const ROW_BYTES: usize = 100;

/// The value of a key; `None` for its deletion.
type Value = Option<Vec<u8>>;

/// A committable. A new form gets a new variant.
#[derive(Serialize, Deserialize)]
enum Stored {
    First(HashMap<Vec<u8>, Value>),
    /// Only while a source repairs the table, so that earlier versions can read all others.
    InReading(Epoch),
}

/// The work between two barriers.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Epoch {
    rows: HashMap<Vec<u8>, Value>,
    /// The reading that has brought the rows.
    pub reading: Option<u64>,
    /// The steps that follow the rows, each with its reading.
    pub steps: Vec<(Step, u64)>,
}

impl Epoch {
    pub fn decode(committable: &[u8]) -> Result<Self> {
        Ok(match codec::decode(committable)? {
            Stored::First(rows) => Epoch { rows, ..Epoch::default() },
            Stored::InReading(epoch) => epoch,
        })
    }

    pub fn take_rows(&mut self) -> impl Iterator<Item = Row> + use<> {
        std::mem::take(&mut self.rows).into_iter().map(|(key, value)| Row {
            key,
            is_deletion: value.is_none(),
            value: value.unwrap_or_default(),
        })
    }
}

/// The last row of each key since the last barrier, and the steps of a reading.
pub(super) struct Held {
    epoch: Epoch,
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
            epoch: Epoch::default(),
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
            self.bytes -= self.epoch.rows.insert(key, value).as_ref().map_or(0, size);
        }
        self.update_limit();
    }

    /// Returns the reading that brings the present rows.
    pub fn reading(&self) -> Option<u64> {
        self.epoch.reading
    }

    pub fn mark(&mut self, step: Step, reading: u64) {
        match step {
            Step::Begin => self.epoch.reading = Some(reading),
            // Each complete checkpoint commits all rows anyway.
            Step::Flush => {}
            Step::Sweep | Step::Close => self.epoch.steps.push((step, reading)),
        }
    }

    /// Takes the epoch as a committable, which is empty if there is nothing to do.
    pub fn prepare(&mut self) -> Result<Vec<u8>> {
        let epoch = std::mem::take(&mut self.epoch);
        self.epoch.reading =
            epoch.reading.filter(|reading| !epoch.steps.contains(&(Step::Close, *reading)));

        let stored = match epoch {
            Epoch { ref rows, ref steps, .. } if rows.is_empty() && steps.is_empty() => {
                return Ok(Vec::new());
            }
            Epoch { rows, reading: None, steps } if steps.is_empty() => Stored::First(rows),
            epoch => Stored::InReading(epoch),
        };
        let committable = codec::encode(&stored)?;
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Checkpoints contain these bytes: the variant, one row, the reading 300, and two steps of it.
    const IN_READING: [u8; 21] =
        [1, 1, 1, b'k', 1, 2, b'v', b'w', 1, 251, 44, 1, 2, 2, 251, 44, 1, 3, 251, 44, 1];

    #[test]
    fn the_rows_and_steps_of_a_reading_keep_their_stored_form() {
        let mut held = Held::new(1000);
        held.mark(Step::Begin, 300);
        held.add(vec![Row { key: b"k".to_vec(), value: b"vw".to_vec(), is_deletion: false }]);
        held.mark(Step::Sweep, 300);
        held.mark(Step::Close, 300);
        assert_eq!(held.prepare().unwrap(), IN_READING);

        let epoch = Epoch::decode(&IN_READING).unwrap();
        assert_eq!(epoch.rows, HashMap::from([(b"k".to_vec(), Some(b"vw".to_vec()))]));
        assert_eq!(epoch.reading, Some(300));
        assert_eq!(epoch.steps, [(Step::Sweep, 300), (Step::Close, 300)]);
    }
}
