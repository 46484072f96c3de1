//! JSON as Kafka Connect writes it: a value, or an object with its `schema` and the value as `payload`.

use super::{Decoded, Decoder, Message};
use crate::mapping::decimal::Decimal;
use crate::mapping::json;
use crate::mapping::misfit::{Misfit, Result};
use crate::mapping::times::TimeType;
use crate::mapping::tree::Tree;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::{HashMap, VecDeque};
use std::marker::PhantomData;

/// Each table has a schema, and another one after each change.
const MAX_SCHEMAS: usize = 16;

/// The types that a schema may have.
const TYPES: [&str; 12] = [
    "boolean", "int8", "int16", "int32", "int64", "float", "double", "bytes", "string", "array",
    "map", "struct",
];

/// Reads JSON, with or without the schema that Kafka Connect puts into each message. A schema gives decimals, times and bytes
/// their meaning.
pub struct ConnectJson<T> {
    /// The latest schemas, with their text.
    schemas: VecDeque<(String, Meaning)>,
    record: PhantomData<fn() -> T>,
}

impl<T> Default for ConnectJson<T> {
    fn default() -> Self {
        ConnectJson { schemas: VecDeque::new(), record: PhantomData }
    }
}

impl<T> Clone for ConnectJson<T> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WithSchema<'a> {
    #[serde(borrow)]
    schema: &'a RawValue,
    payload: &'a RawValue,
}

impl<T> ConnectJson<T> {
    /// Returns the meaning of a schema; `None` if it is only data under that key.
    fn meaning_of(&mut self, schema: &str) -> Option<&Meaning> {
        let known = self.schemas.iter().position(|(text, _)| text == schema);
        if known.is_none() {
            let parsed = schema.parse().ok().filter(is_schema)?;
            self.schemas.push_front((schema.to_owned(), Meaning::of(&parsed)));
            self.schemas.truncate(MAX_SCHEMAS);
        }
        Some(&self.schemas[known.unwrap_or(0)].1)
    }
}

/// Looks at the first key of an object, because a failed attempt to read an envelope builds an error.
#[inline]
fn may_be_envelope(members: &[u8]) -> bool {
    let first = members.trim_ascii_start();
    let mut key = first.iter().skip(1).take_while(|byte| **byte != b'"');
    first.starts_with(br#""schema""#)
        || first.starts_with(br#""payload""#)
        || key.any(|byte| *byte == b'\\')
}

fn is_schema(json: &Value) -> bool {
    json.is_null()
        || json["type"].as_str().is_some_and(|name| TYPES.contains(&&*name.to_lowercase()))
}

impl<T: DeserializeOwned + 'static> Decoder for ConnectJson<T> {
    type Item = T;
    const IS_TEXT: bool = true;

    fn decode(&mut self, message: &Message<'_>) -> Decoded<T> {
        let record = match message.bytes() {
            [0, ..] => Err("it starts with a schema id, not with JSON; read it as Avro".to_owned()),
            object @ [b'{', members @ ..]
                if may_be_envelope(members)
                    && let Ok(WithSchema { schema, payload }) = serde_json::from_slice(object)
                    && let Some(meaning) = self.meaning_of(schema.get()) =>
            {
                meaning.read(payload).map_err(|misfit| misfit.describe("key"))
            }
            plain => json::read(plain),
        };
        record.into()
    }
}

/// The part of a schema that JSON can't express.
enum Meaning {
    Plain,
    Float,
    Bytes,
    Time(TimeType),
    Decimal {
        scale: i64,
    },
    /// A struct with the scale and the digits.
    VariableDecimal,
    Struct(HashMap<String, Meaning>),
    /// The meaning of the items of an array, or of the values of a map.
    Items(Box<Meaning>),
}

impl Meaning {
    fn of(schema: &Value) -> Self {
        let name = schema["name"].as_str().unwrap_or_default();
        match (schema["type"].as_str().unwrap_or_default(), name) {
            (_, "org.apache.kafka.connect.data.Decimal") => {
                let scale =
                    schema["parameters"]["scale"].as_str().and_then(|scale| scale.parse().ok());
                Meaning::Decimal { scale: scale.unwrap_or(0) }
            }
            (_, "io.debezium.data.VariableScaleDecimal") => Meaning::VariableDecimal,
            ("float" | "double", _) => Meaning::Float,
            ("bytes", _) => Meaning::Bytes,
            ("array", _) => Meaning::Items(Meaning::of(&schema["items"]).into()),
            ("map", _) => Meaning::Items(Meaning::of(&schema["values"]).into()),
            ("struct", _) => {
                let fields = schema["fields"].as_array().into_iter().flatten();
                let named = fields.filter_map(|field| {
                    Some((field["field"].as_str()?.to_owned(), Meaning::of(field)))
                });
                Meaning::Struct(named.collect())
            }
            _ => TimeType::named(name).map_or(Meaning::Plain, Meaning::Time),
        }
    }

    fn read<T: DeserializeOwned>(&self, payload: &RawValue) -> Result<T> {
        let mut tree = json::parse(payload.get().as_bytes())?;
        self.apply(&mut tree);
        tree.read(true)
    }

    fn apply(&self, tree: &mut Tree<'_>) {
        match (self, tree) {
            (Meaning::Struct(fields), Tree::Map(entries)) => {
                for (key, value) in entries {
                    if let Some(meaning) = key.as_key().and_then(|name| fields.get(&*name)) {
                        meaning.apply(value);
                    }
                }
            }
            (Meaning::Items(meaning), Tree::Map(entries)) => {
                entries.iter_mut().for_each(|(_, value)| meaning.apply(value))
            }
            (Meaning::Items(meaning), Tree::List(items)) => {
                items.iter_mut().for_each(|item| meaning.apply(item))
            }
            // A value that is wrong matters only if the type reads it.
            (_, value) => {
                if let Err(misfit) = self.convert(value) {
                    *value = Tree::Invalid(misfit.to_string());
                }
            }
        }
    }

    fn convert(&self, value: &mut Tree<'_>) -> Result<()> {
        let bytes = |text: &str| BASE64_STANDARD.decode(text).map_err(Misfit::value);

        *value = match (self, &*value) {
            (Meaning::Float, Tree::Text(word)) => {
                Tree::Double(word.parse().map_err(Misfit::value)?)
            }
            (Meaning::Bytes, Tree::Text(text)) => Tree::Bytes(bytes(text)?.into()),
            (Meaning::Time(time), Tree::Literal(number)) => {
                Tree::Count(*time, number.parse().map_err(Misfit::value)?)
            }
            (Meaning::Decimal { scale }, Tree::Text(digits)) => {
                Tree::Decimal(Decimal::of_bytes(&bytes(digits)?, *scale)?)
            }
            (Meaning::Decimal { .. }, Tree::Literal(number)) => {
                Tree::Decimal(Decimal::parse(number)?)
            }
            (Meaning::VariableDecimal, Tree::Map(parts))
                if let [(_, scale), (_, Tree::Text(digits))] = &parts[..] =>
            {
                Tree::Decimal(Decimal::of_bytes(&bytes(digits)?, scale.read(true)?)?)
            }
            _ => return Ok(()),
        };
        Ok(())
    }
}
