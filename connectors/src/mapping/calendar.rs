//! The calendar in which a file counts its times. Spark's mode `LEGACY` has another one than all other writers.

use super::misfit::{Misfit, Result};
use super::times::{DAY, Form};

/// The keys in the metadata of a file that tell its calendar.
pub(crate) const SPARK_KEYS: [&str; 4] = [
    "org.apache.spark.version",
    "org.apache.spark.timeZone",
    "org.apache.spark.legacyDateTime",
    "org.apache.spark.legacyINT96",
];

/// The days from 1970 to 1582-10-15, to 1900, and to 0000-03-01 in the Julian calendar.
const FIRST_GREGORIAN_DAY: i64 = -141_427;
const YEAR_1900: i64 = -25_567;
const JULIAN_MARCH_OF_0: i64 = -719_470;

const JULIAN_CENTURY_DAYS: i64 = 36_525;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Calendar {
    Gregorian,
    /// It is Julian before October 1582. Outside of UTC, times before 1900 also have the offsets of Java's old time zones.
    Hybrid {
        is_in_utc: bool,
    },
}

impl Calendar {
    /// Follows the rule by which Spark reads its own files: old versions always used the hybrid calendar, and newer ones say if
    /// they do. `values` are those of the [`SPARK_KEYS`].
    pub fn of_file(values: [Option<&str>; 4], form: Form, is_int96: bool) -> Self {
        let [version, zone, mark, mark_of_int96] = values;
        let is_version = |start| version.is_some_and(|version| version.starts_with(start));
        let is_hybrid = match form {
            _ if is_int96 => mark_of_int96.is_some() || is_version("2.") || is_version("3.0."),
            Form::Date | Form::Instant => mark.is_some() || is_version("2."),
            _ => false,
        };

        let zone = zone.unwrap_or("UTC").trim_start_matches("Etc/").trim_end_matches("+00:00");
        let is_in_utc = form == Form::Date || ["UTC", "GMT", "Z", ""].contains(&zone);
        if is_hybrid { Calendar::Hybrid { is_in_utc } } else { Calendar::Gregorian }
    }

    /// Returns the count that has the same date and time in the Gregorian calendar. `unit` is in nanoseconds.
    #[inline]
    pub fn corrected(self, count: i64, unit: i64) -> Result<i64> {
        let Calendar::Hybrid { is_in_utc } = self else { return Ok(count) };
        let day = count.div_euclid(DAY / unit);
        if day < YEAR_1900 && !is_in_utc {
            return Err(Misfit::value(
                "Spark has written this time before 1900 with an offset of its legacy calendar; rewrite the file with \
                 its rebase modes set to CORRECTED",
            ));
        }
        if day >= FIRST_GREGORIAN_DAY {
            return Ok(count);
        }

        // The calendars agree in the third century, and part by three leap days in every four centuries.
        let century = (day - JULIAN_MARCH_OF_0).div_euclid(JULIAN_CENTURY_DAYS);
        let days = 2 - century + century.div_euclid(4);
        Ok(count + days * (DAY / unit))
    }
}
