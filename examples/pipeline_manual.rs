//! The payments of `examples/pipeline.rs`, charged without the engine: with tokio's tasks, channels and semaphores.
//!
//! ```text
//! cargo run --release --example pipeline_manual
//! ```
//!
//! The program has the same five stages, limits, retries, outputs and status lines, but no checkpoints: a crash loses the
//! customers' invoice numbers and all payments in memory. `docs/jobs/slow-services.md` compares the three programs.

#[path = "pipeline/payments.rs"]
mod payments;
#[path = "pipeline/status.rs"]
mod status;

use anyhow::{Context, Result, anyhow};
use clap::Parser;
use payments::*;
use serde::Serialize;
use status::{Stage, show};
use std::collections::HashMap;
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{BufWriter, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tidegate::eprintln;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep, sleep_until, timeout};

/// Maximum number of payments per second that enter the pipeline.
const MAX_PER_SECOND: f64 = 500.0;
/// Maximum unused time that the gateway may catch up on.
const MAX_CATCH_UP_TIME: Duration = Duration::from_millis(10);
/// Maximum number of payments in the pipeline. Each has a permit until it is written.
const PERMITS: usize = 1000;
/// Time without a free permit after which the gateway logs a warning.
const PERMIT_WAIT: Duration = Duration::from_secs(5);
/// Pause after such a warning.
const PERMIT_PAUSE: Duration = Duration::from_millis(100);
/// The size of the queue before each stage.
const QUEUE: usize = 1000;
/// Number of partitions. All payments of a customer go to the same one.
const PARTITIONS: u64 = 4;
/// Pressure of the last stages at which the gateway is throttled.
const HIGH_PRESSURE: f64 = 0.8;
/// Share of its rate that a throttled gateway keeps.
const THROTTLED_SHARE: f64 = 0.5;
/// Interval between two checks of the stages.
const MONITOR_INTERVAL: Duration = Duration::from_millis(1000);
/// Maximum number of payments that a writer writes before it flushes the file.
const BATCH: usize = 100;

/// Charge payments with a slow service, without the engine.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    options: Options,
}

fn main() -> Result<()> {
    let Arguments { options } = Arguments::parse();
    let outputs = Outputs::new(&options)?;
    let service = start_service(options.stall)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let stages = Arc::new(Stages::default());
    let (writers, threads) = Writers::start(&outputs, &stages)?;
    let done = runtime.block_on(run(options.records, stages, service, writers));
    // A failed writer also makes the stages before it fail, so its error is returned first.
    for thread in threads {
        let written = thread.join();
        written.map_err(|_| anyhow!("a writer panicked"))??;
    }
    done?;
    outputs.account(options.records)
}

/// Connects the stages, and waits until the last payment has left them.
async fn run(
    records: u64,
    stages: Arc<Stages>,
    service: SocketAddr,
    writers: Writers,
) -> Result<()> {
    let mut tasks = JoinSet::new();
    let (received, incoming) = mpsc::channel(QUEUE);
    let (admitted, admissions) = mpsc::channel(QUEUE);
    let (invoices, calls) = mpsc::channel(QUEUE);
    tasks.spawn(receive(records, stages.clone(), received));
    tasks.spawn(gateway(stages.clone(), incoming, admitted));
    let mut partitions = Vec::new();
    for _ in 0..PARTITIONS {
        let (partition, payments) = mpsc::channel(QUEUE);
        partitions.push(partition);
        let (stages, invoices, invalid) =
            (stages.clone(), invoices.clone(), writers.invalid.clone());
        tasks.spawn(ingress(stages, payments, invoices, invalid));
    }
    // Each stage ends when all its senders have been dropped.
    drop(invoices);
    tasks.spawn(key_gen(stages.clone(), admissions, partitions));
    tasks.spawn(egress(stages.clone(), service, calls, writers));
    let monitor = tokio::spawn(monitor(stages));
    let mut done = Ok(());
    while let Some(ended) = tasks.join_next().await {
        let ended = ended.context("a stage panicked").flatten();
        if done.is_ok() && ended.is_err() {
            // Later errors are only consequences of this one.
            done = ended;
            tasks.abort_all();
        }
    }
    monitor.abort();
    done
}

/// A record in the pipeline, with its permit.
struct Admitted<T> {
    record: T,
    permit: OwnedSemaphorePermit,
    /// Time at which the record entered its current stage.
    since: Instant,
}

impl<T> Admitted<T> {
    fn with<U>(self, record: U) -> Admitted<U> {
        Admitted { record, permit: self.permit, since: Instant::now() }
    }
}

/// The load of a stage.
#[derive(Default)]
struct Gauge {
    held: AtomicUsize,
    /// Time that the last record spent in the stage, in milliseconds.
    latency: AtomicU64,
}

impl Gauge {
    fn enter(&self) {
        self.held.fetch_add(1, Relaxed);
    }

    fn leave(&self, since: Instant) {
        self.held.fetch_sub(1, Relaxed);
        self.latency.store(since.elapsed().as_millis() as u64, Relaxed);
    }
}

/// The state that the stages share with their monitor.
struct Stages {
    permits: Arc<Semaphore>,
    calls: Arc<Semaphore>,
    /// The share of its rate that the gateway may use, in percent.
    rate: AtomicU64,
    gateway: Gauge,
    key_gen: Gauge,
    ingress: Gauge,
    egress: Gauge,
    sink: Arc<Gauge>,
}

impl Default for Stages {
    fn default() -> Self {
        Stages {
            permits: Arc::new(Semaphore::new(PERMITS)),
            calls: Arc::new(Semaphore::new(CALLS)),
            rate: AtomicU64::new(100),
            gateway: Gauge::default(),
            key_gen: Gauge::default(),
            ingress: Gauge::default(),
            egress: Gauge::default(),
            sink: Arc::default(),
        }
    }
}

/// Sends a record to the next stage. Waits while its queue is full.
async fn send<T>(to: &Sender<T>, record: T) -> Result<()> {
    let sent = to.send(record).await;
    sent.map_err(|_| anyhow!("the next stage has ended too early"))
}

/// Brings payments at the rate at which they come in.
async fn receive(records: u64, stages: Arc<Stages>, to: Sender<(Payment, Instant)>) -> Result<()> {
    let began = Instant::now();
    for id in 0..records {
        sleep_until(began + Duration::from_secs_f64(id as f64 / PER_SECOND)).await;
        stages.gateway.enter();
        send(&to, (Payment::new(id), Instant::now())).await?;
    }
    Ok(())
}

/// Admits payments, as fast as the limit and the pressure of the other stages allow.
async fn gateway(
    stages: Arc<Stages>,
    mut from: Receiver<(Payment, Instant)>,
    to: Sender<Admitted<Payment>>,
) -> Result<()> {
    let mut next = Instant::now();
    while let Some((record, since)) = from.recv().await {
        let rate = MAX_PER_SECOND * stages.rate.load(Relaxed) as f64 / 100.0;
        // Timers may be a millisecond late, so the gateway catches up on a little unused time.
        let least = Instant::now() - MAX_CATCH_UP_TIME;
        next = next.max(least) + Duration::from_secs_f64(1.0 / rate);
        let permit = loop {
            match timeout(PERMIT_WAIT, stages.permits.clone().acquire_owned()).await {
                Ok(permit) => break permit?,
                Err(_) => eprintln!("the gateway waits for {PERMIT_WAIT:?} and longer"),
            }
            sleep(PERMIT_PAUSE).await;
        };
        stages.gateway.leave(since);
        stages.key_gen.enter();
        let since = Instant::now();
        send(&to, Admitted { record, permit, since }).await?;
        sleep_until(next).await;
    }
    Ok(())
}

/// Sends the payments of a customer always to the same partition, which has the customer's number.
async fn key_gen(
    stages: Arc<Stages>,
    mut from: Receiver<Admitted<Payment>>,
    partitions: Vec<Sender<Admitted<Payment>>>,
) -> Result<()> {
    while let Some(payment) = from.recv().await {
        let partition = (payment.record.customer % PARTITIONS) as usize;
        stages.key_gen.leave(payment.since);
        stages.ingress.enter();
        let record = payment.record.clone();
        send(&partitions[partition], payment.with(record)).await?;
    }
    Ok(())
}

/// Checks the payments of a partition, and numbers the valid ones of each customer.
async fn ingress(
    stages: Arc<Stages>,
    mut from: Receiver<Admitted<Payment>>,
    to: Sender<Admitted<Invoice>>,
    invalid: Writer<Failed>,
) -> Result<()> {
    let mut numbers: HashMap<u64, u64> = HashMap::new();
    while let Some(payment) = from.recv().await {
        stages.ingress.leave(payment.since);
        if let Err(reason) = payment.record.check() {
            let failed = Failed::new(payment.record.clone(), reason.to_owned());
            invalid.write(payment.with(failed)).await?;
            continue;
        }
        let number = numbers.entry(payment.record.customer).or_default();
        let invoice = payment.record.clone().invoice(number);
        stages.egress.enter();
        send(&to, payment.with(invoice)).await?;
    }
    Ok(())
}

/// Calls the service for each invoice, with a limited number of concurrent calls.
async fn egress(
    stages: Arc<Stages>,
    service: SocketAddr,
    mut from: Receiver<Admitted<Invoice>>,
    writers: Writers,
) -> Result<()> {
    let mut calls = JoinSet::new();
    while let Some(invoice) = from.recv().await {
        let slot = stages.calls.clone().acquire_owned().await?;
        let (stages, writers) = (stages.clone(), writers.clone());
        calls.spawn(async move {
            let answer = charge_with_retries(service, &invoice.record).await;
            stages.egress.leave(invoice.since);
            drop(slot);
            match answer {
                Ok(receipt) => writers.charged.write(invoice.with(receipt)).await,
                Err(error) => {
                    let failed = Failed::new(invoice.record.payment.clone(), error.to_string());
                    writers.given_up.write(invoice.with(failed)).await
                }
            }
        });
        // Otherwise the results of finished calls would use more and more memory.
        while let Some(ended) = calls.try_join_next() {
            ended.context("a call panicked")??;
        }
    }
    while let Some(ended) = calls.join_next().await {
        ended.context("a call panicked")??;
    }
    Ok(())
}

/// Calls the service until it answers, or until the last attempt has failed.
async fn charge_with_retries(service: SocketAddr, invoice: &Invoice) -> Result<Receipt> {
    let (mut pause, longest) = PAUSES;
    let mut attempt = 1;
    loop {
        let answer = timeout(CALL_TIMEOUT, charge(service, invoice.clone())).await;
        let late = || Err(anyhow!("timeout: no answer within {CALL_TIMEOUT:?}"));
        match answer.unwrap_or_else(|_| late()) {
            Err(_) if attempt < ATTEMPTS => attempt += 1,
            answer => return answer,
        }
        // Random delays keep calls that failed together from being retried together.
        let random = RandomState::new().hash_one(attempt) as u32;
        let jitter = f64::from(random) / f64::from(u32::MAX) / 2.0;
        sleep(pause.mul_f64(1.0 - jitter)).await;
        pause = longest.min(2 * pause);
    }
}

/// The sending end of a thread that writes records to a file.
struct Writer<T> {
    to: Sender<Admitted<T>>,
    gauge: Arc<Gauge>,
}

impl<T> Clone for Writer<T> {
    fn clone(&self) -> Self {
        let (to, gauge) = (self.to.clone(), self.gauge.clone());
        Writer { to, gauge }
    }
}

impl<T: Serialize + Send + 'static> Writer<T> {
    /// Starts a thread, as files would block the tasks.
    fn start(folder: &Path, gauge: &Arc<Gauge>) -> Result<(Self, JoinHandle<Result<()>>)> {
        let path = folder.join("part-0");
        let created = fs::create_dir_all(folder).and_then(|()| File::create(&path));
        let file = created.with_context(|| format!("could not create {}", path.display()))?;
        let (to, from) = mpsc::channel(QUEUE);
        let pending = gauge.clone();
        let thread = thread::spawn(move || write(file, &path, from, &pending));
        let gauge = gauge.clone();
        Ok((Writer { to, gauge }, thread))
    }

    async fn write(&self, record: Admitted<T>) -> Result<()> {
        self.gauge.enter();
        send(&self.to, record).await
    }
}

/// Writes records as lines of JSON. They keep their permits until they are in the file.
fn write<T: Serialize>(
    file: File,
    path: &Path,
    mut from: Receiver<Admitted<T>>,
    gauge: &Gauge,
) -> Result<()> {
    let mut file = BufWriter::new(file);
    let mut batch = Vec::new();
    let failed = || format!("could not write to {}", path.display());
    while from.blocking_recv_many(&mut batch, BATCH) > 0 {
        for record in &batch {
            serde_json::to_writer(&mut file, &record.record).with_context(failed)?;
            file.write_all(b"\n").with_context(failed)?;
        }
        file.flush().with_context(failed)?;
        for record in batch.drain(..) {
            gauge.leave(record.since);
        }
    }
    file.get_ref().sync_all().with_context(failed)
}

/// The writers of all outputs.
#[derive(Clone)]
struct Writers {
    charged: Writer<Receipt>,
    invalid: Writer<Failed>,
    given_up: Writer<Failed>,
}

impl Writers {
    fn start(outputs: &Outputs, stages: &Stages) -> Result<(Self, [JoinHandle<Result<()>>; 3])> {
        let (charged, first) = Writer::start(&outputs.charged, &stages.sink)?;
        let (invalid, second) = Writer::start(&outputs.invalid, &stages.sink)?;
        let (given_up, third) = Writer::start(&outputs.given_up, &stages.sink)?;
        let writers = Writers { charged, invalid, given_up };
        Ok((writers, [first, second, third]))
    }
}

/// Throttles the gateway while a later stage is under pressure, and shows the status of all stages.
async fn monitor(stages: Arc<Stages>) {
    let began = Instant::now();
    let mut interval = interval(MONITOR_INTERVAL);
    interval.tick().await;
    loop {
        interval.tick().await;
        let share = |gauge: &Gauge, most: usize| gauge.held.load(Relaxed) as f64 / most as f64;
        let calls = 1.0 - stages.calls.available_permits() as f64 / CALLS as f64;
        let sink = share(&stages.sink, QUEUE);
        let is_pressed = calls.max(sink) > HIGH_PRESSURE;
        let rate = if is_pressed { THROTTLED_SHARE } else { 1.0 };
        stages.rate.store((100.0 * rate) as u64, Relaxed);
        let permits = stages.permits.available_permits();
        let stage = |name: &str, gauge: &Gauge, queue: f64, credits: Option<usize>| Stage {
            name: name.to_owned(),
            level: level(queue).to_owned(),
            queue,
            latency_ms: gauge.latency.load(Relaxed) as f64,
            credits: credits.map(|credits| credits as u32),
        };
        let queue = |name, gauge| stage(name, gauge, share(gauge, QUEUE), None);
        let lines = [
            stage("gateway", &stages.gateway, share(&stages.gateway, QUEUE), Some(permits)),
            queue("key_gen", &stages.key_gen),
            queue("ingress", &stages.ingress),
            stage("egress", &stages.egress, calls, Some(stages.calls.available_permits())),
            queue("sink", &stages.sink),
        ];
        let cause = match (sink > HIGH_PRESSURE, calls > HIGH_PRESSURE) {
            (true, _) => Some("The sink holds the pipeline back."),
            (_, true) => Some("The service holds the pipeline back."),
            _ => None,
        };
        show(began.elapsed(), lines, cause);
    }
}

/// Returns the name of a pressure.
fn level(pressure: f64) -> &'static str {
    match pressure {
        p if p < 0.3 => "HEALTHY",
        p if p < 0.6 => "MODERATE PRESSURE",
        p if p < 0.8 => "HIGH PRESSURE",
        _ => "CRITICAL PRESSURE",
    }
}
