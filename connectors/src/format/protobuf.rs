//! Protocol Buffers, with or without a schema registry.

mod fit;
mod known;
mod outline;
mod probe;
mod values;

use super::registry::{IdPlace, RegisteredSchema, Registration, SchemaCache};
use super::varint::{self, unzigzag, zigzag};
use super::{Decoded, Decoder, Encoder, FormatContext, Message, SchemaRegistry, Subject};
use crate::mapping::tree::Tree;
use fit::{Direction, OwnField};
use outline::{MessageNames, Outline};
use prost::Message as _;
use prost_reflect::prost_types::FileDescriptorSet;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, Result};
use values::{from_message, to_message};

const KIND: &str = "PROTOBUF";

const WITHOUT_INDEXES: &str = "is in a header of Apicurio, which has no indexes of messages; read such records without a registry";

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
    checks_type: bool,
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

    /// Returns the fields of the message to which a path of field numbers leads. `likely` has the numbers in the registry.
    fn fields(&self, path: &[u32], likely: &[u32]) -> Vec<OwnField>;
}

impl<T: prost::Message + Default> Mapping<T> for Generated {
    #[inline]
    fn read(&self, bytes: &[u8]) -> Result<T, String> {
        T::decode(bytes).map_err(|error| error.to_string())
    }

    fn write(&self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        value.encode(out).map_err(|error| error.to_string())
    }

    fn fields(&self, path: &[u32], likely: &[u32]) -> Vec<OwnField> {
        probe::fields::<T>(path, likely)
    }
}

impl<T: Serialize + DeserializeOwned> Mapping<T> for Described {
    fn check(&self) -> Result {
        self.0.as_ref().map(drop).map_err(Error::user)
    }

    fn read(&self, bytes: &[u8]) -> Result<T, String> {
        let message =
            DynamicMessage::decode(self.0.clone()?, bytes).map_err(|error| error.to_string())?;
        from_message(&message).map_err(|error| error.to_string())
    }

    fn write(&self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        let descriptor = self.0.as_ref()?;
        let message = Tree::of(value)
            .and_then(|record| to_message(&record, descriptor))
            .map_err(|misfit| misfit.to_string())?;
        message.encode(out).map_err(|error| error.to_string())
    }

    fn fields(&self, path: &[u32], _: &[u32]) -> Vec<OwnField> {
        let message = path.iter().fold(self.0.clone().ok(), |message, number| {
            message?.get_field(*number)?.kind().as_message().cloned()
        });

        message
            .iter()
            .flat_map(MessageDescriptor::fields)
            .map(|field| OwnField {
                number: field.number(),
                name: Some(field.name().to_owned()),
                kinds: vec![outline::keyword(field.field_descriptor_proto().r#type())],
                is_repeated: field.is_list() || field.is_map(),
            })
            .collect()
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
    /// Fields and the values of enums have their names from the `.proto` file. This is slower than a generated type. Files
    /// with an `edition` are not supported.
    pub fn from_descriptors(set: impl AsRef<[u8]>, message: &str) -> Protobuf<T, Described> {
        let pool = decode_descriptors(set.as_ref());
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

fn decode_descriptors(set: &[u8]) -> Result<DescriptorPool, String> {
    let invalid = |error: &dyn std::error::Error| {
        format!(
            "invalid Protobuf descriptors: {error}; create them with protoc --include_imports --descriptor_set_out"
        )
    };

    // The library panics while it describes another syntax.
    let files = FileDescriptorSet::decode(set).map_err(|error| invalid(&error))?.file;
    if let Some(file) = files
        .iter()
        .find(|file| !matches!(file.syntax.as_deref(), None | Some("proto2" | "proto3")))
    {
        return Err(format!(
            "could not use the Protobuf descriptors: {} has the syntax '{}', but editions are not supported; use a copy of \
             the file in proto2 or proto3",
            file.name(),
            file.syntax()
        ));
    }

    DescriptorPool::decode(set).map_err(|error| invalid(&error))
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
            checks_type: true,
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

    /// Lets the schema in `.register(..)` use a version of another subject. `name` is the path in `import`.
    pub fn reference(mut self, name: &str, subject: &str, version: u32) -> Self {
        self.registration.add_reference(name, subject, version);
        self
    }

    /// Sets the subject of a sink. For a source, a [named](Subject::Named) one chooses the context of the schema ids.
    pub fn subject(mut self, subject: Subject) -> Self {
        self.registration.subject = subject;
        self
    }

    /// Trusts that the fields of the message have the same numbers and types in the registry, whatever their names are.
    pub fn skip_type_check(self) -> Self {
        Protobuf { checks_type: false, ..self }
    }
}

impl<T, M: Clone> Clone for Protobuf<T, M> {
    fn clone(&self) -> Self {
        Protobuf {
            schemas: self.schemas.clone(),
            registration: self.registration.clone(),
            prefix: self.prefix.clone(),
            checks_type: self.checks_type,
            ..Protobuf::with_mapping(self.mapping.clone(), self.name.clone())
        }
    }
}

/// Returns the messages of a schema. Fails if the one with this name differs from that of `compared`.
fn find_messages<T>(
    schema: &RegisteredSchema,
    name: &str,
    compared: Option<&impl Mapping<T>>,
    direction: Direction,
) -> Result<MessageNames, String> {
    let outline = Outline::parse(schema.expect(KIND)?)?;
    if let Some(mapping) = compared {
        fit::check(&outline, name, direction, |path, likely| mapping.fields(path, likely))?;
    }
    Ok(outline.names)
}

/// Takes the indexes from the start of `bytes`, and returns the name of their message.
fn take_name<'a>(messages: &'a MessageNames, bytes: &mut &[u8]) -> Option<&'a str> {
    let count = unzigzag(varint::take(bytes)?);
    let (name, rest) = messages.iter().find_map(|(indexes, name)| {
        let mut rest = *bytes;
        let is_next = |index: &i64| varint::take(&mut rest) == Some(zigzag(*index));
        // A count of 0 is the short form for the first message.
        let is_match = count == 0 || count == indexes.len() as i64 && indexes.iter().all(is_next);
        is_match.then_some((name, rest))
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
        if let Some(schemas) = &mut self.schemas {
            schemas.open(format, subtask);
        }
        Ok(())
    }

    #[inline]
    fn decode(&mut self, message: &Message<'_>) -> Decoded<T> {
        let mapping = &self.mapping;
        let name = &self.name;
        let Some(schemas) = &mut self.schemas else {
            return mapping.read(message.bytes()).into();
        };

        schemas.decode(
            message,
            &self.registration.subject,
            |schema| {
                find_messages(schema, name, self.checks_type.then_some(mapping), Direction::Reading)
            },
            |messages, place, mut payload| {
                let found = match place {
                    IdPlace::Message => take_name(messages, &mut payload),
                    IdPlace::Header(mut rest) => take_name(messages, &mut rest),
                    IdPlace::ApicurioHeader => return Err(WITHOUT_INDEXES.to_owned()),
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
        let Some(schemas) = &self.schemas else {
            return Ok(Vec::new());
        };

        let name = &self.name;
        let find_indexes = |schema: &RegisteredSchema| {
            let compared = self.checks_type.then_some(&self.mapping);
            find_messages(schema, name, compared, Direction::Writing)?
                .into_iter()
                .find(|(_, known)| known == name)
                .map(|(indexes, _)| indexes)
                .ok_or_else(|| format!("has no message {name}"))
        };
        let (mut prefix, indexes) =
            self.registration.resolve(&schemas.registry, format, KIND, Some(name), find_indexes)?;

        // The first message has a short form: a single 0, without a count before it.
        if indexes != [0] {
            varint::append(zigzag(indexes.len() as i64), &mut prefix);
        }
        indexes.iter().for_each(|index| varint::append(zigzag(*index), &mut prefix));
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
