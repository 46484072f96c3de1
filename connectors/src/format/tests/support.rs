//! Short ways to encode and decode one message.

use crate::format::registry::tests::serve;
use crate::format::*;
use serde_json::{Value, json};
use std::fmt::Debug;
use std::time::{Duration, Instant};

/// The start of a message with the schema 1.
pub const FIRST_ID: &[u8] = &[0, 0, 0, 0, 1];

/// Returns a registry with one schema. An empty `kind` is left out of its responses.
pub fn registry(kind: &str, schema: impl ToString) -> SchemaRegistry {
    let mut response = json!({ "id": 1, "schema": schema.to_string() });
    if !kind.is_empty() {
        response["schemaType"] = json!(kind);
    }
    SchemaRegistry::new(serve(move |_| (200, response.clone())))
}

/// Prepares a format as the sink of the topic `orders` does.
pub fn start<T>(format: &mut impl Encoder<T>) -> Result<(), String> {
    let begun = format.begin(&FormatContext { topic: Some("orders"), is_key: false });
    begun.and_then(|begun| format.open(&begun)).map_err(|error| format!("at the start: {error}"))
}

pub fn write<T>(mut format: impl Encoder<T>, record: T) -> Result<Vec<u8>, String> {
    start(&mut format)?;
    let mut bytes = Vec::new();
    format.encode(&record, &mut bytes).map(|()| bytes)
}

pub fn read<D: Decoder>(mut format: D, bytes: &[u8]) -> Result<D::Item, String> {
    wait_for(|| format.decode(&Message::new(bytes)))
}

pub fn wait_for<T>(mut decode: impl FnMut() -> Decoded<T>) -> Result<T, String> {
    let began = Instant::now();
    loop {
        match decode() {
            Decoded::Record(record) => return Ok(record),
            Decoded::Invalid(reason) => return Err(reason),
            Decoded::Failed(error) => return Err(format!("failed: {error}")),
            _ => assert!(began.elapsed() < Duration::from_secs(60), "it still waits"),
        }
        std::thread::park_timeout(Duration::from_millis(1));
    }
}

#[track_caller]
pub fn fails<T: Debug>(result: Result<T, String>, expected: &str) {
    assert!(result.as_ref().is_err_and(|reason| reason.contains(expected)), "{result:?}");
}

/// Returns the Avro schema of a record.
pub fn record(name: &str, fields: &[(&str, Value)]) -> Value {
    let fields: Vec<Value> =
        fields.iter().map(|(name, kind)| json!({ "name": name, "type": kind })).collect();
    json!({ "type": "record", "name": name, "fields": fields })
}

/// Returns the bytes of an Avro `long`.
pub fn long(number: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    varint::append(varint::zigzag(number), &mut bytes);
    bytes
}
