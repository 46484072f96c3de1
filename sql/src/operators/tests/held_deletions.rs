//! Held deletions against the table that they leave.

use super::*;
use crate::operators::held_deletions::HeldDeletions;
use std::time::Duration;

proptest! {
    #[test]
    fn a_target_loses_only_rows_that_are_gone_at_the_barrier(keys in proptest::collection::vec(0..4_i64, 0..40)) {
        let mut harness = OperatorHarness::new(HeldDeletions::new(1));
        let mut table = BTreeMap::new();

        // Each key is inserted and deleted in turns.
        for (value, key) in (0..).zip(keys) {
            let change = match table.remove(&Value::Int(key)) {
                Some(old) => RowChange::delete(old),
                None => RowChange::insert(row(&[Some(key), Some(value)])),
            };
            table.extend(change.after.clone().map(|new| (Value::Int(key), new)));
            harness.push(0, change).unwrap();
        }
        harness.save().unwrap();

        let mut target = BTreeMap::new();
        for change in harness.values() {
            let key = change.key(1);
            prop_assert_eq!(target.remove(&key), change.before);
            prop_assert!(change.after.is_some() || !table.contains_key(&key));
            target.extend(change.after.map(|new| (key, new)));
        }
        prop_assert_eq!(target, table);
    }
}

#[test]
fn a_deletion_leaves_when_the_input_is_quiet() {
    let mut harness = OperatorHarness::new(HeldDeletions::new(1));
    harness.push(0, RowChange::delete(row(&[Some(1)]))).unwrap();
    assert!(harness.values().is_empty());

    for _ in 0..3 {
        harness.advance(Duration::from_millis(250)).unwrap();
    }

    assert_eq!(harness.values().len(), 1);
}
