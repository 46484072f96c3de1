//! Reads what a real Debezium writes into Kafka: JSON with and without schemas, and Avro.

use crate::values::{TYPES, parse_lines, typed_changes};
use integration_tests::dice::number;
use integration_tests::kafka::{self, Topic};
use integration_tests::processes::{root, run_command};
use integration_tests::servers;
use integration_tests::shop::Shop;
use serde_json::json;
use std::fs;
use std::process::Command;
use tidegate::connectors::kafka::StartingOffsets;
use tidegate::prelude::*;
use tidegate::testing;
use tidegate::window::Count;

/// Runs a job from scratch to the end of its topic, and returns its output.
fn read_topic(shop: &Shop, arguments: &str) -> String {
    let _ = fs::remove_dir_all(shop.path("checkpoints"));
    let _ = fs::remove_file(shop.path("letters"));
    shop.sql("TRUNCATE copy, totals; DROP TABLE IF EXISTS tidegate_commits");

    let ended =
        run_command(shop.job(arguments).env("TIDEGATE_KAFKA", kafka::broker().expect("it runs")));
    assert_eq!(ended.code, Some(0), "{arguments}: {}", ended.stderr);
    ended.stdout
}

#[test]
fn sums_and_values_equal_those_of_the_database() {
    let (Some(script), Some(broker), Some(registry), Some(shop)) =
        (servers::debezium(), kafka::broker(), servers::schema_registry(), Shop::new(1000))
    else {
        return;
    };
    let prefix = format!("shop{:x}", fastrand::u64(..));
    let changes = number("TIDEGATE_CHANGES").unwrap_or(5000);
    shop.sql(TYPES);

    let mut debezium = shop.spawn(
        Command::new(root().join(script)).args(["kafka", &shop.url, broker, &registry, &prefix]),
    );
    shop.until(&mut debezium, "it has read the snapshot", || {
        shop.read("stdout").contains("public.types")
    });
    shop.sql(&format!("SELECT change({changes}, 2000); UPDATE types SET line = 2"));
    shop.sql(
        "ALTER TABLE types REPLICA IDENTITY DEFAULT; UPDATE types SET amount = 1; TRUNCATE types",
    );
    shop.sql("SELECT pg_logical_emit_message(true, 'test', 'end')");
    shop.until(&mut debezium, "it has sent all", || shop.read("stdout").contains("message"));
    drop(debezium);

    let avro = format!("--registry=http://{registry}/apis/ccompat/v6");
    for (format, option) in [("plain", ""), ("schemas", ""), ("avro", &avro)] {
        let read = |job: &str, table: &str| {
            read_topic(&shop, &format!("{job} {option} --topic={format}.{prefix}.{table}"))
        };
        read("copy --parallelism=2", "public.orders");
        assert!(shop.is_copied(), "{format}");
        assert_eq!(read("types", "message"), "");
        println!("{format}: the copy and the sums equal the database's after {changes} changes");

        // Without a schema, nothing says that a text is a decimal.
        if format != "plain" {
            assert_eq!(
                parse_lines(&read("types --letters", "public.types")),
                typed_changes(),
                "{format}"
            );
            let letters = shop.read("letters");
            assert!(
                letters.contains("lacks a long value") && letters.contains("was truncated"),
                "{letters}"
            );
        }
    }
}

#[test]
fn the_event_time_is_that_of_the_database() {
    let Some(broker) = kafka::broker() else { return };
    let topic = Topic::new(broker, "times", 1);
    let envelope =
        json!({ "op": "c", "before": "ignored", "after": 7, "ts_ms": 2, "source": { "ts_ms": 1 } });
    topic.append(0, Some(r#"{"id":5}"#), Some(envelope.to_string().as_bytes()), 3);
    topic.flush();

    let source = KafkaSource::debezium::<u8, u8>()
        .bootstrap_servers(broker)
        .topic(&topic.name)
        .starting_offsets(StartingOffsets::Earliest)
        .bounded(true);
    let output = testing::run(1, |env| {
        let changes = env
            .source("in", source.build().unwrap())
            .watermarks(WatermarkStrategy::bounded_out_of_orderness(Duration::ZERO));
        let counts = changes
            .key_by(|change| change.key)
            .window(Tumbling::event_time(Duration::from_millis(1)))
            .aggregate(Count);
        counts.map(|count| (count.key, count.window.start))
    });
    assert_eq!(output.unwrap().values(), [(5, Timestamp(1))]);
}

#[test]
fn a_compacted_topic_is_a_table() {
    let (Some(broker), Some(shop)) = (kafka::broker(), Shop::new(0)) else { return };
    let topic = Topic::new(broker, "compacted", 1);
    for (id, cents) in [(1, Some(10)), (2, Some(20)), (1, None), (2, Some(21))] {
        let row = cents.map(|cents| json!({ "id": id, "customer": 7, "cents": cents }).to_string());
        topic.append(0, Some(&id.to_string()), row.as_deref().map(str::as_bytes), 1);
    }
    topic.flush();

    read_topic(&shop, &format!("copy --compacted --topic={}", topic.name));
    assert_eq!(shop.sql("TABLE copy; TABLE totals"), "2 7 21 7 21");
}
