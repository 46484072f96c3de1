//! Compares the quick writer with serde_json.

use super::write;
use proptest::prelude::*;
use serde::Serialize;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

#[derive(Default, Serialize)]
struct Record {
    #[serde(skip_serializing_if = "Option::is_none")]
    first: Option<u128>,
    #[serde(rename = "a \"quoted\"\tname")]
    text: String,
    name: Name,
    weight: Option<f64>,
    nothing: Nothing,
    raw: Option<Box<RawValue>>,
    address: Option<Ipv4Addr>,
    kinds: (Option<Kind>, char),
    counts: BTreeMap<i8, String>,
    inner: Option<Box<Record>>,
    parts: Vec<Record>,
}

#[derive(Default, Serialize)]
struct Name(String);

#[derive(Default, Serialize)]
struct Nothing {}

#[derive(Serialize)]
enum Kind {
    Plain,
    Named(String),
    Pair(u8, bool),
    Sized { bytes: u64 },
}

/// Returns the result of `write`, after it has compared the bytes.
fn assert_same(value: &impl Serialize) -> bool {
    let mut out = b"before ".to_vec();
    let may_hide_number = write(value, &mut out).unwrap();

    let expected = format!("before {}", serde_json::to_string(value).unwrap());
    assert_eq!(String::from_utf8(out).unwrap(), expected);
    may_hide_number
}

proptest! {
    // These are the characters with escapes, and their neighbours.
    #[test]
    fn text_is_escaped_as_in_serde_json(text in "[a-z]{0,20}[\\x00\\x1f !\"#\\[\\\\\\]\\x7fé😀]{0,2}[a-z]{0,9}") {
        let part = || Record { text: text.clone(), name: Name(text.clone()), ..Record::default() };
        assert_same(&text);
        assert_same(&Record { inner: Some(part().into()), parts: vec![part()], ..part() });
    }
}

#[test]
fn all_kinds_of_values_are_written_as_in_serde_json() {
    let kinds =
        || [Kind::Plain, Kind::Named("\n".into()), Kind::Pair(1, true), Kind::Sized { bytes: 7 }];
    for kind in kinds() {
        assert_same(&kind);
        assert_same(&Record {
            first: Some(u128::MAX),
            weight: Some(-0.0),
            raw: RawValue::from_string("[1.50, {}]".into()).ok(),
            address: Some(Ipv4Addr::LOCALHOST),
            kinds: (Some(kind), '"'),
            counts: [(-1, "one".into())].into(),
            ..Record::default()
        });
    }
}

#[test]
fn only_a_null_that_may_be_a_number_needs_a_second_look() {
    #[derive(Serialize)]
    struct Reading(Option<f32>, Vec<f64>);
    #[derive(Serialize)]
    struct Level {
        metres: Option<f32>,
    }

    assert!(!assert_same(&Level { metres: None }));
    assert!(assert_same(&Level { metres: Some(f32::NAN) }));
    assert!(assert_same(&Reading(Some(1.0), vec![f64::INFINITY])));
}

#[test]
fn an_error_of_serde_json_is_passed_on() {
    let by_pairs = BTreeMap::from([((1, 2), 3)]);
    let error = write(&Some(&by_pairs), &mut Vec::new()).unwrap_err();
    assert_eq!(error.to_string(), "key must be a string");
}
