//! Reads keys and values with message formats.

use super::deserialize::{Deserializer, Nullable, value};
use super::{ConsumerRecord, KafkaSource, KafkaSourceBuilder};
use crate::format::{self, Decoded, Decoder};
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::Result;

impl KafkaSource {
    /// Reads values in any [message format](crate::format).
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSource, format::*};
    ///
    /// let builder = KafkaSource::decoder(CsvRow::<(u64, u64)>::new(["id", "cents"])).topic("orders");
    /// ```
    pub fn decoder<D: Decoder>(decoder: D) -> KafkaSourceBuilder<ValueOnly<D>> {
        KafkaSourceBuilder::new(ValueOnly(decoder))
    }

    /// Reads pairs of a key and a value, which is `None` for a tombstone.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSource, format::*};
    ///
    /// let builder = KafkaSource::key_value(Text, CsvRow::<(u64, u64)>::new(["id", "cents"])).topic("orders");
    /// ```
    pub fn key_value<K: Decoder, V: Decoder>(
        key: K,
        value: V,
    ) -> KafkaSourceBuilder<KeyValue<K, V>> {
        KafkaSourceBuilder::new(KeyValue::new(key, value))
    }

    /// Reads values as Avro with the id of their schema.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSource, format::*};
    ///
    /// let builder = KafkaSource::avro::<u64>(&SchemaRegistry::new("http://localhost:8081")).topic("orders");
    /// ```
    #[cfg(feature = "avro")]
    pub fn avro<T: serde::de::DeserializeOwned + 'static>(
        registry: &format::SchemaRegistry,
    ) -> KafkaSourceBuilder<ValueOnly<format::Avro<T>>> {
        Self::decoder(format::Avro::new(registry))
    }

    /// Reads values as Protocol Buffers with the id of their schema.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSource, format::*};
    ///
    /// let builder = KafkaSource::protobuf::<u64>(&SchemaRegistry::new("http://localhost:8081")).topic("orders");
    /// ```
    #[cfg(feature = "protobuf")]
    pub fn protobuf<T: prost::Name + Default + 'static>(
        registry: &format::SchemaRegistry,
    ) -> KafkaSourceBuilder<ValueOnly<format::Protobuf<T>>> {
        Self::decoder(format::Protobuf::new(registry))
    }

    /// Reads values as JSON with the id of their schema.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSource, format::*};
    ///
    /// let builder = KafkaSource::json_schema::<u64>(&SchemaRegistry::new("http://localhost:8081")).topic("orders");
    /// ```
    #[cfg(feature = "schema-registry")]
    pub fn json_schema<T: serde::de::DeserializeOwned + 'static>(
        registry: &format::SchemaRegistry,
    ) -> KafkaSourceBuilder<ValueOnly<format::JsonSchema<T>>> {
        Self::decoder(format::JsonSchema::new(registry))
    }
}

/// Decodes a record outside of a source, where it can't wait.
pub(super) fn decode_now<D: Deserializer>(
    deserializer: &D,
    record: &ConsumerRecord<'_>,
) -> Result<D::Item, String> {
    match deserializer.clone().decode_record(record) {
        Decoded::Record(item) => Ok(item),
        Decoded::Invalid(reason) => Err(reason),
        Decoded::Failed(error) => Err(error.to_string()),
        Decoded::Skip | Decoded::Pending => {
            Err("it has no record yet; call decode_record(..) instead of deserialize(..)"
                .to_owned())
        }
    }
}

/// Reads values with a [`Decoder`].
#[derive(Clone, Debug)]
pub struct ValueOnly<D>(pub D);

impl<D: Decoder> Deserializer for ValueOnly<D> {
    type Item = D::Item;

    fn deserialize(&self, record: &ConsumerRecord<'_>) -> Result<D::Item, String> {
        decode_now(self, record)
    }

    fn check_format(&self) -> Result {
        self.0.check()
    }

    fn open_reader(&mut self, subtask: &OpenContext<'_>) -> Result {
        self.0.open(&format::FormatContext::default(), subtask)
    }

    #[inline(always)]
    fn decode_record(&mut self, record: &ConsumerRecord<'_>) -> Decoded<D::Item> {
        Decoded::from(value(record)).and_then(|value| self.0.decode(&record.message(value)))
    }
}

/// Reads keys and values, each with a [`Decoder`].
#[derive(Clone, Debug)]
pub struct KeyValue<K, V>(K, Nullable<ValueOnly<V>>);

impl<K: Decoder, V: Decoder> KeyValue<K, V> {
    pub(super) fn new(key: K, value: V) -> Self {
        KeyValue(key, Nullable(ValueOnly(value)))
    }

    pub(super) fn decode_key(&mut self, record: &ConsumerRecord<'_>) -> Decoded<K::Item> {
        match record.key().map(|key| self.0.decode(&record.message(key))) {
            None => Decoded::Invalid("the key is null".to_owned()),
            Some(Decoded::Invalid(reason)) => Decoded::Invalid(format!("invalid key: {reason}")),
            Some(key) => key,
        }
    }

    /// Reads other bytes than those of the message's key as one.
    pub(super) fn decode_as_key(&mut self, bytes: &[u8]) -> Decoded<K::Item> {
        self.0.decode(&format::Message::new(bytes))
    }

    pub(super) fn decode_value(&mut self, record: &ConsumerRecord<'_>) -> Decoded<Option<V::Item>> {
        self.1.decode_record(record)
    }
}

impl<K: Decoder, V: Decoder> Deserializer for KeyValue<K, V> {
    type Item = (K::Item, Option<V::Item>);

    fn deserialize(&self, record: &ConsumerRecord<'_>) -> Result<Self::Item, String> {
        decode_now(self, record)
    }

    fn check_format(&self) -> Result {
        self.0.check()?;
        self.1.check_format()
    }

    fn open_reader(&mut self, subtask: &OpenContext<'_>) -> Result {
        self.0.open(&format::FormatContext { topic: None, is_key: true }, subtask)?;
        self.1.open_reader(subtask)
    }

    #[inline(always)]
    fn decode_record(&mut self, record: &ConsumerRecord<'_>) -> Decoded<Self::Item> {
        self.decode_key(record).and_then(|key| self.decode_value(record).map(|value| (key, value)))
    }
}
