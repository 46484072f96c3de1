//! `LIKE` and regular expressions. Both match in linear time.

use super::text::check_length;
use super::typed::Typed;
use super::{Functions, constant};
use crate::problem::{Planned, Problem};
use crate::row::{Outcome, Value};
use arrow::datatypes::DataType::{self, Boolean, Utf8};
use datafusion_physical_expr::expressions::LikeExpr;
use regex::Regex;
use std::sync::Arc;

pub fn register(functions: &mut Functions) {
    functions.add("like(text, text, text)", like);
    functions.add("regexp(text, text)", |arguments| {
        with_regex(arguments, Boolean, |regex, values| {
            Ok(Value::Bool(regex.is_match(values[0].text())))
        })
    });
    functions.add("regexp_extract(text, text, integer?)", |arguments| {
        with_regex(arguments, Utf8, extract)
    });
    functions
        .add("regexp_replace(text, text, text)", |arguments| with_regex(arguments, Utf8, replace));
}

fn like(arguments: Vec<Typed>) -> Planned<Typed> {
    let pattern = Typed::strict(arguments[1..].to_vec(), Utf8, with_backslashes)?;
    let like = LikeExpr::new(false, false, arguments[0].physical.clone(), pattern.physical.clone());
    Typed::node(Arc::new(like), &[arguments[0].clone(), pattern], Boolean)
}

/// Arrow always escapes with a backslash, and SQL only with the character of `ESCAPE`.
fn with_backslashes(values: &[Value]) -> Outcome {
    let escape = values[1].text().chars().next();
    let mut characters = values[0].text().chars();
    let mut pattern = String::new();

    while let Some(mut character) = characters.next() {
        if Some(character) == escape {
            character = characters.next().ok_or("the pattern ends with its escape character")?;
            pattern.push('\\');
        } else if character == '\\' {
            pattern.push('\\');
        }
        pattern.push(character);
    }
    Ok(pattern.into())
}

fn with_regex(
    arguments: Vec<Typed>,
    result: DataType,
    compute: fn(&Regex, &[Value]) -> Outcome,
) -> Planned<Typed> {
    let pattern = constant(&arguments[1], "a regular expression")?;
    let regex = Regex::new(&with_ascii_classes(pattern.text())).map_err(|error| {
        let error = error.to_string();
        let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        Problem::new(format_args!("invalid regular expression '{:.80}': {reason}", pattern.text()))
            .near(pattern.text())
    })?;
    Typed::strict(arguments, result, move |values| compute(&regex, values))
}

/// In Java, `\d`, `\s` and `\w` match only ASCII.
fn with_ascii_classes(pattern: &str) -> String {
    const CLASSES: [(&str, &str); 6] = [
        (r"\d", "[0-9]"),
        (r"\D", "[^0-9]"),
        (r"\s", "[[:space:]]"),
        (r"\S", "[[:^space:]]"),
        (r"\w", "[[:word:]]"),
        (r"\W", "[[:^word:]]"),
    ];

    let translate = |part: &str| {
        CLASSES.iter().fold(part.to_owned(), |part, (short, class)| part.replace(short, class))
    };
    Vec::from_iter(pattern.split(r"\\").map(translate)).join(r"\\")
}

fn extract(regex: &Regex, values: &[Value]) -> Outcome {
    let group = values.get(2).map_or(0, Value::int);
    let found =
        regex.captures(values[0].text()).and_then(|groups| groups.get(group.try_into().ok()?));
    Ok(found.map(|found| found.as_str()).into())
}

/// Replaces all matches. As in Flink, `$1` in the replacement is plain text.
fn replace(regex: &Regex, values: &[Value]) -> Outcome {
    let mut result = String::new();
    for (index, part) in regex.split(values[0].text()).enumerate() {
        let replacement = if index == 0 { "" } else { values[2].text() };
        check_length(result.len() + replacement.len() + part.len())?;
        result.extend([replacement, part]);
    }
    Ok(result.into())
}
