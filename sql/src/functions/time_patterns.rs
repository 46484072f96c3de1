//! Functions that print and read times with Java's patterns, such as `yyyy-MM-dd`.

mod pattern;
mod reader;

use super::conversion::try_cast;
use super::typed::{Typed, to_arrays};
use super::{Functions, clock, constant, convert_arguments};
use crate::problem::PlanResult;
use crate::row::arrays::from_array;
use crate::row::time::{self, SECOND_MICROS, to_civil};
use crate::row::types::{FINE_TIMESTAMP, TIMESTAMP};
use crate::row::zones::{self, LocalZone, Zone};
use crate::row::{Value, ValueResult};
use arrow::array::StringBuilder;
use arrow::datatypes::DataType;
use pattern::Dialect::{self, DateTimeFormatter, SimpleDateFormat};
use pattern::Pattern;
use reader::{Parsed, Reader};
use std::sync::Arc;

const DEFAULT_PATTERN: &str = "yyyy-MM-dd HH:mm:ss";

pub fn register(functions: &mut Functions) {
    let zone = functions.zone;
    functions.add("date_format(value, text)", date_format);
    functions.add("from_unixtime(integer, text?)", move |arguments| {
        print(arguments, SimpleDateFormat, zone, |seconds| {
            seconds.int().saturating_mul(SECOND_MICROS)
        })
    });

    functions.add("to_timestamp(text, text?)", |arguments| {
        let has_pattern = arguments.len() > 1;
        read(arguments, TIMESTAMP, DateTimeFormatter, move |(local, offset), _| {
            Ok(match offset.unwrap_or(0) {
                // A pattern asks for the time that the text shows, and the offset would move it.
                offset if has_pattern && offset != 0 => Value::Null,
                offset => time::value_at(local - offset, &TIMESTAMP),
            })
        })
    });
    functions.add("to_date(text, text?)", |arguments| {
        read(arguments, DataType::Date32, SimpleDateFormat, |(local, _), _| {
            Ok(time::value_at(local, &DataType::Date32))
        })
    });
    functions.add("unix_timestamp(text?, text?)", move |arguments| to_seconds(arguments, zone));
    functions.add("to_timestamp_ltz(value, value?, text?)", move |arguments| {
        to_instant(&arguments, zone)
    });
    functions.add("convert_tz(text, text, text)", convert);
}

fn pattern_of(arguments: &[Typed], dialect: Dialect) -> PlanResult<Pattern> {
    match arguments.get(1) {
        Some(pattern) => Pattern::new(constant(pattern, "the pattern of a time")?.text(), dialect),
        None => Pattern::new(DEFAULT_PATTERN, dialect),
    }
}

fn date_format(mut arguments: Vec<Typed>) -> PlanResult<Typed> {
    let mut dialect = DateTimeFormatter;
    if arguments[0].data_type == DataType::Utf8 {
        arguments[0] = try_cast(arguments[0].clone(), &FINE_TIMESTAMP)?;
        dialect = SimpleDateFormat;
    }

    let arguments = convert_arguments("DATE_FORMAT", "timestamp, text", &arguments)?;
    let zone = zones::of(&arguments[0].data_type);
    print(arguments, dialect, zone, Value::micros)
}

fn print(
    arguments: Vec<Typed>,
    dialect: Dialect,
    zone: LocalZone,
    micros_of: fn(&Value) -> i64,
) -> PlanResult<Typed> {
    let pattern = pattern_of(&arguments, dialect)?;
    let shows_fraction = pattern.has_any("S");

    // Neighbours are usually in the same second, and then have the same text.
    Typed::by_batch(arguments, DataType::Utf8, move |columns, rows| {
        let mut texts = StringBuilder::new();
        let mut latest = (None, String::new());
        for time in from_array(&to_arrays(&columns[..1], rows)?[0]) {
            if time.is_null() {
                texts.append_null();
                continue;
            }

            let micros = micros_of(&time);
            let shown =
                Some(if shows_fraction { micros } else { micros.div_euclid(SECOND_MICROS) });
            if shown != latest.0 {
                latest = (shown, printed(micros, zone, &pattern)?);
            }
            texts.append_value(&latest.1);
        }
        Ok(Arc::new(texts.finish()))
    })
}

fn printed(instant: i64, zone: LocalZone, pattern: &Pattern) -> ValueResult<String> {
    let local = zones::to_local(&Value::time(instant), zone).micros();
    Ok(pattern.print(to_civil(local)?, (local - instant) / SECOND_MICROS))
}

/// Reads a text, and converts its time. A text that doesn't fit the pattern gives `NULL`.
fn read(
    arguments: Vec<Typed>,
    result: DataType,
    dialect: Dialect,
    convert: impl Fn(Parsed, &[Value]) -> ValueResult + Send + Sync + 'static,
) -> PlanResult<Typed> {
    let reader = Reader::new(pattern_of(&arguments, dialect)?)?;
    let has_pattern = arguments.len() > 1;

    Typed::strict(arguments, result, move |values| {
        let text = values[0].text();
        let parsed = match dialect {
            _ if !has_pattern => parse_usual(text).or_else(|| reader.read(text)),
            DateTimeFormatter => parse_whole(&reader, text),
            SimpleDateFormat => reader.read(text),
        };
        parsed.map_or(Ok(Value::Null), |parsed| convert(parsed, values))
    })
}

/// Drops the offset that a pattern reads, and reads the usual form even if the pattern is another, as Flink does.
fn parse_whole(reader: &Reader, text: &str) -> Option<Parsed> {
    if let Some((local, _)) = reader.read(text) {
        return Some((local, None));
    }

    let (local, offset) = parse_usual(text)?;
    match time::without_offset(text) {
        // The rows that fit lose such an offset, so it must not count in this one.
        Some(start) if reader.has_place_for(&text[start.len()..]) => {
            (offset == Some(0)).then_some((local, None))
        }
        _ => Some((local, offset)),
    }
}

fn to_seconds(arguments: Vec<Typed>, zone: LocalZone) -> PlanResult<Typed> {
    let seconds = |instant: &Value| Ok(Value::Int(instant.int().div_euclid(1000)));
    if arguments.is_empty() {
        return Typed::strict(vec![clock::now(zone)?], DataType::Int64, move |now| {
            seconds(&now[0])
        });
    }

    read(arguments, DataType::Int64, SimpleDateFormat, move |(local, offset), _| match offset {
        Some(offset) => seconds(&Value::time(local - offset)),
        None => seconds(&zones::to_standard_instant(&Value::time(local), zone)),
    })
}

/// A text is in UTC unless the call names a zone, as in Flink.
fn to_instant(arguments: &[Typed], zone: LocalZone) -> PlanResult<Typed> {
    let converted = |parameters| convert_arguments("TO_TIMESTAMP_LTZ", parameters, arguments);
    if arguments[0].data_type != DataType::Utf8 {
        return super::time::from_number(converted("number, integer?")?, zone);
    }

    let zone_of_text = arguments.get(2).map(ZoneArgument::of).transpose()?;
    read(
        converted("text, text?, text?")?,
        zones::with(&TIMESTAMP, zone),
        DateTimeFormatter,
        move |(local, offset), values| {
            let zone = zone_of_text.map(|zone| zone.find(&values[2])).transpose()?;
            let time = time::value_at(local - offset.unwrap_or(0), &TIMESTAMP);
            let instant = zones::to_instant(&time, zone);

            // An offset has made the time one of UTC, which no zone may move again.
            let is_moved_twice = offset.is_some() && instant.micros() != time.micros();
            Ok(if is_moved_twice { Value::Null } else { instant })
        },
    )
}

fn convert(arguments: Vec<Typed>) -> PlanResult<Typed> {
    let from = ZoneArgument::of(&arguments[1])?;
    let to = ZoneArgument::of(&arguments[2])?;
    let pattern = Pattern::new(DEFAULT_PATTERN, SimpleDateFormat)?;
    let reader = Reader::new(pattern.clone())?;

    Typed::strict(arguments, DataType::Utf8, move |values| {
        let Some((local, _)) = reader.read(values[0].text()) else {
            return Ok(Value::Null);
        };
        let instant = zones::to_standard_instant(&Value::time(local), Some(from.find(&values[1])?));
        printed(instant.micros(), Some(to.find(&values[2])?), &pattern).map(Value::from)
    })
}

/// The name of a zone. A literal is looked up only once.
#[derive(Clone, Copy)]
struct ZoneArgument(Option<Zone>);

impl ZoneArgument {
    fn of(argument: &Typed) -> PlanResult<Self> {
        let literal = argument.value().filter(|name| !name.is_null());
        Ok(ZoneArgument(literal.map(|name| ZoneArgument(None).find(&name)).transpose()?))
    }

    /// Flink takes an unknown zone for UTC, which hides the mistake.
    fn find(self, name: &Value) -> ValueResult<Zone> {
        let zone = self.0.or_else(|| Zone::named(name.text()));
        zone.ok_or_else(|| {
            format!(
                "unknown time zone '{:.60}'; write a name such as 'America/New_York'",
                name.text()
            )
        })
    }
}

/// Reads the forms that a cast takes.
fn parse_usual(text: &str) -> Option<Parsed> {
    let in_utc = time::parse_leniently(text)?;
    let Some(without_offset) = time::without_offset(text) else { return Some((in_utc, None)) };
    let local = time::parse_leniently(without_offset)?;
    Some((local, Some(local - in_utc)))
}
