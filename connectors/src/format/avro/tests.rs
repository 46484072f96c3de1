//! Tests of the mapping between Avro and Rust types, and of forged records.

use super::*;
use crate::format::tests::support::{fails, record};
use crate::format::unscaled;
use proptest::prelude::*;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Debug;
use tidegate_engine::time::Timestamp;

fn encode<T: Serialize + DeserializeOwned + 'static>(
    schema: &Value,
    value: &T,
) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    Avro::plain(&schema.to_string()).encode(value, &mut bytes).map(|()| bytes)
}

fn decode<T: DeserializeOwned>(schema: &Value, bytes: &[u8]) -> Result<T, String> {
    read::read(&Schema::parse(&schema.to_string(), &[])?, bytes).map_err(Misfit::explain::<T>)
}

#[track_caller]
fn maps<T: Serialize + DeserializeOwned + Debug + PartialEq + 'static>(
    schema: &Value,
    value: T,
    bytes: &[u8],
) {
    assert_eq!(encode(schema, &value).as_deref(), Ok(bytes));
    assert_eq!(decode(schema, bytes), Ok(value));
    assert!(decode::<IgnoredAny>(schema, bytes).is_ok());
}

fn logical(kind: &str, name: &str) -> Value {
    json!({ "type": kind, "logicalType": name, "precision": 38, "scale": 2, "name": "Fixed", "size": 16 })
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Wrapper<T>(T);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Cents(#[serde(with = "unscaled")] i128);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Line {
    name: String,
    count: u8,
}

#[test]
fn numbers_and_collections_fit_any_type_that_holds_them() {
    maps(&json!("int"), Wrapper(64_u64), &[0x80, 1]);
    maps(&json!("long"), Some(-1_i8), &[1]);
    maps(&json!("float"), 2, &2_f32.to_le_bytes());
    maps(&json!("bytes"), vec![0_u8, 255], &[4, 0, 255]);
    maps(&json!({ "type": "fixed", "name": "Two", "size": 2 }), [1_u8, 200], &[1, 200]);
    maps(
        &json!({ "type": "map", "values": "boolean" }),
        BTreeMap::from([('a', true)]),
        b"\x02\x02a\x01\x00",
    );
    let list = json!({ "type": "array", "items": "int" });
    maps(&list, Vec::<u8>::new(), &[0]);
    assert_eq!(
        decode(&list, &[3, 4, 2, 4, 2, 6, 0]),
        Ok([1, 2, 3]),
        "two blocks, one with its size"
    );
    fails(decode::<u8>(&json!("int"), &[1]), "expected u8");
    fails(encode(&json!("int"), &u32::MAX), "expected int, found 4294967295");
}

#[test]
fn unions_and_enums_are_matched_by_name() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Event {
        Refund { id: u8 },
        Long(i64),
        String(Size),
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Size {
        Large,
        #[serde(other)]
        Unknown,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Either {
        Number(i64),
        Text(String),
    }
    let union = json!(["long", "null", record("shop.Refund", &[("id", json!("int"))]), "string"]);
    maps(&union, None::<Event>, &[2]);
    maps(&union, Some(Event::Long(1)), &[0, 2]);
    maps(&union, Event::Refund { id: 3 }, &[4, 6]);
    maps(&union, Event::String(Size::Large), b"\x06\x0aLarge");
    maps(&union, Either::Text("a".to_owned()), b"\x06\x02a");
    let sizes = json!({ "type": "enum", "name": "Sizes", "symbols": ["Small", "Large"] });
    maps(&sizes, Size::Large, &[2]);
    assert_eq!(decode(&sizes, &[0]), Ok(Size::Unknown));
}

#[test]
fn logical_types_are_text_or_numbers() {
    let (micros, text) = (logical("long", "timestamp-micros"), str::to_owned);
    maps(&micros, -1000, &[0xcf, 0x0f]);
    maps(&micros, Wrapper(Some(Timestamp(-1))), &[0xcf, 0x0f]);
    maps(&micros, jiff::Timestamp::from_microsecond(-1).unwrap(), &[1]);
    maps(&logical("int", "date"), text("9999-12-31"), &[0xc0, 0x82, 0xe6, 2]);
    maps(&logical("int", "time-millis"), text("00:00:00.001"), &[2]);
    maps(&logical("long", "local-timestamp-nanos"), text("1970-01-01T00:00:00.000000001"), &[2]);
    maps(&logical("fixed", "uuid"), text("abababab-abab-abab-abab-abababababab"), &[0xab; 16]);
    maps(&logical("fixed", "decimal"), text("-0.01"), &[0xff; 16]);
    let decimal = logical("bytes", "decimal");
    maps(&decimal, text("12.30"), &[4, 4, 0xce]);
    maps(&decimal, 12.3, &[4, 4, 0xce]);
    maps(&decimal, Cents(128), &[4, 0, 128]);
    fails(decode::<i64>(&decimal, &[2, 1]), "format::unscaled");
    fails(encode(&decimal, &text("0.001")), "at most 2 digits");
}

#[test]
fn fields_are_written_in_the_order_of_the_schema_with_defaults() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        line: Line,
    }
    let mut schema = record(
        "Other",
        &[("count", json!("int")), ("raw", json!("bytes")), ("name", json!("string"))],
    );
    let line = || Line { name: "a".to_owned(), count: 1 };
    fails(encode(&schema, &line()), "field 'raw': the record lacks it");
    schema["fields"][1]["default"] = json!("\u{ff}");
    maps(&schema, line(), b"\x02\x02\xff\x02a");
    maps(&schema, Flat { line: line() }, b"\x02\x02\xff\x02a");
}

#[test]
fn a_sink_names_the_first_difference_before_it_starts() {
    let check = |fields: &[(&str, Value)]| {
        let schema = json!({ "type": "array", "items": record("Line", fields) }).to_string();
        Avro::<Vec<Line>>::plain(&schema)
            .begin(&FormatContext::default())
            .map_err(|error| error.to_string())
    };
    let name = || ("name", json!(["null", "string"]));
    assert_eq!(
        check(&[name(), ("count", json!("double")), ("next", json!(["null", "Line"]))]),
        Ok(Vec::new())
    );
    fails(check(&[name()]), "has no field 'count'");
    fails(check(&[name(), ("count", json!("string"))]), "field 'count': expected u8");
    fails(check(&[("count", json!("integer"))]), "unknown type 'integer'");
}

#[test]
fn forged_lengths_and_endless_schemas_are_rejected() {
    let huge = encode(&json!("long"), &(1_i64 << 62)).unwrap();
    let double = |inner, n: u32| {
        record(&format!("R{n}"), &[("a", inner), ("b", json!(format!("R{}", n - 1)))])
    };
    for schema in [
        json!("string"),
        json!({ "type": "array", "items": record("Empty", &[]) }),
        record("Loop", &[("next", json!("Loop"))]),
        (1..40).fold(record("R0", &[]), double),
    ] {
        fails(decode::<Value>(&schema, &huge), "does not fit the bytes");
        fails(decode::<IgnoredAny>(&schema, &huge), "does not fit the bytes");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(2000) })]

    #[test]
    fn a_damaged_record_is_rejected_or_can_be_written_again(number: i64, text: String, at: usize, byte: u8) {
        let items = json!({ "type": "array", "items": ["null", "long", "string"] });
        let schema = record("R", &[("items", items), ("price", logical("bytes", "decimal"))]);
        let value = json!({ "items": [number, null, text], "price": format!("{number}.50") });
        let mut bytes = encode(&schema, &value).unwrap();
        prop_assert_eq!(decode(&schema, &bytes), Ok(value));
        let at = at % bytes.len();
        prop_assert!(decode::<Value>(&schema, &bytes[..at]).is_err());
        bytes[at] = byte;
        if let Ok(other) = decode::<Value>(&schema, &bytes) {
            prop_assert_eq!(decode(&schema, &encode(&schema, &other).unwrap()), Ok(other));
        }
    }
}
