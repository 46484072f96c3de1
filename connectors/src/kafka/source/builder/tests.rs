//! Tests of the source's builder: errors and presets.

use super::*;

fn refusal<D: Deserializer>(builder: KafkaSourceBuilder<D>) -> String {
    builder.build().err().map(|error| error.to_string()).unwrap_or_default()
}

#[test]
fn build_refuses_missing_and_contradictory_settings() {
    let local = || KafkaSource::string().bootstrap_servers("localhost:9092");
    assert!(refusal(local()).contains(".topic("));
    let zero_timeout = local().topic("a").outage_timeout(Duration::ZERO);
    assert!(refusal(zero_timeout).contains("outage_timeout"));
    let zero_interval = local().topic("a").discovery_interval(Duration::ZERO);
    assert!(refusal(zero_interval).contains("discovery_interval"));
    assert_eq!(refusal(local().topic("a").discovery_interval(None)), "");
    for (interval, refused) in [("0", true), ("10001", true), ("500", false)] {
        let builder = local().topic("a").property("statistics.interval.ms", interval);
        let said = refusal(builder);
        assert_eq!(said.contains("whether brokers answer"), refused, "{said}");
    }
    assert!(refusal(KafkaSource::string().topic("t")).contains("bootstrap_servers"));
    assert!(refusal(local().topic("a b")).contains("'a b'"));
    assert!(refusal(local().topic_pattern("(")).contains("'('"));
    assert!(refusal(local().topic("a").topic_pattern("b")).contains("leave out one"));
    assert!(
        refusal(local().topic("a").starting_offsets(StartingOffsets::Group)).contains("group_id")
    );
    assert!(
        refusal(local().topic("a").property("enable.auto.commit", "true")).contains("Tidegate")
    );
    assert_eq!(refusal(local().topic("a").topics(["b", "c"])), "");
}

#[test]
fn properties_override_presets() {
    use ConsumerPreset::{Balanced, HighThroughput, LowLatency, Standard};
    let local = |preset| {
        let source = KafkaSource::i64().bootstrap_servers("localhost:9092");
        source.topic("t").preset(preset)
    };
    type Values = &'static [(&'static str, Option<&'static str>)];
    let table: [(_, Values, usize); 4] = [
        (Standard, &[("fetch.min.bytes", None)], usize::MAX),
        (
            Balanced,
            &[
                ("fetch.min.bytes", Some("1048576")),
                ("fetch.wait.max.ms", Some("500")),
                ("max.partition.fetch.bytes", Some("2097152")),
                ("session.timeout.ms", Some("30000")),
                ("heartbeat.interval.ms", Some("3000")),
            ],
            usize::MAX,
        ),
        (
            HighThroughput,
            &[
                ("fetch.min.bytes", Some("2097152")),
                ("fetch.wait.max.ms", Some("1000")),
                ("max.partition.fetch.bytes", Some("2097152")),
            ],
            1000,
        ),
        (LowLatency, &[("fetch.min.bytes", Some("1")), ("fetch.wait.max.ms", Some("10"))], 100),
    ];
    for (preset, expected, records) in table {
        let source = local(preset).build().unwrap();
        for (name, value) in expected {
            assert_eq!(source.config.get(name), *value, "{name}");
        }
        assert_eq!(source.max_poll_records, records);
        assert_eq!(source.config.get("isolation.level"), Some("read_committed"));
        assert_eq!(source.config.get("enable.auto.commit"), Some("false"));
        let custom = local(preset).property("fetch.message.max.bytes", "77777");
        let custom = custom.max_poll_records(7).build().unwrap();
        assert_eq!(custom.config.get("max.partition.fetch.bytes"), Some("77777"));
        assert_eq!(custom.config.get("fetch.message.max.bytes"), None);
        assert_eq!(custom.max_poll_records, 7);
    }
}
