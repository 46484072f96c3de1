//! Reads what a real Debezium has sent for `integration-tests/debezium/types.sql`.

use super::*;
use crate::format::Message;
use jiff::civil::{Date, DateTime, Time};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};

const MODES: [&str; 6] = [
    "adaptive",
    "adaptive_time_microseconds",
    "connect",
    "isostring",
    "microseconds",
    "nanoseconds",
];

/// Returns the new row of a message as JSON, or the reason why it is bad; `None` if it is skipped.
fn read<T: Serialize + DeserializeOwned + 'static>(
    key: &str,
    value: &str,
) -> Option<Result<Value, String>> {
    let mut source =
        Debezium::new(ConnectJson::<Key<i64>>::default(), ConnectJson::<Envelope<T>>::default());
    let [key, value] = [key, value].map(|json| (json != "null").then_some(json.as_bytes()));
    match source.decode_record(&ConsumerRecord::new("types", key, value)) {
        Decoded::Record(change) => Some(Ok(json!(change.after))),
        Decoded::Invalid(reason) => Some(Err(reason)),
        _ => None,
    }
}

fn recorded<T: Serialize + DeserializeOwned + 'static>(
    mode: &str,
    format: &str,
) -> Vec<Result<Value, String>> {
    let path =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../integration-tests/debezium/messages.jsonl.gz");
    let lines =
        BufReader::new(flate2::read::GzDecoder::new(std::fs::File::open(path).unwrap())).lines();
    let start = format!(r#"["{mode}","{format}","#);

    let chosen = lines.map(Result::unwrap).filter(|line| line.starts_with(&start));
    let changes = chosen.filter_map(|line| {
        let [_, _, key, value]: [&RawValue; 4] = serde_json::from_str(&line).unwrap();
        read::<T>(key.get(), value.get())
    });
    changes.collect()
}

#[derive(Serialize, Deserialize)]
struct Times {
    day: Date,
    clock: Time,
    coarse_clock: Time,
    zoned_clock: Option<Time>,
    local: DateTime,
    coarse_local: Timestamp,
    instant: jiff::Timestamp,
    locals: Option<Vec<DateTime>>,
}

#[test]
fn times_are_the_same_in_each_mode() {
    let first = json!({
        "day": "2026-03-01", "clock": "12:30:00.5", "coarse_clock": "12:30:00.5", "zoned_clock": "12:30:00.5",
        "local": "2026-03-01T12:30:00.123", "coarse_local": 1_772_368_200_123_i64, "instant": "2026-03-01T12:30:00.123456Z",
        "locals": ["2026-03-01T12:30:00.123"],
    });
    for mode in MODES {
        assert_eq!(recorded::<Times>(mode, "schemas")[0], Ok(first.clone()), "{mode}");
        match &recorded::<Times>(mode, "plain")[0] {
            Ok(row) => assert_eq!((mode, row), ("isostring", &first)),
            Err(reason) => {
                assert!(mode != "isostring" && reason.contains("'after.day'"), "{reason}")
            }
        }
    }
}

#[test]
fn decimals_are_the_same_in_each_mode() {
    #[derive(Serialize, Deserialize)]
    struct Row<T> {
        price: T,
        amount: T,
    }
    for mode in ["adaptive", "isostring"] {
        assert_eq!(
            recorded::<Row<String>>(mode, "schemas")[1],
            Ok(json!({ "price": "-0.01", "amount": "-2.375" }))
        );
    }
    for mode in ["adaptive", "nanoseconds"] {
        assert_eq!(
            recorded::<Row<f64>>(mode, "schemas")[1],
            Ok(json!({ "price": -0.01, "amount": -2.375 }))
        );
    }
}

#[test]
fn a_placeholder_is_found_in_any_array_that_is_read() {
    #[derive(Serialize, Deserialize)]
    struct Row<T> {
        days: Option<T>,
    }
    for changes in [
        recorded::<Row<Vec<Date>>>("adaptive", "schemas"),
        recorded::<Row<BTreeSet<Date>>>("adaptive", "schemas"),
        recorded::<Row<Vec<f64>>>("adaptive", "plain"),
    ] {
        let reasons: Vec<_> = changes.into_iter().filter_map(Result::err).collect();
        assert!(matches!(&reasons[..], [only] if only.contains("REPLICA IDENTITY")), "{reasons:?}");
    }
}

#[test]
fn only_messages_that_are_no_rows_are_skipped() {
    #[derive(Serialize, Deserialize)]
    struct Row {
        id: u8,
    }
    for format in ["plain", "schemas"] {
        let ids: Value = recorded::<Row>("adaptive", format)
            .into_iter()
            .map(|row| row.unwrap()["id"].clone())
            .collect();
        assert_eq!(ids, json!([1, 2, 3, 4, null, 5, 6, 6, null]));
    }

    assert_eq!(
        read::<Row>("null", r#"{"source": {}, "ddl": "DROP TABLE t", "tableChanges": []}"#),
        None
    );
    for row in ["{}", r#"{"id": 1, "status": "END", "ts_ms": 2}"#] {
        assert!(read::<Row>("null", row).unwrap().unwrap_err().contains("`op`"));
    }
}

#[test]
fn only_a_schema_makes_an_envelope() {
    for (schema, is_envelope) in [
        (json!(null), true),
        (json!({ "type": "int8" }), true),
        (json!("order.v1"), false),
        (json!({ "type": "order" }), false),
    ] {
        let message = json!({ "schema": schema, "payload": 7 });
        let decoded =
            ConnectJson::<Value>::default().decode(&Message::new(message.to_string().as_bytes()));
        let wanted = if is_envelope { json!(7) } else { message };
        assert!(matches!(decoded, Decoded::Record(value) if value == wanted), "{schema}");
    }
}

#[test]
fn the_keys_of_an_envelope_may_have_escapes() {
    let message = Message::new(br#"{"sch\u0065ma": null, "payload": 7}"#);
    assert!(matches!(ConnectJson::<u8>::default().decode(&message), Decoded::Record(7)));
}

#[test]
fn the_texts_of_times_are_read_from_avro_too() {
    let text = Message::new(b"\x162026-03-01Z");
    let decoded = Avro::<Date>::plain(r#""string""#).decode(&text);
    assert!(matches!(decoded, Decoded::Record(day) if day == jiff::civil::date(2026, 3, 1)));
    let decoded = Avro::<Timestamp>::plain(r#""string""#).decode(&text);
    assert!(matches!(decoded, Decoded::Record(Timestamp(1_772_323_200_000))));
}
