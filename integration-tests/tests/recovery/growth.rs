//! The costs of a job, as counts. `make growth` adds ten times the parallelism and the workers, the state, and the age.

mod event_time;
mod hot_key;
mod job;

use integration_tests::growth::is_long;
use integration_tests::until;
use job::{Backend, Job, Size};
use std::time::{Duration, Instant};

const SMALL: Size = Size { parallelism: 6, workers: 3, accounts: 40_000 };

fn sizes() -> Vec<Size> {
    let wide = Size { parallelism: 60, workers: 30, accounts: 40_000 };
    let large = Size { accounts: 400_000, ..SMALL };
    if is_long() { vec![SMALL, wide, large] } else { vec![SMALL] }
}

/// Resumes a job after each kind of change. It may read this many times its state.
fn resume_after_each_change(backend: Backend, most_for_rescale: f64) {
    for size in sizes() {
        let mut job = Job::filled(backend, size);
        assert!(job.resume("failure", &[]) <= 1.2);

        job.rebuild();
        let uploaded = job.bucket.received_bytes();
        assert!(job.resume("another build", &[]) <= 1.2);
        if backend == Backend::RocksDb {
            let uploaded = job.bucket.received_bytes() - uploaded;
            assert!(uploaded < job.state_bytes() / 2, "it has uploaded {uploaded} bytes again");
        }

        job.size.parallelism += 1;
        assert!(job.resume("rescale", &[]) <= most_for_rescale);
        job.finish(&[]);
    }
}

#[test]
fn each_process_reads_its_share_of_state_in_memory() {
    resume_after_each_change(Backend::Memory, 1.2);
}

#[test]
fn each_process_reads_its_share_of_state_in_rocksdb() {
    resume_after_each_change(Backend::RocksDb, 2.1);
}

#[test]
fn each_process_reads_its_share_of_a_savepoint() {
    for size in sizes() {
        let mut job = Job::filled(Backend::RocksDb, size);
        job.stop_with_savepoint();
        job.rebuild();
        assert!(job.resume("savepoint", &[]) <= 1.2);
        job.finish(&[]);
    }
}

#[test]
fn a_build_that_moves_a_single_key_loses_nothing() {
    for (backend, workers) in [(Backend::Memory, 0), (Backend::Memory, 3), (Backend::RocksDb, 3)] {
        let mut job = Job::filled(backend, Size { workers, ..SMALL });
        job.rebuild();
        let said = job.finish(&["--move-one-key", "--restart", "none"]);
        assert!(said.contains("each subtask reads the whole state"), "{said}");
    }
}

#[test]
fn a_job_keeps_its_key_groups_unless_it_names_others_or_outgrows_them() {
    for backend in [Backend::Memory, Backend::RocksDb] {
        let mut job = Job::new(backend, Size { parallelism: 3, ..SMALL });
        job.fill(&["--max-parallelism", "4"]);
        job.resume("no number of key groups", &[]);
        assert_eq!(job.key_groups(), 4);

        job.size.parallelism = 5;
        job.resume("more subtasks than key groups", &[]);
        assert_eq!(job.key_groups(), 1_024);

        job.resume("128 key groups", &["--max-parallelism", "128"]);
        assert_eq!(job.key_groups(), 128);
        job.resume("1,024 key groups", &["--max-parallelism", "1024"]);
        assert_eq!(job.key_groups(), 1_024);
        job.finish(&[]);
    }
}

#[test]
fn the_share_of_a_worker_has_the_output_that_waits_in_the_checkpoint() {
    let folder = tempfile::tempdir().expect("there is room for files");
    let options = ["--output", folder.path().to_str().expect("it is text")];
    let mut job = Job::new(Backend::Memory, SMALL);
    job.fill(&options);
    job.finish(&options);

    let files = std::fs::read_dir(folder.path().join("all")).expect("it has written");
    let texts =
        files.flatten().map(|file| std::fs::read_to_string(file.path()).expect("it is text"));
    let visits: usize = texts.map(|text| text.lines().count()).sum();
    assert_eq!(visits as u64, 2 * SMALL.accounts);
}

#[test]
fn workers_that_survive_a_failure_fetch_nothing_again() {
    for size in sizes() {
        let mut job = Job::filled(Backend::RocksDb, size);
        assert!(job.listed_bytes() > job.state_bytes() / 2, "shared files count");

        let lost = 1.0 / f64::from(size.workers);
        assert!(job.lose_a_worker() <= lost + 0.1);
        job.finish(&[]);
    }
}

#[test]
fn a_checkpoint_completes_although_its_upload_takes_longer_than_its_timeout() {
    for backend in [Backend::RocksDb, Backend::Memory] {
        // Each subtask has 2 MB, and both take 8 s.
        let mut job = Job::new(backend, Size { parallelism: 2, workers: 2, ..SMALL });
        job.bucket.set_link(Duration::from_millis(30), 500_000.0);
        job.environment.push(("TIDEGATE__EXECUTION__CHECKPOINTING__TIMEOUT", "3 s"));
        job.interval_ms = 3_000;
        job.fill(&["--restart", "none"]);

        let (sent, state) = (job.bucket.received_bytes(), job.state_bytes());
        println!("growth: slow bucket, {backend:?}: {sent} bytes sent for a state of {state}");
        // State in memory is sent whole with each checkpoint, and the first one may come too early.
        assert!(backend == Backend::Memory || sent <= state * 12 / 10);
    }
}

#[test]
fn old_checkpoints_are_deleted_with_a_few_requests_at_any_width_and_age() {
    let mut cases = vec![(SMALL, 20)];
    if is_long() {
        cases.extend([(sizes()[1], 20), (SMALL, 200)]);
    }

    for (size, checkpoints) in cases {
        let mut job = Job::new(Backend::RocksDb, size);
        // The shortest interval at which each subtask writes a file.
        job.interval_ms = 100;
        job.let_checkpoints_expire();
        job.fill(&[]);
        let last = job.newest() + checkpoints;
        until("it has taken them, and deleted the first", || {
            job.newest() >= last && job.oldest() > last - checkpoints
        });

        let deletions = job.bucket.count("POST", "") + job.bucket.count("DELETE", "");
        let (taken, files) = (job.newest() as usize, job.bucket.paths().len());
        println!(
            "growth: {taken} checkpoints, {size}: {deletions} deletions, {files} files, {}",
            job.processes()
        );
        assert!(deletions <= 2 * taken + 2);
    }
}

#[test]
#[ignore = "it measures times: make growth"]
fn measure_a_wide_job_with_little_state() {
    let mut job =
        Job::new(Backend::Memory, Size { parallelism: 128, workers: 2, accounts: 10_000 });
    job.let_checkpoints_expire();
    job.fill(&[]);

    let mut longest = Duration::ZERO;
    for _ in 0..20 {
        let (last, began) = (job.newest(), Instant::now());
        until("it takes a checkpoint", || job.newest() > last);
        longest = longest.max(began.elapsed());
    }
    println!("growth: a checkpoint each second, {}: longest gap {longest:.1?}", job.size);

    job.resume("failure", &[]);
    job.finish(&[]);
}

#[test]
#[ignore = "it measures times: make growth"]
fn measure_a_restore_by_the_same_build_and_by_another() {
    let mut job =
        Job::new(Backend::RocksDb, Size { parallelism: 4, workers: 0, accounts: 4_000_000 });
    job.state_megabytes = 48;
    job.fill(&[]);
    job.resume("failure", &[]);
    job.rebuild();
    job.resume("another build", &[]);

    let said = job.finish(&[]);
    assert!(said.contains("MB of saved state so far"), "{said}");
}
