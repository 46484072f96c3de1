//! Reads the changes of a table: from Debezium's topics, and from compacted ones.

use super::formats::{KeyValue, decode_now};
use super::{ConsumerRecord, Deserializer, KafkaSource, KafkaSourceBuilder};
#[cfg(feature = "avro")]
use crate::format::{Avro, SchemaRegistry};
use crate::format::{ConnectJson, Decoded, Decoder};
use crate::mapping::key::Key;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tidegate_engine::build::OpenContext;
use tidegate_engine::change::Change;
use tidegate_engine::error::Result;
use tidegate_engine::time::Timestamp;

/// The JSON of what Debezium sends for a long value that an update hasn't changed: as text, in Base64, as the start of bytes or
/// of an array of integers, and in an array of UUIDs.
const PLACEHOLDERS: [&str; 4] = [
    r#""__debezium_unavailable_value"#,
    r#""X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==""#,
    "[95,95,100,101,98,101,122,105,117,109,95,117,110,97,118,97,",
    r#"["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]"#,
];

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

/// The value of a message. Its `before` is ignored: unless the database logs old rows, Debezium makes up zeros for it.
#[derive(Deserialize)]
struct Envelope<T> {
    op: char,
    after: Option<T>,
    /// Flink and our own SQL write none.
    source: Option<Origin>,
}

/// The rows in such a message without a source. Both are whole.
#[derive(Deserialize)]
struct Rows<'a> {
    #[serde(borrow)]
    before: Option<&'a RawValue>,
    after: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct Origin {
    ts_ms: Option<i64>,
}

#[derive(Clone)]
struct Debezium<K, V> {
    parts: KeyValue<K, V>,
    changed_at: Option<Timestamp>,
    /// `true` if the last envelope had a source.
    is_from_debezium: bool,
    json: Vec<u8>,
}

impl<K: Decoder, V: Decoder> Debezium<K, V> {
    fn new(key: K, value: V) -> Self {
        Debezium {
            parts: KeyValue::new(key, value),
            changed_at: None,
            is_from_debezium: true,
            json: Vec::new(),
        }
    }

    /// Returns the new row of a change; `None` for a deletion.
    fn open_envelope<T: Serialize>(&mut self, envelope: Envelope<T>) -> Decoded<Option<T>> {
        self.is_from_debezium = envelope.source.is_some();
        let changed_at = envelope.source.and_then(|source| source.ts_ms).map(Timestamp);
        // The largest time would mean the end of the input.
        self.changed_at = changed_at.filter(|at| *at < Timestamp::MAX);

        let reason = match (envelope.op, envelope.after) {
            ('u' | 'c', Some(row)) if self.has_placeholder(&row) => {
                "it lacks a long value that has not changed; set the table's REPLICA IDENTITY to FULL"
            }
            ('r' | 'c' | 'u', Some(row)) => return Decoded::Record(Some(row)),
            ('d', _) => return Decoded::Record(None),
            ('m', _) => return Decoded::Skip,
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

    /// Searches the row instead of the message, because columns that the type omits don't matter.
    fn has_placeholder(&mut self, row: &impl Serialize) -> bool {
        self.json.clear();
        // If a field has no JSON, the fields before it are still searched.
        let _ = serde_json::to_writer(&mut self.json, row);

        let json = str::from_utf8(&self.json).unwrap_or_default();
        PLACEHOLDERS.iter().any(|placeholder| json.contains(placeholder))
    }
}

impl<K, T, Keys, Values> Deserializer for Debezium<Keys, Values>
where
    K: 'static,
    T: Serialize + 'static,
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
        let after = value
            .and_then(|value| value.map_or(Decoded::Skip, |envelope| self.open_envelope(envelope)));
        after.and_then(|after| {
            self.decode_key(record).map(|Key(key)| Change { key, before: None, after })
        })
    }

    fn time_in_last_record(&self) -> Option<Timestamp> {
        self.changed_at
    }
}
