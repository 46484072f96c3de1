//! Logs against a model, their costs, and their damage. The simulation of whole jobs adds windows and concurrent checkpoints.

mod exports;
mod file_store;
mod job;

use super::LogLimits;
use crate::checkpoint::incremental::verify_shared;
use crate::checkpoint::visitor::SnapshotBuilder;
use crate::checkpoint::{CheckpointStorage, StateValue, latest_with, load_verified};
use crate::hash::key_hash;
use crate::state::KeyTable;
use job::Job;
use proptest::prelude::*;
use std::cell::Cell;

/// Gives even the smallest states a log.
const LIMITS: LogLimits = LogLimits {
    min_state_bytes: 0,
    min_piece_bytes: 200,
    appends: true,
    checkpoints_per_export: 5,
    checkpoints_per_renewal: 1_000,
};

#[derive(Clone, Debug)]
enum Step {
    Set(u32),
    Remove(u32),
    ToggleTimer(i64, u32),
    FireTimer,
    Save(usize),
    Abort,
    AbortAfterStoring,
    Spill,
    UploadEarly,
    Checkpoint { parallelism: u32, spills: bool },
}

fn step() -> impl Strategy<Value = Step> {
    // A few hot keys change again during snapshots, and new ones make the table grow.
    let key = || prop_oneof![0..4u32, 0..400u32];
    prop_oneof![
        80 => key().prop_map(Step::Set),
        20 => key().prop_map(Step::Remove),
        40 => (0..2i64, key()).prop_map(|(at, key)| Step::ToggleTimer(at, key)),
        10 => Just(Step::FireTimer),
        40 => (1..4usize).prop_map(Step::Save),
        5 => Just(Step::Abort),
        2 => Just(Step::AbortAfterStoring),
        1 => Just(Step::Spill),
        8 => Just(Step::UploadEarly),
        15 => (1..4u32, any::<bool>())
            .prop_map(|(parallelism, spills)| Step::Checkpoint { parallelism, spills }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn each_checkpoint_has_the_state_at_its_barrier(
        keys in prop_oneof![0..28u32, 45..56u32, 100..112u32],
        appends in any::<bool>(),
        starts_spilled in any::<bool>(),
        checkpoints_per_export in 2..6u64,
        steps in prop::collection::vec(step(), 0..300),
    ) {
        let mut job = Job::new(keys, LogLimits { appends, checkpoints_per_export, ..LIMITS });
        (0..keys).for_each(|key| job.toggle_timer(1, key));
        if starts_spilled {
            job.states.spill();
        }

        for (number, step) in steps.into_iter().enumerate() {
            match step {
                Step::Set(key) => job.set(key, number),
                Step::Remove(key) => job.remove(key),
                Step::ToggleTimer(at, key) => job.toggle_timer(at, key),
                Step::FireTimer => job.fire_timer(),
                Step::Save(budget) => job.save(budget),
                Step::Abort => job.abort(),
                Step::AbortAfterStoring => drop(job.store()?),
                Step::Spill => {
                    job.abort();
                    job.states.spill();
                }
                Step::UploadEarly => job.upload_early()?,
                Step::Checkpoint { parallelism, spills } => {
                    job.checkpoint()?;
                    prop_assert_eq!(&job.restore(parallelism, spills)?, &job.saved);
                    prop_assert_eq!(&job.export()?, &job.saved);
                }
            }
        }
    }
}

#[test]
fn a_checkpoint_costs_three_times_its_changes_and_the_log_stays_below_three_states() {
    const KEYS: u32 = 1_000;
    const CHANGES: u64 = 20;
    const ENTRY_BYTES: u64 = 100;

    for (changing_keys, appends, rounds) in [(KEYS, true, 60), (25, true, 60), (KEYS, false, 270)] {
        let mut job = Job::new(KEYS, LogLimits { appends, ..LIMITS });
        job.checkpoint().unwrap();

        // Without appends, that is more files than there are marks.
        for round in 0..rounds {
            for change in 0..CHANGES {
                job.set(key_hash(&(round, change)) as u32 % changing_keys, round);
            }
            job.logged_bytes = 0;
            job.checkpoint().unwrap();
            assert!((1..4 * CHANGES * ENTRY_BYTES).contains(&job.logged_bytes), "{round}");

            let files = job.storage.list("shared").unwrap();
            let bytes: u64 = files.iter().map(|file| file.length).sum();
            assert!(bytes < 3 * u64::from(KEYS) * ENTRY_BYTES && files.len() < 40, "{files:?}");
        }
        assert_eq!(job.restore(3, false).unwrap(), job.model);
    }
}

#[test]
fn a_rescale_reads_many_small_pieces_with_one_request() {
    const PIECES: u64 = 100;
    const SUBTASKS: u32 = 4;

    let mut job = Job::new(0, LogLimits { min_piece_bytes: 0, ..LIMITS });
    (0..500).for_each(|key| job.set_text(key, String::new()));
    job.checkpoint().unwrap();
    for piece in 0..PIECES {
        job.set_text(0, piece.to_string());
        job.checkpoint().unwrap();
    }

    job.storage.take_reads();
    assert_eq!(job.restore(SUBTASKS, false).unwrap(), job.model);
    let reads = job.storage.take_reads();
    assert!(reads < PIECES * u64::from(SUBTASKS), "{reads}");
}

#[test]
fn a_state_at_rest_costs_nothing_until_its_files_are_due_for_renewal() {
    let mut job = Job::new(100, LogLimits { checkpoints_per_renewal: 10, ..LIMITS });
    let first = job.checkpoint().unwrap().shared;
    for _ in 1..10 {
        assert_eq!(job.checkpoint().unwrap().shared, first);
    }

    (0..13).for_each(|_| drop(job.checkpoint().unwrap()));
    assert!(!job.storage.paths().contains(&first[0].path));
    assert_eq!(job.restore(1, false).unwrap(), job.model);
}

#[test]
fn a_small_state_keeps_the_first_format_and_one_with_many_changes_is_saved_whole() {
    let mut job = Job::new(10, LogLimits { min_state_bytes: 2_000, ..LIMITS });
    assert_eq!(job.checkpoint().unwrap().min_reader_version, 1);

    for keys in [100, 30] {
        (0..keys).for_each(|key| job.set(key, 1));
        let metadata = job.checkpoint().unwrap();
        assert_eq!((metadata.min_reader_version, metadata.shared.len()), (5, 1));
    }
}

/// Returns a job whose newest checkpoint has appended to a file, and the path of that file.
fn after_an_append(spills: bool) -> (Job, String) {
    let mut job = Job::new(30, LIMITS);
    if spills {
        job.states.spill();
    }

    let mut newest = None;
    for round in 0..3 {
        job.set(1, round);
        newest = job.checkpoint().unwrap().shared.pop();
    }
    (job, newest.unwrap().path)
}

#[test]
fn a_full_disk_fails_one_checkpoint_and_its_torn_end_does_no_harm() {
    for spills in [false, true] {
        let (mut job, path) = after_an_append(spills);
        let complete = job.checkpoint().unwrap();
        job.set(2, 7);
        job.storage.set_room(40);
        assert!(job.checkpoint().unwrap_err().to_string().contains(&path));

        let named = complete.shared.last().unwrap();
        assert_eq!(job.storage.read(&path, u64::MAX).unwrap().len() as u64, named.length + 40);
        verify_shared(&*job.storage, &path, named).unwrap();
        assert_eq!(job.restore(1, false).unwrap(), job.saved);

        job.storage.set_room(u64::MAX);
        job.checkpoint().unwrap();
        assert_eq!(job.restore(1, false).unwrap(), job.model);
        assert!(!job.storage.paths().contains(&path));
    }
}

#[test]
fn any_damage_is_an_error_that_names_the_file() {
    for spills in [false, true] {
        let (job, path) = after_an_append(spills);
        let intact = job.storage.read(&path, u64::MAX).unwrap();
        let assert_named = || {
            for read in [job.restore(3, false), job.export()] {
                let error = read.unwrap_err().to_string();
                assert!(error.contains(&path) && error.contains("may share this log"), "{error}");
            }
            assert!(latest_with(&*job.storage, &load_verified).is_err());
            job.storage.damage(&path, |bytes| bytes.clone_from(&intact));
        };

        for offset in (0..60).chain((60..intact.len()).step_by(17)) {
            job.storage.damage(&path, |bytes| bytes[offset] ^= 0x40);
            assert_named();
            job.storage.damage(&path, |bytes| bytes.truncate(offset));
            assert_named();
        }

        // The two pieces of the spilled state have the same length, so this swaps them.
        job.storage.damage(&path, |bytes| bytes.rotate_left(intact.len() / 2));
        assert_named();
        job.storage.delete(&path).unwrap();
        assert_named();
    }
}

#[test]
fn a_table_that_its_operator_replaces_never_continues_the_log() {
    let (mut job, _) = after_an_append(false);
    let mut other = Job::new(40, LIMITS);
    other.checkpoint().unwrap();

    job.states.values = other.states.values;
    job.checkpoint().unwrap();
    assert_eq!(job.restore(1, false).unwrap(), other.model);

    (0..3).for_each(|key| job.set(key, 9));
    job.save(1);
    job.states.values = Default::default();
    assert!(job.checkpoint().unwrap_err().to_string().contains("has replaced it"));
    job.checkpoint().unwrap();
    assert!(job.restore(1, false).unwrap().values.is_empty());
}

#[test]
fn values_that_can_change_while_they_are_read_get_no_log() {
    fn gets_log<V: StateValue>(value: V) -> bool {
        let mut table = KeyTable::default();
        table.insert(key_hash(&1), 1, value);

        let mut builder = SnapshotBuilder::new(8).incremental(true);
        builder.logs.start_checkpoint(Some(LIMITS));
        builder.start_keyed("values", &mut table).unwrap();
        builder.save_keyed("values", &mut table, 100).unwrap();
        builder.logs.bytes() > 0
    }

    assert!(gets_log(7));
    assert!(!gets_log(Cell::new(7)));
}
