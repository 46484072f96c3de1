//! Converts between milliseconds and the calendar, which is always that of UTC.

use super::Outcome;
use jiff::SignedDuration;
use jiff::civil::{self, DateTime};
use jiff::fmt::temporal::Pieces;

pub const DAY_MILLIS: i64 = 86_400_000;
const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
/// The years 0 to 9999.
const RANGE: std::ops::Range<i64> = -62_167_219_200_000..253_402_300_800_000;

pub fn checked(millis: i64) -> Outcome<i64> {
    if RANGE.contains(&millis) {
        Ok(millis)
    } else {
        Err(format!("{millis} ms after 1970 is not in the years 0 to 9999"))
    }
}

pub fn to_civil(millis: i64) -> Outcome<DateTime> {
    Ok(EPOCH + SignedDuration::from_millis(checked(millis)?))
}

pub fn to_millis(time: DateTime) -> i64 {
    let since = time.duration_since(EPOCH);
    since.as_secs() * 1000 + i64::from(since.subsec_nanos().div_euclid(1_000_000))
}

pub fn floor(millis: i64, unit: i64) -> i64 {
    millis - millis.rem_euclid(unit)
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
    Some(
        to_millis(pieces.date().to_datetime(pieces.time().unwrap_or_default()))
            - i64::from(offset) * 1000,
    )
}

pub fn parse_time_of_day(text: &str) -> Option<i64> {
    Some(to_millis(EPOCH.date().to_datetime(text.parse().ok()?)))
}
