//! JSON that follows the id of its schema.

use super::registry::{RegisteredSchema, Registration, SchemaCache, check_fields};
use super::{
    Decoded, Decoder, Encoder, FormatContext, Message, SchemaRegistry, Subject, short_name,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::marker::PhantomData;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::Result;

const KIND: &str = "JSON";

/// Reads and writes JSON with a schema registry. Only the Rust type checks each record.
///
/// ```
/// use tidegate::connectors::format::{JsonSchema, SchemaRegistry, Subject};
///
/// let registry = SchemaRegistry::new("http://localhost:8081");
/// let counts = JsonSchema::<u64>::new(&registry).register(r#"{"title": "Count", "type": "integer"}"#).subject(Subject::Record);
/// ```
pub struct JsonSchema<T> {
    schemas: SchemaCache<()>,
    registration: Registration,
    /// The first bytes of each message that is written.
    prefix: Vec<u8>,
    record: PhantomData<fn() -> T>,
}

impl<T> JsonSchema<T> {
    /// Creates the format. A sink uses the latest schema of its subject.
    pub fn new(registry: &SchemaRegistry) -> Self {
        JsonSchema {
            schemas: SchemaCache::new(registry),
            registration: Registration::default(),
            prefix: Vec::new(),
            record: PhantomData,
        }
    }

    /// Lets a sink register this schema, and use it.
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

impl<T> Clone for JsonSchema<T> {
    fn clone(&self) -> Self {
        JsonSchema {
            schemas: self.schemas.clone(),
            registration: self.registration.clone(),
            prefix: self.prefix.clone(),
            ..*self
        }
    }
}

impl<T: DeserializeOwned + 'static> Decoder for JsonSchema<T> {
    type Item = T;

    fn check(&self) -> Result {
        self.schemas.check()
    }

    fn open(&mut self, format: &FormatContext<'_>, subtask: &OpenContext<'_>) -> Result {
        self.schemas.open(format, subtask);
        Ok(())
    }

    #[inline]
    fn decode(&mut self, message: &Message<'_>) -> Decoded<T> {
        self.schemas.decode(
            message,
            |schema| schema.expect(KIND).map(drop),
            |(), _, json| {
                crate::names::json::read(json)
                    .map_err(|error| format!("does not fit {}: {error}", short_name::<T>()))
            },
        )
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Encoder<T> for JsonSchema<T> {
    fn begin(&self, format: &FormatContext<'_>) -> Result<Vec<u8>> {
        let own: Value =
            serde_json::from_str(self.registration.schema.as_deref().unwrap_or_default())
                .unwrap_or_default();
        let (prefix, ()) = self.registration.resolve(
            &self.schemas.registry,
            format,
            (KIND, own["title"].as_str()),
            check::<T>,
        )?;
        Ok(prefix)
    }

    fn open(&mut self, begun: &[u8]) -> Result {
        self.prefix = begun.to_vec();
        Ok(())
    }

    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        out.extend_from_slice(&self.prefix);
        crate::json::write(value, out)
    }
}

fn check<T: DeserializeOwned>(schema: &RegisteredSchema) -> Result<(), String> {
    let schema: Value =
        serde_json::from_str(&schema.text).map_err(|error| format!("is not JSON: {error}"))?;
    let required = schema["required"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str);
    let is_open =
        schema["additionalProperties"] != false || schema["patternProperties"].is_object();
    check_fields::<T>(required, |name| {
        is_open || !schema["properties"][name].is_null()
    })
}
