//! Values as text, and back.

use super::decimal::{self, Digits};
use super::time::{self, SECOND_MICROS};
use super::{Value, ValueResult, nested, types, zones};
use arrow::datatypes::DataType;
use base64::prelude::{BASE64_STANDARD, Engine};
use std::fmt::{Debug, UpperExp};
use tidegate_connectors::{has_overflowed, without_zero_fraction};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Style {
    /// For answers and files: `true`, `70000000.0`, `2024-01-31 10:00:00`.
    Output,
    /// The text of Flink's `CAST`: `TRUE`, `7.0E7`, `2024-01-31 10:00:00.000`.
    Cast,
}

pub fn show(value: &Value, data_type: &DataType, style: Style) -> String {
    match (value, data_type) {
        (Value::Null | Value::Unknown, _) => "NULL".to_owned(),
        (Value::Bool(_), _) if style == Style::Cast => value.is_true().to_string().to_uppercase(),
        (Value::Bool(_), _) => value.is_true().to_string(),
        (Value::Int(number), _) => number.to_string(),
        (Value::Float(number), DataType::Float32) => show_float(number.get() as f32, style),
        (Value::Float(number), _) => show_float(number.get(), style),
        (Value::Decimal(digits), _) => decimal::show(**digits, Digits::of(data_type).scale),
        (Value::Time(_) | Value::Micros(_), _) => show_time(value, data_type, style),
        (Value::Text(text), _) => text.to_string(),
        (Value::Bytes(bytes), _) if style == Style::Cast => {
            String::from_utf8_lossy(bytes).into_owned()
        }
        (Value::Bytes(bytes), _) => BASE64_STANDARD.encode(&**bytes),
        (Value::List(items), _) => nested::show(items, data_type, style),
    }
}

pub fn show_all<'a>(
    values: &[Value],
    types: impl Iterator<Item = &'a DataType>,
    style: Style,
) -> String {
    values
        .iter()
        .zip(types)
        .map(|(value, data_type)| show(value, data_type, style))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Escapes the characters that would break a line, turn its direction, or command a terminal.
pub fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() {
            shown.extend(character.escape_debug())
        } else if matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            shown.extend(character.escape_unicode())
        } else {
            shown.push(character)
        }
    }
    shown
}

fn show_float<F: Copy + Debug + UpperExp + Into<f64>>(number: F, style: Style) -> String {
    let size = number.into().abs();
    if style == Style::Output || size == 0.0 || !size.is_finite() || (1e-3..1e7).contains(&size) {
        return format!("{number:?}").replace("inf", "Infinity");
    }

    let text = format!("{number:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}

fn show_time(value: &Value, data_type: &DataType, style: Style) -> String {
    let value = &zones::to_local(value, zones::of(data_type));
    let Ok(time) = time::to_civil(value.micros()) else { return format!("{} ms", value.int()) };
    let has_fractions =
        matches!(data_type, DataType::Timestamp(..)) && time::resolution(data_type) < SECOND_MICROS;
    let places = match value {
        Value::Micros(_) => 6,
        _ if value.int() % 1000 != 0 || style == Style::Cast && has_fractions => 3,
        _ => 0,
    };

    match data_type {
        DataType::Date32 => time.date().to_string(),
        DataType::Time32(_) => format!("{:.places$}", time.time()),
        marked if zones::is_marked(marked) => format!("{} {:.places$}Z", time.date(), time.time()),
        _ => format!("{} {:.places$}", time.date(), time.time()),
    }
}

/// Reads a field of a table. Unlike `CAST`, it refuses a number that is too large for a float, as all connectors do.
pub fn parse_field(text: &str, data_type: &DataType) -> ValueResult {
    // Debezium ends dates and times of day with the zone, too.
    if data_type.is_temporal()
        && let Some(time) = text.strip_suffix('Z')
        && let Ok(value) = parse(time, data_type)
    {
        return Ok(value);
    }

    // Like a timestamp, a time of day with an offset becomes UTC.
    if *data_type == types::TIME
        && text.contains(['+', '-'])
        && let Some(micros) = time::parse(&format!("1970-01-01 {text}"))
    {
        return Ok(time::value_at(micros.rem_euclid(time::DAY_MICROS), data_type));
    }

    match parse(text, data_type) {
        Ok(Value::Float(number)) if has_overflowed(text, number.get()) => {
            Err(invalid(text, data_type))
        }
        parsed => parsed,
    }
}

pub fn parse(text: &str, data_type: &DataType) -> ValueResult {
    let word = text.trim_ascii();
    let value = match data_type {
        DataType::Utf8 => Some(text.into()),
        DataType::Int64 if let Ok(number) = word.parse() => Some(Value::Int(number)),
        DataType::Boolean => parse_bool(word).map(Value::from),
        DataType::Float32 => word.parse::<f32>().ok().map(|number| f64::from(number).into()),
        DataType::Float64 => word.parse::<f64>().ok().map(Value::from),
        DataType::Timestamp(..) | DataType::Date32 => {
            let zone = zones::of(data_type).filter(|_| time::without_offset(word).is_none());
            time::parse_leniently(word)
                .map(|micros| zones::to_instant(&time::value_at(micros, data_type), zone))
        }
        DataType::Time32(_) => {
            time::parse_time_of_day(word).map(|micros| time::value_at(micros, data_type))
        }
        DataType::Binary => parse_bytes(word).map(|bytes| bytes[..].into()),
        DataType::Decimal128(_, scale) => {
            decimal::fit(decimal::parse(word, (*scale).into()), data_type).ok()
        }
        DataType::Struct(_) | DataType::List(_) => nested::parse(word, data_type),
        whole if whole.is_integer() => {
            decimal::fit(without_zero_fraction(word).parse().ok(), whole).ok()
        }
        _ => None,
    };
    value.ok_or_else(|| invalid(text, data_type))
}

/// Returns the reason why a text is refused for a type.
pub fn invalid(text: &str, data_type: &DataType) -> String {
    let start = format!("{text:.60}");
    format!("'{}' is not a valid {}", start.escape_debug(), types::name(data_type))
}

/// Returns `true` for digits that a number couldn't keep as they are, such as a postcode or a telephone number.
pub fn is_code(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    matches!(digits.as_bytes(), [b'0', b'0'..=b'9', ..] | [b'+', ..])
}

/// Reads Base64, or the hexadecimal form that PostgreSQL gives the items of an array.
fn parse_bytes(word: &str) -> Option<Vec<u8>> {
    match word.strip_prefix("\\x") {
        Some(digits) => hex::decode(digits).ok(),
        None => BASE64_STANDARD.decode(word).ok(),
    }
}

fn parse_bool(word: &str) -> Option<bool> {
    match &*word.to_ascii_lowercase() {
        "true" | "t" | "yes" | "y" | "1" => Some(true),
        "false" | "f" | "no" | "n" | "0" => Some(false),
        _ => None,
    }
}
