//! Functions that print and read times with Java's patterns, such as `yyyy-MM-dd`.

use super::typed::{Typed, to_arrays};
use super::{Functions, clock, constant, convert_arguments};
use crate::problem::{PlanResult, refuse};
use crate::row::arrays::from_array;
use crate::row::time::{self, SECOND_MICROS, to_civil, to_micros};
use crate::row::types::TIMESTAMP;
use crate::row::zones::{self, LocalZone, Zone};
use crate::row::{Value, ValueResult};
use arrow::array::StringBuilder;
use arrow::datatypes::DataType;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::Offset;
use std::sync::Arc;

const DEFAULT_FORMAT: &str = "%Y-%m-%d %H:%M:%S";
/// Stand-ins for what `strftime` lacks: weeks as in the United States, and an offset that may be `Z`.
const WEEK_YEAR: &str = "\u{e000}";
const WEEK: &str = "\u{e001}";
const PADDED_WEEK: &str = "\u{e002}";
const ISO_OFFSET: &str = "\u{e003}";

const LETTERS: &[(&str, &str)] = &[
    ("YYYY", WEEK_YEAR),
    ("Y", WEEK_YEAR),
    ("w", WEEK),
    ("ww", PADDED_WEEK),
    ("Z", "%z"),
    ("XXX", ISO_OFFSET),
    ("y", "%Y"),
    ("S", "%1f"),
    ("SS", "%2f"),
    ("SSSSSSSSS", "%9f"),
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

/// The microseconds of a local time, and those of the offset that its text has.
type Parsed = (i64, Option<i64>);

pub fn register(functions: &mut Functions) {
    let zone = functions.zone;
    functions.add("date_format(timestamp, text)", |arguments| {
        let zone = zones::of(&arguments[0].data_type);
        print(arguments, zone, Value::micros)
    });
    functions.add("from_unixtime(integer, text?)", move |arguments| {
        print(arguments, zone, |seconds| seconds.int().saturating_mul(SECOND_MICROS))
    });

    functions.add("to_timestamp(text, text?)", |arguments| {
        read_local(arguments, TIMESTAMP, parse_whole)
    });
    functions.add("to_date(text, text?)", |arguments| {
        read_local(arguments, DataType::Date32, parse_start)
    });
    functions.add("unix_timestamp(text?, text?)", move |arguments| to_seconds(arguments, zone));
    functions.add("to_timestamp_ltz(value, value?, text?)", move |arguments| {
        to_instant(&arguments, zone)
    });
    functions.add("convert_tz(text, text, text)", convert);
}

fn print(
    arguments: Vec<Typed>,
    zone: LocalZone,
    micros_of: fn(&Value) -> i64,
) -> PlanResult<Typed> {
    let format = arguments.get(1).map(translate).transpose()?.unwrap_or(DEFAULT_FORMAT.to_owned());
    let shows_fraction = format.contains('f');
    let lacks_pattern =
        arguments.get(1).and_then(Typed::value).is_some_and(|pattern| pattern.is_null());

    // Neighbours are usually in the same second, and then have the same text.
    Typed::by_batch(arguments, DataType::Utf8, move |columns, rows| {
        let mut texts = StringBuilder::new();
        let mut latest = (None, Value::Null);
        for time in from_array(&to_arrays(&columns[..1], rows)?[0]) {
            if time.is_null() || lacks_pattern {
                texts.append_null();
                continue;
            }

            let micros = micros_of(&time);
            let shown =
                Some(if shows_fraction { micros } else { micros.div_euclid(SECOND_MICROS) });
            if shown != latest.0 {
                latest = (shown, printed(micros, zone, &format)?);
            }
            texts.append_value(latest.1.text());
        }
        Ok(Arc::new(texts.finish()))
    })
}

fn printed(instant: i64, zone: LocalZone, format: &str) -> ValueResult {
    let local = zones::to_local(&Value::time(instant), zone).micros();
    let mut parts = BrokenDownTime::from(to_civil(local)?);
    parts.set_offset(Offset::from_seconds(((local - instant) / SECOND_MICROS) as i32).ok());

    let text = if format.is_ascii() {
        parts.to_string(format)
    } else {
        parts.to_string(without_stand_ins(format, local, local == instant)?)
    };
    text.map(Value::from).map_err(|error| error.to_string())
}

/// A week begins on Sunday, and belongs to the year of its Saturday.
fn without_stand_ins(format: &str, local: i64, is_utc: bool) -> ValueResult<String> {
    let day = to_civil(local)?.date();
    let saturday =
        day.saturating_add(jiff::Span::new().days(6 - day.weekday().to_sunday_zero_offset()));
    let week = (saturday.day_of_year() + 6) / 7;

    let format =
        format.replace(WEEK_YEAR, &saturday.year().to_string()).replace(WEEK, &week.to_string());
    Ok(format
        .replace(PADDED_WEEK, &format!("{week:02}"))
        .replace(ISO_OFFSET, if is_utc { "Z" } else { "%:z" }))
}

/// Reads a text, and converts its time. A text that doesn't fit the pattern gives `NULL`.
fn read(
    arguments: Vec<Typed>,
    result: DataType,
    parse: fn(&str, &str) -> Option<Parsed>,
    convert: impl Fn(Parsed, &[Value]) -> ValueResult + Send + Sync + 'static,
) -> PlanResult<Typed> {
    let format = arguments.get(1).map(translate).transpose()?;
    if [WEEK_YEAR, WEEK, PADDED_WEEK]
        .iter()
        .any(|week| format.as_ref().is_some_and(|format| format.contains(week)))
    {
        refuse!("'Y' and 'w' count weeks, and can only be printed; write 'yyyy' for the year");
    }

    Typed::strict(arguments, result, move |values| {
        let text = values[0].text();
        let parsed = match &format {
            Some(format) if format.contains(ISO_OFFSET) => {
                parse(&format.replace(ISO_OFFSET, "%:z"), &text.replace('Z', "+00:00"))
            }
            Some(format) => parse(format, text),
            None => parse_usual(text).or_else(|| parse(DEFAULT_FORMAT, text)),
        };
        parsed.map_or(Ok(Value::Null), |parsed| convert(parsed, values))
    })
}

fn read_local(
    arguments: Vec<Typed>,
    result: DataType,
    parse: fn(&str, &str) -> Option<Parsed>,
) -> PlanResult<Typed> {
    read(arguments, result.clone(), parse, move |(local, _), _| Ok(time::value_at(local, &result)))
}

fn to_seconds(arguments: Vec<Typed>, zone: LocalZone) -> PlanResult<Typed> {
    let seconds = |instant: &Value| Ok(Value::Int(instant.int().div_euclid(1000)));
    if arguments.is_empty() {
        return Typed::strict(vec![clock::now(zone)?], DataType::Int64, move |now| {
            seconds(&now[0])
        });
    }

    read(arguments, DataType::Int64, parse_start, move |(local, offset), _| match offset {
        Some(offset) => seconds(&Value::time(local - offset)),
        None => seconds(&zones::to_standard_instant(&Value::time(local), zone)),
    })
}

/// A text is in UTC unless the call names a zone, as in Flink.
fn to_instant(arguments: &[Typed], zone: LocalZone) -> PlanResult<Typed> {
    let converted = |parameters| convert_arguments("TO_TIMESTAMP_LTZ", parameters, arguments);
    if arguments[0].data_type != DataType::Utf8 {
        return super::time::from_number(converted("double, integer?")?, zone);
    }

    let zone_of_text = arguments.get(2).map(ZoneArgument::of).transpose()?;
    read(
        converted("text, text?, text?")?,
        zones::with(&TIMESTAMP, zone),
        parse_whole,
        move |(local, _), values| {
            let zone = zone_of_text.map(|zone| zone.find(&values[2])).transpose()?;
            Ok(zones::to_instant(&time::value_at(local, &TIMESTAMP), zone))
        },
    )
}

fn convert(arguments: Vec<Typed>) -> PlanResult<Typed> {
    let from = ZoneArgument::of(&arguments[1])?;
    let to = ZoneArgument::of(&arguments[2])?;

    Typed::strict(arguments, DataType::Utf8, move |values| {
        let Some((local, _)) = parse_start(DEFAULT_FORMAT, values[0].text()) else {
            return Ok(Value::Null);
        };
        let instant = zones::to_standard_instant(&Value::time(local), Some(from.find(&values[1])?));
        printed(instant.micros(), Some(to.find(&values[2])?), DEFAULT_FORMAT)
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

/// A text with an offset has become UTC by then.
fn parse_usual(text: &str) -> Option<Parsed> {
    Some((time::parse_leniently(text)?, time::has_offset(text).then_some(0)))
}

/// Reads a whole text. As in Flink, one in the usual form is read even if the pattern is another.
fn parse_whole(format: &str, text: &str) -> Option<Parsed> {
    let by_pattern = BrokenDownTime::parse(format, text).ok().and_then(complete);
    by_pattern.or_else(|| parse_usual(text))
}

/// Reads the start of a text. As in Flink, anything may follow, unless it continues the last number.
fn parse_start(format: &str, text: &str) -> Option<Parsed> {
    let (parts, length) = BrokenDownTime::parse_prefix(format, text).ok()?;
    let (read, rest) = text.as_bytes().split_at(length);
    let cuts_number =
        [read.last(), rest.first()].iter().all(|byte| byte.is_some_and(u8::is_ascii_digit));
    if cuts_number { None } else { complete(parts) }
}

/// Takes the parts of the date that a pattern lacks from 1970-01-01.
fn complete(mut parts: BrokenDownTime) -> Option<Parsed> {
    if parts.day_of_year().is_none() {
        parts.set_year(parts.year().or(Some(1970))).ok()?;
        parts.set_month(parts.month().or(Some(1))).ok()?;
        parts.set_day(parts.day().or(Some(1))).ok()?;
    }
    let offset = parts.offset().map(|offset| i64::from(offset.seconds()) * SECOND_MICROS);
    Some((to_micros(parts.to_datetime().ok()?), offset))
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
