//! Message formats: each encodes one record, and works in Kafka, files and sockets.
//!
//! `docs/connectors/formats.md` is the guide: registries, and how values become your types.

#[cfg(feature = "avro")]
pub(crate) mod avro;
#[cfg(feature = "files")]
pub(crate) mod blocks;
#[cfg(feature = "parquet")]
pub(crate) mod columns;
#[cfg(feature = "files")]
pub(crate) mod compression;
#[cfg(feature = "kafka")]
mod connect_json;
#[cfg(feature = "files")]
mod csv_row;
pub mod fields;
#[cfg(any(feature = "files", feature = "socket"))]
pub(crate) mod frames;
#[cfg(feature = "schema-registry")]
mod json_schema;
#[cfg(feature = "msgpack")]
pub(crate) mod message_pack;
#[cfg(feature = "protobuf")]
mod protobuf;
#[cfg(feature = "schema-registry")]
pub(crate) mod registry;
#[cfg(test)]
#[cfg(all(feature = "avro", feature = "msgpack", feature = "protobuf", feature = "socket"))]
mod tests;
#[cfg(feature = "files")]
pub mod text;
#[cfg(any(
    feature = "kafka",
    feature = "parquet",
    feature = "postgres",
    feature = "schema-registry"
))]
pub mod unscaled;
#[cfg(any(feature = "files", feature = "socket"))]
#[cfg_attr(not(feature = "avro"), allow(dead_code, reason = "only Avro needs all of it"))]
pub(crate) mod varint;

#[cfg(feature = "avro")]
pub use avro::Avro;
#[cfg(feature = "kafka")]
pub use connect_json::ConnectJson;
#[cfg(feature = "files")]
pub use csv_row::CsvRow;
#[cfg(feature = "schema-registry")]
pub use json_schema::JsonSchema;
#[cfg(feature = "msgpack")]
pub use message_pack::MessagePack;
/// The version of `prost` for which [`Protobuf`] types must be generated.
#[cfg(feature = "protobuf")]
pub use prost;
#[cfg(feature = "protobuf")]
pub use protobuf::{Described, Generated, Protobuf};
#[cfg(feature = "schema-registry")]
pub use registry::{SchemaRegistry, Subject};

use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, Result};

/// Turns messages into records. Each subtask has a clone.
///
/// ```
/// use tidegate::connectors::format::{Decoded, Decoder, Message};
///
/// /// One byte: is the door open?
/// #[derive(Clone)]
/// struct Door;
///
/// impl Decoder for Door {
///     type Item = bool;
///     fn decode(&mut self, message: &Message<'_>) -> Decoded<bool> {
///         match message.bytes() {
///             [byte] => Decoded::Record(*byte != 0),
///             _ => Decoded::Invalid("expected one byte".to_owned()),
///         }
///     }
/// }
///
/// assert!(matches!(Door.decode(&Message::new(&[1])), Decoded::Record(true)));
/// ```
pub trait Decoder: Clone + Send + Sync + 'static {
    /// The type of the records.
    type Item: 'static;

    /// `true` if each message is a line in files and sockets. Other messages follow their length, which is a varint.
    const IS_TEXT: bool = false;

    /// Checks settings and external systems, once in each attempt. It may block.
    fn check(&self) -> Result {
        Ok(())
    }

    /// Prepares the clone of a subtask, which has the waker and the metrics.
    fn open(&mut self, _format: &FormatContext<'_>, _subtask: &OpenContext<'_>) -> Result {
        Ok(())
    }

    /// Decodes a message. It must not block.
    fn decode(&mut self, message: &Message<'_>) -> Decoded<Self::Item>;
}

/// The result of decoding a message.
#[derive(Debug)]
#[non_exhaustive]
pub enum Decoded<T> {
    /// The message's record.
    Record(T),
    /// The message has no record.
    Skip,
    /// The reason for which the message goes to the source's `on_error`.
    Invalid(String),
    /// The source retries this message when the subtask's waker is called, or after 100 ms.
    Pending,
    /// An error that is not the message's fault. It fails the attempt.
    Failed(Error),
}

impl<T> Decoded<T> {
    /// Continues with the record, if there is one.
    #[inline(always)]
    pub fn and_then<U>(self, next: impl FnOnce(T) -> Decoded<U>) -> Decoded<U> {
        match self {
            Decoded::Record(record) => next(record),
            Decoded::Skip => Decoded::Skip,
            Decoded::Invalid(reason) => Decoded::Invalid(reason),
            Decoded::Pending => Decoded::Pending,
            Decoded::Failed(error) => Decoded::Failed(error),
        }
    }

    /// Converts the record, if there is one.
    #[inline(always)]
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Decoded<U> {
        self.and_then(|record| Decoded::Record(convert(record)))
    }
}

impl<T> From<Result<T, String>> for Decoded<T> {
    #[inline(always)]
    fn from(result: Result<T, String>) -> Self {
        result.map_or_else(Decoded::Invalid, Decoded::Record)
    }
}

/// Turns records into messages. Each subtask has a clone.
///
/// ```
/// use tidegate::connectors::{SocketSink, format::Encoder};
///
/// #[derive(Clone)]
/// struct Door;
///
/// impl Encoder<bool> for Door {
///     fn encode(&mut self, is_open: &bool, out: &mut Vec<u8>) -> Result<(), String> {
///         out.push(u8::from(*is_open));
///         Ok(())
///     }
/// }
///
/// let doors = SocketSink::connect("localhost:9000").encoder(Door);
/// ```
pub trait Encoder<T>: Clone + Send + Sync + 'static {
    /// `true` if each message is a line in files and sockets. Other messages follow their length, which is a varint.
    const IS_TEXT: bool = false;

    /// Returns the data that all subtasks need, such as a schema. It runs once in each attempt, and may block.
    fn begin(&self, _format: &FormatContext<'_>) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }

    /// Prepares the clone of a subtask with the result of [`Encoder::begin`].
    fn open(&mut self, _begun: &[u8]) -> Result {
        Ok(())
    }

    /// Appends the message of a record. An error fails the job.
    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String>;
}

/// The purpose of a format's messages.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct FormatContext<'a> {
    /// The topic of a Kafka sink that has only one.
    pub topic: Option<&'a str>,
    /// `true` for the keys of Kafka records.
    pub is_key: bool,
}

/// The bytes of one record.
#[derive(Clone, Copy)]
pub struct Message<'a> {
    bytes: &'a [u8],
    /// Empty outside of Kafka.
    #[cfg_attr(not(feature = "schema-registry"), allow(dead_code))]
    pub(crate) topic: &'a str,
    #[cfg(feature = "kafka")]
    pub(crate) fetched: Option<crate::kafka::source::Fetched<'a>>,
}

impl<'a> Message<'a> {
    /// Creates a message without headers.
    #[inline(always)]
    pub fn new(bytes: &'a [u8]) -> Self {
        Message {
            bytes,
            topic: "",
            #[cfg(feature = "kafka")]
            fetched: None,
        }
    }

    /// Returns the content.
    #[inline(always)]
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the last header with this name. Only Kafka has headers.
    #[inline]
    #[cfg_attr(not(feature = "kafka"), allow(unused_variables))]
    pub fn header(&self, name: &str) -> Option<&'a [u8]> {
        #[cfg(feature = "kafka")]
        if let Some(fetched) = self.fetched {
            return fetched.headers().filter(|(key, _)| *key == name).last()?.1;
        }
        None
    }
}

/// Reads UTF-8 text.
#[derive(Clone, Copy, Debug, Default)]
pub struct Text;

impl Decoder for Text {
    type Item = String;
    const IS_TEXT: bool = true;

    #[inline]
    fn decode(&mut self, message: &Message<'_>) -> Decoded<String> {
        match str::from_utf8(message.bytes()) {
            Ok(text) => Decoded::Record(text.to_owned()),
            Err(_) => Decoded::Invalid("it is not UTF-8 text".to_owned()),
        }
    }
}

/// The longest time until a source retries a [pending](Decoded::Pending) message.
#[cfg(any(feature = "files", feature = "socket"))]
pub(crate) const RETRY_DELAY: std::time::Duration = std::time::Duration::from_millis(100);
