//! JSON that follows the id of its schema.

mod fit;
mod schema;
mod write;

use super::registry::{RegisteredSchema, Registration, SchemaCache};
use super::{Decoded, Decoder, Encoder, FormatContext, Message, SchemaRegistry, Subject};
use crate::mapping::misfit::Misfit;
use crate::mapping::tree::Tree;
use crate::mapping::{json, short_name};
use schema::Schema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::marker::PhantomData;
use std::sync::Arc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::{Error, Result};

const KIND: &str = "JSON";

/// Reads and writes JSON with a schema registry. A sink checks the types and names in each record, but not limits such as
/// `minimum` or `pattern`.
///
/// ```
/// use tidegate::connectors::format::{JsonSchema, SchemaRegistry, Subject};
///
/// let registry = SchemaRegistry::new("http://localhost:8081");
/// let counts = JsonSchema::<u64>::new(&registry).register(r#"{"title": "Count", "type": "integer"}"#).subject(Subject::Record);
/// ```
pub struct JsonSchema<T> {
    schemas: SchemaCache<Arc<Schema>>,
    registration: Registration,
    /// The first bytes of each message that is written.
    prefix: Vec<u8>,
    /// The schema of a sink's subject, if it checks or converts anything.
    own: Option<Arc<Schema>>,
    checks_type: bool,
    record: PhantomData<fn() -> T>,
}

impl<T> JsonSchema<T> {
    /// Creates the format. A sink uses the latest schema of its subject.
    pub fn new(registry: &SchemaRegistry) -> Self {
        JsonSchema {
            schemas: SchemaCache::new(registry),
            registration: Registration::default(),
            prefix: Vec::new(),
            own: None,
            checks_type: true,
            record: PhantomData,
        }
    }

    /// Lets a sink register this schema, and use it.
    pub fn register(mut self, schema: impl Into<String>) -> Self {
        self.registration.schema = Some(schema.into());
        self
    }

    /// Lets the schema in `.register(..)` use a version of another subject. `name` is the text in `$ref`.
    pub fn reference(mut self, name: &str, subject: &str, version: u32) -> Self {
        self.registration.add_reference(name, subject, version);
        self
    }

    /// Sets the subject of a sink. For a source, a [named](Subject::Named) one chooses the context of the schema ids.
    pub fn subject(mut self, subject: Subject) -> Self {
        self.registration.subject = subject;
        self
    }

    /// Lets a sink write records that don't fit its schema. Use it if `Serialize` and `Deserialize` of the type differ.
    pub fn skip_type_check(self) -> Self {
        JsonSchema { checks_type: false, ..self }
    }
}

impl<T> Clone for JsonSchema<T> {
    fn clone(&self) -> Self {
        JsonSchema {
            schemas: self.schemas.clone(),
            registration: self.registration.clone(),
            prefix: self.prefix.clone(),
            own: self.own.clone(),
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
            &self.registration.subject,
            |schema| Schema::parse(schema.expect(KIND)?).map(Arc::new),
            |schema, _, record| {
                read(schema, record)
                    .map_err(|reason| format!("does not fit {}: {reason}", short_name::<T>()))
            },
        )
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Encoder<T> for JsonSchema<T> {
    fn begin(&self, format: &FormatContext<'_>) -> Result<Vec<u8>> {
        let own: Value =
            serde_json::from_str(self.registration.schema.as_deref().unwrap_or_default())
                .unwrap_or_default();
        let check = |schema: &RegisteredSchema| {
            let parsed = Schema::parse(schema)?;
            if self.checks_type {
                fit::check::<T>(&parsed)?;
            }
            Ok(schema.clone())
        };

        let begun = self.registration.resolve(
            &self.schemas.registry,
            format,
            KIND,
            own["title"].as_str(),
            check,
        )?;
        codec::encode(&begun)
    }

    fn open(&mut self, begun: &[u8]) -> Result {
        let (prefix, schema) = codec::decode(begun)?;
        let schema = Schema::parse(&schema).map_err(Error::internal)?;

        self.prefix = prefix;
        self.own = (self.checks_type || schema.has_times).then(|| Arc::new(schema));
        Ok(())
    }

    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        out.extend_from_slice(&self.prefix);
        let Some(schema) = &self.own else {
            return crate::mapping::json_out::write(value, out);
        };

        let mut writer = write::Writer { schema, is_strict: self.checks_type, out };
        Tree::of(value)
            .and_then(|tree| writer.write(&tree, schema.root))
            .map_err(|misfit| format!("the schema {}", misfit.explain::<T>()))
    }
}

#[inline]
fn read<T: DeserializeOwned>(schema: &Schema, record: &[u8]) -> Result<T, String> {
    if !schema.has_times {
        return json::read(record);
    }

    let describe = |misfit: Misfit| misfit.describe("key");
    let mut tree = json::parse(record).map_err(describe)?;
    schema.mark_times(&mut tree, schema.root);
    tree.read(true).map_err(describe)
}
