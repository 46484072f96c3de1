//! Turns a sink of rows into a sink of their changes, for a compacted topic.

use super::KafkaSinkBuilder;
use crate::kafka::sink::formats::{FieldEncoder, FieldFormat};
use crate::mapping::json_out;
use serde::Serialize;
use tidegate_engine::change::Change;
use tidegate_engine::error::Result;

impl<T: 'static> KafkaSinkBuilder<T> {
    /// Writes changes: the new row as the value, and a tombstone for a deletion. The key is the change's as JSON, unless
    /// `key` or `encoded_key` follows. Such calls, whose functions get a record, must come after this one.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let totals: KafkaSink<Change<u64, i64>> =
    ///     KafkaSink::json().changes().bootstrap_servers("localhost:9092").topic("totals").exactly_once("totals").build()?;
    /// # Ok::<(), Error>(())
    /// ```
    pub fn changes<K: Serialize + 'static>(self) -> KafkaSinkBuilder<Change<K, T>> {
        let needs_row = !self.fields.is_empty()
            || self.tombstone.is_some()
            || self.choose.is_some()
            || self.record.is_some()
            || self.formats.iter().any(|format| format.is_key());

        let mut formats: Vec<Box<dyn FieldFormat<Change<K, T>>>> = vec![Box::new(JsonKey)];
        formats.extend(self.formats.into_iter().map(|format| Box::new(NewRow(format)) as _));

        let new_row = move |change: &Change<K, T>, into: &mut Vec<u8>| {
            change.after.as_ref().map_or(Ok(()), |row| self.value.serialize(row, into))
        };
        KafkaSinkBuilder {
            formats,
            settings: self.settings,
            needs_deleted_rows: needs_row,
            ..KafkaSinkBuilder::new(new_row)
        }
        .tombstone_if(|change| change.after.is_none())
    }
}

/// Writes the key of a change, if the message has no other.
struct JsonKey;

impl<K: Serialize, T> FieldFormat<Change<K, T>> for JsonKey {
    fn begin(&self, _topic: Option<&str>) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }

    fn open(&self, _begun: &[u8]) -> Result<FieldEncoder<Change<K, T>>> {
        Ok(Box::new(|change, record| {
            if record.key().is_empty() {
                json_out::write(&change.key, record.key())
            } else {
                Ok(())
            }
        }))
    }
}

/// Applies the format of rows to the new row of a change.
struct NewRow<T>(Box<dyn FieldFormat<T>>);

impl<K, T: 'static> FieldFormat<Change<K, T>> for NewRow<T> {
    fn begin(&self, topic: Option<&str>) -> Result<Vec<u8>> {
        self.0.begin(topic)
    }

    fn open(&self, begun: &[u8]) -> Result<FieldEncoder<Change<K, T>>> {
        let mut encode = self.0.open(begun)?;
        Ok(Box::new(move |change, record| {
            change.after.as_ref().map_or(Ok(()), |row| encode(row, record))
        }))
    }
}
