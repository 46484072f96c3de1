//! Describes the parameters in the path and in the query of a route.

use crate::jobmanager::http::Entry;
use schemars::SchemaGenerator;
use serde_json::{Value, json};

/// Returns the name in a segment such as `{id}` or `{id:[0-9]+}`.
fn name_in(segment: &str) -> Option<&str> {
    segment.strip_prefix('{')?.split([':', '}']).next()
}

pub(super) fn without_patterns(path: &str) -> String {
    let plain =
        |segment: &str| name_in(segment).map_or(segment.to_owned(), |name| format!("{{{name}}}"));
    path.split('/').map(plain).collect::<Vec<_>>().join("/")
}

pub(super) fn of(entry: &Entry, types: &mut SchemaGenerator) -> Vec<Value> {
    let segments: Vec<_> = entry.path.split('/').collect();
    let of_path =
        segments.windows(2).filter_map(|pair| Some(in_path(entry, pair[0], name_in(pair[1])?)));

    let query = entry.asks.map(|describe| describe(types).to_value()).unwrap_or_default();
    let fields = query["properties"].as_object().into_iter().flatten();
    let fields = fields.filter(|(name, _)| has_effect(name, &segments));
    of_path.chain(fields.filter_map(|(name, schema)| in_query(name, schema))).collect()
}

/// All routes of metrics share their options. But only those of a collection combine values, and each chooses in its own.
fn has_effect(option: &str, segments: &[&str]) -> bool {
    const COLLECTIONS: [&str; 3] = ["jobs", "subtasks", "taskmanagers"];
    match segments {
        [.., subject, "metrics"] if option == "agg" => COLLECTIONS.contains(subject),
        [.., subject, "metrics"] if COLLECTIONS.contains(&option) => option == *subject,
        _ => true,
    }
}

/// Describes a parameter by the `collection` before it, in which it chooses.
fn in_path(entry: &Entry, collection: &str, name: &str) -> Value {
    let hexadecimal =
        |digits: u32| json!({ "type": "string", "pattern": format!("^[0-9a-fA-F]{{{digits}}}$") });
    let number = json!({ "type": "integer", "minimum": 0 });
    let text = json!({ "type": "string", "minLength": 1 });
    let is_ours = entry.path.starts_with("/tidegate/");

    let (schema, about) = match collection {
        _ if entry.new_id == Some(name) => (hexadecimal(32), "A new id of your choice"),
        "jobs" if is_ours => (text, "The job's id, the start of that, or its name"),
        "vertices" if is_ours => (number, "Its number in the plan"),
        "jobs" | "applications" | "vertices" | "handovers" | "checkpoints" => {
            (hexadecimal(32), "Its id")
        }
        "subtasks" if name == "vertex" => (hexadecimal(32), "Its id"),
        "subtasks" | "edges" | "attempts" | "details" | "members" => (number, "Its number"),
        "artifacts" => (hexadecimal(64), "The SHA-256 of the program"),
        _ => (text, "Its name or id"),
    };
    json!({ "name": name, "in": "path", "required": true, "description": about, "schema": schema })
}

/// Describes a field as an option, unless it can only be in a body. An option is left out instead of being `null`.
fn in_query(name: &str, field: &Value) -> Option<Value> {
    let mut schema = field.as_object()?.clone();
    let kind = field["type"].as_str().or(field["type"][0].as_str())?;
    schema.insert("type".to_owned(), kind.into());
    schema.remove("default");
    let about = schema.remove("description").unwrap_or(name.into());

    let is_plain = !["array", "object"].contains(&kind);
    is_plain.then(|| json!({ "name": name, "in": "query", "description": about, "schema": schema }))
}
