//! Functions that read JSON in a text. Text that isn't JSON has no values.

use super::typed::Typed;
use super::{Functions, constant};
use crate::problem::{PlanResult, refuse};
use crate::row::Value;
use arrow::datatypes::DataType;
use serde_json::value::RawValue;
use std::collections::HashMap;

pub fn register(functions: &mut Functions) {
    functions.add("json_value(text, text)", |arguments| {
        at_path(arguments, DataType::Utf8, |found| found.and_then(scalar).into())
    });
    functions.add("json_exists(text, text)", |arguments| {
        at_path(arguments, DataType::Boolean, |found| Value::from(found.is_some()))
    });
}

/// One part of a JSON path.
enum Step {
    Key(String),
    Index(usize),
}

fn at_path(
    arguments: Vec<Typed>,
    result: DataType,
    convert: fn(Option<&str>) -> Value,
) -> PlanResult<Typed> {
    let text = constant(&arguments[1], "a JSON path")?;
    let Some(path) = parse_path(text.text()) else {
        refuse!(near: text.text(), "invalid JSON path '{:.80}': expected keys and indexes, as in '$.items[0].name'", text.text());
    };
    Typed::strict(arguments, result, move |values| Ok(convert(find(values[0].text(), &path))))
}

fn parse_path(text: &str) -> Option<Vec<Step>> {
    let mut rest =
        text.trim_start_matches("lax ").trim_start_matches("strict ").strip_prefix('$')?;
    let mut path = Vec::new();

    while !rest.is_empty() {
        let part;
        if let Some(quoted) = rest.strip_prefix("['").or(rest.strip_prefix(".['")) {
            (part, rest) = quoted.split_once("']")?;
            path.push(Step::Key(part.to_owned()));
        } else if let Some(index) = rest.strip_prefix('[') {
            (part, rest) = index.split_once(']')?;
            path.push(Step::Index(part.parse().ok()?));
        } else {
            let key = rest.strip_prefix('.')?;
            (part, rest) = key.split_at(key.find(['.', '[', '*', '(']).unwrap_or(key.len()));
            path.push(Step::Key((!part.is_empty()).then(|| part.to_owned())?));
        }
    }
    Some(path)
}

/// Returns the JSON at a path as it is written, so that a number keeps its digits.
fn find<'a>(json: &'a str, path: &[Step]) -> Option<&'a str> {
    let mut found: &RawValue = serde_json::from_str(json).ok()?;
    for step in path {
        found = match step {
            Step::Key(key) => {
                serde_json::from_str::<HashMap<String, &RawValue>>(found.get()).ok()?.remove(key)?
            }
            Step::Index(index) => {
                serde_json::from_str::<Vec<&RawValue>>(found.get()).ok()?.get(*index)?
            }
        };
    }
    (found.get() != "null").then(|| found.get())
}

fn scalar(json: &str) -> Option<String> {
    match json.as_bytes()[0] {
        b'{' | b'[' => None,
        b'"' => serde_json::from_str(json).ok(),
        _ => Some(json.to_owned()),
    }
}
