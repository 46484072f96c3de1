//! Tests of state while its job is handed over.

use crate::checkpoint::backing_store::BackingStoreFactory;
use crate::checkpoint::handover::Tracking;
use crate::checkpoint::visitor::SnapshotBuilder;
use crate::checkpoint::{CheckpointId, OperatorSnapshot, RestoredJob, StateVisitor};
use crate::clock::Clock;
use crate::hash::key_hash;
use crate::state::KeyedStates;
use crate::state::deadlines::SpilledDeadlines;
use crate::state::registry::At;
use crate::testing::MemorySpill;
use crate::time::Timestamp;

const KEY_GROUPS: u32 = 8;

fn save(tracking: Tracking, mut visit: impl FnMut(&mut StateVisitor<'_>)) -> OperatorSnapshot {
    let mut builder = SnapshotBuilder::new(KEY_GROUPS).incremental(true).tracking(tracking);
    visit(&mut StateVisitor::start_snapshot(&mut builder));
    while !builder.complete() {
        visit(&mut StateVisitor::save(&mut builder, 100));
    }

    OperatorSnapshot {
        uid: "tested".to_owned(),
        name: "tested".to_owned(),
        max_parallelism: KEY_GROUPS,
        parallelism: 2,
        watermark: Timestamp::MIN,
        states: builder.into_states(),
    }
}

#[test]
fn a_nested_read_works_while_changes_are_tracked() {
    let mut states = KeyedStates::<u64>::new("tested", Clock::System);
    let list = states.list::<u8>("list").unwrap();
    let at = At::new(1);
    list.set(&at, vec![4, 5]);

    save(Tracking::Restart, |visitor| states.state(visitor).unwrap());

    assert_eq!(list.with(&at, |all| all[list.len(&at) - 1]), 5);
}

fn spilled_deadlines() -> SpilledDeadlines<u64> {
    let spill = MemorySpill::new(100).sharing_files(true);
    let mut open =
        |_: &str| Ok((KEY_GROUPS, spill.open("", "", KEY_GROUPS)?, spill.memory().claim()));

    let mut deadlines = SpilledDeadlines::default();
    deadlines.state(&mut StateVisitor::spill(&mut open), "due").unwrap();
    deadlines
}

#[test]
fn deadlines_are_rebuilt_unless_every_old_subtask_has_saved_its_own() {
    for (other, expected) in [(spilled_deadlines(), false), (SpilledDeadlines::default(), true)] {
        let mut first = spilled_deadlines();
        first.push(5, key_hash(&1_u64), &1).unwrap();
        let images = [first, other].map(|mut deadlines| {
            save(Tracking::Unchanged, |visitor| {
                deadlines.state(visitor, "due").unwrap();
            })
        });

        let job = RestoredJob::new(CheckpointId(1), (0..).zip(images)).of_same_program(true);
        let mut restored = job.operator("tested", 0, 1, KEY_GROUPS).unwrap().unwrap();
        let must_rebuild = spilled_deadlines().state(&mut StateVisitor::load(&mut restored), "due");

        assert_eq!(must_rebuild.unwrap(), expected);
    }
}
