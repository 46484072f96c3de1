//! Protocol Buffers, with or without a schema registry.

use super::proto_names::{MessageNames, find_messages};
use super::proto_values::{from_message, to_message};
use super::registry::{RegisteredSchema, Registration, SchemaCache};
use super::varint::{self, unzigzag, zigzag};
use super::{Decoded, Decoder, Encoder, FormatContext, Message, SchemaRegistry, Subject};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, Result};

const KIND: &str = "PROTOBUF";

/// Reads and writes Protocol Buffers.
///
/// ```
/// use tidegate::connectors::format::{Decoded, Decoder, Message, Protobuf};
///
/// // For prost, a `u64` is the message `google.protobuf.UInt64Value`.
/// assert!(matches!(Protobuf::<u64>::plain().decode(&Message::new(&[8, 7])), Decoded::Record(7)));
/// ```
pub struct Protobuf<T, M = Generated> {
    mapping: M,
    /// The full name of the message.
    name: String,
    schemas: Option<SchemaCache<MessageNames>>,
    registration: Registration,
    /// The first bytes of each message that is written.
    prefix: Vec<u8>,
    record: PhantomData<fn() -> T>,
}

/// Marks a [`Protobuf`] whose records are types that `prost-build` has generated.
#[derive(Clone, Copy, Debug)]
pub struct Generated;

/// Marks a [`Protobuf`] whose records are serde types.
#[derive(Clone, Debug)]
pub struct Described(Result<MessageDescriptor, String>);

/// Converts between records and the bytes of a message.
pub trait Mapping<T>: Clone + Send + Sync + 'static {
    fn check(&self) -> Result {
        Ok(())
    }
    fn read(&self, bytes: &[u8]) -> Result<T, String>;
    fn write(&self, value: &T, out: &mut Vec<u8>) -> Result<(), String>;
}

impl<T: prost::Message + Default> Mapping<T> for Generated {
    #[inline]
    fn read(&self, bytes: &[u8]) -> Result<T, String> {
        T::decode(bytes).map_err(|error| error.to_string())
    }

    fn write(&self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        value.encode(out).map_err(|error| error.to_string())
    }
}

impl<T: Serialize + DeserializeOwned> Mapping<T> for Described {
    fn check(&self) -> Result {
        self.0.as_ref().map(drop).map_err(Error::user)
    }

    fn read(&self, bytes: &[u8]) -> Result<T, String> {
        let message =
            DynamicMessage::decode(self.0.clone()?, bytes).map_err(|error| error.to_string())?;
        serde_json::from_value(from_message(&message)).map_err(|error| error.to_string())
    }

    fn write(&self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        // This rejects NaN, which `to_value` would drop.
        crate::json::write(value, &mut Vec::new())?;
        let fields = serde_json::to_value(value).map_err(|error| error.to_string())?;
        to_message(fields, self.0.as_ref()?)?
            .encode(out)
            .map_err(|error| error.to_string())
    }
}

impl<T: prost::Name + Default> Protobuf<T> {
    /// Creates the format for a generated type. A sink uses the latest schema of its subject.
    pub fn new(registry: &SchemaRegistry) -> Self {
        Self::plain().registry(registry)
    }

    /// Creates the format for a generated type, and messages without a schema id.
    pub fn plain() -> Self {
        Protobuf::with_mapping(Generated, T::full_name())
    }
}

impl<T> Protobuf<T> {
    /// Creates the format for a serde type, from the output of `protoc --include_imports --descriptor_set_out`.
    ///
    /// Fields and the values of enums have their names from the `.proto` file. This is slower than a generated type, and
    /// rejects NaN and infinity.
    pub fn from_descriptors(set: impl AsRef<[u8]>, message: &str) -> Protobuf<T, Described> {
        let pool = DescriptorPool::decode(set.as_ref())
            .map_err(|error| format!("invalid Protobuf descriptors: {error}; create them with protoc --include_imports --descriptor_set_out"));
        let missing = || {
            format!(
                "message '{message}' not found in the Protobuf descriptors; give its name with its package"
            )
        };
        let descriptor =
            pool.and_then(|pool| pool.get_message_by_name(message).ok_or_else(missing));
        Protobuf::with_mapping(Described(descriptor), message.to_owned())
    }
}

impl<T, M> Protobuf<T, M> {
    fn with_mapping(mapping: M, name: String) -> Self {
        // Without a package, prost's name starts with a dot.
        let name = name.trim_start_matches('.').to_owned();
        Protobuf {
            mapping,
            name,
            schemas: None,
            registration: Registration::default(),
            prefix: Vec::new(),
            record: PhantomData,
        }
    }

    /// Reads and writes messages with the schema ids of this registry.
    pub fn registry(mut self, registry: &SchemaRegistry) -> Self {
        self.schemas = Some(SchemaCache::new(registry));
        self
    }

    /// Lets a sink register this text of a `.proto` file, and use it.
    pub fn register(mut self, schema: impl Into<String>) -> Self {
        self.registration.schema = Some(schema.into());
        self
    }

    /// Sets the subject of a sink.
    pub fn subject(mut self, subject: Subject) -> Self {
        self.registration.subject = subject;
        self
    }
}

impl<T, M: Clone> Clone for Protobuf<T, M> {
    fn clone(&self) -> Self {
        Protobuf {
            schemas: self.schemas.clone(),
            registration: self.registration.clone(),
            prefix: self.prefix.clone(),
            ..Protobuf::with_mapping(self.mapping.clone(), self.name.clone())
        }
    }
}

/// Takes the indexes from the start of `bytes`, and returns the name of their message.
fn take_name<'a>(messages: &'a MessageNames, bytes: &mut &[u8]) -> Option<&'a str> {
    let count = unzigzag(varint::take(bytes)?);
    let (name, rest) = messages.iter().find_map(|(indexes, name)| {
        let mut rest = *bytes;
        let is_next = |index: &i64| varint::take(&mut rest) == Some(zigzag(*index));
        // A count of 0 is the short form for the first message.
        let is_it = count == 0 || count == indexes.len() as i64 && indexes.iter().all(is_next);
        is_it.then_some((name, rest))
    })?;
    *bytes = rest;
    Some(name)
}

impl<T: 'static, M: Mapping<T>> Decoder for Protobuf<T, M> {
    type Item = T;

    fn check(&self) -> Result {
        self.mapping.check()?;
        self.schemas.iter().try_for_each(SchemaCache::check)
    }

    fn open(&mut self, format: &FormatContext<'_>, subtask: &OpenContext<'_>) -> Result {
        self.schemas
            .iter_mut()
            .for_each(|schemas| schemas.open(format, subtask));
        Ok(())
    }

    #[inline]
    fn decode(&mut self, message: &Message<'_>) -> Decoded<T> {
        let (mapping, name) = (&self.mapping, &self.name);
        let Some(schemas) = &mut self.schemas else {
            return mapping.read(message.bytes()).into();
        };
        schemas.decode(
            message,
            |schema| find_messages(&schema.expect(KIND)?.text),
            |messages, header, mut payload| {
                let found = match header {
                    Some(mut header) => take_name(messages, &mut header),
                    None => take_name(messages, &mut payload),
                };
                match found {
                    Some(found) if found == name => mapping
                        .read(payload)
                        .map_err(|reason| format!("does not fit {name}: {reason}")),
                    Some(found) => Err(format!("names the message {found}, not {name}")),
                    None => Err("has no message with the record's indexes".to_owned()),
                }
            },
        )
    }
}

impl<T: 'static, M: Mapping<T>> Encoder<T> for Protobuf<T, M> {
    fn begin(&self, format: &FormatContext<'_>) -> Result<Vec<u8>> {
        self.mapping.check()?;
        let (Some(schemas), name) = (&self.schemas, &self.name) else {
            return Ok(Vec::new());
        };
        let find_indexes = |schema: &RegisteredSchema| {
            let found = find_messages(&schema.text)?
                .into_iter()
                .find(|(_, known)| known == name);
            found
                .map(|(indexes, _)| indexes)
                .ok_or_else(|| format!("has no message {name}"))
        };
        let (mut prefix, indexes) = self.registration.resolve(
            &schemas.registry,
            format,
            (KIND, Some(name)),
            find_indexes,
        )?;
        if indexes != [0] {
            varint::append(zigzag(indexes.len() as i64), &mut prefix);
        }
        indexes
            .iter()
            .for_each(|index| varint::append(zigzag(*index), &mut prefix));
        Ok(prefix)
    }

    fn open(&mut self, begun: &[u8]) -> Result {
        self.prefix = begun.to_vec();
        Ok(())
    }

    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        out.extend_from_slice(&self.prefix);
        self.mapping.write(value, out)
    }
}
