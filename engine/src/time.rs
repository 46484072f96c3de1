//! Event time and processing time as one type: milliseconds since the epoch, UTC.

#[doc(hidden)]
pub mod buffered;

use serde::{Deserialize, Deserializer, Serialize, de};
use std::fmt;
use std::ops::{Add, Sub};
use std::time::{Duration, SystemTime};

/// A point in time in milliseconds since 1970-01-01T00:00:00Z.
///
/// `MIN` stands for "no timestamp yet", `MAX` for "the end of time": a watermark of `MAX` says that
/// nothing follows.
///
/// It converts from and to `jiff::Timestamp`, of versions 1 and 0.2.
///
/// ```
/// use std::time::{Duration, SystemTime};
/// use tidegate::prelude::Timestamp;
///
/// let noon = Timestamp(12 * 3_600_000);
/// assert_eq!((noon + Duration::from_secs(60)).to_string(), "1970-01-01T12:01:00Z");
/// assert_eq!(Timestamp::from(SystemTime::from(noon)), noon);
/// assert_eq!(Timestamp::from(jiff::Timestamp::from(noon)), noon);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct Timestamp(pub i64);

/// Reads a bare `i64`. Formats with other units than milliseconds, such as Avro, recognize a timestamp by its visitor.
impl<'de> Deserialize<'de> for Timestamp {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let time = deserializer.deserialize_i64(MillisVisitor)?;
        if buffered::is_buffer::<D>() {
            return buffered::millis_of(time.0).map(Timestamp);
        }
        Ok(time)
    }
}

struct MillisVisitor;

impl de::Visitor<'_> for MillisVisitor {
    type Value = Timestamp;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("i64")
    }

    #[inline]
    fn visit_i64<E: de::Error>(self, millis: i64) -> Result<Timestamp, E> {
        Ok(Timestamp(millis))
    }

    #[inline]
    fn visit_u64<E: de::Error>(self, millis: u64) -> Result<Timestamp, E> {
        i64::deserialize(de::value::U64Deserializer::new(millis)).map(Timestamp)
    }
}

impl Timestamp {
    /// Before everything: the timestamp of a record that was given none.
    pub const MIN: Timestamp = Timestamp(i64::MIN);
    /// After everything: the watermark at the end of a bounded input.
    pub const MAX: Timestamp = Timestamp(i64::MAX);

    /// Returns the milliseconds since the epoch.
    #[inline]
    pub const fn millis(self) -> i64 {
        self.0
    }
}

impl Add<Duration> for Timestamp {
    type Output = Timestamp;

    /// Returns the time `by` later, [`Timestamp::MAX`] where that doesn't fit.
    #[inline]
    fn add(self, by: Duration) -> Timestamp {
        Timestamp(self.0.saturating_add(millis(by)))
    }
}

impl Timestamp {
    /// Returns the time from this moment to a later one; zero if that is earlier.
    #[inline]
    pub fn until(self, later: Timestamp) -> Duration {
        Duration::from_millis(later.0.saturating_sub(self.0).max(0) as u64)
    }

    /// Converts a deadline on a clock that shows `from` to one on a clock that shows `to`. `MAX` means never on both.
    #[doc(hidden)]
    pub fn rebased(self, from: Timestamp, to: Timestamp) -> Timestamp {
        match self {
            Timestamp::MAX => self,
            _ => Timestamp(self.0.saturating_add(to.0.saturating_sub(from.0))),
        }
    }
}

impl Sub<Duration> for Timestamp {
    type Output = Timestamp;

    /// Returns the time `by` earlier, [`Timestamp::MIN`] where that doesn't fit.
    #[inline]
    fn sub(self, by: Duration) -> Timestamp {
        Timestamp(self.0.saturating_sub(millis(by)))
    }
}

impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Self {
        match time.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(since) => Timestamp(0) + since,
            Err(before) => Timestamp(0) - before.duration(),
        }
    }
}

impl From<Timestamp> for SystemTime {
    /// Converts a time; one that the system can't express becomes the epoch.
    fn from(time: Timestamp) -> Self {
        let by = Duration::from_millis(time.0.unsigned_abs());
        let time = match time.0 {
            0.. => SystemTime::UNIX_EPOCH.checked_add(by),
            _ => SystemTime::UNIX_EPOCH.checked_sub(by),
        };
        time.unwrap_or(SystemTime::UNIX_EPOCH)
    }
}

/// Implements the conversions from and to a version of `jiff`. Programs choose the version.
macro_rules! convert_jiff {
    ($($jiff:ident)*) => {$(
        impl From<$jiff::Timestamp> for Timestamp {
            fn from(time: $jiff::Timestamp) -> Self {
                Timestamp(time.as_millisecond())
            }
        }

        impl From<Timestamp> for $jiff::Timestamp {
            /// Converts a time; one outside of the years -9999 to 9999 becomes the first or the last one in them.
            fn from(time: Timestamp) -> Self {
                let nearest = match time.0 {
                    0.. => $jiff::Timestamp::MAX,
                    _ => $jiff::Timestamp::MIN,
                };
                $jiff::Timestamp::from_millisecond(time.0).unwrap_or(nearest)
            }
        }
    )*};
}

convert_jiff!(jiff jiff_0_2);

impl From<i64> for Timestamp {
    fn from(millis: i64) -> Self {
        Timestamp(millis)
    }
}

impl fmt::Display for Timestamp {
    /// Formats the time as ISO 8601 in UTC if the year has four digits, otherwise as a number of milliseconds.
    /// [`Timestamp::MIN`] is `none`, because records without event time have it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const FIRST: i64 = -62_167_219_200_000; // 0000-01-01
        const LAST: i64 = 253_402_300_800_000; // 10000-01-01
        const DAY_MILLIS: i64 = 86_400_000;

        if *self == Timestamp::MIN {
            return f.write_str("none");
        }
        if !(FIRST..LAST).contains(&self.0) {
            return write!(f, "{} ms", self.0);
        }

        // `/` and `%` round towards zero, which is wrong before 1970.
        let days = self.0.div_euclid(DAY_MILLIS);
        let ms = self.0.rem_euclid(DAY_MILLIS);
        let (y, m, d) = civil_from_days(days);
        let h = ms / 3_600_000;
        let min = ms / 60_000 % 60;
        let s = ms / 1000 % 60;
        let frac = ms % 1000;

        write!(f, "{y:04}-{m:02}-{d:02}T{h:02}:{min:02}:{s:02}")?;
        if frac != 0 {
            write!(f, ".{frac:03}")?;
        }
        f.write_str("Z")
    }
}

/// Returns the Gregorian date of a day number since the epoch (Howard Hinnant, "chrono-compatible low-level date
/// algorithms").
fn civil_from_days(days: i64) -> (i64, i64, i64) {
    // Days since March 1 of the year 0. In years that begin in March, the leap day is the last day.
    let z = days + 719_468;
    let era = z.div_euclid(146_097);
    let doe = z.rem_euclid(146_097);
    let yoe = (doe - doe / 1460 + doe / 36_524 - doe / 146_096) / 365;
    let doy = doe - (365 * yoe + yoe / 4 - yoe / 100);
    let mp = (5 * doy + 2) / 153;
    let day = doy - (153 * mp + 2) / 5 + 1;
    let month = if mp < 10 { mp + 3 } else { mp - 9 };
    (yoe + era * 400 + i64::from(month <= 2), month, day)
}

/// Returns a duration in whole milliseconds, at most `i64::MAX`.
#[inline]
pub fn millis(d: Duration) -> i64 {
    i64::try_from(d.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_as_iso_8601() {
        assert_eq!(Timestamp(0).to_string(), "1970-01-01T00:00:00Z");
        assert_eq!(Timestamp(1_356_998_340_000).to_string(), "2012-12-31T23:59:00Z");
        assert_eq!(Timestamp(951_782_400_001).to_string(), "2000-02-29T00:00:00.001Z");
        assert_eq!(Timestamp(-1).to_string(), "1969-12-31T23:59:59.999Z");
        assert_eq!(Timestamp::MAX.to_string(), format!("{} ms", i64::MAX));
        assert_eq!(Timestamp::MIN.to_string(), "none");
    }

    #[test]
    fn arithmetic_saturates() {
        assert_eq!(Timestamp::MAX + Duration::from_secs(1), Timestamp::MAX);
        assert_eq!(Timestamp::MIN - Duration::MAX, Timestamp::MIN);
        assert_eq!(Timestamp(5) + Duration::from_millis(7), Timestamp(12));
    }

    #[test]
    fn other_times_convert_where_they_can() {
        for time in [Timestamp(-1_500), Timestamp(0), Timestamp(1_356_998_340_000)] {
            assert_eq!(Timestamp::from(SystemTime::from(time)), time);
            assert_eq!(Timestamp::from(jiff::Timestamp::from(time)), time);
            assert_eq!(Timestamp::from(jiff_0_2::Timestamp::from(time)), time);
        }
        let (first, last) = (Timestamp::MIN, Timestamp::MAX);
        assert_eq!(jiff::Timestamp::from(last), jiff::Timestamp::MAX);
        assert_eq!(jiff::Timestamp::from(first), jiff::Timestamp::MIN);
        assert_eq!(jiff_0_2::Timestamp::from(last), jiff_0_2::Timestamp::MAX);
        assert_eq!(jiff_0_2::Timestamp::from(first), jiff_0_2::Timestamp::MIN);
    }
}
