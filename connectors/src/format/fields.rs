//! Records as JSON, or as fields of text, for stores without types. The rules for values are those of all formats.
//!
//! ```
//! use tidegate::connectors::format::fields;
//!
//! let mut json = Vec::new();
//! fields::write_json(&("tea", 250), &mut json)?;
//! assert_eq!(fields::split(&json)?[0].text.as_deref(), Some("tea"));
//! assert_eq!(fields::read_json::<(String, f64)>(&json)?.1, 250.0);
//! # Ok::<(), String>(())
//! ```

mod key;

pub use key::check_key;

use crate::mapping::names::{FieldNames, is_similar};
use crate::mapping::tree::Tree;
use crate::mapping::type_fields::{FieldKind, kind_at};
use crate::mapping::{json, json_out};
use serde::de::{DeserializeOwned, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserializer, Serialize};
use serde_json::value::RawValue;
use std::fmt;
use std::marker::PhantomData;

/// Appends a record as JSON. `NaN` and infinity are errors, which name their field.
pub fn write_json(record: &impl Serialize, out: &mut Vec<u8>) -> Result<(), String> {
    json_out::write(record, out)
}

/// Reads a record from JSON.
pub fn read_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, String> {
    json::read(json)
}

/// A part of a record.
#[derive(Debug, PartialEq)]
pub struct Field {
    /// Only the fields of structs and maps have one.
    pub name: Option<String>,
    /// A string without its quotes, or the JSON of another value; `None` for null.
    pub text: Option<String>,
}

impl Field {
    fn new(name: Option<String>, json: &RawValue) -> serde_json::Result<Self> {
        let text = match json.get() {
            "null" => None,
            string if string.starts_with('"') => serde_json::from_str(string)?,
            other => Some(other.to_owned()),
        };
        Ok(Field { name, text })
    }
}

/// Returns the parts of an object or array in JSON, in their order. Any other value is its only part.
pub fn split(json: &[u8]) -> Result<Vec<Field>, String> {
    let fields = match json.trim_ascii_start() {
        [b'{' | b'[', ..] => serde_json::Deserializer::from_slice(json).deserialize_any(Parts),
        _ => serde_json::from_slice(json).and_then(|value| Ok(vec![Field::new(None, value)?])),
    };
    fields.map_err(|error| error.to_string())
}

struct Parts;

impl<'de> Visitor<'de> for Parts {
    type Value = Vec<Field>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Vec<Field>, A::Error> {
        let mut fields = Vec::new();
        while let Some((name, json)) = entries.next_entry()? {
            fields.push(Field::new(Some(name), json).map_err(Error::custom)?);
        }
        Ok(fields)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Vec<Field>, A::Error> {
        let mut fields = Vec::new();
        while let Some(json) = items.next_element()? {
            fields.push(Field::new(None, json).map_err(Error::custom)?);
        }
        Ok(fields)
    }
}

/// Reads records from the texts that [`split`] returns. Their type decides whether `007` is a string or a number.
pub struct FieldReader<T> {
    /// The names of a struct's fields, with their kinds.
    fields: Vec<(&'static str, FieldKind)>,
    record: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> Default for FieldReader<T> {
    fn default() -> Self {
        let names = FieldNames::of::<T>().map_or_else(Vec::new, |names| names.0.concat());
        let fields = names.into_iter().map(|name| (name, kind_at::<T>(&[name])));
        FieldReader { fields: fields.collect(), record: PhantomData }
    }
}

impl<T: DeserializeOwned> FieldReader<T> {
    /// Reads a struct or map from names and their texts.
    pub fn read<'a>(
        &self,
        fields: impl Iterator<Item = (&'a str, &'a [u8])> + Clone,
    ) -> Result<T, String> {
        let read_with = |value: &dyn Fn(&str, &'a [u8]) -> Tree<'a>| {
            let entries =
                fields.clone().map(|(name, text)| (Tree::Text(name.into()), value(name, text)));
            Tree::Map(entries.collect()).read(true).map_err(|misfit| misfit.describe("field"))
        };

        // A map doesn't tell the type of its values, and only text is sure to lose nothing.
        if self.fields.is_empty()
            && let Ok(record) = read_with(&|_, text| as_text(text))
        {
            return Ok(record);
        }
        read_with(&|name, text| as_kind(text, self.kind_of(name)))
    }

    /// Reads a single value, or a struct with one field.
    pub fn read_single(&self, text: &[u8]) -> Result<T, String> {
        match self.fields[..] {
            [(name, _)] => self.read(std::iter::once((name, text))),
            _ => as_kind(text, &kind_at::<T>(&[]))
                .read(true)
                .map_err(|misfit| misfit.describe("field")),
        }
    }

    fn kind_of(&self, name: &str) -> &FieldKind {
        let exact = self.fields.iter().find(|(known, _)| *known == name);
        let found = exact.or_else(|| self.fields.iter().find(|(known, _)| is_similar(name, known)));
        found.map_or(&FieldKind::Any, |(_, kind)| kind)
    }
}

fn as_text(bytes: &[u8]) -> Tree<'_> {
    str::from_utf8(bytes).map_or(Tree::Bytes(bytes.into()), |text| Tree::Text(text.into()))
}

fn as_kind<'a>(bytes: &'a [u8], kind: &FieldKind) -> Tree<'a> {
    match (kind, as_text(bytes)) {
        (FieldKind::Text, text) => text,
        (FieldKind::Enum, name) if !bytes.starts_with(b"{") => name,
        // JSON allows no zeros before a number, and no `+`.
        (FieldKind::Integer | FieldKind::Float, Tree::Text(digits))
            if digits.parse().is_ok_and(f64::is_finite) =>
        {
            Tree::Literal(digits)
        }
        (_, text) => json::parse(bytes).unwrap_or(text),
    }
}
