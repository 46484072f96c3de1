//! Compares Avro with JSON, in turns: decoding alone, and a job that sums the orders of a Kafka topic by customer.
//!
//! ```text
//! make kafka; .ci/formats registry 8085 &
//! "$(.ci/example format_bench)"
//! ```

use clap::Parser;
use serde::{Deserialize, Serialize};
use std::hint::black_box;
use std::time::Instant;
use tidegate::connectors::BlackHole;
use tidegate::connectors::format::{
    Avro, Decoded, Encoder, FormatContext, SchemaRegistry, Subject,
};
use tidegate::connectors::kafka::source::{Json, ValueOnly};
use tidegate::connectors::kafka::{
    ClientSettings, ConsumerRecord, Deserializer, KafkaAdmin, KafkaSinkBuilder,
};
use tidegate::prelude::*;
use tidegate::println;

const SCHEMA: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "long"}, {"name": "customer", "type": "string"}, {"name": "product", "type": "string"},
    {"name": "quantity", "type": "int"}, {"name": "price", "type": "double"}, {"name": "coupon", "type": ["null", "string"]},
    {"name": "ordered_at", "type": {"type": "long", "logicalType": "timestamp-millis"}}]}"#;

const RECORDS: u64 = 3_000_000;
const ROUNDS: usize = 5;

#[derive(Parser)]
struct Arguments {
    /// Address of a broker
    #[arg(long, default_value = "localhost:9092")]
    broker: String,
    /// URL of a schema registry
    #[arg(long, default_value = "http://127.0.0.1:8085/apis/ccompat/v6")]
    registry: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    id: u64,
    customer: String,
    product: String,
    quantity: u32,
    price: f64,
    coupon: Option<String>,
    ordered_at: Timestamp,
}

fn order(id: u64) -> Order {
    Order {
        id,
        customer: format!("customer-{}", id % 10_000),
        product: format!("product-{}", id % 977),
        quantity: (id % 9) as u32,
        price: (id % 5000) as f64 / 100.0,
        coupon: id.is_multiple_of(10).then(|| "WELCOME".to_owned()),
        ordered_at: Timestamp(1_700_000_000_000 + id as i64),
    }
}

fn decode(mut format: impl Deserializer, messages: &[Vec<u8>]) -> Result {
    let mut decoded = 0;
    while decoded < RECORDS {
        for message in messages {
            match black_box(format.decode_record(&ConsumerRecord::new(
                "orders",
                None,
                Some(message),
            ))) {
                Decoded::Record(_) => decoded += 1,
                Decoded::Pending => {}
                _ => return Err(Error::user("could not decode an order")),
            }
        }
    }
    Ok(())
}

/// Writes all orders to a new topic, and returns its name.
fn fill(broker: &str, name: &str, sink: KafkaSinkBuilder<Order>) -> Result<String> {
    let topic = format!("bench-{name}-{}", std::process::id());
    let env = StreamEnv::with_parallelism(1);
    env.source("orders", Generator::new(RECORDS, order))
        .sink("topic", sink.bootstrap_servers(broker).topic(&topic).high_throughput().build()?);
    env.execute("fill").map(|_| topic)
}

fn sum(broker: &str, topic: &str, format: impl Deserializer<Item = Order>) -> Result {
    let env = StreamEnv::with_parallelism(1);
    env.source(
        "orders",
        KafkaSource::deserializer(format)
            .bootstrap_servers(broker)
            .topic(topic)
            .bounded(true)
            .build()?,
    )
    .map(|order| (order.customer, order.price))
    .key_by(|(customer, _)| customer.clone())
    .reduce(|(_, sum), (customer, price)| (customer, sum + price))
    .sink("nowhere", BlackHole);
    env.execute("sum").map(drop)
}

/// Prints the median rates of JSON and Avro.
fn compare(name: &str, runs: [&dyn Fn() -> Result; 2]) -> Result {
    let mut times = [Vec::new(), Vec::new()];
    for n in 0..2 * ROUNDS {
        let began = Instant::now();
        runs[n % 2]()?;
        times[n % 2].push(began.elapsed());
    }
    let [json, avro] = times.map(|mut times| {
        RECORDS as f64 / 1e6 / times.select_nth_unstable(ROUNDS / 2).1.as_secs_f64()
    });
    println!("{name}: JSON {json:.2} M records/s, Avro {avro:.2} M, ratio {:.2}", avro / json);
    Ok(())
}

fn main() -> Result {
    let Arguments { broker, registry } = Arguments::parse();
    let mut format = Avro::<Order>::new(&SchemaRegistry::new(registry))
        .register(SCHEMA)
        .subject(Subject::Record);
    format.open(&format.begin(&FormatContext::default())?)?;
    let (mut texts, mut binaries) = (Vec::new(), Vec::new());
    for order in (0..10_000).map(order) {
        let mut binary = Vec::new();
        format.encode(&order, &mut binary).map_err(Error::user)?;
        binaries.push(binary);
        texts.push(serde_json::to_vec(&order).map_err(Error::user)?);
    }
    let (json, avro) = (Json::<Order>::default, || ValueOnly(format.clone()));
    compare("decoding", [&|| decode(json(), &texts), &|| decode(avro(), &binaries)])?;
    let topics = [
        fill(&broker, "json", KafkaSink::json())?,
        fill(&broker, "avro", KafkaSink::encoder(format.clone()))?,
    ];
    compare(
        "whole job",
        [&|| sum(&broker, &topics[0], json()), &|| sum(&broker, &topics[1], avro())],
    )?;
    let mut settings = ClientSettings::default();
    settings.bootstrap_servers(&broker);
    let admin = KafkaAdmin::new(&settings)?;
    topics.iter().try_for_each(|topic| admin.remove(topic).map(drop))
}
