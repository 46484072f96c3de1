//! The time zone of local times: an offset from UTC, or a region whose clocks change.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase, db};
use std::borrow::Cow;
use std::fmt::{self, Write};

/// Names that are less similar than this are not suggested.
const MIN_SIMILARITY: f64 = 0.6;

#[derive(Clone, Debug)]
pub(super) enum Zone {
    /// An offset such as `+01:00`.
    Offset(Cow<'static, str>),
    /// A zone of the IANA database. Its rules are read once, so they stay the same while the program runs.
    Region(TimeZone),
}

impl Zone {
    /// Returns the zone with this name or offset. The error names the most similar zone.
    pub(super) fn parse(zone: &str) -> Result<Zone, String> {
        if let Some(offset) = parse_offset(zone) {
            return Ok(Zone::Offset(offset.into()));
        }

        // Debian keeps names such as `US/Pacific` in a separate package, so the system may lack them.
        let known = db().get(zone).or_else(|_| TimeZoneDatabase::bundled().get(zone));
        match known {
            Ok(region) if !region.is_unknown() && !is_of_machine(zone) => Ok(Zone::Region(region)),
            _ => Err(unknown_zone(zone)),
        }
    }

    /// Appends a local time in the form of RFC 3339, with its offset. `time` has the form that `is_local_time` checks.
    ///
    /// The first reading counts for a time that exists twice. A time that the clocks skip is read with the offset before
    /// the change.
    pub(super) fn push_time(&self, time: &str, text: &mut String) {
        let (date, clock) = time.split_at(10.min(time.len()));
        let clock = clock.get(1..).unwrap_or_default();
        let seconds = if clock.len() == "11:00".len() { ":00" } else { "" };

        let region = match self {
            Zone::Offset(offset) => {
                let _ = write!(text, "{date}T{clock}{seconds}{offset}");
                return;
            }
            Zone::Region(region) => region,
        };
        let Some(local) = civil_time(time) else {
            // The type of the field describes what is wrong with the date.
            text.push_str(time);
            return;
        };

        let offset = match region.to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset,
            AmbiguousOffset::Gap { before, .. } | AmbiguousOffset::Fold { before, .. } => before,
        };
        let _ = match (offset.seconds() % 60, offset.to_timestamp(local)) {
            (0, _) | (_, Err(_)) => {
                write!(text, "{date}T{clock}{seconds}{}", Minutes(offset))
            }
            // Local mean time, as before 1893 in Berlin: RFC 3339 has no seconds in offsets.
            (_, Ok(instant)) => {
                let fraction = clock.split_once('.').map_or("", |(_, digits)| digits);
                write_utc(text, instant, fraction)
            }
        };
    }
}

/// Returns `true` for names that mean another zone on each machine.
fn is_of_machine(name: &str) -> bool {
    ["localtime", "posixrules"].contains(&&*name.to_lowercase())
}

/// Writes an offset as `+01:00`.
struct Minutes(Offset);

impl fmt::Display for Minutes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.seconds();
        let sign = if seconds < 0 { '-' } else { '+' };
        let minutes = seconds.unsigned_abs() / 60;
        write!(f, "{sign}{:02}:{:02}", minutes / 60, minutes % 60)
    }
}

/// Writes a whole second in UTC, with the digits of its fraction.
fn write_utc(text: &mut String, whole: Timestamp, fraction: &str) -> fmt::Result {
    let whole = whole.to_string();
    let dot = if fraction.is_empty() { "" } else { "." };
    write!(text, "{}{dot}{fraction}Z", whole.trim_end_matches('Z'))
}

/// Returns the date and time of day up to the second. `None` if the calendar doesn't have it.
fn civil_time(time: &str) -> Option<DateTime> {
    let number = |from: usize, to: usize| time.get(from..to)?.parse::<i16>().ok();
    let small = |from: usize| i8::try_from(number(from, from + 2)?).ok();

    let second = if time.len() > "2013-01-01T11:00".len() {
        // A leap second has the offset of the second before it.
        small(17)?.min(59)
    } else {
        0
    };
    let month = small(5)?;
    let day = small(8)?;
    let hour = small(11)?;
    let minute = small(14)?;
    DateTime::new(number(0, 4)?, month, day, hour, minute, second, 0).ok()
}

/// Returns the offset in the form `+01:00`; `None` if the text isn't an offset.
fn parse_offset(zone: &str) -> Option<String> {
    if matches!(zone, "Z" | "z" | "UTC") {
        return Some("+00:00".to_owned());
    }

    let sign = zone.chars().next().filter(|sign| matches!(sign, '+' | '-'))?;
    let digits: String = zone[1..].split(':').collect();
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let (hours, minutes) = match digits.len() {
        2 => (digits.as_str(), "00"),
        4 => digits.split_at(2),
        _ => return None,
    };

    let is_valid = hours.parse::<u8>().ok()? < 24 && minutes.parse::<u8>().ok()? < 60;
    is_valid.then(|| format!("{sign}{hours}:{minutes}"))
}

/// Describes a name that no database has, with the most similar one.
fn unknown_zone(zone: &str) -> String {
    let wanted = zone.to_lowercase().replace(' ', "_");
    let similarity = |name: &str| {
        let name = name.to_lowercase();
        let city = name.rsplit('/').next().unwrap_or_default();
        let city = strsim::normalized_damerau_levenshtein(&wanted, city);
        strsim::normalized_damerau_levenshtein(&wanted, &name).max(city)
    };

    let system = db();
    let bundled = TimeZoneDatabase::bundled();
    let nearest = system
        .available()
        .chain(bundled.available())
        .filter(|name| !is_of_machine(name.as_str()))
        .map(|name| (similarity(name.as_str()), name.to_string()))
        .max_by(|a, b| a.0.total_cmp(&b.0));

    let advice = match nearest.filter(|(similarity, _)| *similarity >= MIN_SIMILARITY) {
        Some((_, name)) => format!("did you mean '{name}'?"),
        None => "expected a name such as 'Europe/Berlin', or an offset such as '+01:00'".to_owned(),
    };
    format!("unknown time zone '{zone}' in .time_zone(..); {advice}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(zone: &str, time: &str) -> String {
        let mut text = String::new();
        let zone = Zone::parse(zone).expect("it is known");
        zone.push_time(time, &mut text);
        text
    }

    #[test]
    fn an_offset_follows_the_clocks_of_its_region() {
        for (zone, time, want) in [
            ("Europe/Berlin", "2024-01-05 12:00", "2024-01-05T12:00:00+01:00"),
            ("Europe/Berlin", "2024-07-05T12:00:01.25", "2024-07-05T12:00:01.25+02:00"),
            ("europe/berlin", "2024-07-05 12:00:01", "2024-07-05T12:00:01+02:00"),
            ("America/St_Johns", "2024-01-05 12:00:00", "2024-01-05T12:00:00-03:30"),
            // Both of these names are in a separate package of Debian.
            ("US/Pacific", "2024-07-05 12:00:00", "2024-07-05T12:00:00-07:00"),
            ("Asia/Calcutta", "2024-07-05 12:00:00", "2024-07-05T12:00:00+05:30"),
            // Long after the last change that the database lists.
            ("Europe/Berlin", "2150-07-05 12:00:00", "2150-07-05T12:00:00+02:00"),
            ("+0530", "2024-07-05 12:00:00", "2024-07-05T12:00:00+05:30"),
        ] {
            assert_eq!(read(zone, time), want, "{zone}");
        }
    }

    #[test]
    fn the_first_reading_counts_when_the_clocks_go_back() {
        let at = |time: &str| read("Europe/Berlin", &format!("2024-10-27 {time}"));
        assert_eq!(at("01:59:59"), "2024-10-27T01:59:59+02:00");
        assert_eq!(at("02:00:00"), "2024-10-27T02:00:00+02:00");
        assert_eq!(at("02:59:59"), "2024-10-27T02:59:59+02:00");
        assert_eq!(at("03:00:00"), "2024-10-27T03:00:00+01:00");
    }

    #[test]
    fn a_skipped_time_has_the_offset_before_the_change() {
        let at = |time: &str| read("Europe/Berlin", &format!("2024-03-31 {time}"));
        assert_eq!(at("01:59:59"), "2024-03-31T01:59:59+01:00");
        // The same moment as 03:30+02:00.
        assert_eq!(at("02:30:00"), "2024-03-31T02:30:00+01:00");
        assert_eq!(at("03:00:00"), "2024-03-31T03:00:00+02:00");
    }

    #[test]
    fn unusual_times_are_exact_or_left_to_the_type() {
        // Local mean time is 53 minutes and 28 seconds ahead of UTC.
        let old = read("Europe/Berlin", "1890-01-01 12:00:00.5");
        assert_eq!(old, "1890-01-01T11:06:32.5Z");
        let leap = read("Europe/Berlin", "2017-01-01 00:59:60");
        assert_eq!(leap, "2017-01-01T00:59:60+01:00");
        for invalid in ["2024-02-30 12:00:00", "0000-00-00 00:00:00", "2024-01-01 25:00"] {
            assert_eq!(read("Europe/Berlin", invalid), invalid);
        }
        for extreme in ["0000-01-01 00:00:00", "9999-12-31 23:59:59"] {
            let text = read("America/New_York", extreme);
            assert!(text.parse::<Timestamp>().is_ok() || extreme.starts_with('9'), "{text}");
        }
    }

    #[test]
    fn an_unknown_name_is_an_error_with_the_nearest_one() {
        for (zone, nearest) in [
            ("Europa/Berlin", "did you mean 'Europe/Berlin'?"),
            ("Berlin", "did you mean 'Europe/Berlin'?"),
            ("new york", "did you mean 'America/New_York'?"),
            ("localtime", "unknown time zone 'localtime'"),
            ("Etc/Unknown", "unknown time zone 'Etc/Unknown'"),
            ("../../../etc/passwd", "expected a name such as 'Europe/Berlin'"),
            ("EST5EDT,M3.2.0,M11.1.0", "unknown time zone"),
            ("+25:00", "expected a name"),
            ("", "expected a name"),
            ("ä", "expected a name"),
        ] {
            let error = Zone::parse(zone).expect_err(zone);
            assert!(error.contains(nearest), "{error}");
        }
    }
}
