//! Measures the time from a producer through a job that forwards orders to a consumer. It counts from the moment at
//! which an order was due, so a stall shows in all orders that it delays.

use super::Case;
use super::clients::{self, Codec, Reader};
use super::orders::Order;
use super::quantiles::Quantiles;
use anyhow::{Context, Result};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};
use tidegate::connectors::kafka::rdkafka::producer::BaseRecord;
use tidegate::println;

/// Orders per second.
const RATE: u64 = 10_000;

/// The orders that come while the job starts.
const WARM_UP: u64 = 5 * RATE;

fn due_after(order_id: u64) -> Duration {
    Duration::from_micros(order_id * 1_000_000 / RATE)
}

/// Prints the median and the 99th percentile, in milliseconds.
pub fn measure(case: &Case) -> Result<()> {
    let began = Instant::now();
    let is_done = AtomicBool::new(false);

    let latencies = thread::scope(|scope| {
        let sender = scope.spawn(|| send(case, began, &is_done));
        let latencies = receive(case, began);
        is_done.store(true, Relaxed);
        sender.join().expect("it doesn't panic").and(latencies)
    })?;

    let quantiles = Quantiles::of(latencies).context("no order was measured")?;
    println!("{:.1} {:.1}", quantiles.p50, quantiles.p99);
    Ok(())
}

fn send(case: &Case, began: Instant, is_done: &AtomicBool) -> Result<()> {
    let producer = clients::producer(case, &[("linger.ms", "1")])?;
    let mut codec = Codec::new(case.format);

    for order in (0..).map(Order::new).take_while(|_| !is_done.load(Relaxed)) {
        while let Some(early) = due_after(order.order_id).checked_sub(began.elapsed()) {
            thread::park_timeout(early.max(Duration::from_micros(200)));
        }
        clients::send(&producer, BaseRecord::to(&case.input).payload(codec.encode(&order)?))?;
    }
    Ok(())
}

/// Returns the latency of each measured order in nanoseconds.
fn receive(case: &Case, began: Instant) -> Result<Vec<u64>> {
    let measured = WARM_UP..WARM_UP + case.records;
    let expected = measured.clone().map(Order::new).filter(Order::is_taxed).count();
    let mut reader = Reader::new(case, &case.output, 0..case.partitions)?;
    let mut codec = Codec::<Order>::new(case.format);

    let mut latencies = Vec::with_capacity(expected);
    while latencies.len() < expected {
        let message = reader.read()?.context("the output has ended; add --unbounded")?;
        let order_id = codec.decode(&message)?.order_id;
        if measured.contains(&order_id) {
            let latency = began.elapsed().saturating_sub(due_after(order_id));
            latencies.push(latency.as_nanos() as u64);
        }
    }
    Ok(latencies)
}
