//! The autoscaler on backlogs in Kafka, with its default thresholds. `TIDEGATE_DEFAULT_TIMES=1` keeps its times, too.

use super::{count_changes, shows, start_cluster};
use crate::wait;
use integration_tests::cluster::Cluster;
use integration_tests::dice::number;
use integration_tests::kafka::{Topic, broker};
use integration_tests::rush::{self, HASTY, decisions, scaling_of};
use integration_tests::{PATIENCE, until};
use rdkafka::producer::Producer;
use std::time::Duration;

/// Starts a cluster with a job of one slot that reads a topic.
fn start_job(servers: &str, topic: &Topic, options: &str) -> (Cluster, String) {
    let times = number("TIDEGATE_DEFAULT_TIMES").map_or(HASTY, |_| &[]);
    let cluster = start_cluster(times, "1");
    let job = rush::submit(
        &cluster,
        &format!("--topic {servers}/{} --parallelism 1 {options}", topic.name),
        &[],
    );
    cluster.until(&job, "RUNNING");
    (cluster, job)
}

/// Returns the first decision that is not caused by other programs on this machine, after skipping some.
fn decision(cluster: &Cluster, job: &str, skipped: usize) -> Option<String> {
    let mut decisions =
        decisions(cluster, job).into_iter().filter(|text| !text.contains("Other programs"));
    decisions.nth(skipped).inspect(|text| println!("{text}"))
}

#[test]
fn a_backlog_gets_one_slot_for_each_partition() {
    let Some(servers) = broker() else { return };
    let topic = Topic::new(servers, "behind", 2);
    // A core needs ten minutes for these.
    for n in 0..6_000_000 {
        topic.append(n % 2, None, Some(b"1"), 1);
    }
    topic.flush();

    let (cluster, job) = start_job(servers, &topic, "");
    for (skipped, size) in ["1 -> 2 slots", "stays at 2 slots"].iter().enumerate() {
        let mut text = None;
        until("the autoscaler decides", || {
            text = decision(&cluster, &job, skipped);
            text.is_some()
        });
        assert!(text.is_some_and(|text| text.contains(size) && text.contains("has 2 partitions")));
    }
    shows(&cluster, &job, "has 2 partitions");
}

#[test]
fn a_pause_for_alignment_is_no_overload() {
    let Some(servers) = broker() else { return };
    let topic = Topic::new(servers, "aligned", 2);
    let (cluster, job) = start_job(servers, &topic, "--problem alignment");

    let mut time = 0;
    let mut text = None;
    until("the autoscaler decides", || {
        time += 100;
        topic.append(0, None, Some(b"1"), time);
        // A reader takes a few hundred records at once, which must last for a while.
        for _ in 0..100 {
            topic.append(1, None, Some(b"1"), 5 * time);
        }
        text = decision(&cluster, &job, 0);
        text.is_some()
    });

    assert!(text.is_some_and(|text| text.contains("stays at 1 slot. Watermark alignment")));
    shows(&cluster, &job, "Watermark alignment");
}

#[test]
fn transactions_are_no_overload() {
    let Some(servers) = broker() else { return };
    let topic = Topic::new(servers, "transactions", 4);
    let producer = topic.transaction(&topic.name);
    let (cluster, job) = start_job(servers, &topic, "");

    // Half a core is enough for these.
    for _ in 0..4 {
        for partition in 0..4 {
            topic.append_in(&producer, partition, &vec!["1"; 15_000]);
        }
        wait(Duration::from_secs(12));
        producer.commit_transaction(PATIENCE).unwrap();
        producer.begin_transaction().unwrap();
        assert_eq!(count_changes(&cluster, &job), 0, "{:?}", decisions(&cluster, &job));
    }

    shows(&cluster, &job, "arrives in bursts");
    println!("{}", scaling_of(&cluster, &job)["text"]);
}
