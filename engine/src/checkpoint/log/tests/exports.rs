//! The move of a spilled state's log to a new export.

use super::LIMITS;
use super::job::Job;
use crate::checkpoint::CheckpointStorage;

const PERIOD: usize = LIMITS.checkpoints_per_export as usize;

/// Returns a spilled job after its first checkpoint.
fn spilled_job() -> Job {
    let mut job = Job::new(30, LIMITS);
    job.states.spill();
    job.checkpoint().unwrap();
    job
}

/// Takes checkpoints with changes to both states. Returns the number of files that they have uploaded themselves.
fn take_checkpoints(job: &mut Job, count: usize) -> usize {
    job.uploaded_files = 0;
    for _ in 0..count {
        let key = job.model.values.len() as u32;
        job.set(key, 1);
        job.toggle_timer(1, key);
        job.checkpoint().unwrap();
    }

    assert_eq!(job.restore(2, true).unwrap(), job.model);
    job.uploaded_files
}

/// Returns the paths of all exports in the storage.
fn exports(job: &Job) -> Vec<String> {
    let paths = job.storage.list("shared").unwrap().into_iter().map(|file| file.path);
    paths.filter(|path| !path.ends_with(".changes")).collect()
}

#[test]
fn checkpoints_name_the_old_export_until_the_new_one_is_uploaded() {
    let mut job = spilled_job();
    for _ in 0..3 {
        let old = exports(&job);
        assert_eq!(take_checkpoints(&mut job, 3 * PERIOD), 0);
        assert_eq!(exports(&job), old);

        job.upload_early().unwrap();
        assert_eq!(exports(&job).len(), 4);
        assert_eq!(take_checkpoints(&mut job, 1), 0);
        let new = exports(&job);
        assert!(new.len() == 2 && new.iter().all(|path| !old.contains(path)), "{new:?}");
    }
}

#[test]
fn retention_spares_an_early_upload_while_other_checkpoints_complete() {
    let mut job = spilled_job();
    take_checkpoints(&mut job, 2 * PERIOD);

    // This checkpoint has passed its barrier, and so still names the old exports.
    job.set(1, 2);
    job.save(usize::MAX);
    job.upload_early().unwrap();
    job.checkpoint().unwrap();
    assert_eq!(exports(&job).len(), 4);
    assert_eq!(take_checkpoints(&mut job, 1), 0);
}

#[test]
fn after_a_failed_early_upload_the_next_checkpoint_uploads_for_itself() {
    let mut job = spilled_job();
    take_checkpoints(&mut job, 2 * PERIOD);
    let old = exports(&job);

    job.storage.set_room(10);
    job.upload_early().unwrap_err();
    assert_eq!(exports(&job), old);

    job.storage.set_room(u64::MAX);
    assert_eq!(take_checkpoints(&mut job, 1), 2);
}

#[test]
fn an_upload_that_retention_no_longer_spares_is_never_named() {
    let mut job = spilled_job();
    take_checkpoints(&mut job, 15 * PERIOD);

    let error = job.upload_early().unwrap_err().to_string();
    assert!(error.contains("too many checkpoints"), "{error}");
    assert_eq!(take_checkpoints(&mut job, 1), 2);
    assert_eq!(exports(&job).len(), 2);
}

#[test]
fn a_log_that_outgrows_its_successor_ends() {
    let mut job = spilled_job();
    take_checkpoints(&mut job, 2 * PERIOD);

    // Together they have twice the bytes at which a store exports again.
    (0..33).for_each(|key| job.set_text(key, "x".repeat(1 << 20)));
    assert_eq!(take_checkpoints(&mut job, 1), 1);

    // Only the timers still need their upload.
    job.upload_early().unwrap();
    assert_eq!(exports(&job).len(), 3);
}
