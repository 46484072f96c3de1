//! Writes stored values as JSON, from which `from_json.rs` makes the same bytes again.
//!
//! The form is serde's wherever that loses nothing. `docs/jobs/state-tools.md` lists the differences.

use super::input::{Input, Nested, unknown_shape};
use super::mismatch::{Matched, Mismatch};
use super::shape::Shape;
use crate::time::Timestamp;
use serde::Serialize;
use std::ops::Range;

/// The times that are written as text: from the year 1 to 8999.
const CALENDAR: Range<i64> = -62_135_596_800_000..221_845_392_000_000;

impl Shape {
    /// Returns `true` if a value may be written as `null`. Inside an `Option`, it then needs brackets.
    pub(super) fn may_be_null(&self) -> bool {
        matches!(self, Shape::Unit | Shape::Optional(_))
    }

    /// Returns `true` if a map with such keys is written as an object.
    pub(super) fn names_members(&self) -> bool {
        matches!(self, Shape::Text | Shape::Unsigned(_) | Shape::Signed(_))
    }
}

/// Reads the next value, and appends it as JSON.
pub fn to_json(input: &mut Input<'_>, at: Nested<'_>, json: &mut Vec<u8>) -> Matched {
    match at.shape {
        Shape::Unknown | Shape::Outer(_) => Err(unknown_shape()),
        Shape::Unit => put((), json),
        Shape::Bool => put(input.flag()?, json),
        Shape::Unsigned(128) => put(input.unsigned(128)?, json),
        Shape::Unsigned(bits) => put(input.unsigned(*bits)? as u64, json),
        Shape::Signed(128) => put(input.signed(128)?, json),
        Shape::Signed(bits) => put(input.signed(*bits)? as i64, json),
        Shape::Float(32) => put_float(f32::from_le_bytes(input.array()?), json),
        Shape::Float(_) => put_float(f64::from_le_bytes(input.array()?), json),
        Shape::Time => match input.signed(64)? as i64 {
            millis if CALENDAR.contains(&millis) => {
                put(format_args!("{}", Timestamp(millis)), json)
            }
            millis => put(millis, json),
        },
        Shape::Char => put(input.character()?, json),
        Shape::Text => put(input.text()?, json),
        Shape::Bytes => {
            let digits = input.bytes()?.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            json.push(b'"');
            json.extend(digits.map(|digit| b"0123456789abcdef"[usize::from(digit)]));
            json.push(b'"');
            Ok(())
        }
        Shape::Optional(inner) => match input.flag()? {
            false => put((), json),
            true if inner.may_be_null() => put_list(input, at, [&**inner], json),
            true => to_json(input, at.enter(inner)?, json),
        },
        Shape::List(element) => {
            let length = input.length()?;
            put_list(input, at, std::iter::repeat_n(&**element, length), json)
        }
        Shape::Map(key, value) => put_map(input, at, key, value, json),
        Shape::Tuple(parts) => put_list(input, at, parts, json),
        Shape::Struct(fields) => put_object(input, at, fields, json),
        Shape::Enum(variants) => match input.variant(variants)? {
            (name, Shape::Unit) => put(name, json),
            variant => put_object(input, at, std::slice::from_ref(variant), json),
        },
    }
}

fn put(value: impl Serialize, json: &mut Vec<u8>) -> Matched {
    serde_json::to_writer(json, &value).map_err(Mismatch::new)
}

fn put_float(number: impl Serialize + Copy + Into<f64>, json: &mut Vec<u8>) -> Matched {
    let wide: f64 = number.into();
    if wide.is_finite() { put(number, json) } else { put(wide.to_string(), json) }
}

fn put_list<'s>(
    input: &mut Input<'_>,
    at: Nested<'_>,
    parts: impl IntoIterator<Item = &'s Shape>,
    json: &mut Vec<u8>,
) -> Matched {
    enclose(b"[]", parts, json, |part, json| to_json(input, at.enter(part)?, json))
}

fn put_object(
    input: &mut Input<'_>,
    at: Nested<'_>,
    members: &[(String, Shape)],
    json: &mut Vec<u8>,
) -> Matched {
    enclose(b"{}", members, json, |(name, member), json| {
        put(name, json)?;
        json.push(b':');
        to_json(input, at.enter(member)?, json).map_err(|mismatch| mismatch.within(name))
    })
}

fn put_map(
    input: &mut Input<'_>,
    at: Nested<'_>,
    key: &Shape,
    value: &Shape,
    json: &mut Vec<u8>,
) -> Matched {
    let entries = 0..input.length()?;
    if !key.names_members() {
        return enclose(b"[]", entries, json, |_, json| put_list(input, at, [key, value], json));
    }

    let quote = (*key != Shape::Text).then_some(b'"');
    enclose(b"{}", entries, json, |_, json| {
        json.extend(quote);
        to_json(input, key.into(), json)?;
        json.extend(quote);
        json.push(b':');
        to_json(input, at.enter(value)?, json)
    })
}

fn enclose<T>(
    [open, close]: &[u8; 2],
    items: impl IntoIterator<Item = T>,
    json: &mut Vec<u8>,
    mut put_item: impl FnMut(T, &mut Vec<u8>) -> Matched,
) -> Matched {
    json.push(*open);
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            json.push(b',');
        }
        put_item(item, json)?;
    }
    json.push(*close);
    Ok(())
}
