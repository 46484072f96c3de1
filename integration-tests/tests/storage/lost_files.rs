//! Jobs whose storage is not as they left it. Each ends with the exact output, or with an error that names what is lost while
//! its committed output is untouched.

use crate::job::{Job, Output, ended, folder};
use crate::numbers::Next;
use integration_tests::small_disk::SmallDisk;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use tidegate::checkpoint::Restore;
use tidegate::engine::checkpoint::storage::read_metadata;
use tidegate::engine::checkpoint::{CheckpointStorage, latest_with, load_verified};

/// Returns a file of RocksDB that a checkpoint names.
fn file_of_rocksdb(storage: &dyn CheckpointStorage, id: u64) -> PathBuf {
    let shared = read_metadata(storage, &format!("chk-{id}")).expect("it is complete").shared;
    let file = shared.iter().find(|file| !file.is_log()).expect("it has spilled");
    storage.location(&file.path).into()
}

#[test]
fn a_restart_never_goes_back_behind_a_checkpoint_that_is_gone() {
    for (lost, spills) in
        [("checkpoints/chk-4", false), ("checkpoints/chk-4", true), ("checkpoints", false)]
    {
        let folder = folder();
        let job = Job { spills, ..Job::new(folder.path()) };
        let (lost, aside) = (job.path(lost), job.path("aside"));
        let (from, to) = (lost.clone(), aside.clone());
        let hook = Arc::new(move |id| {
            if id < 4 || to.exists() {
                return Next::Read;
            }
            fs::rename(&from, &to).expect("it exists");
            Next::Fail
        });

        let error = ended(job.start(Restore::Nothing, 3, hook)).expect_err("it must not restart");
        assert!(error.contains("checkpoints/chk-4 is gone"), "{error}");
        let committed = job.committed();
        assert!(!committed.is_empty() && committed.iter().copied().eq(0..committed.len() as u64));

        // The advice of the error works.
        fs::rename(aside, lost).expect("its place is free");
        job.run(Restore::Latest).expect("it resumes");
        job.assert_exact();
    }
}

#[test]
fn a_job_that_should_resume_keeps_the_output_of_checkpoints_that_are_gone() {
    let folder = folder();
    let mut job = Job::new(folder.path());
    job.fail_at(4);
    let committed = job.committed();
    fs::remove_dir_all(job.path("checkpoints")).expect("it exists");

    let error = job.run(Restore::Latest).expect_err("it must not begin again");
    assert!(error.contains("has no checkpoint") && error.contains("out/numbers/part-"), "{error}");
    assert_eq!(job.committed(), committed);

    // Neither a plain start nor a job that deletes its checkpoints expects one.
    job.discards_checkpoints = true;
    for restore in [Restore::Nothing, Restore::Latest] {
        job.run(restore).expect("it replaces its output");
        job.assert_exact();
    }
}

#[test]
fn a_job_does_not_resume_behind_parts_whose_checkpoint_was_deleted() {
    let folder = folder();
    let job = Job { retained: 1000, ..Job::new(folder.path()) };
    job.fail_at(4);
    let newest = job.complete_checkpoints().pop();

    // A second run commits the rest, and all of its checkpoints get lost.
    job.run(Restore::Latest).expect("it resumes");
    for id in job.complete_checkpoints().into_iter().filter(|id| Some(*id) > newest) {
        fs::remove_dir_all(job.path(&format!("checkpoints/chk-{id}"))).expect("it exists");
    }

    let error = job.run(Restore::Latest).expect_err("it must not repeat output");
    assert!(error.contains("a later one has committed") && error.contains("/part-0-"), "{error}");
    job.assert_exact();
    job.run(job.named(newest.expect("there is one"))).expect("the user may choose that");
}

#[test]
fn partitions_and_parquet_show_that_their_newest_checkpoints_were_deleted() {
    for output in [Output::Partitions, Output::Parquet] {
        let folder = folder();
        let job = Job { retained: 1000, output, ..Job::new(folder.path()) };
        job.run(Restore::Nothing).expect("it runs");
        for id in job.complete_checkpoints().into_iter().filter(|id| *id > 4) {
            fs::remove_dir_all(job.path(&format!("checkpoints/chk-{id}"))).expect("it exists");
        }

        let error = job.run(Restore::Latest).expect_err("it must not repeat output");
        assert!(
            error.contains("a later one has committed") && error.contains("/part-0-"),
            "{error}"
        );
        job.assert_exact();
    }
}

#[test]
fn a_resting_job_reports_a_lost_file_of_rocksdb_and_uploads_it_again() {
    for (is_cut, logs_changes) in [(false, false), (true, true)] {
        let folder = folder();
        // It retains so many checkpoints that only the timer starts an audit.
        let job = Job { retained: 100_000, logs_changes, spills: true, ..Job::new(folder.path()) };
        let storage = job.storage();
        let has_failed = AtomicBool::new(false);
        let hook = Arc::new(move |id| match id {
            ..4 => Next::Read,
            4 => {
                let file = file_of_rocksdb(&*storage, id);
                if is_cut { fs::write(file, "") } else { fs::remove_file(file) }
                    .expect("it is ours");
                Next::Rest
            }
            _ if has_failed.load(SeqCst) => Next::Read,
            _ if latest_with(&*storage, &load_verified).is_err() => Next::Rest,
            _ => {
                has_failed.store(true, SeqCst);
                Next::Fail
            }
        });

        let running = job.start(Restore::Nothing, 1, hook).expect("it starts");
        let telemetry = running.telemetry().clone();
        ended(Ok(running)).expect("it restarts from a whole checkpoint");
        job.assert_exact();

        let metrics = telemetry.prometheus();
        let counter = metrics
            .lines()
            .find(|line| line.starts_with("tidegate_job_checkpoint_lost_files_total{"));
        assert!(counter.is_some_and(|line| line.ends_with(" 1")), "{counter:?}");
    }
}

#[test]
fn going_back_to_a_damaged_checkpoint_of_rocksdb_spares_the_newest() {
    let folder = folder();
    // With logs, a checkpoint has files of RocksDB only once an upload in the background has ended.
    let job = Job { spills: true, logs_changes: false, ..Job::new(folder.path()) };
    let job = Job { output: Output::SingleFile, ..job };
    job.fail_at(8);
    let file = file_of_rocksdb(&*job.storage(), 4);
    let intact = fs::read(&file).expect("it exists");
    fs::write(&file, &intact[1..]).expect("it is ours");

    let error = job.run(job.named(4)).expect_err("it is damaged");
    assert!(error.contains(&*file.to_string_lossy()), "{error}");

    fs::write(&file, intact).expect("it is ours");
    job.run(Restore::Latest).expect("the output of the newest checkpoint is still there");
    job.assert_exact();
}

#[test]
fn damaged_metadata_of_another_checkpoint_stops_neither_the_job_nor_its_retention() {
    let folder = folder();
    let mut job = Job { output: Output::SingleFile, spills: true, ..Job::new(folder.path()) };
    job.fail_at(6);
    for id in [2, 6] {
        fs::write(job.path(&format!("checkpoints/chk-{id}/_metadata")), "?").expect("it is ours");
    }

    job.retained = 1;
    job.run(job.named(5)).expect("it needs neither of them");
    job.assert_exact();
    assert_eq!(job.complete_checkpoints().len(), 1);
}

#[test]
fn keeping_fewer_checkpoints_makes_room_on_a_full_disk() {
    // The first leaves no room for the job's fencing token, the second none for a checkpoint.
    for free_bytes in [0, 4096] {
        let folder = folder();
        let mut job = Job::new(folder.path());
        fs::create_dir(job.path("checkpoints")).expect("it is new");
        let Some(_disk) = SmallDisk::at(&job.path("checkpoints"), c"size=1m") else { return };
        job.fail_at(9);

        let filler = job.path("checkpoints/filler");
        fs::write(&filler, vec![7; 1 << 20]).expect_err("the disk is too small");
        let filler = fs::File::options().write(true).open(filler).expect("it exists");
        let length = filler.metadata().expect("it exists").len();
        filler.set_len(length - free_bytes).expect("it shrinks");
        drop(filler);

        job.retained = 1;
        job.run(Restore::Latest).expect("it makes room");
        job.assert_exact();
    }
}
