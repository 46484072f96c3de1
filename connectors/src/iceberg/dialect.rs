//! Translates the schemas of Iceberg's specification into those that the library handles.
//!
//! The library can't encode a partition of UUIDs, and lacks the newest types. It sees both as bytes, which they are in files.

use serde_json::Value;

const UNWRITABLE_TYPES: [&str; 4] = ["variant", "geometry", "geography", "unknown"];

/// The keys of the types inside of a field, a list and a map, each with the key of its id.
const INNER_TYPES: [(&str, &str); 4] =
    [("type", "id"), ("element", "element-id"), ("key", "key-id"), ("value", "value-id")];

/// Calls `visit` for a schema, and for all its fields and nested types, from the inside out.
fn walk(node: &mut Value, visit: &mut impl FnMut(&mut Value)) {
    for (key, inner) in node.as_object_mut().into_iter().flatten() {
        match inner {
            Value::Array(fields) if key == "fields" => fields
                .iter_mut()
                .filter(|field| field.is_object())
                .for_each(|field| walk(field, visit)),
            Value::Object(_) if INNER_TYPES.iter().any(|(name, _)| name == key) => {
                walk(inner, visit)
            }
            _ => {}
        }
    }
    visit(node);
}

/// Returns `true` if a file can have nothing of a field or a type.
fn is_unwritable(node: &Value) -> bool {
    match node {
        Value::String(name) => UNWRITABLE_TYPES.iter().any(|start| name.starts_with(start)),
        Value::Object(_) => {
            node["fields"].as_array().is_some_and(Vec::is_empty)
                || INNER_TYPES.iter().any(|(key, _)| is_unwritable(&node[key]))
        }
        _ => false,
    }
}

pub(super) fn for_library(mut schema: Value) -> Value {
    walk(&mut schema, &mut |node| {
        for (key, _) in INNER_TYPES {
            if node[key] == "uuid" {
                node[key] = "fixed[16]".into();
            } else if node[key].is_string() && is_unwritable(&node[key]) {
                node[key] = "binary".into();
            }
        }

        if let Some(field) = node.as_object_mut() {
            field.retain(|key, _| !key.ends_with("-default"));
        }
    });
    schema
}

/// Removes the fields that the sink can't write, and returns them. Readers take a missing column for null.
pub(super) fn take_unwritable(schema: &mut Value) -> Vec<Value> {
    let mut taken = Vec::new();
    walk(schema, &mut |node| {
        if let Some(Value::Array(fields)) = node.get_mut("fields") {
            taken.extend(fields.extract_if(.., |field| is_unwritable(field)));
        }
    });
    taken
}

/// Returns the type of the field with this id, at any depth.
pub(super) fn type_of(schema: &Value, id: i32) -> Option<Value> {
    let mut found = None;
    walk(&mut schema.clone(), &mut |node| {
        if node["id"] == id {
            found = Some(node["type"].clone());
        }
    });
    found
}

/// Returns the ids of all UUIDs, also those in lists and maps.
pub(super) fn uuid_ids(schema: &Value) -> Vec<i64> {
    let mut ids = Vec::new();
    walk(&mut schema.clone(), &mut |node| {
        let uuids = INNER_TYPES.iter().filter(|(key, _)| node[key] == "uuid");
        ids.extend(uuids.filter_map(|(_, id)| node[id].as_i64()));
    });
    ids
}

/// Returns the id and the value of each field with a default. `kind` is `write-default` or `initial-default`.
pub(super) fn defaults(schema: &Value, kind: &str) -> Vec<(String, Value)> {
    let mut found = Vec::new();
    walk(&mut schema.clone(), &mut |field| {
        if !field[kind].is_null() {
            found.push((field["id"].to_string(), field[kind].take()));
        }
    });
    found
}
