//! Functions of the calendar.

use super::operators::{binary, type_after, unify};
use super::typed::Typed;
use super::{Functions, constant, convert_arguments};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::time::{
    DAY_MICROS, SECOND_MICROS, checked, floor, resolution, to_civil, to_micros,
};
use crate::row::types::{self, FINE_TIMESTAMP, TIME, TIMESTAMP};
use crate::row::zones::{self, LocalZone};
use crate::row::{Value, ValueResult};
use arrow::datatypes::DataType;
use datafusion_common::ScalarValue;
use datafusion_expr::Operator;
use jiff::Span;
use jiff::civil::DateTime;

/// A name for `EXTRACT`, the function that is short for it, and its value.
type Part = (&'static str, &'static str, fn(DateTime) -> i64);

const PARTS: [Part; 19] = [
    ("YEAR", "year", |time| time.year().into()),
    ("QUARTER", "quarter", |time| (i64::from(time.month()) + 2) / 3),
    ("MONTH", "month", |time| time.month().into()),
    ("WEEK", "week", |time| time.date().iso_week_date().week().into()),
    ("DAY", "dayofmonth", |time| time.day().into()),
    ("DOY", "dayofyear", |time| time.day_of_year().into()),
    ("DOW", "dayofweek", |time| time.weekday().to_sunday_one_offset().into()),
    ("HOUR", "hour", |time| time.hour().into()),
    ("MINUTE", "minute", |time| time.minute().into()),
    ("SECOND", "second", |time| time.second().into()),
    ("ISODOW", "", |time| time.weekday().to_monday_one_offset().into()),
    ("ISOYEAR", "", |time| time.date().iso_week_date().year().into()),
    ("MILLISECOND", "", |time| time.millisecond().into()),
    ("MICROSECOND", "", |time| i64::from(time.subsec_nanosecond()) / 1000),
    ("NANOSECOND", "", |time| time.subsec_nanosecond().into()),
    ("DECADE", "", |time| i64::from(time.year()) / 10),
    ("CENTURY", "", |time| (i64::from(time.year()) + 99) / 100),
    ("MILLENNIUM", "", |time| (i64::from(time.year()) + 999) / 1000),
    ("EPOCH", "", |time| to_micros(time) / SECOND_MICROS),
];

/// A unit of the calendar.
#[derive(Clone, Copy)]
enum Unit {
    Micros(i64),
    Months(i64),
}

const UNITS: [(&str, Unit); 13] = [
    ("MILLENNIUM", Unit::Months(12_000)),
    ("CENTURY", Unit::Months(1200)),
    ("DECADE", Unit::Months(120)),
    ("YEAR", Unit::Months(12)),
    ("QUARTER", Unit::Months(3)),
    ("MONTH", Unit::Months(1)),
    ("WEEK", Unit::Micros(7 * DAY_MICROS)),
    ("DAY", Unit::Micros(DAY_MICROS)),
    ("HOUR", Unit::Micros(3600 * SECOND_MICROS)),
    ("MINUTE", Unit::Micros(60 * SECOND_MICROS)),
    ("SECOND", Unit::Micros(SECOND_MICROS)),
    ("MILLISECOND", Unit::Micros(1000)),
    ("MICROSECOND", Unit::Micros(1)),
];

/// The function for `time + count * INTERVAL ..`.
pub const SHIFT: &str = "$shift";

pub fn register(functions: &mut Functions) {
    functions.add("extract(text, time)", |arguments| {
        extract(constant(&arguments[0], "the unit")?.text(), &arguments[1])
    });
    for (part, function, _) in PARTS.iter().filter(|(_, function, _)| !function.is_empty()) {
        functions.add(&format!("{function}(time)"), move |arguments| extract(part, &arguments[0]));
    }

    functions.add("timestampadd(text, integer, time)", add);
    functions.add("timestampdiff(text, value, value)", |mut arguments| {
        if arguments[1..].iter().any(|time| time.data_type != TIME) {
            arguments =
                convert_arguments("TIMESTAMPDIFF", "text, timestamp, timestamp", &arguments)?;
        }
        let unit = Unit::of(&arguments[0])?;
        Typed::strict(unify(arguments[1..].to_vec())?, DataType::Int64, move |values| {
            unit.between(values[0].micros(), values[1].micros()).map(Value::Int)
        })
    });
    functions.add(&format!("{SHIFT}(any, any, any)"), shift);
    functions.add("$overlaps(time, any, time, any)", overlaps);
}

/// Each period has a start, and an end or a length. Both of its ends belong to it.
fn overlaps(mut arguments: Vec<Typed>) -> PlanResult<Typed> {
    for period in arguments
        .chunks_mut(2)
        .filter(|period| matches!(period[1].data_type, DataType::Interval(_)))
    {
        period[1] = binary(period[0].clone(), Operator::Plus, period[1].clone())?;
    }
    Typed::strict(unify(arguments)?, DataType::Boolean, |values| {
        let (one, other) = values.split_at(2);
        Ok((one.iter().min() <= other.iter().max() && other.iter().min() <= one.iter().max())
            .into())
    })
}

fn extract(name: &str, time: &Typed) -> PlanResult<Typed> {
    let Some((.., part)) = PARTS.into_iter().find(|(known, ..)| known.eq_ignore_ascii_case(name))
    else {
        return Err(Problem::unknown("unit", name, PARTS.map(|(name, ..)| name)));
    };
    let time =
        if name.eq_ignore_ascii_case("EPOCH") { time.clone() } else { time.clone().local()? };
    Typed::strict(vec![time], DataType::Int64, move |values| {
        Ok(Value::Int(part(to_civil(values[0].micros())?)))
    })
}

fn add(arguments: Vec<Typed>) -> PlanResult<Typed> {
    let unit = Unit::of(&arguments[0])?;
    let result = match (&arguments[2].data_type, unit) {
        (DataType::Time32(_), _) => {
            return Typed::strict(arguments, TIME, move |values| {
                Ok(unit.add_to_time_of_day(&values[2], values[1].int()))
            });
        }
        (DataType::Date32, Unit::Months(_) | Unit::Micros(DAY_MICROS..)) => DataType::Date32,
        (time, Unit::Micros(1)) => zones::with(&FINE_TIMESTAMP, zones::of(time)),
        (time, Unit::Micros(1000)) => types::common(time, &TIMESTAMP).unwrap_or(TIMESTAMP),
        (timestamp @ DataType::Timestamp(..), _) => timestamp.clone(),
        _ => TIMESTAMP,
    };
    Typed::strict(arguments, result, move |values| {
        unit.add(values[2].micros(), values[1].int()).map(Value::time)
    })
}

/// Takes a time, a count and a literal interval. Like any sum, the result may be beyond the calendar as long as nothing shows it.
fn shift(mut arguments: Vec<Typed>) -> PlanResult<Typed> {
    /// The microseconds of 146,000 years, which leave room for further sums.
    const MAX_MICROS: u64 = 1 << 62;

    let interval = arguments.remove(2);
    let Some(ScalarValue::IntervalMonthDayNano(Some(span))) = interval.constant else {
        refuse!("the INTERVAL must be a literal; use TIMESTAMPADD");
    };
    let unit = match span.months {
        0 => Unit::Micros(
            i64::from(span.days).saturating_mul(DAY_MICROS).saturating_add(span.nanoseconds / 1000),
        ),
        months if span.days == 0 && span.nanoseconds == 0 => Unit::Months(months.into()),
        _ => refuse!("an INTERVAL has either months or a fixed length; add each part on its own"),
    };

    let arguments = convert_arguments("time + n * INTERVAL", "time, integer", &arguments)?;
    if arguments[0].data_type == TIME {
        return Typed::strict(arguments, TIME, move |values| {
            Ok(unit.add_to_time_of_day(&values[0], values[1].int()))
        });
    }

    let result = type_after(&arguments[0].data_type, &interval);
    Typed::strict(arguments, result, move |values| {
        let (time, count) = (values[0].micros(), values[1].int());
        let sum = match unit {
            Unit::Micros(micros) => time.saturating_add(count.saturating_mul(micros)),
            Unit::Months(_) => unit.add(time, count)?,
        };
        if sum.unsigned_abs() < MAX_MICROS { Ok(sum) } else { checked(sum) }.map(Value::time)
    })
}

/// Returns `FLOOR(time TO unit)` or `CEIL(time TO unit)`.
pub fn round(arguments: Vec<Typed>, is_upward: bool) -> PlanResult<Typed> {
    let unit = Unit::of(&arguments[1])?;
    let result = arguments[0].data_type.clone();
    if is_upward && !matches!(unit, Unit::Micros(..=DAY_MICROS)) {
        refuse!("CEIL takes units up to DAY; use FLOOR, and add an INTERVAL");
    }

    let zone = zones::of(&result);
    let is_time_of_day = result == TIME;
    if is_time_of_day && !matches!(unit, Unit::Micros(..DAY_MICROS)) {
        refuse!("a TIME has no date; round it to HOUR or a smaller unit");
    }

    Typed::strict(arguments, result, move |values| {
        let time = zones::to_local(&values[0], zone).micros();
        let start = unit.floor(time)?;
        let rounded = if is_upward && start < time { unit.add(start, 1)? } else { checked(start)? };
        Ok(match unit {
            _ if is_time_of_day => Value::time(rounded % DAY_MICROS),
            // Within an hour that the clocks repeat, it stays on its side of the change.
            Unit::Micros(..DAY_MICROS) => Value::time(rounded - time + values[0].micros()),
            _ => zones::to_instant(&Value::time(rounded), zone),
        })
    })
}

/// Converts a count since 1970. Its precision is the number of digits that belong to the fraction of a second.
pub fn from_number(arguments: Vec<Typed>, zone: LocalZone) -> PlanResult<Typed> {
    let precision = match arguments.get(1).map(Typed::value) {
        None => 3,
        Some(Some(Value::Int(digits @ 0..=9))) => digits as i32,
        _ => refuse!(
            "the precision of TO_TIMESTAMP_LTZ is a literal from 0 to 9, such as 0 for seconds or 3 for milliseconds"
        ),
    };
    let (result, kept) = if precision > 3 { (FINE_TIMESTAMP, 6) } else { (TIMESTAMP, 3) };
    let factor = 10_i64.pow(precision.abs_diff(kept));

    // A float has too few digits for nanoseconds.
    let kind =
        if arguments[0].data_type.is_integer() { DataType::Int64 } else { DataType::Float64 };
    let count = arguments[0].clone().cast(&kind)?;
    Typed::strict(vec![count], zones::with(&result, zone), move |values| {
        let units = match values[0] {
            Value::Int(count) if precision > kept => count.div_euclid(factor),
            Value::Int(count) => count.saturating_mul(factor),
            _ if precision > kept => (values[0].float() / factor as f64) as i64,
            _ => (values[0].float() * factor as f64) as i64,
        };
        let micros = units.saturating_mul(resolution(&result));
        Ok(checked(micros).ok().map(Value::time).into())
    })
}

impl Unit {
    fn of(argument: &Typed) -> PlanResult<Self> {
        let name = constant(argument, "the unit")?;
        let word = name.text().to_uppercase();
        let found =
            UNITS.into_iter().find(|(known, _)| *known == word.trim_start_matches("SQL_TSI_"));
        found
            .map(|(_, unit)| unit)
            .ok_or_else(|| Problem::unknown("unit", name.text(), UNITS.map(|(name, _)| name)))
    }

    fn add(self, time: i64, count: i64) -> ValueResult<i64> {
        match self {
            Unit::Micros(micros) => checked(time.saturating_add(count.saturating_mul(micros))),
            Unit::Months(months) => {
                let start = to_civil(time)?;
                let sum = Span::new()
                    .try_months(count.saturating_mul(months))
                    .and_then(|span| start.checked_add(span));
                checked(sum.map_or(i64::MAX, to_micros))
            }
        }
    }

    /// The clock starts again at midnight.
    fn add_to_time_of_day(self, time: &Value, count: i64) -> Value {
        let Unit::Micros(micros) = self else { return time.clone() };
        let sum = i128::from(time.micros()) + i128::from(count) * i128::from(micros);
        Value::Time(sum.rem_euclid(DAY_MICROS.into()) as i64 / 1000)
    }

    fn floor(self, time: i64) -> ValueResult<i64> {
        /// Flink's weeks begin on Sundays.
        const FIRST_SUNDAY: i64 = 3 * DAY_MICROS;

        match self {
            Unit::Micros(micros) => Ok(floor(time - FIRST_SUNDAY, micros) + FIRST_SUNDAY),
            Unit::Months(months) => {
                let time = to_civil(time)?;
                // Centuries and millennia begin with a year that ends in 1.
                let origin = if months >= 1200 { 12 } else { 0 };
                let since = 12 * i64::from(time.year()) + i64::from(time.month()) - 1;
                let start = floor(since - origin, months) + origin;
                let (year, month) = (start.div_euclid(12), start.rem_euclid(12) + 1);
                Ok(to_micros(jiff::civil::date(year as i16, month as i8, 1).into()))
            }
        }
    }

    /// Counts the whole units.
    fn between(self, from: i64, to: i64) -> ValueResult<i64> {
        match self {
            Unit::Micros(micros) => Ok(to.saturating_sub(from) / micros),
            Unit::Months(_) if to < from => Ok(-self.between(to, from)?),
            Unit::Months(months) => {
                let month_of = |time| {
                    to_civil(time).map(|time| i64::from(time.year()) * 12 + i64::from(time.month()))
                };
                let begun = month_of(to)? - month_of(from)?;
                let is_last_whole = Unit::Months(1).add(from, begun)? <= to;
                Ok(if is_last_whole { begun } else { begun - 1 } / months)
            }
        }
    }
}
