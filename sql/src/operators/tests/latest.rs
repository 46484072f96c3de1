//! The rows of upserts against a map.

use super::*;
use crate::operators::latest::{Duty, Latest};
use std::time::Duration;

fn latest(duty: Duty) -> Latest {
    Latest { keys: 0, slots: slots(2), duty, is_key: vec![true, false] }
}

fn upsert(step: &mut Step<Latest>, key: i64, value: Option<i64>) {
    let whole = row(&[Some(key), value]);
    let change = if value.is_some() { RowChange::insert(whole) } else { RowChange::delete(whole) };
    step.push(0, Value::Int(key), change);
}

proptest! {
    #[test]
    fn upserts_leave_the_last_row_of_each_key(
        upserts in proptest::collection::vec((0..4_i64, proptest::option::of(0..3_i64)), 0..40),
    ) {
        let mut step = Step::new(latest(Duty::ExactVersions), AT_ONCE);
        let mut table = BTreeMap::new();

        for (number, (key, value)) in upserts.into_iter().enumerate() {
            if number == 10 {
                step.restart();
            }
            upsert(&mut step, key, value);
            table.insert(key, value);

            let present = table.iter().filter(|(_, value)| value.is_some());
            prop_assert_eq!(step.result(), sorted(present.map(|(key, value)| vec![Some(*key), *value])));
        }
    }
}

#[test]
fn a_deletion_reaches_a_reader_with_the_same_key_after_its_row_has_expired() {
    let mut step =
        Step::new(latest(Duty::VersionsByKey), Timing::AtOnce { time_to_live: Some(1000) });
    upsert(&mut step, 1, Some(10));
    step.harness.values();

    step.harness.advance(Duration::from_secs(2)).unwrap();
    upsert(&mut step, 1, None);

    let versions: Vec<_> =
        step.harness.values().into_iter().map(|change| (change.before, change.after)).collect();
    assert_eq!(versions, [(Some([Value::Int(1), Value::Unknown].into()), None)]);
}
