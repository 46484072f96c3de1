//! Finds or registers the schema of a sink before it starts, so that its subtasks need no registry.

use super::SchemaRegistry;
use super::client::{Failure, RegisteredSchema};
use crate::format::{FormatContext, short_name};
use crate::names::FieldNames;
use serde::de::DeserializeOwned;
use serde_json::json;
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
}

impl Registration {
    fn subject_name(&self, format: &FormatContext<'_>, record: Option<&str>) -> Result<String> {
        let missing = |what| {
            Error::user(format_args!(
                "could not name the subject of the schema without {what}; set .subject(Subject::Named(..))"
            ))
        };
        let topic = || format.topic.ok_or_else(|| missing("a single topic"));
        let record =
            || record.ok_or_else(|| missing("a valid schema with a name in .register(..)"));
        Ok(match &self.subject {
            Subject::Topic => format!(
                "{}-{}",
                topic()?,
                if format.is_key { "key" } else { "value" }
            ),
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
        (kind, record): (&str, Option<&str>),
        check: impl Fn(&RegisteredSchema) -> Result<R, String> + Sync,
    ) -> Result<(Vec<u8>, R)> {
        let (settings, subject) = (&registry.0.settings, self.subject_name(format, record)?);
        let action = format!("write records of the subject '{subject}'");
        let failed = |failure| match failure {
            Failure::Rejected(404, _) if self.schema.is_none() => settings.error(
                &action,
                &Failure::Invalid(
                    "has no such subject; create it there, or with .register(..)".to_owned(),
                ),
            ),
            failure => settings.error(&action, &failure),
        };
        let check = |schema: &RegisteredSchema| {
            let checked = schema.expect(kind).and_then(&check);
            checked.map_err(|reason| {
                Error::user(format_args!("could not {action}: its schema {reason}"))
            })
        };
        let (response, checked) = settings.with_client(|client| match &self.schema {
            Some(text) => {
                let checked = check(&RegisteredSchema {
                    text: text.clone(),
                    ..RegisteredSchema::default()
                })?;
                let content = json!({ "schema": text, "schemaType": kind });
                Ok((
                    client
                        .call(&["subjects", &subject, "versions"], Some(&content))
                        .map_err(failed)?,
                    checked,
                ))
            }
            None => {
                let latest = client
                    .call(&["subjects", &subject, "versions", "latest"], None)
                    .map_err(failed)?;
                let checked = check(&client.resolve(latest.clone()).map_err(failed)?)?;
                Ok((latest, checked))
            }
        })?;
        let id = response["id"]
            .as_u64()
            .filter(|id| settings.id_bytes == 8 || *id <= u32::MAX.into());
        let id = id.ok_or_else(|| {
            failed(Failure::Invalid(
                "has answered without an id that fits .id_bytes(..)".to_owned(),
            ))
        })?;
        Ok((
            [&[0], &id.to_be_bytes()[8 - settings.id_bytes..]].concat(),
            checked,
        ))
    }
}

/// Fails if a struct lacks a field that its schema requires, or has one that the schema doesn't allow.
pub(in crate::format) fn check_fields<'a, T: DeserializeOwned>(
    mut required: impl Iterator<Item = &'a str>,
    is_allowed: impl Fn(&str) -> bool,
) -> Result<(), String> {
    let Some(FieldNames(fields)) = FieldNames::of::<T>() else {
        return Ok(());
    };
    if let Some(names) = fields
        .iter()
        .find(|names| !names.iter().any(|name| is_allowed(name)))
    {
        return Err(format!(
            "has no field '{}', which {} has",
            names[0],
            short_name::<T>()
        ));
    }
    match required.find(|name| !fields.iter().flatten().any(|known| known == name)) {
        Some(name) => Err(format!(
            "requires the field '{name}', which {} lacks",
            short_name::<T>()
        )),
        None => Ok(()),
    }
}
