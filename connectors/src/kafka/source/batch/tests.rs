//! Reads batches from librdkafka's own cluster, which runs in this process. `make valgrind` runs these tests, too.

use crate::format::{Decoded, Decoder, Message};
use crate::kafka::source::{Deserializer, KafkaSourceBuilder};
use crate::kafka::{KafkaSource, StartingOffsets};
use crate::kit::testing::Reading;
use rdkafka::ClientConfig;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::{BaseProducer, BaseRecord, DefaultProducerContext, Producer};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

const MESSAGES: usize = 600;

type Cluster = MockCluster<'static, DefaultProducerContext>;

/// The key, the value and the headers of a message.
type Parts = (Option<Vec<u8>>, Option<Vec<u8>>, Vec<(String, Option<Vec<u8>>)>);

fn parts(number: usize) -> Parts {
    let field = |choice: usize| {
        [None, Some(Vec::new()), Some(number.to_string().into())][choice % 3].clone()
    };
    let headers = (0..number % 4).map(|header| (format!("header {header}"), field(header)));
    (field(number), field(number / 3), headers.collect())
}

fn filled_cluster() -> Cluster {
    let cluster = MockCluster::new(1).expect("librdkafka has one");
    cluster.create_topic("parts", 1, 1).expect("the name is free");
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap_servers())
        .create()
        .expect("the settings are valid");

    for number in 0..MESSAGES {
        let (key, value, headers) = parts(number);
        let headers = headers.iter().map(|(key, value)| Header { key, value: value.as_ref() });
        let mut record = BaseRecord::to("parts").timestamp(1 + number as i64);
        record.key = key.as_ref();
        record.payload = value.as_ref();
        record.headers = Some(headers.fold(OwnedHeaders::new(), OwnedHeaders::insert));
        assert!(producer.send(record).is_ok());
    }
    producer.flush(Duration::from_secs(60)).expect("the cluster answers");
    cluster
}

fn open<D: Deserializer>(
    cluster: &Cluster,
    source: KafkaSourceBuilder<D>,
) -> Reading<KafkaSource<D>> {
    let source = source.bootstrap_servers(cluster.bootstrap_servers()).topic("parts");
    Reading::open(&source.build().expect("the settings are valid"), 0, 1).expect("it opens")
}

#[test]
fn each_part_of_a_message_is_read_with_any_budget() {
    let cluster = filled_cluster();
    let expected: Vec<_> = (0..MESSAGES).map(|number| (1 + number as i64, parts(number))).collect();

    for budget in [1, 100, 1000] {
        let source = KafkaSource::with(|record| {
            let copy = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
            let headers = record.headers().map(|(name, value)| (name.to_owned(), copy(value)));
            Ok::<Parts, String>((copy(record.key()), copy(record.value()), headers.collect()))
        });
        let mut reading = open(&cluster, source);
        reading.some(MESSAGES, budget).unwrap();

        let read: Vec<_> =
            reading.take_records().into_iter().map(|(at, parts)| (at.0, parts)).collect();
        assert_eq!(read, expected);
    }
}

/// Lets each seventh message wait once.
#[derive(Clone, Default)]
struct Hesitant {
    calls: u32,
}

impl Decoder for Hesitant {
    type Item = Vec<u8>;

    fn decode(&mut self, message: &Message<'_>) -> Decoded<Vec<u8>> {
        self.calls += 1;
        if self.calls.is_multiple_of(7) {
            Decoded::Pending
        } else {
            Decoded::Record(message.bytes().to_vec())
        }
    }
}

#[test]
fn the_rest_of_a_batch_waits_with_a_pending_message() {
    let cluster = filled_cluster();
    let mut reading = open(&cluster, KafkaSource::decoder(Hesitant::default()).nullable());
    reading.some(MESSAGES, 1000).unwrap();

    let values = reading.take_records().into_iter().map(|(_, value)| value);
    assert!(values.eq((0..MESSAGES).map(|number| parts(number).1)));
}

#[test]
fn a_panic_within_a_batch_leaves_the_position_at_its_message() {
    let cluster = filled_cluster();
    let source = KafkaSource::with(|record| {
        assert_ne!(record.offset(), 10);
        Ok::<_, String>(record.headers().count())
    });
    let mut reading = open(&cluster, source);

    assert!(catch_unwind(AssertUnwindSafe(|| reading.some(MESSAGES, 1000))).is_err());
    assert_eq!((reading.kept(), reading.position()), (10, "parts[0]@10".to_owned()));
}

#[test]
fn an_error_within_a_batch_names_its_partition() {
    let cluster = filled_cluster();
    let beyond = StartingOffsets::Explicit([(("parts".to_owned(), 0), 9999)].into());
    let mut reading = open(&cluster, KafkaSource::bytes().starting_offsets(beyond));

    let error = reading.some(1, 1000).unwrap_err().to_string();
    assert!(error.contains("offset 9999 of parts[0] not found"), "{error}");
}
