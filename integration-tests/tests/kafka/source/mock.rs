//! Tests with librdkafka's mock cluster in this process, which run on machines without a broker, too.

use super::{numbered, trouble::follow};
use integration_tests::kafka::{Topic, mock_cluster};
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
use tidegate::connectors::kafka::KafkaSource;
use tidegate::connectors::kafka::source::{KafkaSourceBuilder, Text};
use tidegate::prelude::*;

/// The mock lacks a request that whole batches need, so this source falls back to librdkafka.
fn mocked(servers: &str) -> KafkaSourceBuilder<Text> {
    KafkaSource::string()
        .bootstrap_servers(servers)
        .topic("mocked")
        .property("tidegate.data.path", "auto")
}

fn sorted(values: Vec<String>) -> Vec<i64> {
    let mut numbers: Vec<i64> = values.iter().map(|n| n.parse().expect("it is a number")).collect();
    numbers.sort_unstable();
    numbers
}

#[test]
fn records_are_read_from_a_cluster_in_this_process() {
    let cluster = mock_cluster(2);
    cluster.create_topic("mocked", 4, 1).expect("the name is free");
    let topic = Topic::existing(&cluster.bootstrap_servers(), "mocked");
    numbered(&topic, 4, 0..2000);
    let source = || mocked(&cluster.bootstrap_servers());
    for parallelism in [1, 3] {
        let source = source().bounded(true).build().unwrap();
        let output = tidegate::testing::run(parallelism, |env| env.source("numbers", source));
        assert_eq!(sorted(output.unwrap().values()), Vec::from_iter(0..2000));
    }
    // An unbounded source, while brokers stop and restart.
    let mut down = false;
    let seen = follow(source().build().unwrap(), |seen| {
        if seen.len() == 2000 && !std::mem::replace(&mut down, true) {
            for broker in [1, 2] {
                cluster.broker_down(broker).expect("there is one");
                cluster.broker_up(broker).expect("there is one");
            }

            // The first producer has lost its connections, and may send a batch twice while it recovers.
            numbered(&Topic::existing(&cluster.bootstrap_servers(), "mocked"), 4, 2000..2100);
        }
        seen.len() >= 2100
    });
    assert_eq!(sorted(seen.unwrap()), Vec::from_iter(0..2100));
}

#[test]
fn a_first_offset_that_is_not_found_at_once_is_asked_for_again() {
    let cluster = mock_cluster(1);
    cluster.create_topic("mocked", 1, 1).expect("the name is free");
    numbered(&Topic::existing(&cluster.bootstrap_servers(), "mocked"), 1, 0..3);
    let expired = RDKafkaRespErr::RD_KAFKA_RESP_ERR_OFFSET_OUT_OF_RANGE;
    cluster.request_errors(RDKafkaApiKey::Fetch, &[expired]);

    let source = mocked(&cluster.bootstrap_servers());
    let seen = follow(source.build().unwrap(), |seen| seen.len() == 3);
    assert_eq!(seen.unwrap(), ["0", "1", "2"]);
}

#[test]
fn a_topic_that_nobody_made_is_one_clear_error() {
    let cluster = mock_cluster(1);
    let source = KafkaSource::bytes()
        .bootstrap_servers(cluster.bootstrap_servers())
        .topic("nowhere")
        .start_timeout(Duration::from_secs(1))
        .build()
        .unwrap();
    let error =
        tidegate::testing::run(1, |env| env.source("nothing", source)).err().unwrap().to_string();
    assert!(error.contains("topic 'nowhere' not found"), "{error}");
}
