//! Compares the operators on scheduled state with naive models, and takes them through restarts, rescales and spills.

use crate::exchange::{Either, Keyed};
use crate::operator::Operator;
use crate::operators::{AsOfJoin, FirstWithin, InEventTimeOrder, Validity};
use crate::side::SideOutput;
use crate::testing::OperatorHarness;
use crate::testing::cut::{Case, Kept, Numbered, Step, cuts, script};
use crate::time::Timestamp;
use crate::window::{LateRecords, TimeKind};
use proptest::prelude::*;

/// A record of a script, with the watermark before it.
#[derive(Clone, Copy)]
struct Arrival {
    at: i64,
    record: Numbered,
    watermark: i64,
}

impl Arrival {
    fn is_version(&self) -> bool {
        is_version(self.record)
    }

    fn is_late(&self) -> bool {
        self.at <= self.watermark
    }
}

fn arrivals(script: &[Step<Numbered>]) -> Vec<Arrival> {
    let mut watermark = i64::MIN;
    let mut arrivals = Vec::new();
    for step in script {
        match *step {
            Step::Record(at, record) => arrivals.push(Arrival { at, record, watermark }),
            Step::Watermark(at) => watermark = at,
            Step::Advance(_) => {}
        }
    }
    arrivals
}

fn sorted(arrivals: impl IntoIterator<Item = Arrival>) -> Vec<(Timestamp, Numbered)> {
    let mut records: Vec<_> =
        arrivals.into_iter().map(|arrival| (Timestamp(arrival.at), arrival.record)).collect();
    records.sort_unstable();
    records
}

fn is_version((_, position): Numbered) -> bool {
    position % 2 == 0
}

type Met = Either<Numbered, Numbered>;

fn key_of((Either::First((key, _)) | Either::Second((key, _))): &Met) -> u8 {
    *key
}

fn left_join(
    validity: Validity,
    tag: Option<SideOutput<Numbered>>,
) -> impl Operator<Keyed<u8, Met>, Out = (u32, Option<u32>)> {
    let pair = |record: &Numbered, version: Option<&Numbered>| {
        Some((record.1, version.map(|version| version.1)))
    };
    AsOfJoin::new(validity, pair, LateRecords::new(tag))
}

/// Returns the position of the version that a record must get.
fn version_for(record: Arrival, all: &[Arrival], validity: Validity) -> Option<u32> {
    let versions =
        all.iter().filter(|other| other.is_version() && other.record.0 == record.record.0);
    let came_before = |version: &&Arrival| version.record.1 < record.record.1;
    if validity.time == TimeKind::Processing {
        return versions.filter(came_before).map(|version| version.record.1).max();
    }

    // A late record finds only the version that is valid at the watermark.
    let known = versions.filter(|version| came_before(version) || version.watermark < record.at);
    let begun = known.filter(|version| version.at <= record.at.max(record.watermark));
    let latest = begun.max_by_key(|version| version.at)?;
    let is_young =
        validity.max_age.is_none_or(|age| latest.at + age >= record.at.max(record.watermark + 1));
    (latest.at <= record.at && is_young).then_some(latest.record.1)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn first_within_equals_its_model(script in script(), cuts in cuts(), interval in 1i64..40) {
        let tag = SideOutput::new("late");
        let make = || FirstWithin::new(interval, LateRecords::new(Some(tag.clone())));
        let case = Case { make: &make, key: |record: &Numbered| record.0, tag: &tag };

        let (mut emitted, mut late) = (Vec::<Arrival>::new(), Vec::new());
        for new in arrivals(&script) {
            let is_known = |old: &Arrival| old.at + interval - 1 > new.watermark;
            let is_near = |old: &Arrival| old.record.0 == new.record.0 && (old.at - new.at).abs() < interval;
            if !is_known(&new) {
                late.push(new);
            } else if !emitted.iter().any(|old| is_known(old) && is_near(old)) {
                emitted.push(new);
            }
        }

        let outcome = case.run(&script, &[], Kept::InMemory);
        prop_assert_eq!((outcome.emitted, outcome.late_records), (sorted(emitted), sorted(late)));
        case.holds(&script, &cuts)?;
    }

    #[test]
    fn in_event_time_order_equals_its_model(script in script(), cuts in cuts()) {
        let tag = SideOutput::new("late");
        let make = || InEventTimeOrder::new(LateRecords::new(Some(tag.clone())));
        let case = Case { make: &make, key: |record: &Numbered| record.0, tag: &tag };

        let (mut harness, side) = OperatorHarness::keyed_with_side(make(), case.key, &tag);
        let mut emitted = Vec::new();
        for arrival in arrivals(&script) {
            harness.watermark(arrival.watermark).unwrap();
            harness.push(arrival.at, arrival.record).unwrap();
            emitted.extend(harness.records());
        }
        harness.end().unwrap();
        emitted.extend(harness.records());

        let (late, on_time): (Vec<_>, Vec<_>) = arrivals(&script).into_iter().partition(Arrival::is_late);
        let mut expected = sorted(on_time);
        // These sorts are stable.
        expected.sort_by_key(|(_, (key, _))| *key);
        emitted.sort_by_key(|(_, (key, _))| *key);
        prop_assert_eq!((emitted, side.drain().len()), (expected, late.len()));
        case.holds(&script, &cuts)?;
    }

    #[test]
    fn the_as_of_join_equals_its_model(
        script in script(), cuts in cuts(), has_output: bool, max_age in prop::option::of(1i64..40), mode in 0..5,
    ) {
        let is_timed = mode > 0;
        let time = if is_timed { TimeKind::Event } else { TimeKind::Processing };
        let validity = Validity { time, max_age: max_age.filter(|_| is_timed) };
        let tag = SideOutput::new("late");
        let make = || left_join(validity, has_output.then(|| tag.clone()));
        let case = Case { make: &make, key: key_of, tag: &tag };

        let all = arrivals(&script);
        let records = all.iter().copied().filter(|arrival| !arrival.is_version());
        let (aside, joined): (Vec<_>, Vec<_>) = records.partition(|record| is_timed && has_output && record.is_late());
        let join = |record: Arrival| (Timestamp(record.at), (record.record.1, version_for(record, &all, validity)));
        let mut expected: Vec<_> = joined.into_iter().map(join).collect();
        expected.sort_unstable();
        let late = all.iter().filter(|arrival| is_timed && arrival.is_late()).count() as u64;

        let side = |record| if is_version(record) { Either::Second(record) } else { Either::First(record) };
        let script: Vec<_> = script.into_iter().map(|step| step.map(side)).collect();
        let outcome = case.run(&script, &[], Kept::InMemory);
        prop_assert_eq!((outcome.emitted, outcome.late_records, outcome.late), (expected, sorted(aside), late));
        case.holds(&script, &cuts)?;
    }
}

#[test]
fn records_that_wait_for_room_keep_their_versions_and_then_leave_no_state() {
    let validity = Validity { time: TimeKind::Event, max_age: Some(10) };
    let mut harness = OperatorHarness::keyed(left_join(validity, None), key_of);
    let empty = harness.save().unwrap().states;
    for n in 0..5000 {
        harness.push(n.into(), Either::First((7, n))).unwrap();
        harness.push(n.into(), Either::Second((7, n))).unwrap();
    }

    harness.set_room(false);
    harness.watermark(9000).unwrap();
    let mut pairs = harness.values();
    assert!(pairs.len() < 5000);

    harness.set_room(true);
    harness.turn().unwrap();
    pairs.extend(harness.values());
    assert!(pairs.into_iter().eq((0..5000).map(|n| (n, Some(n)))));
    assert_eq!(harness.save().unwrap().states, empty);
}

#[test]
fn the_ends_of_time_are_valid_but_no_time_is_an_error() {
    let mut harness =
        OperatorHarness::keyed(FirstWithin::new(i64::MAX, LateRecords::new(None)), |_: &u8| ());
    for (at, record) in [(i64::MAX, 1), (i64::MIN + 1, 2), (5, 3)] {
        harness.push(at, record).unwrap();
    }

    assert!(harness.push(i64::MIN, 4).unwrap_err().to_string().contains(".watermarks("));
    harness.end().unwrap();
    assert_eq!(harness.values(), [1, 2]);
}
