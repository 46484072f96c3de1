//! Formats with a real broker and a real schema registry.

mod apicurio;
mod clients;
mod random;
mod registry;

use integration_tests::kafka::{Topic, broker, total};
use integration_tests::until;
use registry::{Gate, registry, servers};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;
use tidegate::connectors::format::{Avro, Encoder, FormatContext, SchemaRegistry, Subject};
use tidegate::connectors::kafka::KafkaSinkBuilder;
use tidegate::connectors::kafka::source::{Deserializer, KafkaSourceBuilder};
use tidegate::connectors::{Collect, DeadLetters};
use tidegate::engine::sink::Sink;
use tidegate::engine::source::Source;
use tidegate::prelude::*;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    id: i64,
    cents: i64,
    coupon: Option<String>,
}

fn source<D: Deserializer>(builder: KafkaSourceBuilder<D>, topic: &Topic) -> KafkaSource<D> {
    builder
        .bootstrap_servers(broker().expect("it runs"))
        .topic(&topic.name)
        .build()
        .expect("valid settings")
}

fn sink<T: 'static>(builder: KafkaSinkBuilder<T>, topic: &Topic) -> KafkaSink<T> {
    builder
        .bootstrap_servers(broker().expect("it runs"))
        .topic(&topic.name)
        .build()
        .expect("valid settings")
}

fn read<S: Source<Item: Clone + Send>>(source: S) -> Result<Vec<S::Item>> {
    Ok(tidegate::testing::run(1, |env| env.source("input", source))?.values())
}

fn write<T: Clone + Send + Sync + Serialize + DeserializeOwned + 'static>(
    records: &[T],
    sink: impl Sink<T>,
) -> Result {
    let env = StreamEnv::with_parallelism(1);
    env.source("records", Values::new(records.to_vec())).sink("output", sink);
    env.execute("write").map(drop)
}

/// Returns the schema of orders with an id and these other fields.
fn schema(fields: &[Value]) -> String {
    let fields = [&[json!({ "name": "id", "type": "long" })], fields].concat();
    json!({ "type": "record", "name": "Order", "fields": fields }).to_string()
}

fn cents() -> Value {
    json!({ "name": "cents", "type": "int" })
}

fn coupon() -> Value {
    json!({ "name": "coupon", "type": ["null", "string"], "default": null })
}

/// Registers a schema for a topic, and returns the message of a record with it.
fn message(topic: &Topic, fields: &[Value], record: Value) -> Vec<u8> {
    let registry = SchemaRegistry::new(registry().expect("it runs"));
    let mut format = Avro::new(&registry)
        .register(schema(fields))
        .subject(Subject::Named(format!("{}-value", topic.name)));
    format
        .open(&format.begin(&FormatContext::default()).expect("it is registered"))
        .expect("it is valid");
    let mut bytes = Vec::new();
    format.encode(&record, &mut bytes).expect("it fits");
    bytes
}

/// Sends orders whose schema gains, loses and renames a field, then three damaged records, and the first one again.
fn send_changes(topic: &Topic, first: &[u8]) {
    let (town, amount) =
        (json!({ "name": "town", "type": "string" }), json!({ "name": "amount", "type": "long" }));
    let alias = json!({ "name": "amount", "type": "long", "aliases": ["cents"] });
    let send = |bytes: &[u8]| topic.append(0, None, Some(bytes), 1);
    send(&message(
        topic,
        &[town, cents(), coupon()],
        json!({ "id": 2, "town": "Kiel", "cents": 20, "coupon": "B" }),
    ));
    send(&message(topic, &[cents()], json!({ "id": 3, "cents": 30 })));
    send(&message(topic, &[alias], json!({ "id": 4, "amount": 40 })));
    send(&message(topic, &[amount, coupon()], json!({ "id": 5, "amount": 50 })));
    for bytes in [&first[..first.len() - 1], &[0, 0, 1, 0, 0, 0xff], b"{}", first] {
        send(bytes);
    }
}

#[test]
fn a_running_job_follows_the_changes_of_its_schema() {
    let Some((broker, url)) = servers() else {
        return;
    };
    let (topic, folder) = (Topic::new(broker, "orders", 1), tempfile::tempdir().unwrap());
    let (output, letters) = (Collect::new(), folder.path().join("letters.jsonl"));
    let registry = SchemaRegistry::new(url).unknown_id_timeout(Duration::from_secs(1));
    let env = StreamEnv::with_parallelism(1);
    env.source(
        "orders",
        source(KafkaSource::avro::<Order>(&registry).on_error(DeadLetters::file(&letters)), &topic),
    )
    .sink("output", output.clone());
    let job = env.start("orders").unwrap();
    let first =
        message(&topic, &[cents(), coupon()], json!({ "id": 1, "cents": 10, "coupon": "A" }));
    topic.append(0, None, Some(&first), 1);
    let mut orders = Vec::new();
    let mut wait_for = |count| {
        until("the orders arrive", || {
            orders.extend(output.take().into_iter().map(|(_, order)| order));
            orders.len() == count
        })
    };
    wait_for(1);
    send_changes(&topic, &first);
    wait_for(5);
    let read_letters = || std::fs::read_to_string(&letters).unwrap_or_default();
    until("the dead letters are written", || read_letters().matches('\n').count() == 4);
    job.cancel();
    println!("{orders:?}\n{}", read_letters());
    let found: Vec<_> = orders.iter().map(|order| (order.cents, order.coupon.as_deref())).collect();
    assert_eq!(found, [(10, Some("A")), (20, Some("B")), (30, None), (40, None), (10, Some("A"))]);
    check_dead_letters(&read_letters());
}

fn check_dead_letters(letters: &str) {
    let reasons = [
        "has no field 'cents', which Order needs",
        "ends too early",
        "schema 65536 not found",
        "does not start with",
    ];
    assert!(letters.lines().zip(reasons).all(|(letter, reason)| letter.contains(reason)));
    assert!(letters.contains("AAABAAD/"), "the bytes can be sent again");
}

/// `TIDEGATE_OUTAGE_SECONDS=60` has the full length, and the default timeout after it.
#[test]
fn only_partitions_with_an_unknown_id_wait_for_the_registry() {
    let Some((broker, url)) = servers() else {
        return;
    };
    let seconds = integration_tests::dice::number("TIDEGATE_OUTAGE_SECONDS").unwrap_or(2);
    let (topic, gate, output) = (Topic::new(broker, "outage", 2), Gate::to(url), Collect::new());
    let registry =
        SchemaRegistry::new(&gate.url).outage_timeout(Duration::from_secs((2 * seconds).max(20)));
    let order =
        |id: i64, fields: &[Value]| message(&topic, fields, json!({ "id": id, "cents": 1 }));
    let env = StreamEnv::with_parallelism(1);
    env.source("orders", source(KafkaSource::avro::<Order>(&registry), &topic))
        .sink("output", output.clone());
    let job = env.start("orders").unwrap();
    let mut ids = Vec::new();
    let mut expect = |expected: &[i64]| {
        until("the orders arrive", || {
            ids.extend(output.take().into_iter().map(|(_, order)| order.id));
            ids.len() >= expected.len()
        });
        assert_eq!(ids, expected);
    };
    topic.append(0, None, Some(&order(1, &[cents()])), 1);
    expect(&[1]);
    gate.set_open(false);
    topic.append(0, None, Some(&order(2, &[cents(), coupon()])), 1);
    topic.append(0, None, Some(&order(3, &[cents()])), 1);
    until("the outage is shown", || {
        total(&job.telemetry().metrics, "silence.seconds") >= seconds as f64
    });
    topic.append(1, None, Some(&order(4, &[cents()])), 1);
    expect(&[1, 4]);
    gate.set_open(true);
    expect(&[1, 4, 2, 3]);
    gate.set_open(false);
    topic.append(0, None, Some(&order(5, &[coupon(), cents()])), 1);
    let late = job.wait().unwrap_err().to_string();
    let early =
        read(source(KafkaSource::avro::<Order>(&registry), &topic)).unwrap_err().to_string();
    println!("{late}\n{early}");
    assert!(late.contains(&format!("no schema registry at {} has answered", gate.url)));
    assert!(early.contains(&format!("{} does not answer", gate.url)));
}

#[test]
fn a_sink_starts_only_with_a_schema_that_fits() {
    let Some((broker, url)) = servers() else {
        return;
    };
    let (topic, registry) = (Topic::new(broker, "fit", 1), SchemaRegistry::new(url));
    let fails = |format: Avro<Order>, expected: &str| {
        let error = write(&[], sink(KafkaSink::encoder(format), &topic)).unwrap_err().to_string();
        println!("{error}");
        assert!(error.contains(expected) && !error.contains('\n'));
    };
    fails(Avro::new(&registry), "has no such subject");
    message(&topic, &[cents()], json!({ "id": 1, "cents": 1 }));
    fails(Avro::new(&registry), "has no field 'coupon', which Order needs");
    message(&topic, &[cents(), coupon()], json!({ "id": 1, "cents": 1 }));
    let orders = [0, 1].map(|id| Order { id, cents: 7, coupon: None });
    let keyed = KafkaSink::avro(&registry)
        .encoded_key(Avro::new(&registry).register(r#""long""#), |order: &Order| order.id);
    write(&orders, sink(keyed.tombstone_if(|order| order.id == 0), &topic)).unwrap();
    let pairs = KafkaSource::key_value(Avro::<i64>::new(&registry), Avro::<Order>::new(&registry));
    assert_eq!(
        read(source(pairs.bounded(true), &topic)).unwrap(),
        [(0, None), (1, Some(orders[1].clone()))]
    );
    let as_json = read(source(KafkaSource::json::<Order>().nullable(), &topic)).unwrap_err();
    assert!(as_json.to_string().contains("KafkaSource::avro"), "{as_json}");
}
