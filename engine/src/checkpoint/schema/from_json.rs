//! Turns JSON into the stored form of a shape.

use super::input::{Nested, unknown_shape};
use super::mismatch::{Matched, Mismatch};
use super::shape::Shape;
use crate::checkpoint::codec::encode_into;
use serde::Serialize;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// The most bytes of a wrong value that an error repeats.
const QUOTED_BYTES: usize = 60;

/// Appends the stored form of a JSON value.
pub fn from_json(json: &str, at: Nested<'_>, out: &mut Vec<u8>) -> Matched {
    let json = json.trim();
    let wrong = || wrong_value(json, at.shape);

    match at.shape {
        Shape::Unknown | Shape::Outer(_) => Err(unknown_shape()),
        Shape::Optional(_) if json == "null" => put(false, out),
        Shape::Optional(inner) => {
            put(true, out)?;
            if inner.may_be_null() {
                return put_tuple(json, at, &[inner], out);
            }
            from_json(json, at.enter(inner)?, out)
        }
        Shape::List(element) => {
            let elements: Vec<&RawValue> = parse(json).ok_or_else(wrong)?;
            put(elements.len(), out)?;
            elements.iter().try_for_each(|json| from_json(json.get(), at.enter(element)?, out))
        }
        Shape::Map(key, value) if key.names_members() => {
            let Members(members) = parse(json).ok_or_else(wrong)?;
            put(members.len(), out)?;
            members.iter().try_for_each(|(name, json)| {
                match **key {
                    Shape::Text => put(name, out)?,
                    _ => from_json(name, at.enter(key)?, out)?,
                }
                from_json(json, at.enter(value)?, out)
            })
        }
        Shape::Map(key, value) => {
            let pairs: Vec<&RawValue> = parse(json).ok_or_else(wrong)?;
            put(pairs.len(), out)?;
            pairs.iter().try_for_each(|pair| put_tuple(pair.get(), at, &[key, value], out))
        }
        Shape::Tuple(_) => put_tuple(json, at, &at.shape.parts(), out),
        Shape::Struct(fields) => put_struct(&parse(json).ok_or_else(wrong)?, at, fields, out),
        Shape::Enum(variants) => {
            let (name, content) = split_variant(json).ok_or_else(wrong)?;
            let index = variants.iter().position(|(known, _)| *known == name).ok_or_else(wrong)?;
            put(index, out)?;
            from_json(content, at.enter(&variants[index].1)?, out)
                .map_err(|mismatch| mismatch.within(&name))
        }
        plain => put_plain(json, plain, out).ok_or_else(wrong),
    }
}

/// Returns the stored form of a key that a user has typed: JSON, or text without quotes.
pub fn parse_key(text: &str, shape: &Shape) -> Matched<Vec<u8>> {
    let encode = |json: &str| {
        let mut bytes = Vec::new();
        from_json(json, shape.into(), &mut bytes).map(|()| bytes)
    };

    encode(text).or_else(|mismatch| {
        let quoted = serde_json::Value::from(text).to_string();
        encode(&quoted).map_err(|_| Mismatch::new(format_args!("invalid key: {mismatch}")))
    })
}

fn wrong_value(json: &str, shape: &Shape) -> Mismatch {
    let found =
        if json.is_empty() { "nothing" } else { &json[..json.floor_char_boundary(QUOTED_BYTES)] };
    Mismatch::new(format_args!("expected {shape}, found {}", found.replace(char::is_control, " ")))
}

fn parse<'a, T: Deserialize<'a>>(json: &'a str) -> Option<T> {
    serde_json::from_str(json).ok()
}

fn put(value: impl Serialize, out: &mut Vec<u8>) -> Matched {
    encode_into(&value, out).map_err(Mismatch::new)
}

fn put_plain(json: &str, shape: &Shape, out: &mut Vec<u8>) -> Option<()> {
    let written = match *shape {
        Shape::Unit => return parse(json),
        Shape::Bool => put(parse::<bool>(json)?, out),
        Shape::Unsigned(8) => put(json.parse::<u8>().ok()?, out),
        Shape::Signed(8) => put(json.parse::<i8>().ok()?, out),
        // Wider integers have the same encoding, whatever their type is.
        Shape::Unsigned(bits) => {
            put(json.parse::<u128>().ok().filter(|number| number >> (bits - 1) <= 1)?, out)
        }
        Shape::Signed(bits) => put(
            json.parse::<i128>().ok().filter(|number| matches!(number >> (bits - 1), 0 | -1))?,
            out,
        ),
        Shape::Float(32) => put(parse_float::<f32>(json)?, out),
        Shape::Float(_) => put(parse_float::<f64>(json)?, out),
        Shape::Time => {
            let instant = || parse(json).map(jiff::Timestamp::as_millisecond);
            put(json.parse().ok().or_else(instant)?, out)
        }
        Shape::Char => put(parse::<char>(json)?, out),
        Shape::Text => put(parse::<String>(json)?, out),
        Shape::Bytes => put(parse_hex(parse(json)?)?, out),
        _ => return None,
    };
    written.ok()
}

fn parse_float<F: std::str::FromStr + Copy + Into<f64>>(json: &str) -> Option<F> {
    // Only a word means infinity. Digits that round to it are too large.
    let is_word = !json.contains(|c: char| c.is_ascii_digit());
    json.trim_matches('"').parse().ok().filter(|number: &F| is_word || (*number).into().is_finite())
}

/// Ignores hyphens, as in a UUID.
fn parse_hex(text: &str) -> Option<Vec<u8>> {
    let digits: Vec<u32> =
        text.chars().filter(|c| *c != '-').map(|c| c.to_digit(16)).collect::<Option<_>>()?;
    let (pairs, rest) = digits.as_chunks();
    rest.is_empty().then(|| pairs.iter().map(|[high, low]| (high * 16 + low) as u8).collect())
}

fn put_tuple(json: &str, at: Nested<'_>, parts: &[&Shape], out: &mut Vec<u8>) -> Matched {
    let values = parse::<Vec<&RawValue>>(json)
        .filter(|values| values.len() == parts.len())
        .ok_or_else(|| wrong_value(json, at.shape))?;
    values
        .iter()
        .zip(parts)
        .try_for_each(|(json, part)| from_json(json.get(), at.enter(part)?, out))
}

fn put_struct(
    members: &Members<'_>,
    at: Nested<'_>,
    fields: &[(String, Shape)],
    out: &mut Vec<u8>,
) -> Matched {
    for (position, (name, _)) in members.0.iter().enumerate() {
        if !fields.iter().any(|(field, _)| field == name) {
            let known = at.shape.field_names().join(", ");
            return Err(Mismatch::new(format_args!(
                "unknown field {name:?}: the fields are {known}"
            )));
        }
        if members.0[..position].iter().any(|(earlier, _)| earlier == name) {
            return Err(Mismatch::new(format_args!("the field '{name}' is there twice")));
        }
    }

    for (name, field) in fields {
        let json = match members.0.iter().find(|(member, _)| member == name) {
            Some((_, json)) => json,
            None if field.may_be_null() => "null",
            None => return Err(Mismatch::new(format_args!("the field '{name}' is missing"))),
        };
        from_json(json, at.enter(field)?, out).map_err(|mismatch| mismatch.within(name))?;
    }
    Ok(())
}

/// Returns the name of a variant and the JSON of its content.
fn split_variant(json: &str) -> Option<(String, &str)> {
    if let Some(name) = parse(json) {
        return Some((name, "null"));
    }
    let [variant] = parse::<Members<'_>>(json)?.0.try_into().ok()?;
    Some(variant)
}

/// The members of an object in their order, each with its JSON.
struct Members<'a>(Vec<(String, &'a str)>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'de>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some((name, json)) = map.next_entry::<String, &RawValue>()? {
            self.0.push((name, json.get()));
        }
        Ok(self)
    }
}
