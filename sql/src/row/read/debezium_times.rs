//! Converts Debezium's times to microseconds. Without a schema they are bare numbers, in the unit of the database's column.

use crate::row::layout::Column;
use crate::row::text;
use crate::row::time::{self, DAY_MICROS, DAY_MILLIS, SECOND_MICROS};
use crate::row::types::FINE_TIMESTAMP;
use arrow::datatypes::TimeUnit;
use tidegate_connectors::infinity_of;

/// The milliseconds of 317 years. As microseconds, they are only four months.
const MOST_USUAL_MILLIS: u64 = 10_000_000_000_000;
/// The nanoseconds of those four months.
const LEAST_USUAL_NANOS: u64 = 1000 * MOST_USUAL_MILLIS;

/// Converts a timestamp. `named_unit` is the one that the script names for columns with more than three digits.
pub(super) fn timestamp(number: i64, column: &Column, named_unit: Option<TimeUnit>) -> i64 {
    if let Some(micros) = infinity_of(number).and_then(infinity) {
        return micros;
    }

    let as_millis = number.saturating_mul(1000);
    let is_fine = column.data_type == FINE_TIMESTAMP;
    let may_be_finer = is_fine || named_unit > Some(TimeUnit::Millisecond);
    let has_nanos = named_unit == Some(TimeUnit::Nanosecond)
        || column.digits > Some(6) && number.unsigned_abs() >= LEAST_USUAL_NANOS
        || time::checked(number).is_err();

    let unit = match named_unit {
        Some(unit) if is_fine => unit,
        _ if time::checked(as_millis).is_ok()
            && (!may_be_finer || guess_millis(number, column)) =>
        {
            TimeUnit::Millisecond
        }
        _ if has_nanos => TimeUnit::Nanosecond,
        _ => {
            if column.digits > Some(6) {
                warn_of_guess(number, column, "microseconds");
            }
            TimeUnit::Microsecond
        }
    };
    match unit {
        TimeUnit::Nanosecond => number.div_euclid(1000),
        TimeUnit::Microsecond => number,
        _ => as_millis,
    }
}

/// Decides about a number that is a time in both units. Version 0.1.1 took all for milliseconds, so scripts may declare any
/// precision for those.
fn guess_millis(number: i64, column: &Column) -> bool {
    let size = number.unsigned_abs();
    let is_usual = size < MOST_USUAL_MILLIS;
    if number == 0 || is_usual && column.digits <= Some(3) {
        return true;
    }

    let is_millis = if is_usual { !is_near_epoch(number) } else { is_placeholder(number) };
    warn_of_guess(number, column, if is_millis { "milliseconds" } else { "microseconds" });
    is_millis
}

fn warn_of_guess(number: i64, column: &Column, unit: &str) {
    column.warning.call_once(|| {
        tracing::warn!(
            "the time {number} in '{}' fits two units, and is taken for {unit}; each such number is guessed on its own, so declare \
             the digits that the database has, and set 'debezium-json.timestamp-unit'",
            text::printable(&column.name)
        );
    });
}

/// Returns `true` for microseconds within a day of 1970-01-01, which databases use for "no time". As milliseconds, they would
/// be from 1967 to 1972, so those that look like a date of birth or a time in whole seconds don't count.
fn is_near_epoch(number: i64) -> bool {
    let is_date = number % DAY_MILLIS == 0;
    let has_whole_seconds = number % 1000 == 0 && number % SECOND_MICROS != 0;
    number.abs() < DAY_MICROS && !is_date && !has_whole_seconds
}

/// Returns `true` for the days at the turn of a millennium, such as 9999-12-31, which stand for "never" or "always".
fn is_placeholder(millis: i64) -> bool {
    time::to_civil(millis * 1000).is_ok_and(|time| {
        matches!((time.year() % 1000, time.month(), time.day()), (999, 12, 31) | (0 | 1, 1, 1))
    })
}

/// Converts a time of day, which has milliseconds for up to three digits, and nanoseconds for more than six.
pub(super) fn time_of_day(number: i64, column: &Column) -> Option<i64> {
    let micros = match column.digits {
        Some(..=3) if number < DAY_MILLIS => number.saturating_mul(1000),
        Some(7..) => number.div_euclid(1000),
        _ => number,
    };
    (0..DAY_MICROS).contains(&micros).then_some(micros)
}

/// Returns the microseconds for an infinity of PostgreSQL, which Debezium sends as a word or with a year of nine digits.
pub(super) fn infinity(text: &str) -> Option<i64> {
    if text == "infinity" || text.starts_with("+292278994-") {
        return Some(time::RANGE.end - SECOND_MICROS);
    }
    // The year 1, because databases know no year 0.
    (text == "-infinity" || text.starts_with("-292275055-"))
        .then_some(time::RANGE.start + 366 * DAY_MICROS)
}
