//! Rewrites the schemas of enums into forms that generators of clients can use.

use serde_json::{Map, Value, json};

/// Gives the fields of each variant of an enum a schema of their own. Generators fail on such objects without a name.
pub(super) fn with_named_variants(mut schemas: Map<String, Value>) -> Map<String, Value> {
    let mut named = Map::new();
    for (name, schema) in &mut schemas {
        let variants = schema.get_mut("oneOf").and_then(Value::as_array_mut).into_iter().flatten();
        let contents =
            variants.filter_map(|variant| variant.get_mut("properties")?.as_object_mut()).flatten();

        for (variant, content) in contents.filter(|(_, content)| content["properties"].is_object())
        {
            let name = format!("{name}_{variant}");
            let reference = json!({ "$ref": format!("#/components/schemas/{name}") });
            named.insert(name, std::mem::replace(content, reference));
        }
    }

    schemas.extend(named);
    schemas
}

/// Turns the texts among the choices of each `oneOf` into one `enum`, which is the form that generators know.
pub(super) fn merge_constants(value: &mut Value) {
    let fields = match value {
        Value::Object(fields) => fields,
        Value::Array(items) => return items.iter_mut().for_each(merge_constants),
        _ => return,
    };
    fields.values_mut().for_each(merge_constants);
    let Some(Value::Array(choices)) = fields.get_mut("oneOf") else { return };

    let constants: Vec<_> = choices.extract_if(.., |choice| choice["const"].is_string()).collect();
    let names: Vec<_> = constants.iter().map(|choice| &choice["const"]).collect();
    let meaning =
        |choice: &Value| Some(format!("{}: {}", choice["const"], choice["description"].as_str()?));
    let meanings: Vec<_> = constants.iter().filter_map(meaning).collect();
    let merged = json!({ "type": "string", "enum": names, "description": meanings.join("\n") });

    if choices.is_empty() {
        *value = merged;
    } else if !constants.is_empty() {
        choices.push(merged);
    }
}
