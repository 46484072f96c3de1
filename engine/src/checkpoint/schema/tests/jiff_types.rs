//! State with types of `jiff` 0.2 opens in a program that uses version 1.

use crate::checkpoint::schema::*;
use crate::hash::key_hash;
use crate::operators::Reduce;
use crate::testing::{Attempt, OperatorHarness};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order<T> {
    placed_at: T,
    items: u32,
}

/// Adds up the items of orders that were placed at the same time.
fn sum<T: Clone>(total: &Order<T>, order: Order<T>) -> Order<T> {
    Order { items: total.items + order.items, ..order }
}

#[test]
fn state_with_times_of_the_older_version_opens() {
    type Old = jiff_0_2::Timestamp;
    type New = jiff::Timestamp;
    for time in ["2024-10-27T00:30:00.25Z", "-000001-01-01T00:00:00Z"] {
        let (old, new): (Old, New) = (time.parse().expect("old"), time.parse().expect("new"));
        let order = |placed_at, items| Order { placed_at, items };
        let mut before =
            OperatorHarness::keyed(Reduce::new(sum::<Old>), |o: &Order<Old>| o.placed_at);
        before.push(0, order(old, 3)).expect("it is added");
        let saved = vec![(0, before.save().expect("it is saved"))];

        let order = |placed_at, items| Order { placed_at, items };
        let after = Attempt::new().restored(saved);
        let after = after.keyed(Reduce::new(sum::<New>), |o: &Order<New>| o.placed_at);
        let mut after = after.expect("it opens");
        after.push(0, order(new, 4)).expect("it is added");
        assert_eq!(after.values(), [order(new, 7)], "the key has its state");
        assert_eq!(key_hash(&old), key_hash(&new), "the key stays in its group");
    }
}

#[test]
fn other_types_have_the_same_names_in_both_versions() {
    let same = |old: &str, new: &str| assert!(is_compatible(old, new), "{old} {new}");
    macro_rules! compare_types {
        ($($old:ty, $new:ty;)*) => {$(
            same(stored_name::<$old>(), stored_name::<$new>());
            same(stored_name::<Order<$old>>(), stored_name::<Order<$new>>());
        )*};
    }
    compare_types! {
        jiff_0_2::Timestamp, jiff::Timestamp;
        jiff_0_2::civil::Date, jiff::civil::Date;
        jiff_0_2::civil::Time, jiff::civil::Time;
        jiff_0_2::civil::DateTime, jiff::civil::DateTime;
        jiff_0_2::SignedDuration, jiff::SignedDuration;
        jiff_0_2::Span, jiff::Span;
        jiff_0_2::Zoned, jiff::ZonedDateTime;
    }
}
