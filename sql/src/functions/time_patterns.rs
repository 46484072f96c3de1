//! Functions that print and read times with Java's patterns, such as `yyyy-MM-dd`.

use super::typed::Typed;
use super::{Functions, constant};
use crate::problem::{Planned, refuse};
use crate::row::time::{self, to_civil, to_millis};
use crate::row::types::TIMESTAMP;
use crate::row::{Outcome, Value};
use arrow::datatypes::DataType;
use jiff::fmt::strtime::BrokenDownTime;

const DEFAULT_FORMAT: &str = "%Y-%m-%d %H:%M:%S";
const LETTERS: [(&str, &str); 24] = [
    ("yyyy", "%Y"),
    ("yy", "%y"),
    ("MMMM", "%B"),
    ("MMM", "%b"),
    ("MM", "%m"),
    ("M", "%-m"),
    ("dd", "%d"),
    ("d", "%-d"),
    ("D", "%-j"),
    ("EEEE", "%A"),
    ("EEE", "%a"),
    ("E", "%a"),
    ("HH", "%H"),
    ("H", "%-H"),
    ("hh", "%I"),
    ("h", "%-I"),
    ("a", "%p"),
    ("mm", "%M"),
    ("m", "%-M"),
    ("ss", "%S"),
    ("s", "%-S"),
    ("SSS", "%3f"),
    ("SSSSSS", "%6f"),
    ("DDD", "%j"),
];

pub fn register(functions: &mut Functions) {
    functions.add("date_format(timestamp, text)", |arguments| print(arguments, 1));
    functions.add("from_unixtime(integer, text?)", |arguments| print(arguments, 1000));
    functions.add("to_timestamp(text, text?)", |arguments| read(arguments, TIMESTAMP, Value::Time));
    functions
        .add("to_date(text, text?)", |arguments| read(arguments, DataType::Date32, Value::Time));
    functions.add("unix_timestamp(text, text?)", |arguments| {
        read(arguments, DataType::Int64, |millis| Value::Int(millis.div_euclid(1000)))
    });
}

fn print(arguments: Vec<Typed>, unit_millis: i64) -> Planned<Typed> {
    let format = arguments.get(1).map(translate).transpose()?.unwrap_or(DEFAULT_FORMAT.to_owned());

    Typed::strict(arguments, DataType::Utf8, move |values| -> Outcome {
        let time = to_civil(values[0].int().saturating_mul(unit_millis))?;
        BrokenDownTime::from(time)
            .to_string(&format)
            .map(Value::from)
            .map_err(|error| error.to_string())
    })
}

/// A text that doesn't fit the pattern gives `NULL`.
fn read(arguments: Vec<Typed>, result: DataType, convert: fn(i64) -> Value) -> Planned<Typed> {
    let format = arguments.get(1).map(translate).transpose()?;

    Typed::strict(arguments, result, move |values| {
        let text = values[0].text();
        let millis =
            format.as_ref().map_or_else(|| time::parse(text), |format| parse(format, text));
        Ok(millis.map(convert).into())
    })
}

fn parse(format: &str, text: &str) -> Option<i64> {
    let mut parts = BrokenDownTime::parse(format, text).ok()?;
    if parts.day_of_year().is_none() {
        parts.set_year(parts.year().or(Some(1970))).ok()?;
        parts.set_month(parts.month().or(Some(1))).ok()?;
        parts.set_day(parts.day().or(Some(1))).ok()?;
    }
    parts.to_datetime().ok().map(to_millis)
}

/// Returns the pattern in the notation of `strftime`.
fn translate(pattern: &Typed) -> Planned<String> {
    let pattern = constant(pattern, "the pattern of a time")?;
    let characters = Vec::from_iter(pattern.text().chars());
    let mut format = String::new();
    let mut is_quoted = false;

    for run in characters.chunk_by(char::eq) {
        let text = String::from_iter(run);
        if run[0] == '\'' {
            format += &text[..run.len() / 2];
            is_quoted ^= run.len() % 2 == 1;
        } else if is_quoted || !run[0].is_ascii_alphabetic() {
            format += &text.replace('%', "%%");
        } else if let Some((_, directive)) = LETTERS.iter().find(|(letters, _)| *letters == text) {
            format += directive;
        } else {
            refuse!(near: pattern.text(), "'{text}' is not supported in the pattern of a time; use letters as in 'yyyy-MM-dd HH:mm:ss.SSS'");
        }
    }
    Ok(format)
}
