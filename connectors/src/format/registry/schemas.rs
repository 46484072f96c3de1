//! Requests a schema with all that it references.
//!
//! Confluent's registry has contexts, each of which counts its ids from 1. A subject such as `:.eu:orders-value` names its
//! context. For one that doesn't, the registry searches all contexts.

use super::client::{
    Client, Failure, MAX_REFERENCE_DEPTH, MAX_REFERENCES, MAX_SCHEMA_BYTES, Request, too_large,
};
use super::ids::SchemaId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::HashSet;

const AVRO: &str = "AVRO";

/// Old records keep their schema after its subject was deleted.
const WITH_DELETED: (&str, &str) = ("deleted", "true");

/// A schema as the registry stores it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::format) struct RegisteredSchema {
    /// `AVRO`, `PROTOBUF` or `JSON`; empty if that is uncertain.
    pub kind: String,
    pub text: String,
    /// The schemas that it references, directly or not.
    pub references: Vec<Reference>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::format) struct Reference {
    pub name: String,
    pub text: String,
}

impl RegisteredSchema {
    /// Fails if the schema is for another format.
    pub fn expect(&self, kind: &str) -> Result<&Self, String> {
        if self.kind.is_empty() || self.kind == kind {
            return Ok(self);
        }
        Err(format!("is for {}, not for {kind}", self.kind))
    }
}

/// The target of a reference.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Version {
    /// Only Apicurio's own API has groups.
    group: Option<String>,
    subject: String,
    number: String,
}

impl Version {
    fn of(reference: &Value, parent: &str) -> Self {
        let number = &reference["version"];
        Version {
            group: reference["group"].as_str().map(str::to_owned),
            subject: with_context(reference["subject"].as_str().unwrap_or_default(), parent),
            number: number.as_str().map_or_else(|| number.to_string(), str::to_owned),
        }
    }
}

impl Client {
    /// Returns the schema of a message. `subject` is empty if the message has none.
    pub fn fetch(&mut self, id: SchemaId, subject: &str) -> Result<RegisteredSchema, Failure> {
        let number = id.to_string();
        match id {
            SchemaId::Global(_) => {
                let response = self.get_native(&["ids", "globalIds", &number])?;
                self.resolve(response, "")
            }
            SchemaId::Guid(_) => {
                let response = self.get(&["schemas", "guids", &number], &[])?;
                self.resolve(response, subject)
            }
            SchemaId::Number(_) if subject.is_empty() || self.is_apicurio => {
                let response = self.get(&["schemas", "ids", &number], &[])?;
                self.resolve(response, "")
            }
            SchemaId::Number(_) => {
                match self.get(&["schemas", "ids", &number], &[("subject", subject)]) {
                    // The producer may name its subjects after records, not after topics.
                    Err(Failure::Rejected(403 | 404, _)) if context_of(subject).is_empty() => {
                        self.fetch(id, "")
                    }
                    Err(failure) => Err(failure),
                    Ok(response) => {
                        let subject = self.qualify(subject, &number, &response)?;
                        self.resolve(response, &subject)
                    }
                }
            }
        }
    }

    /// Asks Apicurio's own API for a schema and its references. Returns them like Confluent's API, but with their groups.
    fn get_native(&mut self, path: &[&str]) -> Result<Value, Failure> {
        let mut get =
            |path: &[&str]| self.call(Request { path, is_native: true, ..Request::default() });

        let schema = get(path)?;
        let references: Vec<Value> = match get(&[path, &["references"]].concat()) {
            Ok(text) => serde_json::from_str(text.as_str().unwrap_or_default()).unwrap_or_default(),
            // Early servers have no references.
            Err(Failure::Rejected(404, _)) => Vec::new(),
            Err(failure) => return Err(failure),
        };

        let references = references.iter().map(|reference| {
            json!({
                "name": reference["name"],
                "group": reference["groupId"].as_str().unwrap_or("default"),
                "subject": reference["artifactId"],
                "version": reference["version"],
            })
        });
        Ok(json!({ "schema": schema, "references": Value::from_iter(references) }))
    }

    /// Returns the subject with the context in which an id was found, if references need it. Older registries don't add it
    /// to their response.
    fn qualify(&mut self, subject: &str, id: &str, response: &Value) -> Result<String, Failure> {
        if response["references"][0].is_null()
            || response["subject"].is_string()
            || !context_of(subject).is_empty()
        {
            return Ok(subject.to_owned());
        }

        match self.get(&["schemas", "ids", id, "versions"], &[("subject", subject), WITH_DELETED]) {
            Ok(versions) => Ok(versions[0]["subject"].as_str().unwrap_or(subject).to_owned()),
            Err(Failure::Rejected(..)) => Ok(subject.to_owned()),
            Err(failure) => Err(failure),
        }
    }

    /// Returns the schema in a response for a subject, and fetches those that it references.
    pub fn resolve(&mut self, response: Value, subject: &str) -> Result<RegisteredSchema, Failure> {
        let text = text_of(&response)?;
        let kind =
            response["schemaType"].as_str().unwrap_or_else(|| self.kind_of(&text)).to_owned();
        let subject = with_context(response["subject"].as_str().unwrap_or(subject), subject);

        let mut schema = RegisteredSchema { kind, text, references: Vec::new() };
        match self.add_references(&mut schema, response, subject) {
            Err(outage @ Failure::Unavailable(_)) => Err(outage),
            // The other formats only check less without their references.
            Err(failure) if schema.expect(AVRO).is_ok() => Err(failure),
            _ => Ok(schema),
        }
    }

    fn add_references(
        &mut self,
        schema: &mut RegisteredSchema,
        response: Value,
        subject: String,
    ) -> Result<(), Failure> {
        let mut open = vec![(response, subject, 0)];
        let mut seen = HashSet::new();
        let mut bytes = schema.text.len();

        while let Some((response, parent, depth)) = open.pop() {
            for reference in response["references"].as_array().into_iter().flatten() {
                let version = Version::of(reference, &parent);
                if !seen.insert(version.clone()) {
                    continue;
                }

                let referenced = self.get_version(&version)?;
                bytes += referenced.to_string().len();
                if bytes > MAX_SCHEMA_BYTES
                    || depth >= MAX_REFERENCE_DEPTH
                    || seen.len() > MAX_REFERENCES
                {
                    return Err(too_large());
                }

                let name = reference["name"].as_str().unwrap_or_default().to_owned();
                schema.references.push(Reference { name, text: text_of(&referenced)? });
                open.push((referenced, version.subject, depth + 1));
            }
        }
        Ok(())
    }

    fn get_version(&mut self, version: &Version) -> Result<Value, Failure> {
        let Version { group, subject, number } = version;
        let response = match group {
            Some(group) => {
                self.get_native(&["groups", group, "artifacts", subject, "versions", number])
            }
            None => self.get(&["subjects", subject, "versions", number], &[WITH_DELETED]),
        };

        response.map_err(|failure| match failure {
            Failure::Rejected(404, _) => Failure::MissingReference(format!(
                "lacks a reference of the schema, version {number} of the subject '{subject}'; register that version"
            )),
            failure => failure,
        })
    }

    /// Returns the format of a schema for which the registry names none. For most, that means Avro, but Apicurio 2 leaves
    /// out the others, too.
    fn kind_of(&self, text: &str) -> &'static str {
        if !text.trim_start_matches('\u{feff}').trim_start().starts_with(['{', '[', '"']) {
            return "PROTOBUF";
        }

        let json: Value = serde_json::from_str(text).unwrap_or_default();
        match json["type"].as_str() {
            _ if !json.is_object() => AVRO,
            _ if json["$schema"].is_string() || json["type"].is_null() => "JSON",
            Some("object" | "integer" | "number") => "JSON",
            // Both languages have these types.
            Some("array" | "boolean" | "null" | "string") | None if self.is_apicurio => "",
            _ => AVRO,
        }
    }
}

fn text_of(response: &Value) -> Result<String, Failure> {
    response["schema"]
        .as_str()
        .map(str::to_owned)
        .ok_or_else(|| Failure::Invalid("has answered without a schema".to_owned()))
}

/// Returns `:.eu:` for `:.eu:orders-value`, and nothing for a subject without a context.
fn context_of(subject: &str) -> &str {
    subject
        .strip_prefix(":.")
        .and_then(|rest| rest.split_once(':'))
        .map_or("", |(_, name)| &subject[..subject.len() - name.len()])
}

/// Puts a subject without a context into that of its parent.
fn with_context(subject: &str, parent: &str) -> String {
    match context_of(subject) {
        "" => format!("{}{subject}", context_of(parent)),
        _ => subject.to_owned(),
    }
}
