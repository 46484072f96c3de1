//! What a file says about a column beyond its type in Arrow.

use crate::mapping::times::DAY;
use crate::mapping::tree::Spelling;

/// The days from 1970 to 1582-10-15, to 1900, and to 0000-03-01 in the Julian calendar.
const FIRST_GREGORIAN_DAY: i64 = -141_427;
const YEAR_1900: i64 = -25_567;
const JULIAN_MARCH_OF_0: i64 = -719_470;

const JULIAN_CENTURY_DAYS: i64 = 36_525;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Meaning {
    Plain,
    Spelled(Spelling),
    /// Times before October 1582 are in the Julian calendar, as Spark's mode `LEGACY` writes them. Outside of UTC, those before
    /// 1900 also have the offsets of Java's old time zones.
    OldCalendar {
        is_in_utc: bool,
    },
    /// The meanings of the parts of a struct, a list or a map.
    Parts(Vec<Meaning>),
}

impl Meaning {
    pub fn part(&self, position: usize) -> &Meaning {
        match self {
            Meaning::Parts(parts) => &parts[position],
            _ => &Meaning::Plain,
        }
    }

    /// Returns the count that has the same date and time in today's calendar. `unit` is in nanoseconds.
    pub fn corrected(&self, count: i64, unit: i64) -> Result<i64, &'static str> {
        let Meaning::OldCalendar { is_in_utc } = self else { return Ok(count) };
        let day = count.div_euclid(DAY / unit);
        if day < YEAR_1900 && !is_in_utc {
            return Err(
                "Spark has written this time before 1900 with an offset of its legacy calendar; rewrite the file with \
                 its rebase modes set to CORRECTED",
            );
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
