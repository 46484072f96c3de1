//! Time zones. Their rules are compiled in, so that all processes of a job agree on them.
//!
//! A *local time* counts the milliseconds since a zone's clocks showed 1970-01-01 00:00.

use crate::sync::Mutex;
use crate::time::Timestamp;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase};
use std::collections::BTreeMap;
use std::ops::Range;

/// The times for which rules are looked up: about 7,900 years around 1970. Others have the offset of the nearest one.
const MAX_MILLIS: i64 = 250_000_000_000_000;

/// A time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Zone(&'static NamedRules);

#[derive(Debug, PartialEq, Eq)]
struct NamedRules {
    name: String,
    rules: TimeZone,
}

impl Zone {
    /// Finds a zone by a name such as `Europe/Berlin`, or by an offset such as `+05:30` or `GMT-8`.
    pub fn named(name: &str) -> Option<Zone> {
        static KNOWN: Mutex<BTreeMap<String, Zone>> = Mutex::new(BTreeMap::new());

        let (name, rules) = match parse_offset(name) {
            Some(offset) => (offset.to_string(), TimeZone::fixed(offset)),
            None => {
                let rules = TimeZoneDatabase::bundled().get(name).ok()?;
                (rules.iana_name()?.to_owned(), rules)
            }
        };

        let mut known = KNOWN.lock();
        let entry = known.entry(name.clone());
        Some(*entry.or_insert_with(|| Zone(Box::leak(Box::new(NamedRules { name, rules })))))
    }

    /// Returns the name, in its usual spelling.
    pub fn name(self) -> &'static str {
        &self.0.name
    }

    /// Returns `true` if its clocks have always shown UTC.
    pub fn is_utc(self) -> bool {
        self.offset_at(Timestamp(0)) == 0 && self.steady_span(Timestamp(0)) == (i64::MIN..i64::MAX)
    }

    /// Returns the milliseconds by which its clocks are ahead of UTC.
    pub fn offset_at(self, at: Timestamp) -> i64 {
        millis_of(self.0.rules.to_offset(second_of(at.0)))
    }

    /// Returns the local time of an instant.
    pub fn local_time(self, at: Timestamp) -> i64 {
        at.0.saturating_add(self.offset_at(at))
    }

    /// Returns the offsets before and after the change that skips or repeats a local time. For any other, both are the same.
    pub fn offsets_of(self, local: i64) -> [i64; 2] {
        let clock = Offset::UTC.to_datetime(second_of(local));
        let offsets = match self.0.rules.to_ambiguous_timestamp(clock).offset() {
            AmbiguousOffset::Unambiguous { offset } => [offset; 2],
            AmbiguousOffset::Gap { before, after } | AmbiguousOffset::Fold { before, after } => {
                [before, after]
            }
        };
        offsets.map(millis_of)
    }

    /// Returns the first instant at which its clocks show this time or a later one.
    pub fn first_instant(self, local: i64) -> Timestamp {
        let [before, after] = self.offsets_of(local);
        let instant = Timestamp(local.saturating_sub(before));
        if before < after { Timestamp(self.steady_span(instant).start) } else { instant }
    }

    /// Returns the last instant at which its clocks show this time or an earlier one.
    pub fn last_instant(self, local: i64) -> Timestamp {
        let [before, after] = self.offsets_of(local);
        let instant = Timestamp(local.saturating_sub(after));
        if before < after { Timestamp(self.steady_span(instant).end - 1) } else { instant }
    }

    /// Returns the earliest time that its clocks will show from an instant on. They may be about to go back.
    pub(crate) fn earliest_from(self, at: Timestamp) -> i64 {
        let next_change = Timestamp(self.steady_span(at).end);
        self.local_time(at).min(self.local_time(next_change))
    }

    /// Returns the instants around `at` between two changes of the clocks.
    pub(crate) fn steady_span(self, at: Timestamp) -> Range<i64> {
        let rules = &self.0.rules;
        let previous = rules.preceding(second_of(at.0.saturating_add(1000))).next();
        let next = rules.following(second_of(at.0)).next();

        let [start, end] = [previous, next].map(|change| {
            let millis = change?.timestamp().as_millisecond();
            (millis.abs() < MAX_MILLIS).then_some(millis)
        });
        start.unwrap_or(i64::MIN)..end.unwrap_or(i64::MAX)
    }
}

/// Clocks change only at whole seconds.
fn second_of(millis: i64) -> jiff::Timestamp {
    let second = millis.clamp(-MAX_MILLIS, MAX_MILLIS).div_euclid(1000);
    jiff::Timestamp::from_second(second).expect("it is in the range")
}

fn millis_of(offset: Offset) -> i64 {
    i64::from(offset.seconds()) * 1000
}

fn parse_offset(name: &str) -> Option<Offset> {
    let signed = name.strip_prefix("GMT").or(name.strip_prefix("UTC")).unwrap_or(name);
    let digits = signed.strip_prefix(['+', '-'])?;
    let (hours, minutes) = match digits.len() {
        4 if !digits.contains(':') => digits.split_at_checked(2)?,
        _ => digits.split_once(':').unwrap_or((digits, "0")),
    };

    let hours: u8 = hours.parse().ok().filter(|hours| *hours <= 18)?;
    let minutes: u8 = minutes.parse().ok().filter(|minutes| *minutes < 60)?;
    let seconds = i32::from(hours) * 3600 + i32::from(minutes) * 60;
    Offset::from_seconds(if signed.starts_with('-') { -seconds } else { seconds }).ok()
}
