//! A value of a row, and the text that PostgreSQL reads it from. The text depends on the type of the column.

use crate::mapping::times::millis_in;
use serde::{Deserialize, Serialize};
use serde_json::Value as JsonValue;
use std::borrow::Cow;
use tidegate_engine::time::Timestamp;

/// One value of a record. Checkpoints hold it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Value {
    Null,
    /// A number, or a time in milliseconds since the epoch.
    Integer(i64),
    /// A `bool` or a number that is not an `i64`, as text.
    Literal(String),
    Text(String),
    Bytes(Vec<u8>),
    /// A list, struct, map or enum, as JSON. Also a JSON string that contains JSON again.
    Json(String),
    /// A column of a row that is deleted, with its value if it belongs to the key.
    Deleted(Option<Box<Value>>),
}

/// The types of columns that need a special text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ColumnKind {
    Time,
    Interval,
    BigInt,
    Bytes,
    Json,
    Array,
    JsonArray,
    Other,
}

impl ColumnKind {
    /// Returns the kind of a type, by the name that `format_type` gives it.
    pub(super) fn of(type_name: &str) -> Self {
        match type_name {
            "timestamp with time zone" | "timestamp without time zone" | "date" => ColumnKind::Time,
            "interval" => ColumnKind::Interval,
            "bigint" => ColumnKind::BigInt,
            "bytea" => ColumnKind::Bytes,
            "json" | "jsonb" => ColumnKind::Json,
            "json[]" | "jsonb[]" => ColumnKind::JsonArray,
            array if array.ends_with("[]") => ColumnKind::Array,
            _ => ColumnKind::Other,
        }
    }
}

impl Value {
    /// Returns the approximate size in memory.
    pub(super) fn size(&self) -> usize {
        let heap = match self {
            Value::Null | Value::Integer(_) => 0,
            Value::Literal(text) | Value::Text(text) | Value::Json(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::Deleted(key) => key.as_deref().map_or(0, Value::size),
        };
        size_of::<Value>() + heap
    }

    pub(super) fn is_deleted(&self) -> bool {
        matches!(self, Value::Deleted(_))
    }

    /// Returns the text for a column of this kind; `None` for `NULL`.
    pub(super) fn to_text(&self, kind: ColumnKind) -> Option<Cow<'_, str>> {
        Some(match (self, kind) {
            (Value::Null, _) => return None,
            (Value::Deleted(key), _) => return key.as_ref()?.to_text(kind),
            (Value::Integer(millis), ColumnKind::Time) => time(*millis).into(),
            (Value::Integer(number), _) => number.to_string().into(),
            // A time that is too fine for a `Timestamp` comes as text, and counts milliseconds like one.
            (Value::Text(text), ColumnKind::BigInt) if let Some(millis) = millis_in(text) => {
                millis.to_string().into()
            }
            (Value::Text(text), ColumnKind::Interval) if text.starts_with("-P") => {
                with_negative_parts(&text[1..]).into()
            }
            (Value::Text(text), ColumnKind::Json) if is_json(text) => text.into(),
            // Other text only becomes JSON with quotes, even if it is a number.
            (Value::Text(text), ColumnKind::Json) => quote_json(text).into(),
            (Value::Json(json), ColumnKind::Json) => json.into(),
            // Columns of other types take the text of a JSON string.
            (Value::Json(json), _) if json.starts_with('"') => match serde_json::from_str(json) {
                Ok(JsonValue::String(text)) if is_json(&text) => text.into(),
                _ => json.into(),
            },
            (Value::Bytes(bytes), _) => hex(bytes).into(),
            // Without `serde_bytes`, a `Vec<u8>` arrives as a list of numbers.
            (Value::Json(json), ColumnKind::Bytes) => match serde_json::from_str::<Vec<u8>>(json) {
                Ok(bytes) => hex(&bytes).into(),
                Err(_) => json.into(),
            },
            (Value::Json(json), ColumnKind::Array | ColumnKind::JsonArray) => {
                match serde_json::from_str(json) {
                    Ok(JsonValue::Array(items)) => array(&items, kind).into(),
                    _ => json.into(),
                }
            }
            (Value::Literal(text) | Value::Text(text) | Value::Json(text), _) => text.into(),
        })
    }
}

/// Windows over all times begin and end beyond the years that PostgreSQL can read.
fn time(millis: i64) -> String {
    let text = Timestamp(millis).to_string();
    if text.ends_with('Z') {
        text
    } else if millis < 0 {
        "-infinity".to_owned()
    } else {
        "infinity".to_owned()
    }
}

/// Turns `P1DT2H` into `P-1DT-2H`. PostgreSQL takes no sign before a whole interval.
fn with_negative_parts(interval: &str) -> String {
    let parts = interval.split_inclusive(char::is_alphabetic);
    parts.flat_map(|part| [if part.len() > 1 { "-" } else { "" }, part]).collect()
}

fn hex(bytes: &[u8]) -> String {
    format!("\\x{}", hex::encode(bytes))
}

/// Returns `true` if the text is a JSON object or array that PostgreSQL can store.
pub(super) fn is_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '['])
        // `jsonb` rejects this character.
        && !text.contains("\\u0000")
        && serde_json::from_str::<JsonValue>(text).is_ok()
}

fn quote_json(text: &str) -> String {
    JsonValue::from(text).to_string()
}

fn array(items: &[JsonValue], kind: ColumnKind) -> String {
    let is_json = |text: &str| serde_json::from_str::<JsonValue>(text).is_ok();
    let items: Vec<String> = items
        .iter()
        .map(|item| match item {
            JsonValue::Null => "NULL".to_owned(),
            JsonValue::Array(items) => array(items, kind),
            JsonValue::String(text) if kind == ColumnKind::JsonArray && !is_json(text) => {
                quote_item(&quote_json(text))
            }
            JsonValue::String(text) => quote_item(text),
            other => quote_item(&other.to_string()),
        })
        .collect();
    format!("{{{}}}", items.join(","))
}

fn quote_item(text: &str) -> String {
    // Always with quotes, because an item may contain a comma or be the text NULL.
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_in_released_checkpoints_keep_their_bytes() {
        let saved = b"\x06\x00\x01\x0e\x02\x01t\x03\x01a\x04\x01\xff\x05\x02{}";
        let values: Vec<Value> =
            tidegate_engine::checkpoint::codec::decode(saved).expect("they are readable");
        assert_eq!(
            format!("{values:?}"),
            r#"[Null, Integer(7), Literal("t"), Text("a"), Bytes([255]), Json("{}")]"#
        );
    }

    #[track_caller]
    fn check(value: Value, type_name: &str, text: &str) {
        assert_eq!(value.to_text(ColumnKind::of(type_name)).as_deref(), Some(text));
    }

    #[test]
    fn the_text_fits_the_column() {
        assert_eq!(Value::Null.to_text(ColumnKind::Json), None);
        check(Value::Integer(-7), "bigint", "-7");
        check(Value::Integer(1000), "timestamp with time zone", "1970-01-01T00:00:01Z");
        check(Value::Text("1970-01-01T00:00:01.000200+00:00".into()), "bigint", "1000");
        check(Value::Integer(i64::MAX), "date", "infinity");
        check(Value::Integer(i64::MIN), "date", "-infinity");
        check(Value::Text("a \"b\"".into()), "text", "a \"b\"");
        check(Value::Text("a \"b\"".into()), "jsonb", r#""a \"b\"""#);
        check(Value::Literal("true".into()), "jsonb", "true");
        for json in [r#"{"city":"Kiel"}"#, " [1, 1.0]\n", "[]"] {
            check(Value::Text(json.into()), "jsonb", json);
            check(Value::Text(json.into()), "text", json);
        }
        // Neither is an object or array that a column can hold.
        for text in ["7", "true", "null", "{city}", "[1", r#"{"a":"\u0000"}"#] {
            let quoted = JsonValue::from(text).to_string();
            check(Value::Text(text.into()), "json", &quoted);
        }
        check(Value::Json(r#""[1]""#.into()), "jsonb", r#""[1]""#);
        check(Value::Json(r#""[1]""#.into()), "text", "[1]");
        check(Value::Bytes(vec![0, 255]), "bytea", "\\x00ff");
        check(Value::Json("[0,255]".into()), "bytea", "\\x00ff");
        check(Value::Json("[0,255]".into()), "jsonb", "[0,255]");
        let list = r#"[1,null,"a\"\\",[true]]"#;
        check(Value::Json(list.into()), "text[]", r#"{"1",NULL,"a\"\\",{"true"}}"#);
        let texts = r#"["{\"a\":1}","a","7"]"#;
        check(Value::Json(texts.into()), "jsonb[]", r#"{"{\"a\":1}","\"a\"","7"}"#);
    }
}
