//! Enums, unions, times, decimals and names in Avro, as Debezium and Kafka Connect write them.

use super::support::*;
use crate::format::{Avro, unscaled};
use crate::mapping::names::has_warned;
use proptest::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Debug;
use tidegate_engine::time::Timestamp;

const MICROS: i64 = 1_700_000_000_123_000;
const TIME: Timestamp = Timestamp(1_700_000_000_123);
const TIME_TEXT: &str = "2023-11-14T22:13:20.123Z";

fn avro<T>(schema: &Value) -> Avro<T> {
    Avro::plain(&schema.to_string())
}

#[track_caller]
fn maps<T: Clone + Debug + PartialEq + Serialize + DeserializeOwned + 'static>(
    schema: &Value,
    value: T,
    bytes: &[u8],
) {
    assert_eq!(read(avro(schema), bytes), Ok(value.clone()));
    assert_eq!(write(avro(schema), value).as_deref(), Ok(bytes));
}

fn debezium(kind: &str, name: &str) -> Value {
    json!({ "type": kind, "connect.name": format!("io.debezium.time.{name}") })
}

fn decimal(precision: u32, scale: impl Serialize) -> Value {
    json!({ "type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale })
}

fn variable_decimal() -> Value {
    record(
        "io.debezium.data.VariableScaleDecimal",
        &[("scale", json!("int")), ("value", json!("bytes"))],
    )
}

/// Returns a value as text, after it was written.
fn stored<T: Serialize + DeserializeOwned + 'static>(
    schema: &Value,
    value: T,
) -> Result<String, String> {
    read(avro(schema), &write(avro(schema), value)?)
}

#[test]
fn a_nullable_enum_gets_the_variant_of_its_text() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Kind {
        Null,
        Long,
        String,
        Flag,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Cell {
        String(String),
        Flag(bool),
    }

    let text = json!(["null", "string"]);
    maps(&text, Some(Kind::Flag), b"\x02\x08Flag");
    maps(&text, Some(Kind::String), b"\x02\x0cString");
    maps(&text, Some(Kind::Null), b"\x02\x08Null");
    maps(&text, Some(Cell::String("Flag".into())), b"\x02\x08Flag");
    fails(read(avro::<Option<Kind>>(&text), b"\x02\x02x"), "unknown variant `x`");

    let symbols = json!([{ "type": "enum", "name": "Flag", "symbols": ["Flag", "Long"] }, "null"]);
    maps(&symbols, Some(Kind::Long), &[0, 2]);
    fails(read(avro::<Option<Kind>>(&json!(["null", "long"])), &[2, 2]), "found long");
}

#[test]
fn the_times_of_debezium_have_their_units() {
    let local = jiff::civil::datetime(2023, 11, 14, 22, 13, 20, 123_000_000);
    for (name, number) in
        [("MicroTimestamp", MICROS), ("Timestamp", TIME.0), ("NanoTimestamp", MICROS * 1000)]
    {
        let schema = debezium("long", name);
        maps(&schema, TIME, &long(number));
        maps(&schema, jiff::Timestamp::from(TIME), &long(number));
        maps(&schema, local, &long(number));
        maps(&schema, TIME_TEXT.to_owned(), &long(number));
        maps(&schema, number, &long(number));
    }

    for (kind, name, number) in [
        ("int", "Time", 1000),
        ("long", "MicroTime", 1_000_000),
        ("long", "NanoTime", 1_000_000_000),
    ] {
        maps(&debezium(kind, name), jiff::civil::time(0, 0, 1, 0), &long(number));
    }
    maps(&debezium("int", "Date"), local.date(), &long(19_675));

    let zoned = debezium("string", "ZonedTimestamp");
    assert_eq!(stored(&zoned, TIME).unwrap(), TIME_TEXT);
    assert_eq!(read(avro(&zoned), b"\x321970-01-01T01:00:01+01:00"), Ok(Timestamp(1000)));

    let either = json!([debezium("int", "Date"), debezium("long", "MicroTimestamp")]);
    assert_eq!(stored(&either, TIME).unwrap(), TIME_TEXT);
    assert_eq!(stored(&either, local).unwrap(), TIME_TEXT);
}

#[test]
fn a_flattened_timestamp_has_its_unit() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Times {
        at: Timestamp,
        raw: i64,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        times: Times,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Times(Times),
    }

    let micros = json!({ "type": "long", "logicalType": "timestamp-micros" });
    let schema = record("Times", &[("at", micros.clone()), ("raw", micros.clone())]);
    let times = Times { at: TIME, raw: MICROS };
    let bytes = long(MICROS).repeat(2);
    maps(&schema, Flat { times: times.clone() }, &bytes);
    maps(&schema, Untagged::Times(times), &bytes);

    let mixed = record("Times", &[("at", micros), ("raw", json!("long"))]);
    fails(read(avro::<Flat>(&mixed), &bytes), "move it out of #[serde(flatten)]");

    let later: Flat = serde_json::from_value(json!({ "at": MICROS, "raw": 0 })).unwrap();
    assert_eq!(later.times.at, Timestamp(MICROS), "the unit ends with its record");
}

#[test]
fn fields_choose_among_the_records_of_a_union() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Event {
        Paid { id: u8, cents: u8 },
        Cancelled { id: u8 },
    }

    let id = || ("id", json!("int"));
    for cents in [json!(["int", "null"]), json!("int")] {
        let events =
            json!([record("Paid", &[id(), ("cents", cents)]), record("Cancelled", &[id()])]);
        maps(&events, Event::Cancelled { id: 3 }, &[2, 6]);
        maps(&events, json!({ "id": 3 }), &[2, 6]);
        assert_eq!(write(avro(&events), Event::Paid { id: 3, cents: 1 }).unwrap()[0], 0);
        fails(write(avro(&events), json!({ "other": 3 })), "no record of the union");
    }

    let equal = json!([record("Opened", &[id()]), record("Closed", &[id()])]);
    fails(write(avro(&equal), json!({ "id": 3 })), "fits Opened and Closed equally; use an enum");

    let by_type = json!([
        "null",
        record("v1.Event", &[("id", json!("string"))]),
        record("v2.Event", &[id()])
    ]);
    maps(&by_type, Some(Event::Cancelled { id: 3 }), &[4, 6]);

    let with_map = json!([{ "type": "map", "values": "int" }, record("Closed", &[id()])]);
    maps(&with_map, json!({ "id": 3 }), &[2, 6]);
    maps(&with_map, BTreeMap::from([("id".to_owned(), 3)]), b"\x00\x02\x04id\x06\x00");
}

#[test]
fn the_search_among_recursive_records_ends() {
    let second = record("B", &[("next", json!(["A", "B"]))]);
    let schema = record("A", &[("next", json!(["A", second]))]);
    let value = (0..60).fold(json!(1), |next, _| json!({ "next": next }));
    fails(write(avro(&schema), value), "use an enum");
}

#[test]
fn a_scale_is_understood_or_refused() {
    let hundreds = decimal(30, -2);
    maps(&hundreds, "1200".to_owned(), &[2, 12]);
    maps(&hundreds, 1200, &[2, 12]);
    maps(&hundreds, 1200.0, &[2, 12]);
    fails(write(avro(&hundreds), 1250), "a multiple of 1E+2");

    maps(&decimal(10, "2"), "12.30".to_owned(), &[4, 4, 0xce]);
    let connect = json!({ "type": "bytes", "connect.name": "org.apache.kafka.connect.data.Decimal", "connect.parameters": { "scale": "2" } });
    maps(&connect, 12.3, &[4, 4, 0xce]);

    for scale in [json!("two"), json!(2.5), json!(null), json!(1_u64 << 32), json!(i32::MIN)] {
        fails(read(avro::<String>(&decimal(10, scale)), &[2, 1]), "has the scale");
    }
}

#[test]
fn unscaled_integers_may_be_optional_or_in_lists() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Cents(#[serde(with = "unscaled")] Option<i64>);
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Prices(#[serde(with = "unscaled")] Vec<i64>);

    let nullable = json!(["null", decimal(10, 2)]);
    maps(&nullable, Cents(Some(1230)), &[2, 4, 4, 0xce]);
    maps(&nullable, Cents(None), &[0]);
    maps(&json!({ "type": "array", "items": decimal(10, 2) }), Prices(vec![5]), &[2, 2, 5, 0]);

    fails(read(avro::<Cents>(&variable_decimal()), &[2, 2, 5]), "its own scale");
    fails(read(avro::<Cents>(&json!("double")), &12_f64.to_le_bytes()), "not a float");
}

#[test]
fn cents_stay_cents_when_the_scale_changes() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Cents(#[serde(with = "unscaled::Places::<2>")] Option<i64>);

    maps(&decimal(10, 1), Cents(Some(1230)), &[2, 123]);
    maps(&decimal(10, 4), Cents(Some(1230)), &[6, 1, 0xe0, 0x78]);
    maps(&variable_decimal(), Cents(Some(1230)), &[4, 4, 4, 0xce]);
    fails(read(avro::<Cents>(&decimal(10, 4)), &[2, 1]), "'0.0001': expected at most 2 digits");
    assert_eq!(json!(Cents(Some(1230))), json!(1230));
}

#[test]
fn floats_are_rounded_to_a_decimal_and_text_is_exact() {
    let money = decimal(10, 2);
    for (float, text) in [(0.1 + 0.2, "0.30"), (1.005, "1.01"), (-0.995, "-1.00"), (1e-300, "0.00")]
    {
        assert_eq!(stored(&money, float).unwrap(), text);
    }
    for (written, text) in [("1E+3", "1000.00"), ("+.5", "0.50"), ("-1230e-3", "-1.23")] {
        assert_eq!(stored(&money, written.to_owned()).unwrap(), text);
    }

    for text in ["0.001", "", "-", "1_0", "1.-5", "1e"] {
        fails(stored(&money, text.to_owned()), "invalid decimal");
    }
    fails(stored(&money, "1e999999999".to_owned()), "more than 20000 digits");
    fails(stored(&money, 1e300), "more than 10 digits");
    fails(stored(&money, f64::NAN), "invalid decimal 'NaN'");
}

#[test]
fn no_float_becomes_infinite_or_null() {
    fails(write(avro(&json!("float")), 1e300), "too large");
    fails(read(avro::<f32>(&json!("double")), &1e300_f64.to_le_bytes()), "too large");
    maps(&json!("float"), f64::INFINITY, &f32::INFINITY.to_le_bytes());
    maps(&json!("double"), json!("NaN"), &f64::NAN.to_le_bytes());
}

#[test]
fn decimals_may_be_long_or_have_their_own_scale() {
    let long = decimal(77, 38);
    let two = [&[34, 0][..], &(2 * 10_u128.pow(38)).to_be_bytes()].concat();
    maps(&long, format!("2.{}", "0".repeat(38)), &two);
    maps(&long, 2.0, &two);

    maps(&variable_decimal(), "-12.30".to_owned(), &[4, 4, 0xfb, 0x32]);
    maps(&variable_decimal(), 12.3, &[2, 2, 123]);
    maps(&variable_decimal(), 12, &[0, 2, 12]);
    maps(&variable_decimal(), json!({ "scale": 1, "value": [123] }), &[2, 2, 123]);
}

#[test]
fn fields_may_be_in_capitals() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct User {
        id: Option<u8>,
        email: Option<String>,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Change {
        after: Option<User>,
    }

    let schema = record("USERS", &[("ID", json!("int")), ("EMAIL", json!("string"))]);
    let user = User { id: Some(1), email: Some("a".into()) };
    maps(&schema, user.clone(), b"\x02\x02a");
    maps(
        &record("Envelope", &[("after", json!(["null", schema]))]),
        Change { after: Some(user) },
        b"\x02\x02\x02a",
    );

    let other =
        record("USERS", &[("ID", json!("int")), ("id", json!("int")), ("MAIL", json!("string"))]);
    assert_eq!(read(avro(&other), b"\x02\x04\x02a"), Ok(User { id: Some(2), email: None }));
    assert!(has_warned("'email', read as empty: the schema fields are 'ID', 'id', 'MAIL'"));
}

#[test]
fn the_keys_of_a_map_may_be_numbers() {
    let schema = json!({ "type": "map", "values": "int" });
    maps(&schema, BTreeMap::from([(17_u32, 1)]), b"\x02\x0417\x02\x00");
    fails(read(avro::<BTreeMap<u32, u8>>(&schema), b"\x02\x02x\x02\x00"), "expected u32");
}

#[test]
fn optional_records_may_have_64_levels() {
    let nested = |levels| {
        (0..levels).fold(json!("int"), |inner, n| {
            record(&format!("R{n}"), &[("next", json!(["null", inner]))])
        })
    };
    let value = (0..64).fold(json!(1), |next, _| json!({ "next": next }));
    maps(&nested(64), value, &[2; 65]);

    fails(read(avro::<Value>(&nested(65)), &[2; 66]), "more than 64 levels");
    fails(read(Avro::<Value>::plain(&"[".repeat(200_000)), &[]), "more than 64 levels");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(300) })]

    #[test]
    fn a_decimal_keeps_its_digits(whole in "-?[1-9][0-9]{0,50}", fraction in "[0-9]{1,40}", zeros in 0..20_usize) {
        let text = format!("{whole}.{fraction}");
        let schema = decimal(120, fraction.len() + zeros);
        prop_assert_eq!(stored(&schema, text.clone()), Ok(text + &"0".repeat(zeros)));
    }
}
