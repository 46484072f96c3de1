//! Jobs at full size on a cluster: wide, large and old. They take many minutes, so only `make growth-cluster` runs them.

mod age;
mod job;

use integration_tests::dice::number;
use job::{Job, Size};

/// Takes a job through the loss of a TaskManager, a rescale and an upgrade. The rescale may read this many times the state.
fn change_all(job: &mut Job, parallelism: u32, most_for_rescale: f64) {
    assert!(job.measure("loss of a TaskManager", Job::lose_a_taskmanager) <= 1.2);
    assert!(job.measure("rescale", |job| job.rescale(parallelism)) <= most_for_rescale);

    job.add_taskmanagers(job.size.taskmanagers);
    assert!(job.measure("upgrade", Job::upgrade) <= 1.2);
}

#[test]
#[ignore = "make growth-cluster"]
fn a_wide_job_reads_its_state_once_in_each_change() {
    let size = Size { taskmanagers: 50, parallelism: 200, accounts: 2_000_000, bytes: 100 };
    let mut job = Job::start(size, &["--state-backend=memory", "--checkpoint-interval=5000"]);
    change_all(&mut job, 180, 1.2);
    job.check_all_accounts();
}

#[test]
#[ignore = "make growth-cluster"]
fn a_large_job_reads_its_state_once_in_each_change() {
    let megabytes = number("TIDEGATE_GROWTH_MEGABYTES").unwrap_or(8_000);
    for megabytes in [megabytes / 10, megabytes] {
        let accounts = (megabytes * 1_000).next_multiple_of(400);
        let size = Size { taskmanagers: 2, parallelism: 4, accounts, bytes: 1_000 };
        let mut job = Job::start(size, &["--state-backend=rocksdb", "--checkpoint-interval=5000"]);
        change_all(&mut job, 3, 2.0);

        // The check empties each account. Writing all of them again would take six times the state on the disk.
        job.size.bytes = 0;
        let savepoint = job.stop_with_savepoint();
        assert!(job.measure("savepoint", |job| job.resume_from(&savepoint)) <= 1.2);
        job.check_all_accounts();
    }
}
