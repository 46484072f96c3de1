//! Slips in the requests of each route, and the fields that clients add.

use super::*;
use crate::jobmanager::routes::{flink, ours};
use serde_json::json;

fn fields(end: &str) -> Fields {
    let entry = ours().find(|entry| entry.path.ends_with(end) && !entry.reads());
    Fields::new(entry.expect("there is such a route"), ours().chain(flink()))
}

fn check(end: &str, query: &str, body: &Value) -> Result<Vec<String>, String> {
    fields(end).check(query, body.to_string().as_bytes()).map(|ignored| ignored.0)
}

#[test]
fn a_slip_is_refused_with_the_field_that_was_meant() {
    let spec = json!({ "artifact": "a" });
    for (route, query, body, advice) in [
        ("{handover}", "", spec.clone(), "'spec.artifact'?"),
        ("{handover}", "", json!({ "spec": spec, "check": true }), "'options.check'?"),
        ("{handover}", "", json!({ "options": { "dry_run": true } }), "'options.check'?"),
        ("{handover}", "", json!({ "flags": { "check": true } }), "'options.check'?"),
        ("{handover}", "check=true", json!({ "spec": spec }), "'options.check'?"),
        ("orders", "", json!({ "savepoint": { "target-directory": "/a" } }), "'savepoint.folder'?"),
        ("orders", "", json!({ "stop": { "drian": true } }), "'stop.drain'?"),
        ("orders", "", json!({ "savepoint": { "cancel-job": true } }), "/jobs/{id}/savepoints"),
        ("parallelism", "in_place=true", json!(2), "'?in-place'?"),
        ("submit", "", json!({ "artifact": "a", "savepointPath": "/a" }), "/jars/{id}/run"),
        ("submit", "in-place=true", spec.clone(), "this route has arguments, artifact"),
        ("orders", "dry_run=true", json!("cancel"), "without carrying it out"),
        ("tokens/{name}", "check=true", Value::Null, "without carrying it out"),
        ("orders", "", json!({ "stop": { "savepoint_dir": "/a" } }), "'stop.folder'?"),
        ("resume", "", json!({ "id": "a" }), "'?id'?"),
        ("fail-back", "allow-repeats=true", Value::Null, "this route has none"),
    ] {
        let refusal = check(route, query, &body).expect_err(advice);
        assert!(refusal.contains(advice), "{refusal}");
    }
}

#[test]
fn other_fields_are_reported_and_the_keys_of_maps_are_free() {
    let submission = json!({ "artifact": "a", "parallelism": { "0": 2 }, "owner\n": "ann" });
    assert_eq!(check("submit", "_=17", &submission).unwrap(), ["?_", "owner\\n"]);

    let labelled = json!({ "artifact": "a", "labels": { "name": "x", "environment": "test" } });
    assert_eq!(check("submit", "", &labelled).unwrap(), ["labels"]);

    let script = json!({ "script": "", "action": "check", "variables": { "FOLDER": "/a" } });
    assert_eq!(check("sql", "", &script), Ok(Vec::new()));
    assert_eq!(check("orders", "id=1", &json!({ "cancel": null })), Ok(Vec::new()));
    assert_eq!(check("resume", "", &Value::Null), Ok(Vec::new()));

    let many = (0..=MAX_UNKNOWN_FIELDS).map(|number| (format!("#{number}"), Value::Null));
    assert!(check("submit", "", &Value::Object(many.collect())).is_err());
}

#[test]
fn no_field_of_any_route_can_be_misspelled_unnoticed() {
    let mut count = 0;
    for entry in ours() {
        let fields = Fields::new(entry, ours().chain(flink()));
        for known in &fields.known {
            let name = &known.path[known.level().len()..];
            let mut swapped = name.as_bytes().to_vec();
            swapped.swap(0, 1);
            let swapped = String::from_utf8(swapped).expect("names are ASCII");

            for slip in [format!("{name}s"), name[1..].to_owned(), name.to_uppercase(), swapped] {
                let refusal = fields.refusal(&Field::new(known.level(), &slip));
                assert!(refusal.is_some(), "{}: {slip}", entry.path);
                count += 1;
            }
        }
    }
    assert!(count > 200, "{count}");
}

#[test]
fn sisters_are_routes() {
    for path in SISTERS.concat() {
        assert!(ours().chain(flink()).any(|entry| entry.path == path && !entry.reads()), "{path}");
    }
}
