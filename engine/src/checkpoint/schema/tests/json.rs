//! Stored values become JSON and come back unchanged.

use crate::checkpoint::StateValue;
use crate::checkpoint::codec::encode;
use crate::checkpoint::schema::{Input, Shape, from_json, parse_key, to_json};
use crate::time::Timestamp;
use proptest::prelude::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Returns the JSON of a value, after checking the way back and the stored text of its shape.
fn json_of<T: StateValue>(value: &T) -> String {
    let shape = Shape::of::<T>();
    assert_eq!(&Shape::from_schema(&shape.to_schema()), shape);

    let stored = encode(value).unwrap();
    let mut json = Vec::new();
    to_json(&mut Input(&stored), shape.into(), &mut json).unwrap();
    let json = String::from_utf8(json).unwrap();

    assert_eq!(parse_key(&json, shape).unwrap(), stored, "{json}");
    assert_eq!(Input(&stored).value(shape).unwrap(), stored);
    json
}

#[derive(Serialize, Deserialize)]
enum Part {
    None,
    Named {
        #[serde(rename = "order-\"id\"")]
        id: u8,
        parts: Vec<Part>,
    },
    Wrapped((u8,)),
    Counts(BTreeMap<i8, char>, Option<Box<Part>>),
}

#[test]
fn ordinary_values_look_as_serde_writes_them() {
    let counts = Part::Counts(BTreeMap::from([(-1, '€')]), Some(Box::new(Part::None)));
    let part = Part::Named { id: 255, parts: vec![counts, Part::Wrapped((1,))] };
    assert_eq!(json_of(&part), serde_json::to_string(&part).unwrap());
}

#[test]
fn nothing_is_lost_where_json_has_no_form() {
    assert_eq!(json_of(&[None, Some(None), Some(Some(1))]), "[null,[null],[1]]");
    assert_eq!(json_of(&[f64::NAN, f64::NEG_INFINITY, -0.0]), r#"["NaN","-inf",-0.0]"#);
    assert_eq!(
        json_of(&[Timestamp(-1), Timestamp::MIN]),
        r#"["1969-12-31T23:59:59.999Z",-9223372036854775808]"#
    );
    assert_eq!(json_of(&BTreeMap::from([((1, true), c"é".to_owned())])), r#"[[[1,true],"c3a9"]]"#);
}

#[test]
fn wrong_json_names_the_field() {
    let deep = r#"{"Counts":[{},"#.repeat(1000) + "null" + &"]}".repeat(1000);

    for (json, reason) in [
        (r#"{"Named":{"order-\"id\"":256,"parts":[]}}"#, "expected u8, found 256"),
        (r#"{"Named":{"order-\"id\"":1}}"#, "in 'Named', the field 'parts' is missing"),
        (r#"{"Named":{"part":[]}}"#, r#"unknown field "part""#),
        (r#"{"Named":{"parts":[],"parts":[]}}"#, "there twice"),
        (r#""Some""#, "expected None | Named"),
        (&deep, "more than 200 levels"),
    ] {
        let error = from_json(json, Shape::of::<Part>().into(), &mut Vec::new()).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

proptest! {
    #[test]
    fn any_value_comes_back(value: (u128, i128, i16, u32, f32, f64, String, char), time in -(1_i64 << 49)..1 << 49) {
        json_of(&(value, Timestamp(time)));
    }

    #[test]
    fn any_bytes_and_any_schema_give_json_or_an_error(bytes: Vec<u8>, schema in r#"(seq|map|u8|str|a:|\^1|[(){}<>,|"é]){0,12}"#) {
        for shape in [Shape::of::<Part>(), &Shape::from_schema(&schema)] {
            let mut json = Vec::new();
            if to_json(&mut Input(&bytes), shape.into(), &mut json).is_ok() {
                prop_assert!(serde_json::from_slice::<serde::de::IgnoredAny>(&json).is_ok());
            }
        }
    }
}
