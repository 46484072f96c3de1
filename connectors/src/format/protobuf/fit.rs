//! Compares the program's message with the one in a registry. Records have only numbers, so a field with another number or
//! encoding would become a wrong value.

use super::outline::{Definition, Field, Outline};
use crate::mapping::names::has_same_letters;
use std::collections::HashSet;

/// The deepest message that is compared.
const MAX_DEPTH: usize = 32;

/// A field of the program's message.
pub struct OwnField {
    pub(super) number: u32,
    /// The name of the field or of its oneof; `None` if it is unknown.
    pub(super) name: Option<String>,
    /// The types that it may have, such as `int64`.
    pub(super) kinds: Vec<String>,
    pub(super) is_repeated: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Direction {
    /// Old and new records may lack fields, or have more, or call them differently.
    Reading,
    Writing,
}

/// Returns the first difference, as the words that follow "the schema". `own_fields` is [`Mapping::fields`](super::Mapping::fields).
pub(super) fn check(
    outline: &Outline,
    name: &str,
    direction: Direction,
    own_fields: impl Fn(&[u32], &[u32]) -> Vec<OwnField>,
) -> Result<(), String> {
    let mut open = vec![(Vec::new(), outline.resolve(name, ""))];
    let mut seen = HashSet::new();

    while let Some((path, definition)) = open.pop() {
        let Some((name, Definition::Message(fields))) = definition else {
            continue;
        };
        if !seen.insert(name) || path.len() > MAX_DEPTH {
            continue;
        }

        let numbers: Vec<u32> = fields.iter().map(|field| field.number).collect();
        let own = own_fields(&path, &numbers);
        let message = Message { outline, name, fields, direction };
        message.compare(&own).map_err(|difference| {
            format!("does not fit the program's {name}: {difference}; use the same .proto file, or set .skip_type_check()")
        })?;

        for nested in own.iter().filter(|own| own.kinds == ["message"]) {
            let definition =
                message.field(nested.number).and_then(|field| outline.resolve(&field.kind, name));
            open.push(([&path[..], &[nested.number]].concat(), definition));
        }
    }
    Ok(())
}

/// A message of the registry's schema.
struct Message<'a> {
    outline: &'a Outline,
    name: &'a str,
    fields: &'a [Field],
    direction: Direction,
}

impl Message<'_> {
    fn field(&self, number: u32) -> Option<&Field> {
        self.fields.iter().find(|field| field.number == number)
    }

    fn compare(&self, own: &[OwnField]) -> Result<(), String> {
        for own in own {
            self.compare_name(own)?;
            if let Some(field) = self.field(own.number) {
                self.compare_type(own, field)?;
            }
        }

        let is_missing = |field: &&Field| {
            field.is_required
                && field.kind != "group"
                && own.iter().all(|own| own.number != field.number)
        };
        match self.fields.iter().find(is_missing) {
            Some(field) if self.direction == Direction::Writing => {
                Err(format!("the program lacks the required field '{}'", field.name))
            }
            _ => Ok(()),
        }
    }

    fn compare_name(&self, own: &OwnField) -> Result<(), String> {
        let OwnField { name: Some(name), number, .. } = own else {
            return Ok(());
        };
        let field = self.field(*number);
        if field.is_some_and(|field| {
            field.oneof.iter().chain([&field.name]).any(|known| has_same_letters(known, name))
        }) {
            return Ok(());
        }

        let moved = self.fields.iter().find(|field| has_same_letters(&field.name, name));
        match (moved, field) {
            (Some(moved), _) => Err(format!(
                "field '{name}' has the number {} in the schema, and {number} in the program",
                moved.number
            )),
            _ if self.direction == Direction::Reading => Ok(()),
            (_, Some(field)) => Err(format!(
                "field {number} is '{}' in the schema, and '{name}' in the program",
                field.name
            )),
            _ => Err(format!("the schema has no field '{name}' with the number {number}")),
        }
    }

    fn compare_type(&self, own: &OwnField, field: &Field) -> Result<(), String> {
        let kinds: &[&str] = match self.outline.resolve(&field.kind, self.name) {
            _ if encoding(&field.kind).is_some() => &[&field.kind],
            Some((_, Definition::Enum)) => &["enum"],
            Some((_, Definition::Message(_))) => &["message"],
            // Registries don't list the imports that come with Protobuf.
            None => &["enum", "message"],
        };

        if !own.kinds.iter().any(|own| kinds.iter().any(|kind| self.fits(own, kind))) {
            return Err(format!(
                "field '{}' is {} in the schema, and {} in the program",
                field.name,
                field.kind,
                own.kinds.join(" or ")
            ));
        }
        if self.direction == Direction::Writing && own.is_repeated && !field.is_repeated {
            return Err(format!("field '{}' is repeated only in the program", field.name));
        }
        Ok(())
    }

    fn fits(&self, own: &str, registered: &str) -> bool {
        match (own, registered) {
            ("bytes", "string" | "message") | ("string" | "message", "bytes") => true,
            _ => encoding(own).zip(encoding(registered)).is_some_and(
                |((own, own_bits), (other, bits))| {
                    own == other && (own_bits <= bits || self.direction == Direction::Reading)
                },
            ),
        }
    }
}

/// Returns the encoding of a type, and its bits if they vary within that encoding.
fn encoding(kind: &str) -> Option<(&str, u32)> {
    Some(match kind {
        "bool" => ("varint", 1),
        "int32" | "uint32" | "enum" => ("varint", 32),
        "int64" | "uint64" => ("varint", 64),
        "sint32" => ("zigzag", 32),
        "sint64" => ("zigzag", 64),
        "sfixed32" | "sfixed64" => (&kind[1..], 0),
        "fixed32" | "fixed64" | "float" | "double" | "string" | "bytes" | "message" | "group" => {
            (kind, 0)
        }
        _ => return None,
    })
}
