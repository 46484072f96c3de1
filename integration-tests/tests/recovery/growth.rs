//! The costs of a job in a bucket, as counts. `make growth` adds ten times the parallelism and the workers.

use integration_tests::processes::{Running, example};
use integration_tests::s3_mock::{BUCKET, MockS3};
use integration_tests::until;
use std::process::{Command, Stdio};
use tidegate::operator::Clock;

/// The size of the subtasks' files once the job has seen most of its keys.
const FULL_STATE_BYTES: usize = 500_000;

#[derive(Clone, Copy, Debug)]
struct Size {
    parallelism: u32,
    workers: u32,
}

fn sizes() -> Vec<Size> {
    let mut sizes = vec![Size { parallelism: 6, workers: 3 }];
    if std::env::var_os("TIDEGATE_GROWTH").is_some() {
        sizes.push(Size { parallelism: 60, workers: 30 });
    }
    sizes
}

/// Starts a job that counts 100,000 keys, from its newest checkpoint.
fn start(bucket: &MockS3, size: Size) -> Running {
    let mut job = Command::new(example("counts"));
    job.envs(bucket.environment()).stdout(Stdio::null());
    job.args(["--checkpoint-dir", &format!("s3://{BUCKET}/state"), "--restore", "latest"]);
    job.args(["--checkpoint-interval", "200"]);
    job.args(["--source-rate", &(60_000 / size.parallelism).to_string()]);
    job.args(["--parallelism", &size.parallelism.to_string()]);
    job.args(["--workers", &size.workers.to_string()]);
    Running(job.spawn().expect("it starts"))
}

/// Returns the number of the newest complete checkpoint; 0 if there is none.
fn newest(bucket: &MockS3) -> u64 {
    let paths = bucket.paths();
    let numbers = paths
        .iter()
        .filter_map(|path| path.strip_suffix("/_metadata")?.rsplit_once("/chk-")?.1.parse().ok());
    numbers.max().unwrap_or(0)
}

/// Returns the paths of the subtasks' files of a checkpoint, and their size together.
fn files_of(bucket: &MockS3, checkpoint: u64) -> (Vec<String>, usize) {
    let mut paths = bucket.paths();
    let folder = format!("/chk-{checkpoint}/");
    paths.retain(|path| path.contains(&folder) && !path.contains("/_"));
    let bytes = paths.iter().filter_map(|path| bucket.object(path)).map(|file| file.len()).sum();
    (paths, bytes)
}

#[test]
fn a_restore_reads_the_state_once_with_any_number_of_workers() {
    for size in sizes() {
        // With the dates of this bucket, no checkpoint is deleted.
        let bucket = MockS3::start();
        let first = start(&bucket, size);
        let is_full = || files_of(&bucket, newest(&bucket)).1 >= FULL_STATE_BYTES;
        until("a checkpoint has most keys", is_full);
        drop(first);

        // A request of the first run may still complete one more checkpoint, so the second run says which one it reads.
        let last = newest(&bucket) + 1;
        let _second = start(&bucket, size);
        until("the job has resumed", || newest(&bucket) > last);
        let was_read = |checkpoint: &u64| {
            files_of(&bucket, *checkpoint).0.iter().any(|path| bucket.sent_bytes(path) > 0)
        };
        let restored = (1..=last).find(was_read).expect("it has read a checkpoint");

        let (files, state) = files_of(&bucket, restored);
        let read: usize = files.iter().map(|path| bucket.sent_bytes(path)).sum();
        let count = |method| files.iter().map(|path| bucket.count(method, path)).sum::<usize>();
        let requests = count("GET") + count("HEAD");
        let metadata = bucket.sent_bytes(&format!("state/counts/chk-{restored}/_metadata"));
        println!(
            "growth: restore, {size:?}: {read} of {state} bytes in {requests} requests, and {metadata} bytes of metadata"
        );
        assert!(read >= state && read <= state * 12 / 10);
        assert_eq!(count("HEAD"), 0);
    }
}

#[test]
fn an_old_checkpoint_is_deleted_with_a_few_requests_at_any_parallelism() {
    for size in sizes() {
        let bucket = MockS3::start();
        bucket.set_date(&Clock::System.now().to_string());
        let _job = start(&bucket, size);
        until("a checkpoint is complete", || newest(&bucket) > 0);
        let fifth = newest(&bucket) + 4;
        until("five are deleted", || {
            newest(&bucket) > fifth && files_of(&bucket, fifth).0.is_empty()
        });

        let deletions = bucket.count("POST", "") + bucket.count("DELETE", "");
        let checkpoints = newest(&bucket) as usize;
        println!(
            "growth: deletion, {size:?}: {deletions} requests after {checkpoints} checkpoints"
        );
        assert!(deletions <= 2 * checkpoints + 2);
    }
}
