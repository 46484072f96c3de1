//! The messages that stand for one value: Google's times and wrappers, and Confluent's decimals.

use crate::mapping::decimal::Decimal;
use crate::mapping::misfit::{Misfit, Result};
use crate::mapping::numbers::Scale;
use crate::mapping::times::{Form, Time};
use crate::mapping::tree::Tree;
use jiff::{SignedDuration, civil};
use prost_reflect::MessageDescriptor;
use serde::Deserialize;

const WRAPPED_TYPES: [&str; 9] =
    ["Double", "Float", "Int64", "UInt64", "Int32", "UInt32", "Bool", "String", "Bytes"];

#[derive(Clone, Copy)]
pub(super) enum Known {
    Wrapper,
    Timestamp,
    Duration,
    Date,
    TimeOfDay,
    Decimal,
}

/// The fields of all these messages, except for wrappers.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Parts {
    year: i16,
    month: i8,
    day: i8,
    hours: i8,
    minutes: i8,
    seconds: i64,
    nanos: i32,
    value: Vec<u8>,
    scale: i64,
}

impl Known {
    pub fn of(message: &MessageDescriptor) -> Option<Self> {
        match (message.package_name(), message.name()) {
            ("google.protobuf", "Timestamp") => Some(Known::Timestamp),
            ("google.protobuf", "Duration") => Some(Known::Duration),
            ("google.protobuf", name) => {
                WRAPPED_TYPES.contains(&name.strip_suffix("Value")?).then_some(Known::Wrapper)
            }
            ("google.type", "Date") => Some(Known::Date),
            ("google.type", "TimeOfDay") => Some(Known::TimeOfDay),
            ("confluent.type", "Decimal") => Some(Known::Decimal),
            _ => None,
        }
    }

    /// Returns the value of a message with these fields.
    pub fn value(self, fields: &Tree<'static>) -> Result<Tree<'static>> {
        let parts = || fields.read::<Parts>(true);
        Ok(match self {
            Known::Wrapper => match fields {
                Tree::Map(fields) if fields.len() == 1 => fields[0].1.clone(),
                _ => Tree::Null,
            },
            Known::Timestamp => {
                let Parts { seconds, nanos, .. } = parts()?;
                Tree::Time(Time::of_seconds(seconds, nanos.into())?)
            }
            Known::Duration => {
                let Parts { seconds, nanos, .. } = parts()?;
                let duration = SignedDuration::from_secs(seconds)
                    .checked_add(SignedDuration::from_nanos(nanos.into()));
                Tree::of(&duration.ok_or_else(|| Misfit::value("the duration is out of range"))?)?
            }
            Known::Date => {
                let Parts { year, month, day, .. } = parts()?;
                let date = civil::Date::new(year, month, day).map_err(Misfit::value)?;
                Tree::Time(Time::of_civil(Form::Date, date.into()))
            }
            Known::TimeOfDay => {
                let Parts { hours, minutes, seconds, nanos, .. } = parts()?;
                let seconds = seconds.try_into().map_err(Misfit::value)?;
                let time =
                    civil::Time::new(hours, minutes, seconds, nanos).map_err(Misfit::value)?;
                Tree::Time(Time::of_day(time))
            }
            Known::Decimal => {
                let Parts { value, scale, .. } = parts()?;
                Tree::Decimal(Decimal::of_bytes(&value, scale)?)
            }
        })
    }

    /// Returns the fields of the message for a value.
    pub fn fields<'a>(self, value: &Tree<'a>) -> Result<Tree<'a>> {
        let number = |name, number: i64| (name, Tree::Integer(number.into()));
        let fields = match self {
            Known::Wrapper => vec![("value", value.clone())],
            Known::Timestamp => {
                let (seconds, nanos) = time(value, Form::Instant)?.seconds_and_nanos()?;
                vec![number("seconds", seconds), number("nanos", nanos.into())]
            }
            Known::Duration => {
                let duration: SignedDuration = value.read(true)?;
                vec![
                    number("seconds", duration.as_secs()),
                    number("nanos", duration.subsec_nanos().into()),
                ]
            }
            Known::Date => {
                let date = time(value, Form::Date)?.civil()?;
                vec![
                    number("year", date.year().into()),
                    number("month", date.month().into()),
                    number("day", date.day().into()),
                ]
            }
            Known::TimeOfDay => {
                let time = time(value, Form::TimeOfDay)?.civil()?;
                vec![
                    number("hours", time.hour().into()),
                    number("minutes", time.minute().into()),
                    number("seconds", time.second().into()),
                    number("nanos", time.subsec_nanosecond().into()),
                ]
            }
            Known::Decimal => {
                let decimal = decimal(value)?;
                let digits = decimal.with_bytes(<[u8]>::to_vec);
                vec![("value", Tree::Bytes(digits.into())), number("scale", decimal.scale().into())]
            }
        };

        let entries = fields.into_iter().map(|(name, value)| (Tree::Text(name.into()), value));
        Ok(Tree::Map(entries.collect()))
    }
}

fn time(value: &Tree<'_>, form: Form) -> Result<Time> {
    match value {
        Tree::Time(time) => Ok(*time),
        Tree::Text(text) => Time::parse(form, text),
        _ => Err(Misfit::mismatch("expected a Timestamp, a type of jiff, or a time as text")),
    }
}

fn decimal(value: &Tree<'_>) -> Result<Decimal> {
    match value {
        Tree::Text(text) | Tree::Literal(text) => Decimal::parse(text),
        Tree::Integer(number) => Decimal::of_integer(*number, Scale::Plain, None),
        Tree::Unscaled(digits, scale) => Decimal::of_integer(*digits, *scale, None),
        Tree::Float(number) => Decimal::of_float(number, None),
        Tree::Double(number) => Decimal::of_float(number, None),
        _ => Err(Misfit::mismatch("expected a number, or a decimal as text")),
    }
}
