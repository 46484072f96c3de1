//! The description of all routes in the format of OpenAPI, for readers and for client generators.

use super::flink::shape_of;
use super::http::{Answers, Content, Entry, Permission};
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

/// Returns the names of a path's parameters, and the path without their patterns.
fn parameters(path: &str) -> (Vec<&str>, String) {
    let mut names = Vec::new();
    let mut plain = String::new();
    for segment in path.split('/').skip(1) {
        let name = segment.strip_prefix('{').map(|rest| {
            let end = rest.find([':', '}']).unwrap_or(rest.len());
            &rest[..end]
        });
        plain.push('/');
        match name {
            Some(name) => {
                names.push(name);
                plain.push_str(&format!("{{{name}}}"));
            }
            None => plain.push_str(segment),
        }
    }
    (names, plain)
}

/// The schemas of answers and of requests. They differ: in requests, fields with a default are optional.
struct Types {
    answers: SchemaGenerator,
    requests: SchemaGenerator,
}

impl Types {
    fn new() -> Self {
        let settings = || {
            SchemaSettings::draft2020_12().with(|settings| {
                settings.definitions_path = "/components/schemas".into();
            })
        };
        let whole = settings().with(|settings| settings.inline_subschemas = true);
        Types {
            answers: settings().for_serialize().into_generator(),
            requests: whole.into_generator(),
        }
    }

    /// Returns the schema of an answer by media type.
    fn answer(&mut self, entry: &Entry, path: &str) -> Option<Value> {
        let json = |schema: Value| json!({ "application/json": { "schema": schema } });
        match entry.answers {
            Answers::Json(describe) => Some(json(describe(&mut self.answers).to_value())),
            Answers::Other(kind) => Some(json!({ kind: { "schema": { "type": "string" } } })),
            Answers::Nothing => shape_of((entry.method)().as_str(), path).map(json),
        }
    }
}

/// Describes a route.
fn operation(entry: &Entry, names: &[&str], path: &str, group: &str, types: &mut Types) -> Value {
    let string = json!({ "type": "string" });
    let parameters = names.iter().map(
        |name| json!({ "name": name, "in": "path", "required": true, "schema": string.clone() }),
    );
    let mut described = json!({
        "summary": entry.summary(),
        "tags": [group],
        "parameters": parameters.collect::<Vec<_>>(),
        "responses": {
            "200": { "description": "The answer" },
            "4XX": { "description": "The request can't be answered; the text says why" },
            "503": { "description": "Too few JobManagers answer" },
        },
    });

    if entry.needs > Permission::Nothing {
        let role = format!("A token with the role {}", entry.needs.role());
        described["security"] = json!([{ "token": [] }]);
        described["description"] = json!(role);
    }
    if (entry.method)() != actix_web::http::Method::GET {
        let kind = match entry.content {
            Content::Small => "application/json",
            Content::Program => "application/octet-stream",
        };
        let schema = entry.takes.map(|describe| describe(&mut types.requests));
        let content = schema.map_or(json!({}), |schema| json!({ "schema": schema }));
        described["requestBody"] = json!({ "content": { kind: content } });
    }
    if let Some(content) = types.answer(entry, path) {
        described["responses"]["200"]["content"] = content;
    }
    described
}

/// Describes our own routes, and those of Flink's API.
pub(super) fn describe<'a>(
    ours: impl Iterator<Item = &'a Entry>,
    flink: impl Iterator<Item = &'a Entry>,
) -> Value {
    let mut paths: Map<String, Value> = Map::new();
    let mut types = Types::new();

    // Internal routes are for the cluster's own processes.
    let ours = ours.filter(|entry| entry.needs < Permission::Internal);
    let groups = ours.map(|e| (e, "Tidegate")).chain(flink.map(|e| (e, "Flink")));
    for (entry, group) in groups {
        let (names, path) = parameters(entry.path);
        let method = (entry.method)().as_str().to_lowercase();
        let described = operation(entry, &names, &path, group, &mut types);
        let operations = paths.entry(path).or_insert_with(|| json!({}));
        operations[method] = described;
    }

    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Tidegate",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The REST API of a cluster. The routes of Flink have the shapes that Flink documents, and exist with /v1 before them, too.",
        },
        "components": {
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "schemas": types.answers.take_definitions(true),
        },
        "paths": paths,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobmanager::routes::{flink, ours};

    #[test]
    fn each_public_route_is_described_with_its_parameters() {
        let described = describe(ours(), flink());
        let stop = &described["paths"]["/jobs/{id}/stop"]["post"];
        assert_eq!(stop["parameters"][0]["name"], "id");
        assert_eq!(stop["description"], "A token with the role submit");
        let status = &described["paths"]["/jobs/{id}/checkpoints/{order}"]["get"];
        assert_eq!(status["parameters"][1]["name"], "order", "{status}");
        let member = &described["components"]["schemas"]["MemberStatus"]["properties"]["leader"];
        assert_eq!(member["type"], "boolean", "{member}");
        let text = described.to_string();
        assert!(!text.contains("internal"), "those are for the cluster's own processes");
        assert!(described["paths"]["/tidegate/v1/members"]["get"].is_object());
    }

    /// Generated clients have a type for each schema. Of two with the same name, the later one gets a number.
    #[test]
    fn no_schema_takes_the_name_of_a_released_one() {
        let described = describe(ours(), flink());
        let names = described["components"]["schemas"].as_object().into_iter().flatten();
        let numbered: Vec<_> =
            names.map(|(name, _)| name).filter(|name| name.ends_with('2')).collect();
        assert_eq!(numbered, ["SubtaskFigures2"]);
    }

    #[test]
    fn each_route_that_shows_something_says_what() {
        let described = describe(ours(), flink());
        let paths = described["paths"].as_object().into_iter().flatten();
        let silent = paths.filter(|(_, operations)| {
            let get = &operations["get"];
            get.is_object() && get["responses"]["200"]["content"].is_null()
        });
        let silent: Vec<&String> = silent.map(|(path, _)| path).collect();
        assert!(silent.is_empty(), "{silent:?}");
    }
}
