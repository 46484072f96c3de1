//! Tests of the warm-up, which copies a restored state into the state log.

use super::log::{LARGE_BUFFER, checkpoint, lookups, maintain_until, metric, set};
use super::model::{Checked, key, scanned};
use super::{GROUPS, coordinator_with, temporary};
use crate::state_backend::StateCoordinator;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::backing_store::AccessPattern::Keys;

/// Returns a store that has restored this number of keys.
fn restored(state: &StateCoordinator, keys: u64) -> Checked {
    let mut checked = Checked::open(state, Keys);
    set(&mut checked, 0..keys, 0);
    let (image, _) = checkpoint(&mut checked, 1);
    checked.restored((state, Keys), (&image, &checked.model), 0..GROUPS)
}

fn warm_up(checked: &mut Checked, longest: Duration) {
    let deadline = Instant::now() + longest;
    checked.store.warm_up(deadline).expect("reads");
}

#[test]
fn after_a_warm_up_no_key_is_cold_and_nothing_is_uploaded_again() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 1 << 20, LARGE_BUFFER);
    let mut checked = restored(&state, 20_000);
    warm_up(&mut checked, Duration::from_secs(60));
    assert_eq!(lookups(&mut checked, (0..21_000).rev()), 0);
    assert_eq!(checkpoint(&mut checked, 2).1, 0);
    checked.store.forget_uploads();
    assert!(checkpoint(&mut checked, 3).1 > 20_000 * 64);
}

#[test]
fn only_reads_of_cold_keys_start_a_warm_up() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 1 << 20, LARGE_BUFFER);
    let mut checked = restored(&state, 20_000);
    maintain_until(&mut checked, |checked| lookups(checked, (30_000..30_100).rev()) < 10);
    assert_eq!(metric(&state, "log_bytes"), 0);
    assert_eq!(lookups(&mut checked, (0..200).rev()), 200);
    maintain_until(&mut checked, |checked| {
        checked.check_key(&key(0));
        metric(&state, "log_bytes") >= 20_000 * 80
    });
    maintain_until(&mut checked, |checked| lookups(checked, (0..20_000).rev()) == 0);
}

#[test]
fn a_warm_up_never_hides_the_changes_during_it() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 300_000, LARGE_BUFFER);
    let mut checked = restored(&state, 30_000);
    // The scan reaches these keys last, and cleaning would drop their deletions because of the garbage.
    let last_group = (u64::from(GROUPS) - 1..30_000).step_by(GROUPS as usize);
    warm_up(&mut checked, Duration::ZERO);
    let garbage = (0..3).map(|_| (key(40_000), Some(vec![7; 2 << 20])));
    let changes = last_group.map(|n| (key(n), (n % 3 == 0).then(|| vec![1])));
    checked.write(changes.chain(garbage).chain([(key(40_000), None)]));
    checkpoint(&mut checked, 2);
    checked.write((0..2).map(|_| (key(40_001), Some(vec![7; 1 << 20]))));
    warm_up(&mut checked, Duration::from_secs(60));
    assert_eq!(lookups(&mut checked, (0..30_000).rev()), 0);
    assert!(scanned(checked.store.scan().expect("starts")) == checked.model);
}

#[test]
fn a_state_that_does_not_fit_into_the_index_is_warmed_up_in_part() {
    let folder = temporary();
    let state = coordinator_with(folder.path(), 80_000, LARGE_BUFFER);
    let mut checked = restored(&state, 40_000);
    warm_up(&mut checked, Duration::from_secs(60));
    assert!((1..20_000 * 80).contains(&metric(&state, "log_bytes")));
    assert!(lookups(&mut checked, (0..40_000).rev()) > 20_000);
}
