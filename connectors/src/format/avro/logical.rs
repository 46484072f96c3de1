//! Avro's logical types: dates, times, decimals and UUIDs, to and from text.

use super::error::{AvroError, Result};
use super::schema::Kind;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::Offset;
use serde_json::Value;
use std::fmt;
use std::io::Write;

const NANOS_PER_MILLI: i64 = 1_000_000;
const NANOS_PER_DAY: i64 = 86_400_000 * NANOS_PER_MILLI;

/// The meaning of a number or of bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Logical {
    #[default]
    None,
    Time(TimeType),
    Decimal(Decimal),
    /// A UUID of 16 bytes. One in a string needs no conversion.
    Uuid,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct TimeType {
    form: Form,
    unit_nanos: i64,
}

#[derive(Clone, Copy, Debug)]
enum Form {
    Date,
    TimeOfDay,
    Instant,
    Local,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Decimal {
    precision: u32,
    scale: u32,
}

impl Logical {
    /// Returns the logical type in a definition. Avro requires that unknown and invalid ones are ignored.
    pub fn parse(json: &Value, kind: &Kind) -> Self {
        let name = json["logicalType"].as_str().unwrap_or_default();
        let (name, unit_nanos) = match name.rsplit_once('-') {
            Some((name, "millis")) => (name, NANOS_PER_MILLI),
            Some((name, "micros")) => (name, 1000),
            Some((name, "nanos")) => (name, 1),
            _ => (name, NANOS_PER_DAY),
        };
        let number = |name: &str| json[name].as_u64().unwrap_or(0).min(u32::MAX.into()) as u32;
        let form = match (name, kind, unit_nanos) {
            ("date", Kind::Int, NANOS_PER_DAY) => Form::Date,
            ("time", Kind::Int | Kind::Long, ..NANOS_PER_DAY) => Form::TimeOfDay,
            ("timestamp", Kind::Long, ..NANOS_PER_DAY) => Form::Instant,
            ("local-timestamp", Kind::Long, ..NANOS_PER_DAY) => Form::Local,
            ("uuid", Kind::Fixed(16), _) => return Logical::Uuid,
            ("decimal", Kind::Bytes | Kind::Fixed(_), _) => {
                return Logical::Decimal(Decimal {
                    precision: number("precision"),
                    scale: number("scale"),
                });
            }
            _ => return Logical::None,
        };
        Logical::Time(TimeType { form, unit_nanos })
    }
}

/// A short text on the stack.
pub(super) struct ShortText([u8; 64], usize);

impl ShortText {
    /// Formats a value; `None` if it is too long.
    pub fn new(value: impl fmt::Display) -> Option<Self> {
        let mut bytes = [0; 64];
        let mut rest = &mut bytes[..];
        write!(rest, "{value}").ok()?;
        let length = 64 - rest.len();
        Some(ShortText(bytes, length))
    }

    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.0[..self.1]).unwrap_or_default()
    }
}

#[cold]
fn out_of_range() -> AvroError {
    AvroError::value("the time is out of range")
}

/// Converts a number of nanoseconds to a unit. It rounds down, also before 1970.
fn in_unit(nanos: i128, unit_nanos: i64) -> Result<i64> {
    nanos
        .div_euclid(unit_nanos.into())
        .try_into()
        .map_err(|_| out_of_range())
}

impl TimeType {
    #[inline]
    pub fn millis_of(self, number: i64) -> Result<i64> {
        match self.unit_nanos {
            NANOS_PER_MILLI => Ok(number),
            unit => in_unit(i128::from(number) * i128::from(unit), NANOS_PER_MILLI),
        }
    }

    pub fn number_of(self, millis: i64) -> Result<i64> {
        in_unit(
            i128::from(millis) * i128::from(NANOS_PER_MILLI),
            self.unit_nanos,
        )
    }

    /// Formats a number as in RFC 3339.
    pub fn format(self, number: i64) -> Result<ShortText> {
        let nanos = i128::from(number) * i128::from(self.unit_nanos);
        let since_1970 = jiff::SignedDuration::new(
            in_unit(nanos, 1_000_000_000)?,
            nanos.rem_euclid(1_000_000_000) as i32,
        );
        // Unlike jiff's instants, its civil times include 9999-12-31, which databases use for "never".
        let time = epoch()
            .checked_add(since_1970)
            .map_err(|_| out_of_range())?;
        let text = match self.form {
            Form::Date => ShortText::new(time.date()),
            Form::TimeOfDay => {
                ShortText::new(time.time()).filter(|_| time.date() == epoch().date())
            }
            Form::Instant => ShortText::new(format_args!("{time}Z")),
            Form::Local => ShortText::new(time),
        };
        text.ok_or_else(out_of_range)
    }

    pub fn parse(self, text: &str) -> Result<i64> {
        let time = match (self.form, text.strip_suffix('Z')) {
            (Form::Date, _) => text.parse::<Date>().map(DateTime::from),
            (Form::TimeOfDay, _) => text
                .parse::<Time>()
                .map(|time| epoch().date().to_datetime(time)),
            (Form::Instant, Some(utc)) => utc.parse(),
            (Form::Instant, None) => text.parse().map(|instant| Offset::UTC.to_datetime(instant)),
            (Form::Local, _) => text.parse(),
        };
        in_unit(
            time.map_err(AvroError::value)?
                .duration_since(epoch())
                .as_nanos(),
            self.unit_nanos,
        )
    }
}

fn epoch() -> DateTime {
    jiff::civil::date(1970, 1, 1).into()
}

#[cold]
fn too_many_digits() -> AvroError {
    AvroError::value("the decimal has more than 38 digits")
}

impl Decimal {
    /// Reads a big-endian number in two's complement.
    pub fn unscaled(bytes: &[u8]) -> Result<i128> {
        let sign = -i128::from(bytes.first().is_some_and(|first| *first >= 0x80));
        let number = bytes.iter().try_fold(sign, |number, byte| {
            Some(number.checked_mul(256)? | i128::from(*byte))
        });
        number.ok_or_else(too_many_digits)
    }

    pub fn has_fraction(self) -> bool {
        self.scale > 0
    }

    pub fn format(self, bytes: &[u8]) -> Result<ShortText> {
        let number = Self::unscaled(bytes)?;
        let unit = 10_u128
            .checked_pow(self.scale)
            .ok_or_else(too_many_digits)?;
        let (sign, digits) = (if number < 0 { "-" } else { "" }, number.unsigned_abs());
        let text = match self.scale as usize {
            0 => ShortText::new(number),
            scale => ShortText::new(format_args!(
                "{sign}{}.{:0scale$}",
                digits / unit,
                digits % unit
            )),
        };
        text.ok_or_else(too_many_digits)
    }

    /// Returns the unscaled number of a text. It never rounds.
    pub fn parse(self, text: &str) -> Result<i128> {
        let (sign, digits) = text
            .strip_prefix('-')
            .map_or((1, text), |digits| (-1, digits));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let fraction = fraction.trim_end_matches('0');
        let parse = || {
            let add = |number: i128, digit: char| {
                number
                    .checked_mul(10)?
                    .checked_add(digit.to_digit(10)?.into())
            };
            let number = whole.chars().chain(fraction.chars()).try_fold(0, add)?;
            number.checked_mul(
                sign * 10_i128.checked_pow(self.scale.checked_sub(fraction.len() as u32)?)?,
            )
        };
        parse().filter(|_| !whole.is_empty()).ok_or_else(|| {
            AvroError::value(format_args!(
                "invalid decimal '{text}': expected at most {} digits after the point",
                self.scale
            ))
        })
    }

    /// Appends an unscaled number: with `size` bytes, or with its length and as few as possible.
    pub fn append(self, number: i128, size: Option<usize>, out: &mut Vec<u8>) -> Result<()> {
        let needed = (128 - (number ^ (number >> 127)).leading_zeros() as usize) / 8 + 1;
        let is_too_large = 10_u128
            .checked_pow(self.precision)
            .is_some_and(|limit| number.unsigned_abs() >= limit);
        if is_too_large || size.is_some_and(|size| size < needed) {
            return Err(AvroError::value(format_args!(
                "the decimal has more than {} digits",
                self.precision
            )));
        }
        match size {
            Some(size) => out.resize(out.len() + size - needed, (number >> 127) as u8),
            None => out.push(2 * needed as u8),
        }
        out.extend_from_slice(&number.to_be_bytes()[16 - needed..]);
        Ok(())
    }
}
