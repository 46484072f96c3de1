//! Dates and times as numbers with a unit, and as text.

use super::calendar::Calendar;
use super::is_type;
use super::misfit::{Misfit, Result};
use super::names::warn_once;
use super::short_text::ShortText;
use jiff::SignedDuration;
use jiff::civil::{self, DateTime};
use jiff::fmt::temporal::Pieces;
use std::any::type_name;
use std::sync::Once;
use tidegate_engine::time::Timestamp;

/// The units, in nanoseconds.
pub(crate) const NANO: i64 = 1;
pub(crate) const MICRO: i64 = 1000;
pub(crate) const MILLI: i64 = 1000 * MICRO;
pub(crate) const SECOND: i64 = 1000 * MILLI;
pub(crate) const DAY: i64 = 86_400 * SECOND;

pub(crate) const ROUNDED_KEY: &str = "a Timestamp would round this key to milliseconds, so two rows could become one; use jiff::Timestamp";

const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

/// The milliseconds from 1970 to the year 10000.
const YEAR_10000: i64 = 253_402_300_800_000;

/// Returns `true` for the engine's [`Timestamp`]. It is a bare `i64` for serde, and its stored form must not change.
#[inline(always)]
pub(crate) fn is_timestamp<T: ?Sized>() -> bool {
    is_type::<T, Timestamp>() || is_type::<T, &Timestamp>() || is_type::<T, Box<Timestamp>>()
}

/// Returns `true` for the dates and times of jiff and chrono that have no zone.
#[inline(always)]
fn is_civil<T>() -> bool {
    type_name::<T>().starts_with("jiff::civil::") || type_name::<T>().starts_with("chrono::naive::")
}

/// Returns `true` for the types that stand for a point in time.
pub(crate) fn is_instant<T>() -> bool {
    let others = ["jiff::timestamp::", "chrono::datetime::"];
    is_timestamp::<T>() || others.iter().any(|module| type_name::<T>().starts_with(module))
}

/// Returns a text as `T` parses it. Debezium ends all its dates and times with `Z`, which types without a zone refuse.
#[inline(always)]
pub(crate) fn fitted_to<T>(text: &str) -> &str {
    if is_civil::<T>() { text.strip_suffix('Z').unwrap_or(text) } else { text }
}

/// Returns PostgreSQL's word for a number with which Debezium stands in for an infinite time.
pub fn infinity_of(number: i64) -> Option<&'static str> {
    match number {
        9_223_372_036_825_200_000 | i64::MAX => Some("infinity"),
        -9_223_372_036_832_400_000 | i64::MIN => Some("-infinity"),
        _ => None,
    }
}

/// Warns if `T` is a [`Timestamp`], and a number without a unit is too large for milliseconds.
#[inline(always)]
pub(crate) fn check_millis<T>(number: i64) {
    if is_timestamp::<T>() && (YEAR_10000..Timestamp::MAX.0).contains(&number) {
        warn_of_unit(number);
    }
}

#[cold]
fn warn_of_unit(number: i64) {
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        warn_once(Some(format!(
            "the Timestamp {number} is after the year 9999: the input names no unit, so it counts as milliseconds; read \
             microseconds or nanoseconds as an i64, and divide it"
        )));
    });
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Form {
    Date,
    TimeOfDay,
    Instant,
    /// A date and time without a zone.
    Local,
    /// Either of the two: Debezium and Kafka Connect count the times of columns without a zone as UTC.
    LocalOrUtc,
}

impl Form {
    /// Returns `true` if this form loses nothing of a text. It chooses among the times of a union.
    pub fn holds(self, text: &str) -> bool {
        let Ok(pieces) = Pieces::parse(text) else {
            return self == Form::TimeOfDay && text.parse::<civil::Time>().is_ok();
        };

        match (pieces.time(), pieces.offset()) {
            (None, _) => self == Form::Date,
            (_, None) => matches!(self, Form::Local | Form::LocalOrUtc),
            _ => self.is_instant(),
        }
    }

    pub fn is_instant(self) -> bool {
        matches!(self, Form::Instant | Form::LocalOrUtc)
    }
}

/// The meaning of a number that counts from 1970, or from midnight.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct TimeType {
    pub form: Form,
    unit: i64,
    /// `true` if the largest and smallest numbers mean infinite times, as they do for Debezium.
    has_infinity: bool,
    pub calendar: Calendar,
}

impl TimeType {
    /// Returns the type with this name in Avro, Kafka Connect or Debezium.
    pub fn named(name: &str) -> Option<Self> {
        let (form, unit) = match name {
            "date" | "io.debezium.time.Date" | "org.apache.kafka.connect.data.Date" => {
                (Form::Date, DAY)
            }
            "time-millis" | "io.debezium.time.Time" | "org.apache.kafka.connect.data.Time" => {
                (Form::TimeOfDay, MILLI)
            }
            "time-micros" | "io.debezium.time.MicroTime" => (Form::TimeOfDay, MICRO),
            "time-nanos" | "io.debezium.time.NanoTime" => (Form::TimeOfDay, NANO),
            "timestamp-millis" => (Form::Instant, MILLI),
            "timestamp-micros" => (Form::Instant, MICRO),
            "timestamp-nanos" => (Form::Instant, NANO),
            "local-timestamp-millis" => (Form::Local, MILLI),
            "local-timestamp-micros" => (Form::Local, MICRO),
            "local-timestamp-nanos" => (Form::Local, NANO),
            "io.debezium.time.Timestamp" | "org.apache.kafka.connect.data.Timestamp" => {
                (Form::LocalOrUtc, MILLI)
            }
            "io.debezium.time.MicroTimestamp" => (Form::LocalOrUtc, MICRO),
            "io.debezium.time.NanoTimestamp" => (Form::LocalOrUtc, NANO),
            _ => return None,
        };
        Some(TimeType { has_infinity: form == Form::LocalOrUtc, ..TimeType::new(form, unit) })
    }

    pub fn new(form: Form, unit: i64) -> Self {
        TimeType { form, unit, has_infinity: false, calendar: Calendar::Gregorian }
    }

    /// Returns a number as the text that the type `T` parses.
    pub fn text_of<T>(self, number: i64) -> Result<ShortText> {
        match infinity_of(number) {
            Some(word) if self.has_infinity => Ok(ShortText::new(word)),
            _ => self.time_of(self.calendar.corrected(number, self.unit)?).text_for::<T>(),
        }
    }

    pub fn counts_millis(self) -> bool {
        self.unit == MILLI
    }

    pub fn time_of(self, number: i64) -> Time {
        Time { form: self.form, nanos: i128::from(number) * i128::from(self.unit) }
    }

    #[inline]
    pub fn millis_of(self, number: i64) -> Result<i64> {
        let number = self.calendar.corrected(number, self.unit)?;
        if self.counts_millis() {
            return Ok(number);
        }
        self.time_of(number).millis()
    }

    pub fn number_of(self, time: Time) -> Result<i64> {
        time.in_unit(self.unit)
    }

    pub fn parse(self, text: &str) -> Result<i64> {
        self.number_of(Time::parse(self.form, text)?)
    }
}

/// A date, a time of day, or both.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Time {
    form: Form,
    nanos: i128,
}

impl Time {
    pub fn of_millis(millis: i64) -> Self {
        TimeType::new(Form::Instant, MILLI).time_of(millis)
    }

    /// Creates an instant as Protobuf and MessagePack store it.
    pub fn of_seconds(seconds: i64, nanos: i64) -> Result<Self> {
        if !(0..SECOND).contains(&nanos) {
            return Err(out_of_range());
        }
        Ok(Time {
            form: Form::Instant,
            nanos: i128::from(seconds) * i128::from(SECOND) + i128::from(nanos),
        })
    }

    pub fn of_civil(form: Form, time: DateTime) -> Self {
        Time { form, nanos: time.duration_since(EPOCH).as_nanos() }
    }

    pub fn of_day(time: civil::Time) -> Self {
        Time::of_civil(Form::TimeOfDay, EPOCH.date().to_datetime(time))
    }

    /// Parses text as in RFC 3339.
    pub fn parse(form: Form, text: &str) -> Result<Self> {
        let time = match form {
            Form::Date => text.parse().map(|date: civil::Date| Time::of_civil(form, date.into())),
            Form::TimeOfDay => text.parse().map(Time::of_day),
            Form::Local => text.parse().map(|time| Time::of_civil(form, time)),
            Form::Instant | Form::LocalOrUtc => return Time::parse_instant(form, text),
        };
        time.map_err(|error| invalid(text, error))
    }

    fn parse_instant(form: Form, text: &str) -> Result<Self> {
        let pieces = Pieces::parse(text).map_err(|error| invalid(text, error))?;
        let offset = match pieces.to_numeric_offset() {
            Some(offset) => offset.seconds(),
            None if form == Form::LocalOrUtc && pieces.time_zone_annotation().is_none() => 0,
            None => return Err(invalid(text, "it has no offset, such as Z or +01:00")),
        };

        let local = pieces.date().to_datetime(pieces.time().unwrap_or_default());
        let mut time = Time::of_civil(form, local);
        time.nanos -= i128::from(offset) * i128::from(SECOND);
        Ok(time)
    }

    /// Converts to a unit. It rounds down, also before 1970.
    fn in_unit(self, unit: i64) -> Result<i64> {
        self.nanos.div_euclid(unit.into()).try_into().map_err(|_| out_of_range())
    }

    pub fn millis(self) -> Result<i64> {
        self.in_unit(MILLI)
    }

    /// Returns the milliseconds of a key, which must lose nothing.
    pub fn millis_of_key(self) -> Result<i64> {
        if self.nanos % i128::from(MILLI) != 0 {
            return Err(Misfit::value(ROUNDED_KEY));
        }
        self.millis()
    }

    pub fn seconds_and_nanos(self) -> Result<(i64, i32)> {
        Ok((self.in_unit(SECOND)?, self.nanos.rem_euclid(SECOND.into()) as i32))
    }

    /// Returns the time in UTC. Unlike jiff's instants, this includes 9999-12-31, which databases use for "never".
    pub fn civil(self) -> Result<DateTime> {
        let (seconds, nanos) = self.seconds_and_nanos()?;
        EPOCH.checked_add(SignedDuration::new(seconds, nanos)).map_err(|_| out_of_range())
    }

    /// Returns text as in RFC 3339, in the form that the type `T` parses.
    pub fn text_for<T>(self) -> Result<ShortText> {
        let time = self.civil()?;
        Ok(match self.form {
            Form::Date => ShortText::new(time.date()),
            Form::TimeOfDay if time.date() != EPOCH.date() => return Err(out_of_range()),
            Form::TimeOfDay => ShortText::new(time.time()),
            Form::Local => ShortText::new(time),
            Form::LocalOrUtc if is_civil::<T>() => ShortText::new(time),
            Form::Instant | Form::LocalOrUtc => ShortText::new(format_args!("{time}Z")),
        })
    }
}

/// Returns the milliseconds of a text that is a time with an offset, for a target that takes only integers.
#[cfg(any(feature = "avro", feature = "postgres", feature = "protobuf"))]
pub(crate) fn millis_in(text: &str) -> Option<i64> {
    text.contains(':').then(|| parse_millis(text).ok())?
}

/// Returns the milliseconds of a time with an offset, for a [`Timestamp`].
pub(crate) fn parse_millis(text: &str) -> Result<i64> {
    match text.strip_suffix('Z') {
        Some(date) if date.len() == "2026-03-01".len() => Time::parse(Form::Date, date)?.millis(),
        _ => Time::parse(Form::Instant, text)?.millis(),
    }
}

#[cold]
fn invalid(text: &str, reason: impl std::fmt::Display) -> Misfit {
    Misfit::value(format_args!("invalid time '{text:.40}': {reason}"))
}

#[cold]
fn out_of_range() -> Misfit {
    Misfit::value("the time is out of range")
}
