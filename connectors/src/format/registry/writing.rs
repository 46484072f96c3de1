//! Finds or registers the schema of a sink before it starts, so that its subtasks need no registry.

use super::client::{Failure, Request, Settings};
use super::ids::Part;
use super::{RegisteredSchema, SchemaRegistry};
use crate::format::FormatContext;
use crate::kit::advice::REGISTER;
use crate::mapping::names::FieldNames;
use crate::mapping::short_name;
use crate::mapping::type_fields::fields_at;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tidegate_engine::error::{Error, Result};

/// The name under which a registry keeps the versions of a sink's schema.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// `orders-value`, or `orders-key`.
    #[default]
    Topic,
    /// `shop.Order`. Avro and JSON Schema take the name from the schema in `.register(..)`.
    Record,
    /// `orders-shop.Order`.
    TopicRecord,
    /// Any other name.
    Named(String),
}

/// The choice of a sink's schema.
#[derive(Clone, Default)]
pub(in crate::format) struct Registration {
    pub subject: Subject,
    /// The schema to register; `None` for the subject's latest one.
    pub schema: Option<String>,
    /// The references of that schema, as the registry takes them.
    references: Vec<Value>,
}

impl Registration {
    pub fn add_reference(&mut self, name: &str, subject: &str, version: u32) {
        self.references.push(json!({ "name": name, "subject": subject, "version": version }));
    }

    fn subject_name(&self, format: &FormatContext<'_>, record: Option<&str>) -> Result<String> {
        let missing = |what| {
            Error::user(format_args!(
                "could not name the subject of the schema without {what}; set .subject(Subject::Named(..))"
            ))
        };
        let topic = || format.topic.ok_or_else(|| missing("a single topic"));
        let named_schema = format!("a valid schema with a name in {REGISTER}");
        let record = || record.ok_or_else(|| missing(&named_schema));

        Ok(match &self.subject {
            Subject::Topic => format!("{}-{}", topic()?, Part::new(format.is_key).name),
            Subject::Record => record()?.to_owned(),
            Subject::TopicRecord => format!("{}-{}", topic()?, record()?),
            Subject::Named(name) => name.clone(),
        })
    }

    /// Returns the first bytes of each message, and the result of `check` for the schema. A schema that fails the check
    /// is not registered.
    pub fn resolve<R: Send>(
        &self,
        registry: &SchemaRegistry,
        format: &FormatContext<'_>,
        kind: &str,
        record: Option<&str>,
        check: impl Fn(&RegisteredSchema) -> Result<R, String> + Sync,
    ) -> Result<(Vec<u8>, R)> {
        let settings = &registry.0.settings;
        let subject = self.subject_name(format, record)?;

        let action = format!("write records of the subject '{subject}'");
        let failed = |failure| match failure {
            Failure::Rejected(404, _) if self.schema.is_none() => settings.error(
                &action,
                &Failure::Invalid(format!(
                    "has no such subject; create it there, or with {REGISTER}"
                )),
            ),
            failure => settings.error(&action, &failure),
        };
        let check = |schema: &RegisteredSchema| {
            schema.expect(kind).and_then(&check).map_err(|reason| {
                Error::user(format_args!("could not {action}: its schema {reason}"))
            })
        };

        settings.with_client(|client| {
            if settings.has_global_ids == Some(true) {
                let reason = "has .global_ids(true), which only sources support; turn on the server's legacy id mode instead";
                return Err(failed(Failure::Invalid(reason.to_owned())));
            }

            let mut schema = match &self.schema {
Some(text) if self.references.is_empty() => json!({ "schema": text, "schemaType": kind }),
Some(text) => json!({ "schema": text, "schemaType": kind, "references": self.references }),
                None => client.get(&["subjects", &subject, "versions", "latest"], &[]).map_err(failed)?,
            };
            let checked = check(&client.resolve(schema.clone(), &subject).map_err(failed)?)?;

            if self.schema.is_some() {
                let request = Request { path: &["subjects", &subject, "versions"], content: Some(&schema), ..Request::default() };
                schema = client.call(request).map_err(failed)?;
            }
            Ok((prefix(&schema, settings).map_err(failed)?, checked))
        })
    }
}

/// Returns the first bytes of the messages whose schema has the id in this response.
fn prefix(response: &Value, settings: &Settings) -> Result<Vec<u8>, Failure> {
    let id = response["id"]
        .as_u64()
        .filter(|id| settings.id_bytes == 8 || *id <= u32::MAX.into())
        .ok_or_else(|| {
            Failure::Invalid("has answered without an id that fits .id_bytes(..)".to_owned())
        })?;
    Ok([&[0], &id.to_be_bytes()[8 - settings.id_bytes..]].concat())
}

/// Fails if the struct at a path of `T` lacks a field that its schema requires, or has one that the schema doesn't allow.
pub(in crate::format) fn check_fields<'a, T: DeserializeOwned>(
    path: &[&'static str],
    is_same_name: fn(&str, &str) -> bool,
    mut required: impl Iterator<Item = &'a str>,
    is_allowed: impl Fn(&str) -> bool,
) -> Result<(), String> {
    let Some(FieldNames(fields)) = fields_at::<T>(path).and_then(FieldNames::grouped) else {
        return Ok(());
    };
    let full_name = |name: &str| [path, &[name]].concat().join(".");

    if let Some(names) = fields.iter().find(|names| !names.iter().any(|name| is_allowed(name))) {
        return Err(format!(
            "has no field '{}', which {} has",
            full_name(names[0]),
            short_name::<T>()
        ));
    }

    match required.find(|name| !fields.iter().flatten().any(|known| is_same_name(known, name))) {
        Some(name) => Err(format!(
            "requires the field '{}', which {} lacks",
            full_name(name),
            short_name::<T>()
        )),
        None => Ok(()),
    }
}
