//! Functions that print and read times with Java's patterns, such as `yyyy-MM-dd`.

use super::typed::Typed;
use super::{Functions, constant};
use crate::problem::{PlanResult, refuse};
use crate::row::time::{self, SECOND_MICROS, to_civil, to_micros};
use crate::row::types::TIMESTAMP;
use crate::row::{Value, ValueResult};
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
    functions.add("date_format(timestamp, text)", |arguments| print(arguments, Value::micros));
    functions.add("from_unixtime(integer, text?)", |arguments| {
        print(arguments, |seconds| seconds.int().saturating_mul(SECOND_MICROS))
    });

    functions.add("to_timestamp(text, text?)", |arguments| read(arguments, TIMESTAMP, parse_whole));
    functions
        .add("to_date(text, text?)", |arguments| read(arguments, DataType::Date32, parse_start));
    functions.add("unix_timestamp(text, text?)", |arguments| {
        read(arguments, DataType::Int64, parse_start)
    });
}

fn print(arguments: Vec<Typed>, micros_of: fn(&Value) -> i64) -> PlanResult<Typed> {
    let format = arguments.get(1).map(translate).transpose()?.unwrap_or(DEFAULT_FORMAT.to_owned());

    Typed::strict(arguments, DataType::Utf8, move |values| -> ValueResult {
        let time = to_civil(micros_of(&values[0]))?;
        BrokenDownTime::from(time)
            .to_string(&format)
            .map(Value::from)
            .map_err(|error| error.to_string())
    })
}

/// A text that doesn't fit the pattern gives `NULL`. A number as the result counts seconds.
fn read(
    arguments: Vec<Typed>,
    result: DataType,
    parse: fn(&str, &str) -> Option<i64>,
) -> PlanResult<Typed> {
    let format = arguments.get(1).map(translate).transpose()?;

    Typed::strict(arguments, result.clone(), move |values| {
        let text = values[0].text();
        let micros = match &format {
            Some(format) => parse(format, text),
            None => time::parse_leniently(text).or_else(|| parse(DEFAULT_FORMAT, text)),
        };

        Ok(match micros {
            None => Value::Null,
            Some(micros) if result == DataType::Int64 => {
                Value::Int(micros.div_euclid(SECOND_MICROS))
            }
            Some(micros) => time::value_at(micros, &result),
        })
    })
}

/// Reads a whole text. As in Flink, one in the usual form is read even if the pattern is another.
fn parse_whole(format: &str, text: &str) -> Option<i64> {
    let by_pattern = BrokenDownTime::parse(format, text).ok().and_then(complete);
    by_pattern.or_else(|| time::parse_leniently(text))
}

/// Reads the start of a text. As in Flink, anything may follow, unless it continues the last number.
fn parse_start(format: &str, text: &str) -> Option<i64> {
    let (parts, length) = BrokenDownTime::parse_prefix(format, text).ok()?;
    let (read, rest) = text.as_bytes().split_at(length);
    let cuts_number =
        [read.last(), rest.first()].iter().all(|byte| byte.is_some_and(u8::is_ascii_digit));
    if cuts_number { None } else { complete(parts) }
}

/// Takes the parts of the date that a pattern lacks from 1970-01-01.
fn complete(mut parts: BrokenDownTime) -> Option<i64> {
    if parts.day_of_year().is_none() {
        parts.set_year(parts.year().or(Some(1970))).ok()?;
        parts.set_month(parts.month().or(Some(1))).ok()?;
        parts.set_day(parts.day().or(Some(1))).ok()?;
    }
    parts.to_datetime().ok().map(to_micros)
}

/// Returns the pattern in the notation of `strftime`.
fn translate(pattern: &Typed) -> PlanResult<String> {
    let pattern = constant(pattern, "the pattern of a time")?;
    let characters: Vec<_> = pattern.text().chars().collect();
    let mut format = String::new();
    let mut is_quoted = false;

    for run in characters.chunk_by(char::eq) {
        let text: String = run.iter().collect();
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
