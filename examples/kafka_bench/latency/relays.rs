//! The programs that copy the records from the input to the output: a bare loop, and jobs.

use super::driver::{PROMPT_FETCHES, number_of};
use crate::quantiles::Quantiles;
use crate::{Bench, INPUT, OUTPUT, bare, jobs};
use anyhow::{Result, ensure};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use tempfile::TempDir;
use tidegate::RunningJob;
use tidegate::checkpoint::CheckpointStatus;
use tidegate::connectors::Generator;
use tidegate::connectors::kafka::rdkafka::Offset;
use tidegate::connectors::kafka::rdkafka::config::ClientConfig;
use tidegate::connectors::kafka::rdkafka::message::Message;
use tidegate::connectors::kafka::rdkafka::producer::{BaseRecord, ThreadedProducer};
use tidegate::connectors::kafka::{ConsumerPreset, KafkaSink, KafkaSource};
use tidegate::prelude::*;
use tidegate::state::key_hash;

/// The interval of the jobs that write exactly once.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_millis(20);

/// The pause between two looks at a job. Its history of checkpoints must outlast that.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A thread with a consumer and a producer of librdkafka.
pub struct BareRelay {
    has_ended: Arc<AtomicBool>,
    thread: JoinHandle<Result<()>>,
}

impl BareRelay {
    pub fn start(bench: &Bench) -> Result<Self> {
        let consumer = bare::consumer(bench, INPUT, Offset::Beginning, &PROMPT_FETCHES)?;
        let producer: ThreadedProducer<_> = ClientConfig::new()
            .set("bootstrap.servers", &bench.options.bootstrap)
            .set("linger.ms", "0")
            .set("sticky.partitioning.linger.ms", "10")
            .set("enable.idempotence", "true")
            .set("delivery.report.only.error", "true")
            .create()?;

        let has_ended = Arc::new(AtomicBool::new(false));
        let must_end = has_ended.clone();
        let thread = thread::spawn(move || {
            while !must_end.load(Relaxed) {
                let Some(message) = consumer.poll(POLL_INTERVAL).transpose()? else { continue };
                let payload = message.payload().unwrap_or_default();
                let record = BaseRecord::<[u8], [u8]>::to(OUTPUT).payload(payload);
                producer.send(record).map_err(|(error, _)| error)?;
            }
            Ok(())
        });
        Ok(BareRelay { has_ended, thread })
    }

    pub fn stop(self) -> Result<()> {
        self.has_ended.store(true, Relaxed);
        self.thread.join().expect("it doesn't panic")
    }
}

/// A job that is cancelled when this is dropped.
pub struct JobRelay {
    job: Option<RunningJob>,
    _checkpoints: TempDir,
}

impl JobRelay {
    /// Starts a job without state. With several subtasks, records pass an exchange.
    pub fn at_least_once(bench: &Bench, parallelism: u32) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut env = StreamEnv::with_parallelism(parallelism);
        jobs::checkpointed(&mut env, folder.path(), Duration::from_secs(1));

        let servers = &bench.options.bootstrap;
        let source = KafkaSource::bytes().bootstrap_servers(servers).topic(INPUT);
        let sink = KafkaSink::bytes().bootstrap_servers(servers).topic(OUTPUT).low_latency();
        let records = env.source("records", source.preset(ConsumerPreset::LowLatency).build()?);
        if parallelism == 1 {
            records.sink("out", sink.build()?);
        } else {
            let keyed = records.key_by(|record| number_of(record) % 2);
            keyed.reduce(|_, newest| newest).sink("out", sink.build()?);
        }
        Ok(JobRelay { job: Some(env.start("latency")?), _checkpoints: folder })
    }

    /// Starts a job in which each record changes one of `keys` values, and waits until it has created them.
    pub fn exactly_once(bench: &Bench, keys: u64, parallelism: u32) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut env = StreamEnv::with_parallelism(parallelism);
        jobs::checkpointed(&mut env, folder.path(), CHECKPOINT_INTERVAL);

        let servers = &bench.options.bootstrap;
        let source = KafkaSource::bytes().bootstrap_servers(servers).topic(INPUT);
        let sink = KafkaSink::bytes().bootstrap_servers(servers).topic(OUTPUT);
        // With keys, each transaction writes to all partitions.
        let sink = sink.key(|record: &Vec<u8>| number_of(record).to_be_bytes());
        let sink = sink.exactly_once(format!("bench-{}", std::process::id())).allow_reemit(true);

        let created = Arc::new(AtomicU64::new(0));
        let all_keys = env.source("keys", Generator::new(keys, |key| (key, None)));
        env.source("records", source.build()?)
            .map(move |record| (key_hash(&number_of(&record)) % keys, Some(record)))
            .union(all_keys)
            .key_by(|(key, _)| *key)
            .process(ChangeValue { created: created.clone() })
            .sink("out", sink.build()?);

        let job = env.start("latency")?;
        while created.load(Relaxed) < keys {
            ensure!(!job.ended(), "the job has ended: {:?}", job.wait().err());
            thread::park_timeout(POLL_INTERVAL);
        }
        Ok(JobRelay { job: Some(job), _checkpoints: folder })
    }

    /// Runs a function. Also returns the times until the checkpoints that began meanwhile were acknowledged.
    pub fn with_acknowledgements<R: Send>(
        &self,
        run: impl FnOnce() -> R + Send,
    ) -> (R, Option<Quantiles>) {
        let job = self.job.as_ref().expect("it runs until it is dropped");
        let history = || job.telemetry().checkpoints.latest().history;
        let last_before = history().iter().map(|checkpoint| checkpoint.id).max();

        thread::scope(|scope| {
            let running = scope.spawn(run);
            let mut nanos = BTreeMap::new();
            while !running.is_finished() {
                thread::park_timeout(POLL_INTERVAL);
                for one in history().into_iter().filter(|one| Some(one.id) > last_before) {
                    if one.status == CheckpointStatus::Completed {
                        let millis = one.latest_ack_timestamp - one.trigger_timestamp;
                        nanos.insert(one.id, millis.max(0) as u64 * 1_000_000);
                    }
                }
            }

            let result = running.join().expect("it doesn't panic");
            (result, Quantiles::of(nanos.into_values().collect()))
        })
    }
}

impl Drop for JobRelay {
    fn drop(&mut self) {
        if let Some(job) = self.job.take() {
            job.cancel();
            // A cancelled job always returns an error.
            _ = job.wait();
        }
    }
}

/// A key, and the record that changes its value. Without one, the value is only created.
type Change = (u64, Option<Vec<u8>>);

#[derive(Clone)]
struct ChangeValue {
    created: Arc<AtomicU64>,
}

impl KeyedProcessFunction<u64, Change> for ChangeValue {
    type Out = Vec<u8>;
    type State = ValueState<u64, [u64; 11]>;

    fn open(
        &mut self,
        states: &mut KeyedStates<u64>,
        _: &mut OpenContext<'_>,
    ) -> tidegate::Result<Self::State> {
        states.value("values")
    }

    fn process<C: Collector<Vec<u8>>>(
        &mut self,
        values: &mut Self::State,
        cx: &ProcessContext<'_, u64>,
        (key, record): Change,
        out: &mut C,
    ) -> tidegate::Result {
        // Hashes can't be compressed.
        let first = || std::array::from_fn(|position| key_hash(&(key, position)));
        values.update_or(cx, first, |value| value[0] = value[0].wrapping_add(1));

        let Some(record) = record else {
            self.created.fetch_add(1, Relaxed);
            return Ok(());
        };
        out.collect(cx.timestamp(), record)
    }
}
