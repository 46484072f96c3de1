//! Tests of the sink's builder: presets and timeouts.

use super::*;

#[test]
fn transactions_linger_less() {
    let sink = KafkaSink::<String>::string().bootstrap_servers("localhost:9092").topic("t");
    assert_eq!(sink.settings.producer().unwrap().get("linger.ms"), Some("5"));
    assert_eq!(sink.settings.transactional("id").unwrap().get("linger.ms"), Some("1"));
}

/// Compares the properties that librdkafka gets, with and without transactions.
#[test]
fn presets_set_their_properties_and_user_properties_override_them() {
    type Preset = fn(KafkaSinkBuilder<String>) -> KafkaSinkBuilder<String>;
    let table: [(Preset, &[(&str, &str)]); 4] = [
        (|sink| sink, &[("queue.buffering.max.kbytes", "65536")]),
        (
            KafkaSinkBuilder::balanced,
            &[
                ("batch.size", "16384"),
                ("linger.ms", "5"),
                ("compression.type", "snappy"),
                ("max.in.flight.requests.per.connection", "1"),
            ],
        ),
        (
            KafkaSinkBuilder::high_throughput,
            &[
                ("batch.size", "65536"),
                ("linger.ms", "10"),
                ("queue.buffering.max.kbytes", "65536"),
            ],
        ),
        (
            KafkaSinkBuilder::low_latency,
            &[
                ("sticky.partitioning.linger.ms", "10"),
                ("linger.ms", "0"),
                ("compression.type", "none"),
            ],
        ),
    ];
    for (preset, expected) in table {
        let local = KafkaSink::<String>::string().bootstrap_servers("localhost:9092");
        let sink = preset(local.topic("t").property("metadata.max.age.ms", "77777"));
        let plain = sink.settings.producer().unwrap();
        let transactional = sink.settings.transactional("id").unwrap();
        for (name, value) in expected {
            assert_eq!(plain.get(name), Some(*value), "{name}");
            assert_eq!(transactional.get(name), Some(*value), "{name}");
        }
        // With librdkafka's default, retries end with `outage_timeout`.
        assert_eq!(plain.get("retries"), None);
        assert_eq!(transactional.get("retries"), None);
        assert_eq!(plain.get("acks"), Some("all"));
        assert_eq!(plain.get("enable.idempotence"), Some("true"));
        assert_eq!(transactional.get("transaction.timeout.ms"), Some("900000"));
        let custom = sink.property("queue.buffering.max.ms", "77");
        let custom = custom.settings.producer().unwrap();
        assert_eq!(custom.get("linger.ms"), Some("77"), "what is set wins");
        assert_eq!(custom.get("queue.buffering.max.ms"), None);
    }
}

#[test]
fn the_transaction_timeout_must_cover_the_checkpoint_interval() {
    let sink = KafkaSink::<String>::string().exactly_once("t");
    let timeout = Duration::from_secs(60);
    let settings = sink.transaction_timeout(timeout).settings;
    assert!(settings.check_interval(timeout).is_ok());
    let longer = settings.check_interval(Duration::from_secs(61));
    let said = longer.unwrap_err().to_string();
    assert!(said.contains("60s is shorter than the checkpoint interval of 61s"), "{said}");
}

#[test]
fn a_broker_that_vanishes_blocks_no_client_for_longer_than_30_s() {
    let sink = |seconds| {
        KafkaSink::<String>::string()
            .bootstrap_servers("localhost:9092")
            .topic("t")
            .exactly_once("t")
            .transaction_timeout(Duration::from_secs(seconds))
    };
    let timeout =
        |config: &rdkafka::ClientConfig| config.get("socket.timeout.ms").map(str::to_owned);
    let plain = sink(900).settings.producer().unwrap();
    assert_eq!(timeout(&plain).as_deref(), Some("30000"));
    for (transaction, expected) in [(900, "30000"), (5, "5000")] {
        let transactional = sink(transaction).settings.transactional("id").unwrap();
        assert_eq!(timeout(&transactional).as_deref(), Some(expected));
        assert!(sink(transaction).build().is_ok());
    }
    // Brokers may wait this long for their replicas before they respond.
    let patient = sink(900).property("request.timeout.ms", "45000");
    let patient = patient.settings.transactional("id").unwrap();
    assert_eq!(timeout(&patient).as_deref(), Some("45000"));
    let custom = sink(900).property("socket.timeout.ms", "7000");
    let custom = custom.settings.transactional("id").unwrap();
    assert_eq!(timeout(&custom).as_deref(), Some("7000"));
}

#[test]
fn batches_stay_below_the_limit_of_the_topic() {
    type Preset = fn(KafkaSinkBuilder<String>) -> KafkaSinkBuilder<String>;
    let table: [(Preset, usize, Option<&str>); 5] = [
        (|sink| sink, 50_000, Some("50000")),
        // Kafka's default is longer than librdkafka's batches.
        (|sink| sink, 1_048_588, None),
        (KafkaSinkBuilder::high_throughput, 50_000, Some("50000")),
        (KafkaSinkBuilder::balanced, 50_000, Some("16384")),
        (|sink| sink.property("batch.size", "70000"), 50_000, Some("50000")),
    ];
    for (preset, limit, expected) in table {
        let sink = KafkaSink::<String>::string().bootstrap_servers("localhost:9092");
        let mut settings = preset(sink.topic("t")).settings;
        settings.topic_limit = Some(limit);
        let transactional = settings.transactional("id").unwrap();
        for config in [settings.producer().unwrap(), transactional] {
            assert_eq!(config.get("batch.size"), expected);
        }
    }
}
