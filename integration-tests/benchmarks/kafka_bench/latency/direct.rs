//! A source and a sink without a broker, which leave the engine's own share of a latency.

use super::driver::{COARSE_TICK, number_of, scheduled_time};
use crate::quantiles::Quantiles;
use crate::{Bench, bare};
use anyhow::{Context, Result, ensure};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};
use tidegate::connectors::{SourceContext, SourceStatus, TransactionId, TransactionalSink};
use tidegate::engine::sync::Mutex;

/// Both ends of a job. As with Kafka, each record passes through a checkpoint before it is committed.
#[derive(Clone)]
pub struct DirectEnds {
    rate: u64,
    size: u64,
    next: u64,
    began: Arc<OnceLock<Instant>>,
    /// The nanoseconds of each record, in the order of their commits.
    latencies: Arc<Mutex<Vec<u64>>>,
}

impl DirectEnds {
    pub fn new(bench: &Bench) -> Self {
        DirectEnds {
            rate: bench.options.rate,
            size: bench.options.size,
            next: 0,
            began: Arc::default(),
            latencies: Arc::default(),
        }
    }

    fn elapsed(&self) -> Duration {
        self.began.get().map(Instant::elapsed).unwrap_or_default()
    }

    /// Emits the records that are due.
    pub fn emit(&mut self, context: &mut SourceContext<Vec<u8>>) -> tidegate::Result<SourceStatus> {
        let now = self.elapsed();
        while scheduled_time(self.next, self.rate) < now {
            let mut record = Vec::new();
            bare::fill(&mut record, self.next, self.size);
            context.collect(record);
            self.next += 1;
        }

        context.set_position(&self.next)?;
        Ok(SourceStatus::Idle(COARSE_TICK))
    }

    /// Starts the source, and returns the times until its records are committed.
    pub fn drive(&self, warm_up_seconds: u64, seconds: u64) -> Result<Quantiles> {
        let all_seconds = warm_up_seconds + seconds;
        let deadline = Duration::from_secs(all_seconds) + Bench::BROKER_TIMEOUT;
        self.began.get_or_init(Instant::now);
        while (self.latencies.lock().len() as u64) < all_seconds * self.rate {
            ensure!(self.elapsed() < deadline, "the job has not committed its records in time");
            thread::park_timeout(Duration::from_millis(100));
        }

        let measured = self.latencies.lock().split_off((warm_up_seconds * self.rate) as usize);
        Quantiles::of(measured).context("no record was committed")
    }
}

impl TransactionalSink<Vec<u8>> for DirectEnds {
    type Transaction = Vec<Vec<u8>>;

    fn begin_transaction(&mut self, _: TransactionId) -> tidegate::Result<Self::Transaction> {
        Ok(Vec::new())
    }

    fn write(&mut self, open: &mut Self::Transaction, record: Vec<u8>) -> tidegate::Result {
        open.push(record);
        Ok(())
    }

    fn pre_commit(&mut self, _: &mut Self::Transaction) -> tidegate::Result {
        Ok(())
    }

    fn commit(&mut self, records: Self::Transaction) -> tidegate::Result {
        let now = self.elapsed();
        let due = records.iter().map(|record| scheduled_time(number_of(record), self.rate));
        self.latencies.lock().extend(due.map(|due| (now - due).as_nanos() as u64));
        Ok(())
    }

    fn abort(&mut self, _: Self::Transaction) -> tidegate::Result {
        Ok(())
    }
}
