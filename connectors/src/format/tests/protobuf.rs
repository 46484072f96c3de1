//! Protobuf's well-known types and defaults, and messages that differ from those in the registry.

use super::support::*;
use crate::format::{Decoder, Described, Protobuf};
use prost::Message as _;
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt::Debug;
use tidegate_engine::time::Timestamp;

/// Returns a file with one message. Each field has a type, a name, and perhaps a default.
fn file(package: &str, message: &str, fields: &[&str]) -> FileDescriptorProto {
    let fields = fields.iter().zip(1..).map(|(field, number)| {
        let words: Vec<String> = field.split(' ').map(str::to_owned).collect();
        let scalar = Type::from_str_name(&format!("TYPE_{}", words[0].to_uppercase()));
        FieldDescriptorProto {
            r#type: Some(scalar.unwrap_or(Type::Message).into()),
            type_name: scalar.is_none().then(|| format!(".{}", words[0])),
            name: words.get(1).cloned(),
            default_value: words.get(2).cloned(),
            number: Some(number),
            ..Default::default()
        }
    });

    FileDescriptorProto {
        name: Some(format!("{message}.proto")),
        package: Some(package.into()),
        message_type: vec![DescriptorProto {
            name: Some(message.into()),
            field: fields.collect(),
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn described<T>(field: &str) -> Protobuf<T, Described> {
    let mut files: Vec<_> = DescriptorPool::global().file_descriptor_protos().cloned().collect();
    files.push(file("google.type", "Date", &["int32 year", "int32 month", "int32 day"]));
    files.push(file(
        "google.type",
        "TimeOfDay",
        &["int32 hours", "int32 minutes", "int32 seconds", "int32 nanos"],
    ));
    files.push(file(
        "confluent.type",
        "Decimal",
        &["bytes value", "uint32 precision", "int32 scale"],
    ));

    let dependency = files.iter().filter_map(|file| file.name.clone()).collect();
    files.push(FileDescriptorProto { dependency, ..file("shop", "Order", &[field]) });
    Protobuf::from_descriptors(FileDescriptorSet { file: files }.encode_to_vec(), "shop.Order")
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct One<T> {
    v: T,
}

#[track_caller]
fn maps<T: Clone + Debug + PartialEq + Serialize + DeserializeOwned + 'static>(
    field: &str,
    v: T,
    bytes: &[u8],
) {
    assert_eq!(read(described(field), bytes), Ok(One { v: v.clone() }));
    assert_eq!(write(described(field), One { v }).as_deref(), Ok(bytes));
}

#[test]
fn well_known_messages_are_their_values() {
    let time = "google.protobuf.Timestamp v";
    maps(time, jiff::Timestamp::new(7, 5).unwrap(), &[10, 4, 8, 7, 16, 5]);
    maps(time, Some(Timestamp(7000)), &[10, 2, 8, 7]);
    maps(time, json!({ "seconds": 7, "nanos": 0 }), &[10, 2, 8, 7]);
    fails(write(described(time), One { v: 7 }), "field 'v': expected a Timestamp");
    fails(read(described::<One<bool>>(time), &[10, 0]), "field 'v'");

    maps("google.protobuf.StringValue v", Some(String::new()), &[10, 0]);
    maps("google.protobuf.StringValue v", None::<String>, &[]);
    maps("google.protobuf.BytesValue v", vec![255_u8], &[10, 3, 10, 1, 255]);
    maps("google.protobuf.Duration v", jiff::SignedDuration::from_secs(7), &[10, 2, 8, 7]);
    maps("google.type.Date v", jiff::civil::date(1, 2, 3), &[10, 6, 8, 1, 16, 2, 24, 3]);
    maps(
        "google.type.TimeOfDay v",
        jiff::civil::time(1, 2, 3, 4),
        &[10, 8, 8, 1, 16, 2, 24, 3, 32, 4],
    );
    maps("confluent.type.Decimal v", "1.20".to_owned(), &[10, 5, 10, 1, 120, 24, 2]);
    maps("confluent.type.Decimal v", 1.2, &[10, 5, 10, 1, 12, 24, 1]);
}

#[test]
fn an_unset_field_has_its_default() {
    assert_eq!(read(described("int64 v 5"), &[]), Ok(One { v: 5 }));
    assert_eq!(read(described("int64 v"), &[]), Ok(One { v: 0 }));
    maps("int64 v 5", None::<i64>, &[]);
    assert_eq!(read(described("int64 v 5"), &[]), Ok(json!({})));
}

#[test]
fn names_and_floats_follow_the_rules_of_all_formats() {
    maps("int64 V", Some(7), &[8, 7]);
    maps("float v", f64::INFINITY, &[13, 0, 0, 0x80, 0x7f]);
    fails(write(described("float v"), One { v: 1e300 }), "field 'v': 1e300 is too large");
}

#[test]
fn editions_are_refused_by_name() {
    let file =
        FileDescriptorProto { syntax: Some("editions".into()), ..file("shop", "Order", &[]) };
    let format = Protobuf::<One<u8>>::from_descriptors(
        FileDescriptorSet { file: vec![file] }.encode_to_vec(),
        "shop.Order",
    );
    assert!(format.check().unwrap_err().message().contains("editions are not supported"));
}

#[derive(Clone, PartialEq, prost::Message)]
struct Order {
    #[prost(int64, tag = "1")]
    v: i64,
    #[prost(message, repeated, tag = "2")]
    order_lines: Vec<Line>,
    #[prost(btree_map = "string, bool", tag = "3")]
    flags: BTreeMap<String, bool>,
    #[prost(oneof = "Payment", tags = "4")]
    payment: Option<Payment>,
    #[prost(message, optional, tag = "5")]
    note: Option<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Line {
    #[prost(int32, tag = "1")]
    r#type: i32,
    #[prost(double, repeated, tag = "2")]
    weights: Vec<f64>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Payment {
    #[prost(string, tag = "4")]
    Card(String),
}

impl prost::Name for Order {
    const NAME: &str = "Order";
    const PACKAGE: &str = "shop";
}

const ORDER: &str = r#"syntax = "proto3"; package shop; import "google/protobuf/wrappers.proto";
    message Order {
        int64 v = 1 [(meta) = { params: [{ key: "a" }] }];
        repeated Line orderLines = 2;
        map<string, bool> flags = 3;
        oneof payment { string card = 4; }
        google.protobuf.StringValue note = 5;
        reserved 9 to 11;
        message Line { .shop.Kind type = 1; repeated double weights = 0x2; }
    }
    enum Kind { A = 0; }"#;

fn changed(old: &str, new: &str) -> Protobuf<Order> {
    Protobuf::new(&registry("PROTOBUF", ORDER.replace(old, new)))
}

#[test]
fn a_sink_starts_only_with_the_fields_of_its_subject() {
    for (old, new, expected) in [
        (
            "int64 v = 1",
            "int64 cents = 1; int64 v = 7",
            "field 'v' has the number 7 in the schema, and 1",
        ),
        ("int64 v", "int64 cents", "field 1 is 'cents' in the schema"),
        ("int64 v", "string v", "field 'v' is string in the schema"),
        ("int64 v", "int32 v", "field 'v' is int32 in the schema"),
        ("repeated double", "double", "shop.Order.Line: field 'weights' is repeated"),
        (".shop.Kind type = 1;", "", "has no field 'type'"),
        ("string, bool", "string, float", "field 'value' is float"),
        ("reserved 9 to 11", "required bool paid = 9", "required field 'paid'"),
    ] {
        fails(start(&mut changed(old, new)), expected);
    }
    assert_eq!(start(&mut changed("reserved 9 to 11", "bool paid = 9")), Ok(()));

    let check =
        |field| start(&mut described::<One<u8>>(field).registry(&registry("PROTOBUF", ORDER)));
    assert_eq!(check("int32 v"), Ok(()));
    fails(check("sint64 v"), "is int64 in the schema, and sint64");
    fails(check("string card"), "has the number 4");
}

#[test]
fn a_source_reads_renamed_fields_but_not_moved_ones() {
    let read =
        |format: Protobuf<Order>| read(format, &[0, 0, 0, 0, 1, 0, 8, 7]).map(|order| order.v);
    let moved = changed("int64 v = 1", "int64 cents = 1; int64 v = 7");

    fails(read(moved.clone()), "field 'v' has the number 7");
    assert_eq!(read(moved.skip_type_check()), Ok(7));
    assert_eq!(read(changed("int64 v", "int32 cents")), Ok(7));
}
