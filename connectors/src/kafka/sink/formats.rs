//! Writes keys and values with message formats.

use super::record::KafkaRecord;
use super::{KafkaSink, KafkaSinkBuilder};
use crate::format::{self, Encoder};
use tidegate_engine::error::Result;

/// Writes the key or the value of each message of a subtask.
pub(super) type FieldEncoder<T> =
    Box<dyn FnMut(&T, &mut KafkaRecord) -> Result<(), String> + Send + Sync>;

/// The format of keys or values, without its type.
pub(super) trait FieldFormat<T>: Send + Sync {
    fn begin(&self, topic: Option<&str>) -> Result<Vec<u8>>;
    fn open(&self, begun: &[u8]) -> Result<FieldEncoder<T>>;

    /// Returns `true` if it takes the key from the record.
    fn is_key(&self) -> bool {
        false
    }
}

struct ValueFormat<E>(E);

impl<T, E: Encoder<T>> FieldFormat<T> for ValueFormat<E> {
    fn begin(&self, topic: Option<&str>) -> Result<Vec<u8>> {
        self.0.begin(&format::FormatContext { topic, is_key: false })
    }

    fn open(&self, begun: &[u8]) -> Result<FieldEncoder<T>> {
        let mut encoder = self.0.clone();
        encoder.open(begun)?;
        Ok(Box::new(move |value, record| {
            if record.is_tombstone() { Ok(()) } else { encoder.encode(value, record.value()) }
        }))
    }
}

struct KeyFormat<E, F>(E, F);

impl<T, K, E: Encoder<K>, F: Fn(&T) -> Option<K> + Clone + Send + Sync + 'static> FieldFormat<T>
    for KeyFormat<E, F>
{
    fn begin(&self, topic: Option<&str>) -> Result<Vec<u8>> {
        self.0.begin(&format::FormatContext { topic, is_key: true })
    }

    fn open(&self, begun: &[u8]) -> Result<FieldEncoder<T>> {
        let mut encoder = self.0.clone();
        let key = self.1.clone();
        encoder.open(begun)?;
        Ok(Box::new(move |value, record| {
            record.no_key();
            key(value).map_or(Ok(()), |key| encoder.encode(&key, record.key()))
        }))
    }

    fn is_key(&self) -> bool {
        true
    }
}

impl<T: 'static> KafkaSinkBuilder<T> {
    /// Sets the key of each record, in a [message format](crate::format).
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSink, format::*};
    ///
    /// let builder = KafkaSink::i64().encoded_key(CsvRow::new(["shard"]), |id| (id % 8,)).topic("orders");
    /// ```
    pub fn encoded_key<K>(
        self,
        encoder: impl Encoder<K>,
        key: impl Fn(&T) -> K + Clone + Send + Sync + 'static,
    ) -> Self {
        self.optional_encoded_key(encoder, move |record| Some(key(record)))
    }

    /// Does the same for records of which some have no key. For SQL.
    #[doc(hidden)]
    pub fn optional_encoded_key<K>(
        mut self,
        encoder: impl Encoder<K>,
        key: impl Fn(&T) -> Option<K> + Clone + Send + Sync + 'static,
    ) -> Self {
        self.formats.push(Box::new(KeyFormat(encoder, key)));
        self
    }
}

impl<T: 'static> KafkaSink<T> {
    /// Writes values in any [message format](crate::format).
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSink, format::*};
    ///
    /// let builder = KafkaSink::encoder(CsvRow::<(u64, u64)>::new(["id", "cents"])).topic("orders");
    /// ```
    pub fn encoder(encoder: impl Encoder<T>) -> KafkaSinkBuilder<T> {
        // This starts an empty value unless the record is a tombstone, and the format fills it.
        let mut builder = KafkaSinkBuilder::new(|_: &T, _: &mut Vec<u8>| Ok(()));
        builder.formats.push(Box::new(ValueFormat(encoder)));
        builder
    }

    /// Writes values as Avro, with the latest schema of the subject `TOPIC-value`.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSink, format::*};
    ///
    /// let builder = KafkaSink::<u64>::avro(&SchemaRegistry::new("http://localhost:8081")).topic("orders");
    /// ```
    #[cfg(feature = "avro")]
    pub fn avro(registry: &format::SchemaRegistry) -> KafkaSinkBuilder<T>
    where
        T: serde::Serialize + serde::de::DeserializeOwned,
    {
        Self::encoder(format::Avro::new(registry))
    }

    /// Writes values as Protocol Buffers, with the latest schema of the subject `TOPIC-value`.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSink, format::*};
    ///
    /// let builder = KafkaSink::<u64>::protobuf(&SchemaRegistry::new("http://localhost:8081")).topic("orders");
    /// ```
    #[cfg(feature = "protobuf")]
    pub fn protobuf(registry: &format::SchemaRegistry) -> KafkaSinkBuilder<T>
    where
        T: prost::Name + Default,
    {
        Self::encoder(format::Protobuf::new(registry))
    }

    /// Writes values as JSON, with the latest schema of the subject `TOPIC-value`.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSink, format::*};
    ///
    /// let builder = KafkaSink::<u64>::json_schema(&SchemaRegistry::new("http://localhost:8081")).topic("orders");
    /// ```
    #[cfg(feature = "schema-registry")]
    pub fn json_schema(registry: &format::SchemaRegistry) -> KafkaSinkBuilder<T>
    where
        T: serde::Serialize + serde::de::DeserializeOwned,
    {
        Self::encoder(format::JsonSchema::new(registry))
    }
}
