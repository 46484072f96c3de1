//! The names of the fields that a JSON schema allows, at each level.

use crate::jobmanager::http::route::Describe;
use schemars::generate::SchemaSettings;
use serde_json::Value;
use std::collections::BTreeMap;

/// The fields of a value, in any of its variants.
#[derive(Default)]
pub(super) struct Shape {
    pub fields: BTreeMap<String, Shape>,
    /// `true` if the client chooses its keys.
    pub is_map: bool,
}

impl Shape {
    pub fn of(describe: Describe) -> Self {
        let settings = SchemaSettings::draft2020_12().with(|all| all.inline_subschemas = true);
        let mut shape = Shape::default();
        shape.add(describe(&mut settings.into_generator()).as_value());
        shape
    }

    fn add(&mut self, schema: &Value) {
        self.is_map |=
            schema["additionalProperties"].is_object() || schema["patternProperties"].is_object();
        for (name, inner) in schema["properties"].as_object().into_iter().flatten() {
            self.fields.entry(name.clone()).or_default().add(inner);
        }

        let lists = ["oneOf", "anyOf", "allOf"].map(|key| schema[key].as_array());
        let variants: Vec<_> = lists.into_iter().flatten().flatten().collect();
        for variant in &variants {
            self.add(variant);
        }
        // Beside variants with content, `{"cancel": null}` is another way to write `"cancel"`.
        if !self.fields.is_empty() {
            for name in variants.iter().filter_map(|variant| variant["const"].as_str()) {
                self.fields.entry(name.to_owned()).or_default();
            }
        }
    }
}
