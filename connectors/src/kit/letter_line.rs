//! The line of JSON for a record that can't be read or delivered.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use std::borrow::Cow;
use tidegate_engine::hash::random;

/// The bytes of a value, key or header that are kept. Sources read no longer records by default.
const MAX_RAW: usize = 1 << 20;

/// A record that can't be read or delivered, as its source or sink has it.
#[derive(Clone, Debug, Default)]
pub(crate) struct RawRecord<'a> {
    /// The record's bytes; `None` for a null value. A too long record may be cut off.
    pub(crate) value: Option<&'a [u8]>,
    /// The length of the whole value.
    pub(crate) length: u64,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) headers: Vec<(&'a str, Option<&'a [u8]>)>,
}

/// A dead letter. Earlier versions ignore the fields that they don't know, and read `raw`.
#[derive(Serialize)]
pub(crate) struct LetterLine<'a> {
    id: String,
    source: &'a str,
    position: &'a str,
    reason: &'a str,
    raw: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    raw_base64: Option<String>,
    length: u64,
    /// `true` for a null value, which is not an empty one.
    #[serde(skip_serializing_if = "is_false")]
    is_null: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<Header<'a>>,
}

#[derive(Serialize)]
struct Header<'a> {
    name: &'a str,
    value: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
fn is_false(value: &bool) -> bool {
    !value
}

impl<'a> LetterLine<'a> {
    pub(crate) fn new(
        source: &'a str,
        position: &'a str,
        reason: &'a str,
        record: &RawRecord<'a>,
    ) -> Self {
        let (raw, raw_base64) = show(record.value.unwrap_or_default(), record.length);
        let (key, key_base64) = show_optional(record.key);
        let headers = record.headers.iter().map(|(name, value)| {
            let (value, value_base64) = show_optional(*value);
            Header { name, value, value_base64 }
        });

        LetterLine {
            id: format!("{:012x}", random() >> 16),
            source,
            position,
            reason,
            raw,
            raw_base64,
            length: record.length,
            is_null: record.value.is_none(),
            key,
            key_base64,
            headers: headers.collect(),
        }
    }
}

fn show_optional(bytes: Option<&[u8]>) -> (Option<Cow<'_, str>>, Option<String>) {
    bytes.map_or((None, None), |bytes| {
        let (text, base64) = show(bytes, bytes.len() as u64);
        (Some(text), base64)
    })
}

/// Returns bytes as text and, if they aren't UTF-8, in Base64 too. `length` is their length before they were cut off.
fn show(bytes: &[u8], length: u64) -> (Cow<'_, str>, Option<String>) {
    let mut bytes = &bytes[..bytes.len().min(MAX_RAW)];
    let is_cut = length > bytes.len() as u64;
    match str::from_utf8(bytes) {
        Ok(text) => return (Cow::Borrowed(text), None),
        // Half a character at the cut doesn't make a text binary.
        Err(error) if is_cut && error.error_len().is_none() => {
            bytes = &bytes[..error.valid_up_to()];
        }
        Err(_) => return (String::from_utf8_lossy(bytes), Some(STANDARD.encode(bytes))),
    }
    (String::from_utf8_lossy(bytes), None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn line(record: &RawRecord<'_>) -> Value {
        let mut line = json!(LetterLine::new("orders", "orders[3]@17", "why", record));
        let id = line["id"].take();
        assert_eq!(id.as_str().map(str::len), Some(12), "{id}");
        line
    }

    #[test]
    fn bytes_that_are_no_text_are_kept_in_base64() {
        let record = RawRecord {
            value: Some(b"\0\0\0\x01\xff"),
            length: 5,
            key: Some(b"\xfe"),
            headers: vec![("trace", Some(b"7")), ("id", Some(b"\x80")), ("none", None)],
        };
        let want = json!({
            "id": null, "source": "orders", "position": "orders[3]@17", "reason": "why",
            "raw": "\0\0\0\x01\u{fffd}", "raw_base64": "AAAAAf8=", "length": 5,
            "key": "\u{fffd}", "key_base64": "/g==",
            "headers": [
                {"name": "trace", "value": "7"},
                {"name": "id", "value": "\u{fffd}", "value_base64": "gA=="},
                {"name": "none", "value": null},
            ],
        });
        assert_eq!(line(&record), want);
    }

    #[test]
    fn text_has_no_base64_even_if_a_character_was_cut() {
        let record = |value, length| RawRecord { value, length, ..RawRecord::default() };
        let text = line(&record(Some("tide é".as_bytes()), 7));
        assert_eq!((&text["raw"], &text["raw_base64"]), (&json!("tide é"), &Value::Null));
        assert_eq!((text.get("key"), text.get("is_null")), (None, None));
        let cut = line(&record(Some(b"tide \xc3"), 900));
        assert_eq!((&cut["raw"], &cut["raw_base64"]), (&json!("tide "), &Value::Null));
        let whole = line(&record(Some(b"tide \xc3"), 6));
        assert_eq!(whole["raw_base64"], "dGlkZSDD");
        let long = "é".repeat(MAX_RAW);
        let long = line(&record(Some(&long.as_bytes()[1..]), 2 * MAX_RAW as u64 - 1));
        assert!(long["raw_base64"].is_string(), "it begins with half a character");
        let null = line(&record(None, 0));
        assert_eq!((&null["raw"], &null["is_null"]), (&json!(""), &json!(true)));
    }
}
