//! Tests that the timeout of a checkpoint counts time without progress.

use super::*;
use crate::checkpoint::progress::Evidence;

fn is_aborted(actions: &Actions, n: u64) -> bool {
    actions.contains(&Action::Notify(Notice::Aborted { id: id(n) }))
}

fn advance(rig: &mut Rig, now: i64, subtask: u32) -> Actions {
    rig.at(now, Event::SnapshotAdvanced { subtask: who(subtask), evidence: Evidence::Seen })
}

#[test]
fn a_checkpoint_or_savepoint_lasts_as_long_as_a_missing_subtask_advances() {
    for is_savepoint in [false, true] {
        let mut rig = Rig::new(every_100_ms());
        if is_savepoint {
            rig.request(1, SavepointKind::Savepoint);
        }
        rig.tick(100);
        rig.acknowledge(1, 0);
        for now in (900..10_000).step_by(900) {
            assert!(!is_aborted(&advance(&mut rig, now, 1), 1));
        }

        // The other subtask has answered, so its work says nothing about this checkpoint.
        assert!(!is_aborted(&advance(&mut rig, 10_899, 0), 1));
        assert!(is_aborted(&rig.tick(10_900), 1));
    }
}

#[test]
fn the_pause_of_a_handover_lasts_as_long_as_it_advances_within_its_own_timeout() {
    let mut rig = Rig::new(every_100_ms());
    rig.coordinator.pause(Timestamp(0), Duration::from_millis(500));
    rig.tick(0);
    advance(&mut rig, 400, 0);
    let waits = Event::SnapshotAdvanced { subtask: who(0), evidence: Evidence::Presumed };
    assert!(!is_aborted(&rig.at(899, waits), 1));
    assert!(is_aborted(&rig.tick(900), 1));
}
