//! Tests windows in time zones, and of months, against a model that asks the calendar about each quarter of an hour.

use super::sliced::{counting, results};
use crate::time::Timestamp;
use crate::window::{AlignedWindows, Cumulative, SliceLayout, Sliding, Tumbling, WindowAssigner};
use jiff::tz::TimeZoneDatabase;
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const TICK: i64 = 15 * 60_000;
const DAY: i64 = 96;

/// Zones with a moment at which their clocks change, if they do.
const CHANGES: &[(&str, &str)] = &[
    ("America/New_York", "2024-03-10T07:00Z"),
    ("America/New_York", "2024-11-03T06:00Z"),
    ("Australia/Lord_Howe", "2024-04-06T15:00Z"),
    ("Australia/Lord_Howe", "2024-10-05T15:30Z"),
    ("America/Sao_Paulo", "2018-02-18T02:00Z"),
    ("America/Sao_Paulo", "2018-11-04T03:00Z"),
    ("Europe/London", "1968-02-18T02:00Z"),
    ("Pacific/Apia", "2011-12-30T10:00Z"),
    ("Asia/Kathmandu", "2024-01-01T18:15Z"),
];

/// The step and the size in ticks, and whether the windows are cumulative.
const SHAPES: &[(i64, i64, bool)] = &[
    (1, 1, false),
    (4, 4, false),
    (DAY, DAY, false),
    (2, 4, false),
    (3, 8, false),
    (4, DAY, true),
    (1, 12, true),
];

fn millis(text: &str) -> i64 {
    text.parse::<jiff::Timestamp>().unwrap().as_millisecond()
}

fn span(ticks: i64) -> Duration {
    Duration::from_millis((ticks * TICK) as u64)
}

/// The local time of each tick around a change.
struct Clocks(BTreeMap<i64, i64>);

impl Clocks {
    fn around(zone: &str, change: i64) -> Self {
        let rules = TimeZoneDatabase::bundled().get(zone).unwrap();
        let offset =
            |tick| rules.to_offset(jiff::Timestamp::from_millisecond(tick * TICK).unwrap());
        let local = |tick| tick + i64::from(offset(tick).seconds()) * 1000 / TICK;
        Clocks((change - 2 * DAY..change + 2 * DAY).map(|tick| (tick, local(tick))).collect())
    }

    /// Returns the first instant of each window of a tick, and the one after its last.
    fn windows_of(
        &self,
        tick: i64,
        (step, size, is_cumulative): (i64, i64, bool),
    ) -> BTreeSet<(i64, i64)> {
        let local = self.0[&tick];
        let period = local - local.rem_euclid(size);
        let bounds: Vec<_> = if is_cumulative {
            (local + 1..=period + size)
                .filter(|end| end % step == 0)
                .map(|end| period..end)
                .collect()
        } else {
            (local + 1 - size..=local)
                .filter(|start| start % step == 0)
                .map(|start| start..start + size)
                .collect()
        };

        let instants = |bounds: std::ops::Range<i64>| {
            let inside =
                self.0.iter().filter(|(_, local)| bounds.contains(local)).map(|(tick, _)| *tick);
            (inside.clone().min().unwrap() * TICK, (inside.max().unwrap() + 1) * TICK)
        };
        bounds.into_iter().map(instants).collect()
    }
}

proptest! {
    #[test]
    fn windows_follow_the_clocks_and_fire_at_their_last_instant(
        (zone, change) in select(CHANGES),
        shape @ (step, size, is_cumulative) in select(SHAPES),
        records in prop::collection::vec((0..4_i64, select(&[0, 1, TICK - 1][..])), 24),
    ) {
        let change = millis(change) / TICK;
        let clocks = Clocks::around(zone, change);
        let spec = if is_cumulative { Cumulative::event_time(span(step), span(size)) } else { Sliding::event_time(span(size), span(step)) };
        let spec = spec.in_zone(zone);

        let mut harness = counting(spec, 0);
        let mut open = BTreeMap::<_, u64>::new();
        let mut records = records.into_iter();
        for now in change - 12..change + DAY + 24 {
            if let Some((ahead, within)) = records.next() {
                let at = (now + ahead) * TICK + within;
                let windows = clocks.windows_of(now + ahead, shape);
                prop_assert_eq!(assigned(spec, at), Vec::from_iter(windows.clone()));

                harness.push(at, 1).unwrap();
                windows.into_iter().for_each(|window| *open.entry(window).or_default() += 1);
            }

            let end = (now + 1) * TICK;
            harness.watermark(end - 2).unwrap();
            prop_assert_eq!(results(&mut harness), []);

            harness.watermark(end - 1).unwrap();
            let due = open.extract_if(.., |window, _| window.1 == end);
            prop_assert_eq!(results(&mut harness), Vec::from_iter(due.map(|((start, end), count)| (start, end, 1, count))));
        }
        prop_assert!(open.is_empty());
    }
}

fn assigned(spec: AlignedWindows, at: i64) -> Vec<(i64, i64)> {
    let mut windows = Vec::new();
    spec.assign(&(), Timestamp(at), &mut windows).unwrap();
    windows.iter().map(|window| (window.start.0, window.end.0)).collect()
}

#[test]
fn a_late_record_refines_each_window_once_around_a_skipped_hour() {
    let spec = Cumulative::event_time(span(1), span(DAY)).in_zone("America/New_York");
    let at = millis("2024-03-10T06:00Z");
    let mut harness = counting(spec, (3 * DAY * TICK) as u64);
    harness.watermark(at + DAY * TICK).unwrap();

    harness.push(at, 1).unwrap();
    let windows = results(&mut harness).into_iter().map(|(start, end, ..)| (start, end));
    assert_eq!(Vec::from_iter(windows), assigned(spec, at));
}

#[test]
fn months_have_the_lengths_of_the_calendar() {
    for (spec, start, end) in [
        (Tumbling::months(1), "2024-02-01T00:00Z", "2024-03-01T00:00Z"),
        (Tumbling::months(12), "1900-01-01T00:00Z", "1901-01-01T00:00Z"),
        (
            Tumbling::months(3).in_zone("Europe/Berlin"),
            "2024-01-01T00:00+01",
            "2024-04-01T00:00+02",
        ),
        (
            Tumbling::months(1).in_zone("GMT+5:30").offset(span(24)),
            "2369-12-01T06:00+05:30",
            "2370-01-01T06:00+05:30",
        ),
    ] {
        let [start, end] = [start, end].map(millis);
        let mut harness = counting(spec, 0);
        for at in [start, end, end - 1, start - 1] {
            harness.push(at, 1).unwrap();
        }

        harness.watermark(end - 2).unwrap();
        assert_eq!(results(&mut harness).len(), 1);
        harness.watermark(end - 1).unwrap();
        assert_eq!(results(&mut harness), [(start, end, 1, 2)]);
        assert_eq!(
            SliceLayout::from_parameters(&spec.parameters().to_saved()),
            Some(spec.layout())
        );
    }
}

#[test]
fn records_at_the_ends_of_time_are_counted() {
    for zone in ["America/New_York", "Asia/Tokyo"] {
        for spec in
            [Tumbling::months(1), Tumbling::months(u32::MAX), Tumbling::event_time(span(DAY))]
        {
            let mut harness = counting(spec.in_zone(zone), 0);
            for at in [i64::MIN / 2, 0, i64::MAX / 2, i64::MAX - 1] {
                harness.push(at, 1).unwrap();
            }
            harness.end().unwrap();
            assert_eq!(results(&mut harness).iter().map(|result| result.3).sum::<u64>(), 4);
        }
    }
}

#[test]
fn state_keeps_its_zone() {
    let days = Tumbling::event_time(span(DAY));
    let differences = |old: AlignedWindows, new: AlignedWindows| {
        new.parameters().differences(&old.parameters().to_saved())
    };
    let berlin = days.in_zone("Europe/Berlin");

    assert_eq!(
        differences(berlin, days.in_zone("asia/tokyo")),
        ["its zone was Europe/Berlin and is Asia/Tokyo now"]
    );
    assert_eq!(
        differences(days, berlin),
        ["its kind was time windows and is local time windows now"]
    );
    assert_eq!(days.in_zone("Etc/UTC"), days);
    assert!(days.in_zone("Berlin").problem().unwrap().contains("'Berlin' is unknown"));
    assert!(Tumbling::months(0).problem().unwrap().contains("0 months"));
}
