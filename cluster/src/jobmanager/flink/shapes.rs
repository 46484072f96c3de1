//! The shapes of Flink's answers. Its clients reject unknown fields, so these shapes are complete.
//!
//! `shapes.txt` has a line for each: method, path, and the shape in Flink 2.3. `n`, `s` and `b` are a number, a
//! string and a boolean, and `?` is any value. A field with `?` is optional, one with `|` may be null, and `{id}` is any id.
//! A second spelling of a field is a pattern, as in `^start_time$`, because generated clients would have one name for both.

use serde_json::{Map, Value, json};

const SHAPES: &str = include_str!("shapes.txt");

/// Returns the JSON schema of an answer.
pub(in crate::jobmanager) fn shape_of(method: &str, path: &str) -> Option<Value> {
    let route = format!("{method} {path} ");
    let shape = SHAPES.lines().find_map(|line| line.strip_prefix(&route))?;
    Some(schema(&serde_json::from_str(shape).ok()?))
}

fn schema(shape: &Value) -> Value {
    match shape {
        Value::Object(fields) => match fields.get("{id}") {
            Some(value) => json!({ "type": "object", "additionalProperties": schema(value) }),
            None if fields.is_empty() => json!({ "type": "object" }),
            None => object(fields),
        },
        Value::Array(items) => match items.first() {
            Some(item) => json!({ "type": "array", "items": schema(item) }),
            None => json!({ "type": "array", "items": {} }),
        },
        Value::String(kind) => match kind.as_str() {
            "n" => json!({ "type": "number" }),
            "s" => json!({ "type": "string" }),
            "b" => json!({ "type": "boolean" }),
            _ => json!({}),
        },
        _ => json!({}),
    }
}

fn object(fields: &Map<String, Value>) -> Value {
    let name = |field: &str| field.trim_end_matches(['?', '|']).to_owned();
    let properties = fields.iter().map(|(field, shape)| {
        let plain = schema(shape);
        let may_be_null = field.ends_with('|');
        (
            name(field),
            if may_be_null { json!({ "anyOf": [plain, { "type": "null" }] }) } else { plain },
        )
    });
    let (patterns, properties): (Map<_, _>, Map<_, _>) =
        properties.partition(|(name, _)| name.ends_with('$'));

    let required =
        fields.keys().filter(|field| !field.ends_with(['?', '$'])).map(|field| name(field));
    json!({
        "type": "object",
        "properties": properties,
        "patternProperties": patterns,
        "required": required.collect::<Vec<_>>(),
        "additionalProperties": false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobmanager::flink::ROUTES;

    #[test]
    fn each_shape_belongs_to_a_route() {
        let routes = || ROUTES.iter().copied().flatten();
        let plain = |path: &str| path.replace(":[0-9a-fA-F]{32}", "").replace(":.*", "");
        for line in SHAPES.lines() {
            let mut words = line.splitn(3, ' ');
            let (method, path) = (words.next(), words.next());
            let known = routes().any(|entry| {
                Some((entry.method)().as_str()) == method
                    && Some(plain(entry.path).as_str()) == path
            });
            assert!(known, "no route has {method:?} {path:?}");
            let shape = words.next().map(serde_json::from_str::<Value>);
            assert!(matches!(shape, Some(Ok(_))), "{line}");
        }
    }
}
