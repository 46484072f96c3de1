//! Functions of the calendar.

use super::operators::{binary, unify};
use super::typed::Typed;
use super::{Functions, constant};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::time::{DAY_MICROS, SECOND_MICROS, checked, floor, to_civil, to_micros};
use crate::row::types::TIMESTAMP;
use crate::row::zones::{self, LocalZone};
use crate::row::{Value, ValueResult};
use arrow::datatypes::DataType;
use datafusion_expr::Operator;
use jiff::Span;
use jiff::civil::DateTime;

/// A name for `EXTRACT`, the function that is short for it, and its value.
type Part = (&'static str, &'static str, fn(DateTime) -> i64);

const PARTS: [Part; 15] = [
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
    ("EPOCH", "", |time| to_micros(time) / SECOND_MICROS),
];

/// A unit of the calendar.
#[derive(Clone, Copy)]
enum Unit {
    Micros(i64),
    Months(i64),
}

const UNITS: [(&str, Unit); 8] = [
    ("YEAR", Unit::Months(12)),
    ("QUARTER", Unit::Months(3)),
    ("MONTH", Unit::Months(1)),
    ("WEEK", Unit::Micros(7 * DAY_MICROS)),
    ("DAY", Unit::Micros(DAY_MICROS)),
    ("HOUR", Unit::Micros(3600 * SECOND_MICROS)),
    ("MINUTE", Unit::Micros(60 * SECOND_MICROS)),
    ("SECOND", Unit::Micros(SECOND_MICROS)),
];

pub fn register(functions: &mut Functions) {
    functions.add("extract(text, time)", |arguments| {
        extract(constant(&arguments[0], "the unit")?.text(), &arguments[1])
    });
    for (part, function, _) in PARTS.iter().filter(|(_, function, _)| !function.is_empty()) {
        functions.add(&format!("{function}(time)"), move |arguments| extract(part, &arguments[0]));
    }

    functions.add("timestampadd(text, integer, time)", add);
    functions.add("timestampdiff(text, timestamp, timestamp)", |arguments| {
        let unit = Unit::of(&arguments[0])?;
        Typed::strict(unify(arguments[1..].to_vec())?, DataType::Int64, move |values| {
            unit.between(values[0].micros(), values[1].micros()).map(Value::Int)
        })
    });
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
        (DataType::Time32(_), _) => refuse!("TIMESTAMPADD takes a DATE or a TIMESTAMP, not a TIME"),
        (DataType::Date32, Unit::Months(_) | Unit::Micros(DAY_MICROS..)) => DataType::Date32,
        (timestamp @ DataType::Timestamp(..), _) => timestamp.clone(),
        _ => TIMESTAMP,
    };
    Typed::strict(arguments, result, move |values| {
        unit.add(values[2].micros(), values[1].int()).map(Value::time)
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
    Typed::strict(arguments, result, move |values| {
        let time = zones::to_local(&values[0], zone).micros();
        let start = unit.floor(time)?;
        let rounded = if is_upward && start < time { unit.add(start, 1)? } else { checked(start)? };
        Ok(match unit {
            // Within an hour that the clocks repeat, it stays on its side of the change.
            Unit::Micros(..DAY_MICROS) => Value::time(rounded - time + values[0].micros()),
            _ => zones::to_instant(&Value::time(rounded), zone),
        })
    })
}

pub fn from_number(arguments: Vec<Typed>, zone: LocalZone) -> PlanResult<Typed> {
    let factor = match arguments.get(1).map(Typed::value) {
        None | Some(Some(Value::Int(3))) => 1.0,
        Some(Some(Value::Int(0))) => 1000.0,
        _ => refuse!("the precision of TO_TIMESTAMP_LTZ is 0 for seconds, or 3 for milliseconds"),
    };
    Typed::strict(arguments, zones::with(&TIMESTAMP, zone), move |values| {
        let millis = (values[0].float() * factor) as i64;
        Ok(checked(millis.saturating_mul(1000)).ok().map(Value::time).into())
    })
}

impl Unit {
    fn of(argument: &Typed) -> PlanResult<Self> {
        let name = constant(argument, "the unit")?;
        let found = UNITS.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name.text()));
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

    fn floor(self, time: i64) -> ValueResult<i64> {
        /// Flink's weeks begin on Sundays.
        const FIRST_SUNDAY: i64 = 3 * DAY_MICROS;

        match self {
            Unit::Micros(micros) => Ok(floor(time - FIRST_SUNDAY, micros) + FIRST_SUNDAY),
            Unit::Months(months) => {
                let time = to_civil(time)?;
                let month = floor(i64::from(time.month()) - 1, months) + 1;
                Ok(to_micros(jiff::civil::date(time.year(), month as i8, 1).into()))
            }
        }
    }

    /// Counts the whole units.
    fn between(self, from: i64, to: i64) -> ValueResult<i64> {
        match self {
            Unit::Micros(micros) => Ok((to - from) / micros),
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
