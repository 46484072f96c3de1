//! Compares a sink's type with its schema before the first record.

use super::schema::{ANY, NodeId, Schema};
use crate::format::registry::check_fields;
use crate::mapping::names::FieldNames;
use crate::mapping::short_name;
use crate::mapping::type_fields::{FieldKind, ITEM, fields_at, kind_at};
use serde::de::DeserializeOwned;
use std::collections::VecDeque;

/// The most fields that are compared, and their depth. A type may be recursive.
const MAX_FIELDS: usize = 10_000;
const MAX_DEPTH: usize = 16;

/// Returns the first difference, as the words that follow "the schema".
pub(super) fn check<T: DeserializeOwned>(schema: &Schema) -> Result<(), String> {
    let mut open = VecDeque::from([(Vec::new(), schema.root)]);
    for _ in 0..MAX_FIELDS {
        let Some((path, node)) = open.pop_front() else {
            break;
        };

        for (step, child) in compare::<T>(schema, &path, node)? {
            if child != ANY && path.len() < MAX_DEPTH {
                open.push_back(([&path[..], &[step]].concat(), child));
            }
        }
    }
    Ok(())
}

/// Compares one part of the type. Returns the parts inside it.
fn compare<T: DeserializeOwned>(
    schema: &Schema,
    path: &[&'static str],
    node: NodeId,
) -> Result<Vec<(&'static str, NodeId)>, String> {
    let kind = kind_at::<T>(path);
    let written: &[&str] = match kind {
        FieldKind::Bool => &["boolean"],
        FieldKind::Integer => &["integer"],
        FieldKind::Timestamp => &["integer", "string"],
        FieldKind::Float => &["number"],
        FieldKind::Text if schema.time(node).is_some() => &["integer"],
        FieldKind::Text => &["string"],
        FieldKind::List => &["array"],
        FieldKind::Map | FieldKind::Struct(..) => &["object"],
        FieldKind::Enum => &["string", "object"],
        FieldKind::Unit | FieldKind::Any | FieldKind::Other => return Ok(Vec::new()),
    };

    let Some(shape) = written.iter().find_map(|kind| schema.shape(node, kind)) else {
        let part = match path {
            [] => "the record".to_owned(),
            _ => format!("field '{}'", path.join(".")),
        };
        return Err(format!(
            "does not fit {}: {part}: expected {}, found {}; change the type, or set .skip_type_check()",
            short_name::<T>(),
            schema.describe(node),
            written[0]
        ));
    };
    if matches!(kind, FieldKind::List) {
        return Ok(vec![(ITEM, shape.items)]);
    }

    let is_allowed = |name: &str| !schema.is_forbidden(shape.property(name));
    check_fields::<T>(path, str::eq, shape.required.iter().map(String::as_str), is_allowed)?;

    // Serde doesn't tell which name of a field is written, and which are aliases.
    let fields =
        fields_at::<T>(path).and_then(FieldNames::grouped).map_or_else(Vec::new, |fields| fields.0);
    Ok(fields
        .into_iter()
        .filter_map(|names| {
            names.into_iter().find_map(|name| Some((name, *shape.properties.get(name)?)))
        })
        .collect())
}
