//! Apache Avro on top of serde.

mod container;
mod fit;
mod input;
mod keys;
mod logical;
mod memo;
mod read;
mod schema;
#[cfg(test)]
#[cfg(all(feature = "msgpack", feature = "protobuf", feature = "socket"))]
mod tests;
mod write;

pub use container::{AvroFile, AvroFileOut};

use super::registry::{IdPlace, RegisteredSchema, Registration, SchemaCache};
use super::{Decoded, Decoder, Encoder, FormatContext, Message, SchemaRegistry, Subject, varint};
use crate::mapping::misfit::Misfit;
use schema::{Kind, Schema};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::sync::Arc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::{Error, Result};
use write::Writer;

const KIND: &str = "AVRO";

/// Reads and writes Avro messages.
///
/// ```
/// use tidegate::connectors::format::{Avro, Decoded, Decoder, Encoder, Message};
///
/// let mut names = Avro::<Option<String>>::plain(r#"["null", "string"]"#);
/// let mut bytes = Vec::new();
/// names.encode(&Some("Ann".to_owned()), &mut bytes)?;
/// assert_eq!(bytes, b"\x02\x06Ann");
/// assert!(matches!(names.decode(&Message::new(&[0])), Decoded::Record(None)));
/// # Ok::<(), String>(())
/// ```
pub struct Avro<T> {
    schemas: Option<SchemaCache<Arc<Schema>>>,
    registration: Registration,
    /// The schema of all messages: the user's, or that of a sink's subject.
    own: Result<Writer, String>,
    /// The first bytes of each message with that schema.
    prefix: Vec<u8>,
    checks_type: bool,
    /// A message of bare bytes, with its length.
    with_length: Vec<u8>,
    record: PhantomData<fn() -> T>,
}

impl<T> Avro<T> {
    fn with_schema(own: Result<Schema, String>) -> Self {
        Avro {
            schemas: None,
            registration: Registration::default(),
            own: own.map(Writer::new),
            prefix: Vec::new(),
            checks_type: true,
            with_length: Vec::new(),
            record: PhantomData,
        }
    }

    /// Creates the format for messages with a schema id. A sink uses the latest schema of its subject.
    pub fn new(registry: &SchemaRegistry) -> Self {
        Avro {
            schemas: Some(SchemaCache::new(registry)),
            ..Avro::with_schema(Err("is unknown before `open`".to_owned()))
        }
    }

    /// Creates the format for Avro's single-object encoding: each message starts with the fingerprint of this schema.
    pub fn from_schema(schema: &str) -> Self {
        let mut format = Self::plain(schema);
        let fingerprint = format.own.as_ref().map_or(0, |own| own.schema.fingerprint());
        format.prefix = [&[0xc3, 1][..], &fingerprint.to_le_bytes()].concat();
        format
    }

    /// Creates the format for messages that don't name their schema, like Flink's format `avro`.
    pub fn plain(schema: &str) -> Self {
        Avro::with_schema(Schema::parse(schema, &[]))
    }

    /// Lets a sink register this schema, and use it.
    pub fn register(mut self, schema: impl Into<String>) -> Self {
        self.registration.schema = Some(schema.into());
        self
    }

    /// Lets the schema in `.register(..)` use a version of another subject. `name` is the full name of its type.
    pub fn reference(mut self, name: &str, subject: &str, version: u32) -> Self {
        self.registration.add_reference(name, subject, version);
        self
    }

    /// Sets the subject of a sink. For a source, a [named](Subject::Named) one chooses the context of the schema ids.
    pub fn subject(mut self, subject: Subject) -> Self {
        self.registration.subject = subject;
        self
    }

    /// Starts a sink without a check of its type. Use it if `Serialize` and `Deserialize` of the type differ.
    pub fn skip_type_check(self) -> Self {
        Avro { checks_type: false, ..self }
    }
}

impl<T> Clone for Avro<T> {
    fn clone(&self) -> Self {
        Avro {
            schemas: self.schemas.clone(),
            registration: self.registration.clone(),
            own: self.own.clone(),
            prefix: self.prefix.clone(),
            with_length: Vec::new(),
            ..*self
        }
    }
}

fn parse(schema: &RegisteredSchema) -> Result<Schema, String> {
    let references: Vec<&str> =
        schema.references.iter().map(|reference| &*reference.text).collect();
    Schema::parse(&schema.expect(KIND)?.text, &references)
}

/// Returns `true` if Confluent's serializers leave out the length of a record. They do so for the schema `"bytes"`.
#[inline(always)]
fn is_bare(schema: &Schema) -> bool {
    matches!(schema.root().kind, Kind::Bytes)
}

/// Completes a reason that concerns a schema without an id.
#[cold]
fn about_schema(reason: impl std::fmt::Display) -> String {
    format!("the schema {reason}")
}

impl<T: DeserializeOwned + 'static> Decoder for Avro<T> {
    type Item = T;

    fn check(&self) -> Result {
        match &self.schemas {
            Some(schemas) => schemas.check(),
            None => self.own.as_ref().map(drop).map_err(|reason| Error::user(about_schema(reason))),
        }
    }

    fn open(&mut self, format: &FormatContext<'_>, subtask: &OpenContext<'_>) -> Result {
        if let Some(schemas) = &mut self.schemas {
            schemas.open(format, subtask);
        }
        Ok(())
    }

    #[inline]
    fn decode(&mut self, message: &Message<'_>) -> Decoded<T> {
        let read =
            |schema: &Schema, bytes: &[u8]| read::read(schema, bytes).map_err(Misfit::explain::<T>);

        if let Some(schemas) = &mut self.schemas {
            return schemas.decode(
                message,
                &self.registration.subject,
                |schema| parse(schema).map(Arc::new),
                |schema, place, bytes| {
                    let mut record = bytes;
                    if is_bare(schema) && !matches!(place, IdPlace::ApicurioHeader) {
                        self.with_length.clear();
                        varint::append(varint::zigzag(bytes.len() as i64), &mut self.with_length);
                        self.with_length.extend_from_slice(bytes);
                        record = &self.with_length;
                    }
                    read(schema, record)
                },
            );
        }

        match (&self.own, message.bytes().strip_prefix(&self.prefix[..])) {
            (Ok(own), Some(bytes)) => read(&own.schema, bytes).map_err(about_schema).into(),
            (Ok(_), None) => Decoded::Invalid("it does not start with C3 01 and the schema's fingerprint; Avro::plain(..) expects neither".to_owned()),
            (Err(reason), _) => Decoded::Failed(Error::user(about_schema(reason))),
        }
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Encoder<T> for Avro<T> {
    fn begin(&self, format: &FormatContext<'_>) -> Result<Vec<u8>> {
        let check = |mut writer| {
            if self.checks_type { fit::check::<T>(&mut writer) } else { Ok(()) }
        };
        let Some(schemas) = &self.schemas else {
            self.own.clone().and_then(check).map_err(|reason| Error::user(about_schema(reason)))?;
            return Ok(Vec::new());
        };

        let name = self.registration.schema.as_deref().and_then(Schema::name_in);
        let begun = self.registration.resolve(
            &schemas.registry,
            format,
            KIND,
            name.as_deref(),
            |schema| {
                check(Writer::new(parse(schema)?))?;
                Ok(schema.clone())
            },
        )?;
        codec::encode(&begun)
    }

    fn open(&mut self, begun: &[u8]) -> Result {
        if self.schemas.is_some() {
            let (prefix, schema) = codec::decode(begun)?;
            self.prefix = prefix;
            self.own = parse(&schema).map(Writer::new);
        }
        Ok(())
    }

    #[inline]
    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        let writer = self.own.as_mut().map_err(about_schema)?;
        out.extend_from_slice(&self.prefix);
        let start = out.len();
        writer.write(value, out).map_err(|error| about_schema(error.explain::<T>()))?;

        if self.schemas.is_some() && is_bare(&writer.schema) {
            // Remove the length that the writer has put before the bytes.
            let mut content = &out[start..];
            varint::take(&mut content);
            out.drain(start..out.len() - content.len());
        }
        Ok(())
    }
}
