//! Tests of the Kafka source with a real broker: order and end of the input, event time, recovery, rescaling and
//! errors.

mod changes;
mod metrics;
mod mock;
mod pace;
mod positions;
mod rescale;
mod trouble;
mod values;

use integration_tests::kafka::{Topic, broker};
use integration_tests::until;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::SeqCst};
use tidegate::actors::checkpoint_storage::LocalStorage;
use tidegate::actors::checkpointing::{Checkpointing, Restore};
use tidegate::connectors::DeadLetters;
use tidegate::connectors::kafka::source::{Deserializer, KafkaSourceBuilder};
use tidegate::connectors::kafka::{EventTime, KafkaSource, StartingOffsets};
use tidegate::engine::checkpoint::{CheckpointSettings, RestartStrategy};
use tidegate::prelude::*;

fn source_of<D: Deserializer>(builder: KafkaSourceBuilder<D>, topic: &Topic) -> KafkaSource<D> {
    let broker = broker().expect("a topic has a broker");
    let builder = builder.bootstrap_servers(broker).topic(&topic.name);
    builder.bounded(true).build().expect("these settings are sound")
}

/// Writes numbers to all partitions. The timestamp of number n is n + 1 seconds.
fn numbered(topic: &Topic, partitions: i32, numbers: std::ops::Range<i64>) {
    for n in numbers {
        let value = n.to_string();
        topic.append(
            (n % i64::from(partitions)) as i32,
            None,
            Some(value.as_bytes()),
            (n + 1) * 1000,
        );
    }
    topic.flush();
}

#[test]
fn every_record_is_read_once_at_any_parallelism() {
    let Some(broker) = broker() else { return };
    let topic = Topic::new(broker, "once", 8);
    numbered(&topic, 8, 0..5000);
    for parallelism in [1, 3, 10] {
        let output = tidegate::testing::run(parallelism, |env| {
            env.source("numbers", source_of(KafkaSource::string(), &topic))
        });
        let output = output.unwrap();
        assert!(output.iter().all(|(at, n)| at.0 == (n.parse::<i64>().unwrap() + 1) * 1000));
        let mut values: Vec<i64> = output.values().iter().map(|n| n.parse().unwrap()).collect();
        values.sort_unstable();
        assert_eq!(values, (0..5000).collect::<Vec<_>>());
    }
}

#[test]
fn an_empty_topic_ends_at_once() {
    let Some(broker) = broker() else { return };
    let topic = Topic::new(broker, "empty", 3);
    let output = tidegate::testing::run(2, |env| {
        env.source("nothing", source_of(KafkaSource::bytes(), &topic))
    });
    assert!(output.unwrap().is_empty());
}

#[test]
fn no_record_is_late_because_another_partition_is_ahead() {
    let Some(broker) = broker() else { return };
    let topic = Topic::new(broker, "ahead", 4);
    // A source that read one partition after the other would be hours ahead in some of them.
    for partition in 0..4 {
        for n in 0..3000 {
            topic.append(partition, None, Some(b"x"), 1 + n * 10_000);
        }
    }
    topic.flush();
    for parallelism in [1, 2] {
        let output = tidegate::testing::run(parallelism, |env| {
            env.source("events", source_of(KafkaSource::bytes(), &topic))
                .watermarks(WatermarkStrategy::monotonous())
                .key_by(|_| ())
                .window(Tumbling::event_time(Duration::from_secs(3600)))
                .count()
                .map(|w| (w.window.start.millis(), w.value))
        });
        let output = output.unwrap();
        assert_eq!(output.result.late(), 0);
        let counts = output.sorted();
        assert_eq!(counts.iter().map(|(_, count)| count).sum::<u64>(), 12_000);
        assert_eq!(counts.len(), 9);
    }
}

#[derive(Clone)]
struct ToSide(SideOutput<Vec<u8>>, SideBuffer<Vec<u8>>);

impl tidegate::operator::Operator<Vec<u8>> for ToSide {
    type Out = ();

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.1 = context.side_output(&self.0);
        Ok(())
    }

    fn process<C: Collector<()>>(&mut self, at: Timestamp, value: Vec<u8>, _: &mut C) -> Result {
        self.1.collect(at, value);
        Ok(())
    }

    fn state(&mut self, _: &mut tidegate::operator::StateVisitor<'_>) -> Result {
        Ok(())
    }
}

#[test]
fn records_keep_their_partition_through_a_box_and_a_side_output() {
    let Some(broker) = broker() else { return };
    let topic = Topic::new(broker, "boxed", 2);
    // One partition is days ahead, and too short to fill a buffer.
    for n in 0..5000 {
        topic.append(0, None, Some(b"x"), 1 + n * 10_000);
    }
    topic.append(1, None, Some(b"x"), 1_000_000_000);
    topic.flush();

    for has_side in [false, true] {
        let output = tidegate::testing::run(1, |env| {
            let source = env.source("events", source_of(KafkaSource::bytes(), &topic));
            let events = if has_side {
                let tag = SideOutput::new("all");
                let (main, side) = source
                    .operate("divert", ToSide(tag.clone(), SideBuffer::default()))
                    .side_output(&tag);
                main.sink("nothing", BlackHole);
                side
            } else {
                source.boxed()
            };

            events
                .watermarks(WatermarkStrategy::monotonous())
                .key_by(|_| ())
                .window(Tumbling::event_time(Duration::from_secs(60)))
                .count()
        });
        assert_eq!(output.unwrap().result.late(), 0, "with a side output: {has_side}");
    }
}

#[test]
fn starting_offsets_are_kept() {
    let Some(broker) = broker() else { return };
    let topic = Topic::new(broker, "starts", 2);
    numbered(&topic, 2, 0..10);
    let from = |starting: StartingOffsets| {
        let output = tidegate::testing::run(1, |env| {
            let builder = KafkaSource::string()
                .starting_offsets(starting)
                .group_id(format!("{}-g", topic.name));
            env.source("numbers", source_of(builder, &topic))
        });
        let mut values: Vec<i64> =
            output.unwrap().values().iter().map(|n| n.parse().unwrap()).collect();
        values.sort_unstable();
        values
    };
    assert_eq!(from(StartingOffsets::Earliest), (0..10).collect::<Vec<_>>());
    assert_eq!(from(StartingOffsets::Latest), [0i64; 0]);
    assert_eq!(from(StartingOffsets::Timestamp(Timestamp(8000))), [7, 8, 9]);
    assert_eq!(from(StartingOffsets::Timestamp(Timestamp(99_000))), [0i64; 0]);
    let explicit = BTreeMap::from([((topic.name.clone(), 1), 4)]);
    assert_eq!(from(StartingOffsets::Explicit(explicit)), [0, 2, 4, 6, 8, 9]);
    assert_eq!(from(StartingOffsets::Group), (0..10).collect::<Vec<_>>(), "nothing is committed");
}

#[test]
fn bad_records_are_put_aside_with_their_place() {
    let Some(broker) = broker() else { return };
    let topic = Topic::new(broker, "bad", 1);
    topic.append(0, None, Some(b"{\"n\":1}"), 1);
    topic.append(0, Some("k"), Some(b"{oops"), 2);
    topic.append(0, Some("k"), None, 3);
    topic.append(0, None, Some(b"{\"n\":4}"), 4);
    topic.flush();
    let folder = tempfile::tempdir().unwrap();
    let letters = folder.path().join("letters.jsonl");
    let output = tidegate::testing::run(1, |env| {
        let builder =
            KafkaSource::json::<BTreeMap<String, i64>>().on_error(DeadLetters::file(&letters));
        env.source("events", source_of(builder, &topic)).map(|event| event["n"])
    });
    assert_eq!(output.unwrap().sorted(), [1, 4]);
    let letters = std::fs::read_to_string(&letters).unwrap();
    assert!(letters.contains(&format!("\"{}[0]@1\"", topic.name)), "{letters}");
    assert!(letters.contains("{oops") && letters.contains("the value is null"), "{letters}");
    let failed = tidegate::testing::run(1, |env| {
        env.source("events", source_of(KafkaSource::json::<BTreeMap<String, i64>>(), &topic))
    });
    let error = failed.err().unwrap().to_string();
    assert!(error.contains("[0]@1") && error.contains("JSON"), "{error}");
    // Nulls may be what is meant.
    let output = tidegate::testing::run(1, |env| {
        env.source("events", source_of(KafkaSource::string().nullable(), &topic))
    });
    assert_eq!(output.unwrap().values().iter().filter(|v| v.is_none()).count(), 1);
}

#[test]
fn event_time_can_be_in_a_header() {
    use rdkafka::message::{Header, OwnedHeaders};
    use rdkafka::producer::BaseRecord;
    let Some(broker) = broker() else { return };
    let topic = Topic::new(broker, "header", 1);
    for (value, at) in [("a", "5000"), ("b", "never")] {
        let headers = OwnedHeaders::new().insert(Header { key: "event-time", value: Some(at) });
        topic.send(BaseRecord::to(&topic.name).payload(value.as_bytes()).headers(headers));
    }
    topic.flush();
    let output = tidegate::testing::run(1, |env| {
        let builder = KafkaSource::string().event_time(EventTime::Header("event-time".into()));
        env.source("events", source_of(builder.on_error(OnError::Skip), &topic))
    });
    let output = output.unwrap();
    assert_eq!(output[..], [(Timestamp(5000), "a".to_owned())]);
}

/// Runs a job that counts numbers in windows, fails several times, and resumes from its checkpoints.
fn counted(
    topic: &Topic,
    parallelism: u32,
    failures: u32,
    store: &std::path::Path,
    restore: Restore,
) -> BTreeMap<i64, u64> {
    let env = recovering(parallelism, store, restore);
    let collect = Collect::new();
    let group = format!("{}-{failures}", topic.name);
    env.source("numbers", source_of(KafkaSource::string().group_id(&group), topic))
        .map(parse_with_failures(failures))
        .watermarks(WatermarkStrategy::monotonous())
        .key_by(|n| n % 10)
        .window(Tumbling::event_time(Duration::from_secs(1_000_000)))
        .count()
        .map(|w| (w.key, w.value))
        .sink("counts", collect.clone());
    env.execute("counted").expect("it runs");
    collect.take().into_iter().map(|(_, count)| count).collect()
}

/// Returns the environment of a job that restarts at once from its frequent checkpoints.
fn recovering(parallelism: u32, store: &std::path::Path, restore: Restore) -> StreamEnv {
    let mut checkpointing = Checkpointing::new(Arc::new(LocalStorage::new(store)));
    checkpointing.restart =
        RestartStrategy::FixedDelay { attempts: 20, delay: Duration::from_millis(1) };
    checkpointing.restore = restore;

    let mut env = StreamEnv::with_parallelism(parallelism);
    env.settings_mut().checkpoints = Some(CheckpointSettings::every(Duration::from_millis(20)));
    env.run_settings_mut().checkpointing = Some(checkpointing);
    env
}

/// Returns a function that parses numbers, and panics at each 7,000th until it has failed so often.
fn parse_with_failures(failures: u32) -> impl Fn(String) -> i64 + Clone + Send + Sync {
    let (failed, seen) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicU64::new(0)));
    move |number| {
        if seen.fetch_add(1, SeqCst) % 7000 == 6999 && failed.fetch_add(1, SeqCst) < failures {
            panic!("as planned");
        }
        number.parse().unwrap_or(-1)
    }
}

#[test]
fn after_failures_nothing_is_missing_and_nothing_is_doubled() {
    let Some(broker) = broker() else { return };
    let topic = Topic::new(broker, "failures", 8);
    numbered(&topic, 8, 0..40_000);
    let store = tempfile::tempdir().unwrap();
    for parallelism in [2, 3, 1] {
        let folder = store.path().join(parallelism.to_string());
        let counts = counted(&topic, parallelism, 4, &folder, Restore::Nothing);
        assert_eq!(counts.len(), 10);
        assert_eq!(counts.into_values().collect::<BTreeSet<_>>(), BTreeSet::from([4000]));
    }

    // librdkafka holds a commit until it has reached the group's coordinator, also while a failed attempt closes in the background.
    // Such a commit can follow the last one of a job that ends so soon, so this run has no failure.
    counted(&topic, 1, 0, &store.path().join("undisturbed"), Restore::Nothing);
    let group = format!("{}-0", topic.name);
    until("the group has the offset of the job", || topic.committed(&group, 0) == Some(5000));
}

#[test]
fn after_failures_the_group_has_the_offset_of_the_job() {
    let Some(broker) = broker() else { return };
    let topic = Topic::new(broker, "failing-group", 1);
    numbered(&topic, 1, 0..30_000);
    let store = tempfile::tempdir().unwrap();

    let env = recovering(1, store.path(), Restore::Nothing);
    let source =
        KafkaSource::string().bootstrap_servers(broker).topic(&topic.name).group_id(&topic.name);
    env.source("numbers", source.build().unwrap())
        .map(parse_with_failures(4))
        .sink("out", Collect::new());
    let job = env.start("group").unwrap();

    until("the group has the offset of the job", || {
        topic.committed(&topic.name, 0) == Some(30_000)
    });
    job.cancel();
}
