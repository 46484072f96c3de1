//! Reads the changes of a table: from Debezium's topics, and from compacted ones.

mod envelope;
mod placeholder;
#[cfg(test)]
#[cfg(feature = "avro")]
mod tests;

use super::formats::{KeyValue, decode_now};
use super::{ConsumerRecord, Deserializer, KafkaSource, KafkaSourceBuilder};
#[cfg(feature = "avro")]
use crate::format::{Avro, SchemaRegistry};
use crate::format::{ConnectJson, Decoded, Decoder};
use crate::mapping::key::Key;
use envelope::{Envelope, NOTICE};
use placeholder::Placeholders;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tidegate_engine::build::OpenContext;
use tidegate_engine::change::Change;
use tidegate_engine::error::Result;
use tidegate_engine::time::Timestamp;

impl KafkaSource {
    /// Reads Debezium's messages in JSON, with or without their schemas.
    ///
    /// `K` has the columns of the key: a struct, a tuple, or the only value. The event time is that of the change in the database.
    pub fn debezium<K, T>() -> KafkaSourceBuilder<impl Deserializer<Item = Change<K, T>>>
    where
        K: DeserializeOwned + 'static,
        T: Serialize + DeserializeOwned + 'static,
    {
        KafkaSourceBuilder::new(Debezium::new(
            ConnectJson::<Key<K>>::default(),
            ConnectJson::<Envelope<T>>::default(),
        ))
    }

    /// Reads Debezium's messages in Avro; see [`KafkaSource::debezium`].
    #[cfg(feature = "avro")]
    pub fn debezium_avro<K, T>(
        registry: &SchemaRegistry,
    ) -> KafkaSourceBuilder<impl Deserializer<Item = Change<K, T>> + use<K, T>>
    where
        K: DeserializeOwned + 'static,
        T: Serialize + DeserializeOwned + 'static,
    {
        KafkaSourceBuilder::new(Debezium::new(
            Avro::<Key<K>>::new(registry),
            Avro::<Envelope<T>>::new(registry),
        ))
    }
}

impl<K: Decoder, V: Decoder> KafkaSourceBuilder<KeyValue<K, V>> {
    /// Reads a compacted topic as a table: each message replaces the row of its key, and a tombstone deletes it.
    pub fn changes(self) -> KafkaSourceBuilder<impl Deserializer<Item = Change<K::Item, V::Item>>> {
        self.wrap(Compacted)
    }
}

#[derive(Clone)]
struct Compacted<K, V>(KeyValue<K, V>);

impl<K: Decoder, V: Decoder> Deserializer for Compacted<K, V> {
    type Item = Change<K::Item, V::Item>;

    fn deserialize(&self, record: &ConsumerRecord<'_>) -> Result<Self::Item, String> {
        decode_now(self, record)
    }

    fn check_format(&self) -> Result {
        self.0.check_format()
    }

    fn open_reader(&mut self, subtask: &OpenContext<'_>) -> Result {
        self.0.open_reader(subtask)
    }

    fn decode_record(&mut self, record: &ConsumerRecord<'_>) -> Decoded<Self::Item> {
        self.0.decode_record(record).map(|(key, after)| Change { key, before: None, after })
    }
}

/// The rows in a message without a source. Both are whole.
#[derive(Deserialize)]
struct Rows<'a> {
    #[serde(borrow)]
    before: Option<&'a RawValue>,
    after: Option<&'a RawValue>,
}

#[derive(Clone)]
struct Debezium<K, V> {
    parts: KeyValue<K, V>,
    changed_at: Option<Timestamp>,
    /// `true` if the last envelope had a source.
    is_from_debezium: bool,
    placeholders: Placeholders,
}

impl<K: Decoder, V: Decoder> Debezium<K, V> {
    fn new(key: K, value: V) -> Self {
        Debezium {
            parts: KeyValue::new(key, value),
            changed_at: None,
            is_from_debezium: true,
            placeholders: Placeholders::default(),
        }
    }

    /// Returns the new row of a change; `None` for a deletion.
    fn open_envelope<T: Serialize + DeserializeOwned>(
        &mut self,
        envelope: Envelope<T>,
        message: &[u8],
    ) -> Decoded<Option<T>> {
        self.is_from_debezium = envelope.source.is_some();
        let changed_at = envelope.source.and_then(|source| source.ts_ms).map(Timestamp);
        // The largest time would mean the end of the input.
        self.changed_at = changed_at.filter(|at| *at < Timestamp::MAX);

        let reason = match (envelope.op, envelope.after) {
            ('u' | 'c', Some(row)) if self.placeholders.are_in(&row, message) => {
                "it lacks a long value that has not changed; set the table's REPLICA IDENTITY to FULL"
            }
            ('r' | 'c' | 'u', Some(row)) => return Decoded::Record(Some(row)),
            ('d', _) => return Decoded::Record(None),
            (NOTICE, _) => return Decoded::Skip,
            ('t', _) => "the table was truncated, and the deleted keys are unknown",
            _ => "expected the op 'd', or 'r', 'c' or 'u' with a row in 'after'",
        };
        Decoded::Invalid(reason.to_owned())
    }

    /// Reads the key of a change. Other writers than Debezium may give a message another key or none, so their row tells it.
    fn decode_key(&mut self, record: &ConsumerRecord<'_>) -> Decoded<K::Item> {
        if !self.is_from_debezium
            && let Ok(rows) = serde_json::from_slice::<Rows<'_>>(record.value().unwrap_or_default())
            && let Some(row) = rows.after.or(rows.before)
            && let key @ Decoded::Record(_) = self.parts.decode_as_key(row.get().as_bytes())
        {
            return key;
        }
        self.parts.decode_key(record)
    }
}

impl<K, T, Keys, Values> Deserializer for Debezium<Keys, Values>
where
    K: 'static,
    T: Serialize + DeserializeOwned + 'static,
    Keys: Decoder<Item = Key<K>>,
    Values: Decoder<Item = Envelope<T>>,
{
    type Item = Change<K, T>;

    fn deserialize(&self, record: &ConsumerRecord<'_>) -> Result<Self::Item, String> {
        decode_now(self, record)
    }

    fn check_format(&self) -> Result {
        self.parts.check_format()
    }

    fn open_reader(&mut self, subtask: &OpenContext<'_>) -> Result {
        self.parts.open_reader(subtask)
    }

    fn decode_record(&mut self, record: &ConsumerRecord<'_>) -> Decoded<Self::Item> {
        // The value comes first, because messages that are no changes have other keys. A tombstone only repeats a deletion.
        let value = self.parts.decode_value(record);
        let message = record.value().unwrap_or_default();
        let after = value.and_then(|value| {
            value.map_or(Decoded::Skip, |envelope| self.open_envelope(envelope, message))
        });
        after.and_then(|after| {
            self.decode_key(record).map(|Key(key)| Change { key, before: None, after })
        })
    }

    fn time_in_last_record(&self) -> Option<Timestamp> {
        self.changed_at
    }
}
