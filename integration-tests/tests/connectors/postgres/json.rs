//! Values for columns of the types `json` and `jsonb`.

use super::Schema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tidegate::connectors::{PostgresSink, Values};
use tidegate::prelude::*;

#[derive(Clone, Serialize, Deserialize)]
struct Inner {
    raw: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Event {
    key: String,
    text: String,
    maybe: Option<String>,
    plain: String,
    value: Json,
    string: Json,
    nested: Inner,
    list: Vec<String>,
    other: String,
}

#[test]
fn text_with_an_object_or_array_is_stored_as_such() {
    let Some(schema) = Schema::new("json") else {
        return;
    };
    let table = schema.table(
        "events",
        "key jsonb PRIMARY KEY, text jsonb, maybe json, plain jsonb, value jsonb, string jsonb, nested jsonb, \
         list jsonb[], other text",
    );
    let city = r#"{"city": "Kiel"}"#;
    let event = |key: &str, plain: &str| Event {
        key: key.to_owned(),
        text: city.to_owned(),
        maybe: Some(r#"[1, {"a": null}]"#.to_owned()),
        plain: plain.to_owned(),
        value: json!({"city": "Kiel"}),
        string: json!(city),
        nested: Inner { raw: city.to_owned() },
        list: vec![city.to_owned(), "Kiel".to_owned()],
        other: city.to_owned(),
    };
    // The keys are equal for the database, so the second row replaces the first one.
    let events = [event(r#"{"a":1,"b":2}"#, "7"), event(r#"{"b":2, "a":1}"#, "{x")];
    let env = StreamEnv::with_parallelism(1);
    let sink = PostgresSink::table(&table).url(&schema.url);
    env.source("events", Values::new(events)).sink("table", sink.upsert_on(["key"]));
    env.execute("json").expect("the table takes them");
    let row = schema.text(&format!("SELECT jsonb_agg(t)::text FROM {table} t"));
    let row: Json = serde_json::from_str(&row).expect("JSON");
    let expected = json!([{
        "key": {"a": 1, "b": 2}, "text": {"city": "Kiel"}, "maybe": [1, {"a": null}], "plain": "{x",
        "value": {"city": "Kiel"}, "string": city, "nested": {"raw": city},
        "list": [{"city": "Kiel"}, "Kiel"], "other": city,
    }]);
    assert_eq!(row, expected);
}
