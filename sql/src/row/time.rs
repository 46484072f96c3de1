//! Converts between the calendar and microseconds since 1970.

use super::{Value, ValueResult, zones};
use arrow::datatypes::{DataType, TimeUnit};
use jiff::SignedDuration;
use jiff::civil::{self, DateTime};
use jiff::fmt::temporal::Pieces;

pub const DAY_MILLIS: i64 = 86_400_000;
pub const SECOND_MICROS: i64 = 1_000_000;
pub const DAY_MICROS: i64 = 86_400 * SECOND_MICROS;

const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
/// The years 0 to 9999.
pub const RANGE: std::ops::Range<i64> =
    -62_167_219_200 * SECOND_MICROS..253_402_300_800 * SECOND_MICROS;

pub fn checked(micros: i64) -> ValueResult<i64> {
    if RANGE.contains(&micros) {
        Ok(micros)
    } else {
        Err("the time is not in the years 0 to 9999".to_owned())
    }
}

/// Returns `true` if a type has dates or timestamps, which a sum can move beyond the calendar.
pub fn has_dates(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) => has_dates(item.data_type()),
        DataType::Struct(fields) => fields.iter().any(|field| has_dates(field.data_type())),
        other => matches!(other, DataType::Date32 | DataType::Timestamp(..)),
    }
}

/// Fails if a value has a time that no text can show. For a type with a zone, the local time counts.
pub fn check_all(value: &Value, data_type: &DataType) -> ValueResult<()> {
    match (value, data_type) {
        (Value::Time(_) | Value::Micros(_), _) => {
            // No zone is a day away from UTC, so most values need no offset.
            let is_far_inside =
                (RANGE.start + DAY_MICROS..RANGE.end - DAY_MICROS).contains(&value.micros());
            if is_far_inside {
                return Ok(());
            }
            checked(zones::to_local(value, zones::of(data_type)).micros()).map(drop)
        }
        (Value::List(items), DataType::List(item)) => {
            items.iter().try_for_each(|value| check_all(value, item.data_type()))
        }
        (Value::List(items), DataType::Struct(fields)) => items
            .iter()
            .zip(fields)
            .try_for_each(|(value, field)| check_all(value, field.data_type())),
        _ => Ok(()),
    }
}

pub fn to_civil(micros: i64) -> ValueResult<DateTime> {
    Ok(EPOCH + SignedDuration::from_micros(checked(micros)?))
}

pub fn to_micros(time: DateTime) -> i64 {
    let since = time.duration_since(EPOCH);
    since.as_secs() * SECOND_MICROS + i64::from(since.subsec_nanos().div_euclid(1000))
}

pub fn floor(time: i64, unit: i64) -> i64 {
    time - time.rem_euclid(unit)
}

/// Returns the microseconds between two neighbouring values of a type of times.
pub fn resolution(data_type: &DataType) -> i64 {
    match data_type {
        DataType::Date32 => DAY_MICROS,
        DataType::Timestamp(TimeUnit::Second, _) => SECOND_MICROS,
        DataType::Timestamp(TimeUnit::Microsecond, _) => 1,
        _ => 1000,
    }
}

/// Returns the last value of a type that is not after a time.
#[inline]
pub fn value_at(micros: i64, data_type: &DataType) -> Value {
    // A division by a constant compiles to a multiplication.
    match resolution(data_type) {
        1 => Value::time(micros),
        1000 => Value::Time(micros.div_euclid(1000)),
        unit => Value::time(floor(micros, unit)),
    }
}

/// Reads only the form that nearly all files have, `2024-01-31 10:20:30` with up to six more digits and a `Z`, and does so quickly.
#[inline]
pub fn parse_plain(text: &str) -> Option<i64> {
    let text = text.strip_suffix('Z').unwrap_or(text);
    let (whole, rest) = text.as_bytes().split_first_chunk::<19>()?;
    let separators = [whole[4], whole[7], whole[10], whole[13], whole[16]];
    if !matches!(&separators, b"-- ::" | b"--T::") {
        return None;
    }

    let fraction = match rest {
        [] => 0,
        [b'.', digits @ ..] if (1..=6).contains(&digits.len()) => {
            number_of(digits)? * 10_i64.pow(6 - digits.len() as u32)
        }
        _ => return None,
    };
    let pair_at = |start: usize| number_of(&whole[start..start + 2]);
    let date =
        civil::Date::new(number_of(&whole[..4])? as i16, pair_at(5)? as i8, pair_at(8)? as i8)
            .ok()?;
    let (hour @ ..24, minute @ ..60, second @ ..60) = (pair_at(11)?, pair_at(14)?, pair_at(17)?)
    else {
        return None;
    };

    let seconds = date.duration_since(EPOCH.date()).as_secs() + 3600 * hour + 60 * minute + second;
    Some(seconds * SECOND_MICROS + fraction)
}

/// Returns the value of at most 18 digits.
#[inline(always)]
pub fn number_of(digits: &[u8]) -> Option<i64> {
    digits.iter().try_fold(0, |number, digit| {
        digit.is_ascii_digit().then(|| 10 * number + i64::from(digit - b'0'))
    })
}

/// Reads a date with an optional time and offset. A space or `T` may stand between date and time.
pub fn parse(text: &str) -> Option<i64> {
    // Without this, a number of eight digits would pass as a date.
    if text.as_bytes().get(4) != Some(&b'-') {
        return None;
    }

    let pieces = Pieces::parse(text).ok()?;
    let offset = match (pieces.to_numeric_offset(), pieces.time_zone_annotation()) {
        (Some(offset), _) => offset.seconds(),
        (None, None) => 0,
        (None, Some(_)) => return None,
    };

    let local = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    Some(to_micros(local) - i64::from(offset) * SECOND_MICROS)
}

/// Returns the text before the distance from UTC, if a time ends with one.
pub fn without_offset(text: &str) -> Option<&str> {
    let time_start = text.find([' ', 'T', 't'])?;
    Some(&text[..time_start + text[time_start..].find(['Z', 'z', '+', '-'])?])
}

/// Also reads parts with a single digit, as Flink does: `2024-1-5 9:30:00`.
pub fn parse_leniently(text: &str) -> Option<i64> {
    parse(text).or_else(|| parse(&with_two_digits(text)))
}

fn with_two_digits(text: &str) -> String {
    let (whole, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
    let separators = ['-', ' ', ':'];
    let mut padded = String::new();

    for part in whole.split_inclusive(separators) {
        if part.trim_end_matches(separators).len() == 1 {
            padded.push('0');
        }
        padded.push_str(part);
    }
    padded + fraction
}

pub fn parse_time_of_day(text: &str) -> Option<i64> {
    Some(to_micros(EPOCH.date().to_datetime(text.parse().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_plain_time_is_read_as_by_the_library(
            text in r"[0-9]{4}-[01][0-4]-[0-3][019][ T][0-2][034]:[056][09]:[05][09](\.[0-9]{0,6})?Z?"
        ) {
            assert_eq!(parse_plain(&text), parse(&text));
        }
    }
}
