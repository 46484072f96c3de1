//! The functions that `make fuzz` calls. They panic if a parser does, or if a record changes when it is copied.
//!
//! An input with a schema has it on its first line.

use crate::files::source::text::cutter::{Cutter, Rules, trimmed};
use crate::files::source::text::line_end::LineEnd;
use crate::files::{AvroFile, Csv, Format, Framing};
use crate::format::blocks::BlockFormat;
use crate::format::{
    Avro, Decoded, Decoder, Encoder, FormatContext, JsonSchema, Message, MessagePack, Protobuf,
    SchemaRegistry, unscaled,
};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::BufReader;
use std::marker::PhantomData;
use tidegate_engine::time::Timestamp;

/// A record that asks for each conversion.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Typed {
    id: Option<u32>,
    text: Option<String>,
    at: Option<Timestamp>,
    weight: Option<f32>,
    #[serde(with = "unscaled::Places::<2>")]
    cents: Option<i64>,
    kind: Option<Kind>,
    map: BTreeMap<i8, String>,
    list: Vec<Flat>,
}

#[derive(Serialize, Deserialize)]
struct Flat {
    #[serde(flatten)]
    typed: Typed,
}

#[derive(Serialize, Deserialize)]
enum Kind {
    String,
    Long(i64),
    #[serde(other)]
    Other,
}

/// A schema for [`Typed`], in which each value has only one branch that fits.
const SCHEMA: &str = r#"{"type": "record", "name": "Typed", "fields": [
    {"name": "ID", "type": ["null", "long", "boolean", {"type": "fixed", "name": "Id", "size": 16, "logicalType": "uuid"}]},
    {"name": "text", "type": ["string", {"type": "long", "logicalType": "local-timestamp-millis"},
        {"type": "record", "name": "Variable", "fields": [{"name": "scale", "type": "long"}, {"name": "value", "type": "bytes"}]},
        {"type": "record", "name": "Empty", "fields": []}]},
    {"name": "at", "type": {"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}},
    {"name": "weight", "type": ["null", "double", {"type": "bytes", "logicalType": "decimal", "scale": -2}]},
    {"name": "cents", "type": {"type": "bytes", "logicalType": "decimal", "scale": 40}},
    {"name": "kind", "type": ["null", "string"]},
    {"name": "map", "type": {"type": "map", "values": {"type": "enum", "name": "Size", "symbols": ["S", "L"]}}},
    {"name": "list", "type": {"type": "array", "items": "Typed"}}
]}"#;

#[derive(Clone, PartialEq, prost::Message)]
struct Nested {
    #[prost(btree_map = "string, message", tag = "1")]
    fields: BTreeMap<String, prost_reflect::prost_types::Value>,
}

impl prost::Name for Nested {
    const NAME: &str = "Nested";
    const PACKAGE: &str = "fuzz";
}

fn split_schema(input: &[u8]) -> (&str, &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let schema = str::from_utf8(parts.next().unwrap_or_default()).unwrap_or_default();
    (schema, parts.next().unwrap_or_default())
}

fn decode<D: Decoder>(format: &mut D, bytes: &[u8]) -> Option<D::Item> {
    match format.decode(&Message::new(bytes)) {
        Decoded::Record(record) => Some(record),
        _ => None,
    }
}

/// Reads a record, and writes it again.
fn copy<T: Serialize + DeserializeOwned + 'static>(
    format: &mut Avro<T>,
    bytes: &[u8],
) -> Option<(T, Result<Vec<u8>, String>)> {
    let record = decode(format, bytes)?;
    let mut written = Vec::new();
    let result = format.encode(&record, &mut written);
    Some((record, result.map(|()| written)))
}

/// Parses a schema, checks a sink's type with it, and copies a record.
pub fn avro_schema(input: &[u8]) {
    let (schema, bytes) = split_schema(input);
    if Avro::<Value>::from_schema(schema).check().is_err() {
        return;
    }

    let mut typed = Avro::<Typed>::plain(schema);
    let _ = typed.begin(&FormatContext::default());
    copy(&mut typed, bytes);
    copy(&mut Avro::<Value>::plain(schema), bytes);
}

/// Copies a record of a fixed schema.
pub fn avro_data(input: &[u8]) {
    thread_local! {
        static FORMATS: (Avro<Value>, Avro<Typed>, Avro<IgnoredAny>) = (Avro::plain(SCHEMA), Avro::plain(SCHEMA), Avro::plain(SCHEMA));
    }
    let (mut any, mut typed, mut ignored) = FORMATS.with(Clone::clone);

    copy(&mut typed, input);
    let skipped = decode(&mut ignored, input);
    if let Some((record, written)) = copy(&mut any, input) {
        assert!(skipped.is_some());
        assert_eq!(decode(&mut any, &written.expect("it was read with this schema")), Some(record));
    }
}

/// Reads a container file.
pub fn avro_container(input: &[u8]) {
    let mut input = BufReader::new(input);
    let Ok(header) = AvroFile::<Value>::read_header(&mut input) else {
        return;
    };

    while let Ok(block) = AvroFile::<Value>::read_block(&header, &mut input) {
        let mut rest = &block.bytes[..];
        // A valid block may expand to millions of records, which would only slow the search.
        for _ in 0..block.count.unwrap_or(0).min(100) {
            let Ok(parsed) = AvroFile::<Value>(PhantomData).parse(&header, rest) else {
                return;
            };
            rest = &rest[parsed.length..];
        }
    }
}

/// Reads a message with a schema id in each format, and without one as MessagePack.
pub fn registry_framing(input: &[u8]) {
    let (schema, bytes) = split_schema(input);
    for id_bytes in [4, 8] {
        let registry = SchemaRegistry::with_schema(schema, &Message::new(bytes), id_bytes);
        decode(&mut Avro::<Value>::new(&registry), bytes);
        decode(&mut JsonSchema::<Typed>::new(&registry), bytes);
        decode(&mut Protobuf::<Nested>::new(&registry), bytes);
    }
    decode(&mut MessagePack::<Typed>::default(), bytes);
}

/// Cuts a CSV file into rows, and reads them with the options that the bits of its first byte choose.
pub fn csv_rows(input: &[u8]) {
    let Some((options, mut rest)) = input.split_first() else {
        return;
    };
    let line_end = if options & 64 == 0 { LineEnd::Newline } else { LineEnd::CarriageReturn };
    let rules =
        Rules { framing: Framing::Quoted { delimiter: b',' }, line_end, max_record_bytes: 200 };

    let mut rows = Vec::new();
    while !rest.is_empty() {
        let row =
            rest.split_off(..Cutter::first_end(rules, rest)).expect("a row ends within the file");
        rows.push(trimmed(row));
    }

    read_rows::<Typed>(&rows, *options);
    read_rows::<Flat>(&rows, *options);
    read_rows::<Value>(&rows, *options);
    read_rows::<(String, Option<f64>)>(&rows, *options);
    rows.iter().for_each(|row| compare_with_library(row));
}

fn read_rows<T: DeserializeOwned + 'static>(rows: &[&[u8]], options: u8) {
    let is_set = |bit: u8| options >> bit & 1 == 1;
    let mut format =
        Csv::<T>::new().header(!is_set(0)).quoting(!is_set(1)).decimal_comma(is_set(2));
    if is_set(3) {
        format = format
            .escape(b'\\')
            .null_text("NA")
            .thousands_separator('\u{a0}')
            .time_zone("+01:00")
            .date_format("%d.%m.%Y");
    }

    if format.begin(rows.first().copied().unwrap_or_default()).is_ok() {
        rows.iter().for_each(|row| drop(format.decode(row)));
    }
}

/// Checks that a row which we accept has the fields that the crate `csv` finds.
fn compare_with_library(row: &[u8]) {
    let mut format = Csv::<Vec<String>>::new().header(false);
    let Ok(Some(fields)) = format.begin(b"").and_then(|()| format.decode(row)) else {
        return;
    };

    // The row has no end, and the comma keeps the library from dropping a byte order mark.
    let text = [b",", row].concat();
    let mut library = csv::ReaderBuilder::new()
        .has_headers(false)
        .terminator(csv::Terminator::Any(0xff))
        .from_reader(&text[..]);
    let expected = library.records().flatten().next().expect("the row is text");
    assert!(expected.iter().skip(1).eq(&fields), "{fields:?} is not {expected:?}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_fixed_schema_has_records_of_the_type() {
        assert!(matches!(copy(&mut Avro::<Typed>::plain(SCHEMA), &[0; 9]), Some((_, Ok(_)))));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(300) })]

        #[test]
        fn rows_have_the_fields_that_the_library_finds(text in "[\0-\x0f][a1,,;\"\"\n\r\\\\ ]{0,30}") {
            csv_rows(text.as_bytes());
        }
    }
}
