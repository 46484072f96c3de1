//! Sends records at a steady rate, and times their arrival.

use super::dwell;
use crate::quantiles::Quantiles;
use crate::{Bench, INPUT, bare};
use anyhow::{Context, Result, ensure};
use std::thread;
use std::time::{Duration, Instant};
use tidegate::connectors::kafka::rdkafka::Offset;
use tidegate::connectors::kafka::rdkafka::config::ClientConfig;
use tidegate::connectors::kafka::rdkafka::message::Message;
use tidegate::connectors::kafka::rdkafka::producer::{BaseRecord, Producer, ThreadedProducer};

/// The properties of a consumer that gets each record as soon as it can.
pub const PROMPT_FETCHES: [(&str, &str); 2] =
    [("fetch.wait.max.ms", "10"), ("fetch.min.bytes", "1")];

/// The pauses of the producer between its bursts, which count as latency. The longer one leaves more of the cores to the broker.
pub const FINE_TICK: Duration = Duration::from_micros(200);
pub const COARSE_TICK: Duration = Duration::from_millis(2);

/// Returns the number with which a record begins.
pub fn number_of(record: &[u8]) -> u64 {
    record.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

pub fn scheduled_time(number: u64, rate: u64) -> Duration {
    Duration::from_nanos(number * (1_000_000_000 / rate))
}

/// Writes to the input, and returns the times until the records are read from `topic`. Each must come once.
pub fn drive(
    bench: &Bench,
    topic: &str,
    warm_up_seconds: u64,
    tick: Duration,
) -> Result<Quantiles> {
    let consumer = bare::consumer(bench, topic, Offset::Beginning, &PROMPT_FETCHES)?;
    let rate = bench.options.rate;
    let count = (warm_up_seconds + bench.options.seconds) * rate;
    let began = Instant::now();
    let bootstrap = bench.options.bootstrap.clone();
    let size = bench.options.size;
    let sending = thread::spawn(move || send(&bootstrap, count, size, rate, tick, began));

    let mut latencies = vec![None; count as usize];
    for _ in 0..count {
        let message = consumer.poll(Bench::BROKER_TIMEOUT);
        let message = message.context("the broker sent no record in time")??;
        let number = number_of(message.payload().unwrap_or_default());

        let latency = began.elapsed().saturating_sub(scheduled_time(number, rate));
        let earlier = latencies[number as usize].replace(latency.as_nanos() as u64);
        ensure!(earlier.is_none(), "the record {number} came twice");
    }
    sending.join().expect("it doesn't panic")?;

    let measured = latencies.into_iter().skip((warm_up_seconds * rate) as usize).flatten();
    Quantiles::of(measured.collect()).context("no record was received")
}

fn send(
    bootstrap: &str,
    count: u64,
    size: u64,
    rate: u64,
    tick: Duration,
    began: Instant,
) -> Result<()> {
    let producer: ThreadedProducer<_> = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        // Otherwise the broker would spend most of its time on a request for each record.
        .set("linger.ms", "1")
        .set("acks", "all")
        .set("enable.idempotence", "true")
        .create()?;

    let mut payload = Vec::new();
    for number in 0..count {
        while let Some(early) = scheduled_time(number, rate).checked_sub(began.elapsed()) {
            thread::park_timeout(early.max(tick));
        }
        payload.clear();
        bare::fill(&mut payload, number, size);
        dwell::tag(&mut payload, number);
        let record = BaseRecord::<[u8], [u8]>::to(INPUT).payload(&payload);
        producer.send(record).map_err(|(error, _)| error)?;
    }
    Ok(producer.flush(Bench::BROKER_TIMEOUT)?)
}
