//! Jobs that end for good in the middle of a transaction. Consumers of committed records must not wait until it
//! expires.

use crate::topics::{Orders, broker, committed_values, open_transactions, put};
use crate::worker::{Life, Worker};
use integration_tests::PATIENCE;

/// A record of another producer, which comes after those of the job.
const LATER: &str = "later";

/// Waits for the end of a job, and checks that its output blocks no consumer.
fn verify_end(mut worker: Worker, orders: &Orders, reason: &str) {
    match worker.live(PATIENCE) {
        Life::Ended(code, complaint) => {
            assert_eq!(code, Some(101), "{complaint}");
            assert!(complaint.contains(reason), "{complaint}");
        }
        Life::Killed => panic!("it does not end: {}", worker.complaint()),
    }
    // Runs before the broker's own tool, whose start takes as long as some transactions.
    put(&orders.output, "key", LATER);
    let committed = committed_values(&orders.address, &orders.output);
    assert!(
        committed.contains(&LATER.as_bytes().to_vec()),
        "a consumer of committed records doesn't get the later record"
    );
    let open = open_transactions(&orders.address, &orders.output);
    assert_eq!(open, Vec::<String>::new(), "transactions are left open");
}

#[test]
fn a_job_that_fails_while_it_sends_leaves_no_transaction_open() {
    let Some(_) = broker() else { return };
    for (step, processes) in [("after_produce", 1), ("before_commit", 2)] {
        println!("{step}, {processes} processes");
        let orders = Orders::produce(4000);
        let folder = tempfile::tempdir().expect("a folder");
        let worker = Worker::start_failing(&orders, folder.path(), step, processes);
        verify_end(worker, &orders, "failpoint");
    }
}

#[test]
fn a_job_that_fails_while_it_takes_over_leaves_no_transaction_open() {
    let Some(_) = broker() else { return };
    let orders = Orders::produce(4000);
    let folder = tempfile::tempdir().expect("a folder");
    let worker = Worker::start_failing(&orders, folder.path(), "takeover_produced", 1);
    verify_end(worker, &orders, "failpoint");
}

#[test]
fn a_job_that_is_cancelled_while_it_sends_leaves_no_transaction_open() {
    let Some(_) = broker() else { return };
    let orders = Orders::produce(1);
    let folder = tempfile::tempdir().expect("a folder");
    let worker = Worker::start_cancelled(&orders, folder.path(), "after_part");
    verify_end(worker, &orders, "was cancelled");
}
