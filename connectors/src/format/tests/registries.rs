//! Contexts, references and the checks of sinks, with servers that answer as Confluent's registry and Karapace do.

use super::support::*;
use crate::format::registry::tests::serve;
use crate::format::{Avro, JsonSchema, Protobuf, SchemaRegistry, Subject};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;
use tidegate_engine::time::Timestamp;

/// Returns a registry that answers requests with the first response whose words they contain.
fn answering<const N: usize>(responses: [(&'static str, Value); N]) -> SchemaRegistry {
    let url = serve(move |request| {
        let found = responses.iter().find(|(words, _)| request.contains(words));
        found.map_or((404, json!({})), |(_, response)| (200, response.clone()))
    });
    SchemaRegistry::new(url).unknown_id_timeout(Duration::ZERO)
}

fn order(fields: [&str; 2]) -> Value {
    json!({ "schema": record("Order", &fields.map(|name| (name, json!("int")))).to_string() })
}

fn referring() -> Value {
    json!({ "id": 1, "schema": "\"Order\"", "references": [{ "name": "Order", "subject": "order", "version": 1 }] })
}

const ORDER_BYTES: &[u8] = &[0, 0, 0, 0, 1, 2, 4];

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    id: Option<i64>,
    cents: i64,
}

const ORDER: Order = Order { id: Some(1), cents: 2 };

#[cfg(feature = "kafka")]
#[test]
fn the_topic_chooses_the_context_of_an_id() {
    use crate::kafka::source::{ConsumerRecord, Deserializer, ValueOnly};

    let registry = answering([
        ("/ids/1?subject=eu-value ", order(["id", "cents"])),
        ("/ids/1 ", order(["cents", "id"])),
    ]);
    let mut format = ValueOnly(Avro::<Order>::new(&registry));
    let mut read = |topic| {
        wait_for(|| format.decode_record(&ConsumerRecord::new(topic, None, Some(ORDER_BYTES))))
    };

    assert_eq!(read("eu"), Ok(ORDER));
    assert_eq!(read("us"), Ok(Order { id: Some(2), cents: 1 }));
    assert_eq!(read("eu"), Ok(ORDER));
}

#[test]
fn a_reference_is_in_the_context_of_its_parent() {
    let mut with_subject = referring();
    with_subject["subject"] = json!(":.eu:orders-value");

    for parent in [referring(), with_subject] {
        let registry = answering([
            ("/ids/1/versions", json!([{ "subject": ":.eu:orders-value", "version": 1 }])),
            ("/subjects/:.eu:order/", order(["id", "cents"])),
            ("/subjects/order/", order(["cents", "id"])),
            ("", parent),
        ]);
        let format = |subject: &str| Avro::new(&registry).subject(Subject::Named(subject.into()));

        assert_eq!(write(format(":.eu:orders-value"), ORDER).unwrap(), ORDER_BYTES);
        assert_eq!(read(format("orders-value"), ORDER_BYTES), Ok(ORDER));
    }
}

#[test]
fn a_reference_may_be_deleted_and_a_missing_one_is_named() {
    let deleted = answering([
        ("/ids/1", referring()),
        ("/order/versions/1?deleted=true", order(["id", "cents"])),
    ]);
    assert_eq!(read(Avro::new(&deleted), ORDER_BYTES), Ok(ORDER));

    let missing = answering([("/ids/1", referring()), ("/latest", referring())]);
    let named = "lacks a reference of the schema, version 1 of the subject 'order'";
    fails(read(Avro::<Order>::new(&missing), ORDER_BYTES), named);
    fails(write(Avro::new(&missing), ORDER), named);
}

#[test]
fn bare_bytes_have_no_length() {
    let format = Avro::<Vec<u8>>::new(&registry("AVRO", "\"bytes\""));
    for bytes in [&b"\x04ab"[..], b"hello", b"", &[7; 300]] {
        let message = [FIRST_ID, bytes].concat();
        assert_eq!(read(format.clone(), &message).unwrap(), bytes);
        assert_eq!(write(format.clone(), bytes.to_vec()), Ok(message));
    }
}

#[test]
fn a_schema_without_a_format_is_not_taken_for_any() {
    let avro = registry("", record("Order", &[]));
    fails(write(JsonSchema::new(&avro), ORDER), "is for AVRO, not for JSON");
    fails(write(Protobuf::new(&avro), 1_u64), "is for AVRO, not for PROTOBUF");
    fails(read(JsonSchema::<u8>::new(&avro), b"\0\0\0\0\x017"), "is for AVRO");
    fails(write(JsonSchema::new(&registry("", json!({ "type": "string" }))), 'a'), "is for AVRO");

    assert!(write(JsonSchema::new(&registry("", json!({ "type": "object" }))), ORDER).is_ok());
}

fn json_schema<T>(schema: Value) -> JsonSchema<T> {
    JsonSchema::new(&registry("JSON", schema))
}

#[test]
fn a_json_schema_sink_compares_types_before_it_starts() {
    let with_id = |id: Value| json!({ "type": "object", "properties": { "id": id } });
    fails(
        start(&mut json_schema::<Order>(with_id(json!({ "type": "string" })))),
        "field 'id': expected string, found integer",
    );

    let nested = |id| json!({ "type": "array", "items": { "$ref": "#/$defs/order" }, "$defs": { "order": with_id(id) } });
    let check = |id| start(&mut json_schema::<Vec<Order>>(nested(id)));
    fails(
        check(json!({ "oneOf": [{ "type": "null" }, { "type": "boolean" }] })),
        "field '[].id': expected null or boolean",
    );
    for fitting in [
        json!({ "type": ["null", "number"] }),
        json!(true),
        json!({ "$ref": "#/$defs/order/properties/id" }),
    ] {
        assert_eq!(check(fitting), Ok(()));
    }
}

#[test]
fn a_json_schema_sink_writes_only_records_that_fit() {
    let properties = json!({ "id": { "type": "integer" }, "size": { "enum": ["S"] } });
    let format = json_schema(
        json!({ "properties": properties, "required": ["size"], "additionalProperties": false }),
    );
    let write = |record: Value| {
        write(format.clone(), record).map(|bytes| String::from_utf8(bytes[5..].to_vec()).unwrap())
    };

    assert_eq!(write(json!({ "id": null, "size": "S" })).unwrap(), r#"{"size":"S"}"#);
    fails(write(json!({ "id": 1.5, "size": "S" })), "field 'id': expected integer, found number");
    fails(write(json!({ "size": "L" })), "'L' is not in its enum");
    fails(write(json!({ "id": 1 })), "field 'size': the record lacks it");
    fails(write(json!({ "size": "S", "more": 1 })), "field 'more'");
}

#[test]
fn a_json_schema_names_the_units_of_times() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Row {
        at: Option<Timestamp>,
        days: Vec<jiff::civil::Date>,
    }

    let time = |name| json!({ "type": "integer", "title": format!("io.debezium.time.{name}") });
    let at = json!({ "oneOf": [{ "type": "null" }, time("MicroTimestamp")] });
    let format =
        json_schema(json!({ "properties": { "at": at, "days": { "items": time("Date") } } }));

    let row = Row { at: Some(Timestamp(5)), days: vec![jiff::civil::date(1970, 1, 3)] };
    let message = [FIRST_ID, br#"{"at":5000,"days":[2]}"#].concat();
    assert_eq!(read(format.clone(), &message), Ok(row.clone()));
    assert_eq!(write(format, row), Ok(message));
}

#[test]
fn a_sink_registers_a_schema_with_references() {
    let registry = answering([
        (r#""references":[{"name":"id.json","subject":"id","version":3}]"#, json!({ "id": 1 })),
        ("/subjects/id/versions/3", json!({ "schema": r#"{"type": "integer"}"# })),
    ]);
    let format =
        JsonSchema::new(&registry).register(r#"{"$ref": "id.json"}"#).reference("id.json", "id", 3);

    assert_eq!(write(format.clone(), json!(7)).unwrap(), b"\0\0\0\0\x017");
    fails(write(format.clone(), json!(true)), "expected integer");
    assert!(write(format.skip_type_check(), json!(true)).is_ok());
}
