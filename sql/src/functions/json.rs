//! Functions that read JSON in a text. Text that isn't JSON has no values.

mod building;
mod paths;

use super::typed::Typed;
use super::{Functions, constant};
use crate::parse::type_named;
use crate::problem::{PlanResult, refuse};
use crate::row::{Value, text, types};
use arrow::datatypes::DataType::{self, Boolean, Utf8};
use paths::JsonPath;
use serde_json::value::RawValue;

/// The JSON, the path, the type of the result, the wrapper, and a fallback each for an empty result and for an error.
const WITH_CLAUSES: &str = "text, text, text, text, condition, value, condition, value";

pub fn register(functions: &mut Functions) {
    building::register(functions);

    functions.add("json_value(text, text)", |arguments| {
        at_path(arguments, Utf8, |found| found.and_then(scalar).into())
    });
    functions.add("json_exists(text, text)", |arguments| {
        at_path(arguments, Boolean, |found| found.is_some().into())
    });
    functions.add("json_query(text, text)", |arguments| {
        at_path(arguments, Utf8, |found| found.and_then(|json| wrapped(json, "WITHOUT")).into())
    });

    functions.add(&format!("$json_value({WITH_CLAUSES})"), |arguments| {
        let result = result_type(&arguments)?;
        with_fallbacks(arguments, result.clone(), move |json| {
            text::parse(&scalar(json)?, &result).ok()
        })
    });
    functions.add(&format!("$json_exists({WITH_CLAUSES})"), |mut arguments| {
        arguments[5] = Typed::literal(&false.into());
        with_fallbacks(arguments, Boolean, |_| Some(true.into()))
    });
    functions.add(&format!("$json_query({WITH_CLAUSES})"), query);

    functions.add("$is_json(text, text)", |arguments| {
        Typed::by_row(arguments, Boolean, |values| Ok(is_json(values).into()))
    });
}

fn path_of(argument: &Typed) -> PlanResult<JsonPath> {
    let text = constant(argument, "a JSON path")?;
    let Some(path) = JsonPath::parse(text.text()) else {
        refuse!(near: text.text(), "invalid JSON path '{:.80}': expected keys and indexes, as in '$.items[0].name'", text.text());
    };
    Ok(path)
}

fn result_type(arguments: &[Typed]) -> PlanResult<DataType> {
    type_named(constant(&arguments[2], "the type")?.text(), None)
}

fn at_path(
    arguments: Vec<Typed>,
    result: DataType,
    convert: fn(Option<&str>) -> Value,
) -> PlanResult<Typed> {
    let path = path_of(&arguments[1])?;
    Typed::strict(arguments, result, move |values| {
        Ok(convert(path.find(values[0].text()).as_deref()))
    })
}

/// Calls a function with the arguments [`WITH_CLAUSES`].
fn with_fallbacks(
    arguments: Vec<Typed>,
    result: DataType,
    convert: impl Fn(&str) -> Option<Value> + Send + Sync + 'static,
) -> PlanResult<Typed> {
    let path = path_of(&arguments[1])?;
    let chosen = if path.is_lax { &arguments[4..6] } else { &arguments[6..] };
    let fails = constant(&chosen[0], "the fallback")?.is_true();
    let fallback = chosen[1].clone().cast(&result)?;

    Typed::by_row(vec![arguments[0].clone(), fallback], result, move |values| {
        match path.find(values[0].text()).and_then(|json| convert(&json)) {
            Some(value) => Ok(value),
            None if values[0].is_null() => Ok(Value::Null),
            None if fails => Err("the JSON has no such value at this path".to_owned()),
            None => Ok(values[1].clone()),
        }
    })
}

fn query(arguments: Vec<Typed>) -> PlanResult<Typed> {
    let result = result_type(&arguments)?;
    let wrapper = constant(&arguments[3], "the wrapper")?;
    let json = with_fallbacks(arguments, Utf8, move |json| {
        wrapped(json, wrapper.text()).map(Value::from)
    })?;

    match result {
        Utf8 => Ok(json),
        _ if result == types::array_of(Utf8) => Typed::strict(vec![json], result, |values| {
            let items = serde_json::from_str::<Vec<Option<&RawValue>>>(values[0].text()).ok();
            let text_of = |item: Option<&RawValue>| {
                item.map(|item| scalar(item.get()).unwrap_or(item.to_string())).into()
            };
            Ok(items.map(|items| Value::list(items.into_iter().map(text_of))).into())
        }),
        _ => refuse!("JSON_QUERY returns a STRING or an ARRAY<STRING>; CAST that"),
    }
}

fn scalar(json: &str) -> Option<String> {
    match json.as_bytes()[0] {
        b'{' | b'[' => None,
        b'"' => serde_json::from_str(json).ok(),
        _ => Some(json.to_owned()),
    }
}

fn wrapped(json: &str, wrapper: &str) -> Option<String> {
    match (wrapper, json.as_bytes()[0]) {
        ("WITHOUT", b'{' | b'[') | ("WITH CONDITIONAL", b'[') => Some(compact(json)),
        ("WITHOUT", _) => None,
        _ => Some(format!("[{}]", compact(json))),
    }
}

/// Removes the spaces between the tokens of valid JSON.
fn compact(json: &str) -> String {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let is_kept = |character: &char| {
        is_quoted ^= *character == '"' && !is_escaped;
        is_escaped = *character == '\\' && !is_escaped;
        is_quoted || !character.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

fn is_json(values: &[Value]) -> bool {
    let Ok(json) = serde_json::from_str::<&RawValue>(values[0].text()) else { return false };
    let kind = match json.get().as_bytes()[0] {
        b'{' => "OBJECT",
        b'[' => "ARRAY",
        _ => "SCALAR",
    };
    [kind, "VALUE"].contains(&values[1].text())
}
