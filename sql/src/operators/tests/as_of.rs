//! The temporal join against a search among all versions.

use super::*;
use crate::operators::as_of::AsOf;
use crate::operators::pairing::Pairing;
use std::sync::Arc;
use tidegate::operator::Either;

const KEY: Option<i64> = Some(0);

fn left_join() -> Step<AsOf> {
    let pairing = Pairing {
        keys: 1,
        nullable_keys: 0,
        widths: [1, 1],
        is_outer: [true, false],
        marks: false,
        condition: Arc::default(),
    };
    Step::new(
        AsOf { pairing, slots: [slots(1), slots(1)], has_versions: true, left_changes: None },
        Timing::InEventTime { time_to_live: None },
    )
}

/// Sends a row whose value is its time.
fn push(step: &mut Step<AsOf>, time: i64, is_left: bool) {
    let change = RowChange::insert(row(&[KEY, Some(time)]));
    step.push(
        time,
        change.key(1),
        if is_left { Either::First(change) } else { Either::Second(change) },
    );
}

proptest! {
    #[test]
    fn deletions_end_the_same_versions_in_pages(changes in proptest::collection::vec((0..6_u8, 0..30_i64), 0..40)) {
        let mut step = left_join();
        let mut versions: Vec<(i64, Option<i64>)> = Vec::new();
        for (kind, time) in changes {
            if kind == 0 {
                let deletion = RowChange::delete(row(&[KEY, None]));
                step.push(time, deletion.key(1), Either::Second(deletion));
                versions.push((versions.last().map_or(time, |last| time.max(last.0)), None));
                continue;
            }

            push(&mut step, time, false);
            let place = versions.partition_point(|version| version.0 <= time);
            let deleted = versions.iter().rposition(|version| version.1.is_none()).map_or(0, |last| last + 1);
            versions.splice(place..place.max(deleted), [(time, Some(time))]);
        }

        (0..30).for_each(|time| push(&mut step, time, true));
        step.restart();
        step.harness.end().unwrap();
        let version_at = |time: i64| versions.iter().rfind(|version| version.0 <= time)?.1;
        prop_assert_eq!(step.result(), sorted((0..30).map(|time| vec![Some(time), version_at(time)])));
    }

    #[test]
    fn each_row_gets_the_version_of_its_time(rows in proptest::collection::vec((any::<bool>(), 0..6_i64), 0..40)) {
        let mut step = left_join();
        let mut events = Vec::new();
        let mut versions = Vec::new();

        for (watermark, (is_left, ahead)) in (0..).zip(rows) {
            if watermark == 15 {
                step.restart();
            }
            step.harness.watermark(watermark).unwrap();
            let time = watermark + 1 + ahead;
            push(&mut step, time, is_left);
            if is_left { events.push(time) } else { versions.push(time) }
        }
        step.harness.end().unwrap();

        let version_at = |time: i64| versions.iter().copied().filter(|since| *since <= time).max();
        prop_assert_eq!(step.result(), sorted(events.into_iter().map(|time| vec![Some(time), version_at(time)])));
    }
}

#[test]
fn a_deletion_ends_only_the_versions_that_came_before_it() {
    let mut step = left_join();
    let deletion = RowChange::delete(row(&[KEY, None]));

    push(&mut step, 1000, false);
    step.push(5500, deletion.key(1), Either::Second(deletion));
    push(&mut step, 5100, false);
    push(&mut step, 60_000, true);
    step.harness.end().unwrap();

    assert_eq!(step.result(), sorted([vec![Some(60_000), Some(5100)]]));
}
