//! The programs that copy the records from the input to the output: a bare loop, and jobs.

use super::direct::DirectEnds;
use super::driver::{PROMPT_FETCHES, number_of};
use super::values::{ChangeValue, Setup, UID};
use crate::quantiles::Quantiles;
use crate::{Bench, INPUT, OUTPUT, bare, jobs};
use anyhow::{Context, Result};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Instant;
use tempfile::TempDir;
use tidegate::RunningJob;
use tidegate::checkpoint::{CheckpointStatus, LocalStorage, SavepointKind};
use tidegate::connectors::kafka::rdkafka::config::ClientConfig;
use tidegate::connectors::kafka::rdkafka::consumer::Consumer;
use tidegate::connectors::kafka::rdkafka::message::Message;
use tidegate::connectors::kafka::rdkafka::producer::{
    BaseProducer, BaseRecord, Producer, ThreadedProducer,
};
use tidegate::connectors::kafka::rdkafka::{Offset, TopicPartitionList};
use tidegate::connectors::kafka::{ConsumerPreset, KafkaSink, KafkaSource};
use tidegate::connectors::{FunctionSource, Generator, SourceContext, Transactional};
use tidegate::engine::checkpoint::newest;
use tidegate::engine::checkpoint::storage::checkpoint_folder;
use tidegate::prelude::*;
use tidegate::state::key_hash;

/// The interval of the jobs that write exactly once.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_millis(20);

/// The pause between two looks at a job. Its history of checkpoints must outlast that.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The time that the sink, too, leaves the broker to finish a transaction.
const MIN_PAUSE: Duration = Duration::from_millis(4);

const CHECKPOINTS: &str = "checkpoints";

/// The seconds that restores of the same state have taken.
pub struct Restores {
    pub checkpoint: f64,
    pub savepoint: f64,
}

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

        Ok(BareRelay::repeat(move || {
            let Some(message) = consumer.poll(POLL_INTERVAL).transpose()? else { return Ok(()) };
            let payload = message.payload().unwrap_or_default();
            let record = BaseRecord::<[u8], [u8]>::to(OUTPUT).payload(payload);
            Ok(producer.send(record).map_err(|(error, _)| error)?)
        }))
    }

    /// Starts a loop that gathers the records of each checkpoint interval and commits them. It saves nothing, and reads
    /// one of so many `shares` of the partitions.
    pub fn with_transactions(bench: &Bench, share: i32, shares: i32) -> Result<Self> {
        let consumer = bare::consumer(bench, INPUT, Offset::Beginning, &[])?;
        let mut partitions = TopicPartitionList::new();
        for partition in (share..bench.options.partitions).step_by(shares as usize) {
            partitions.add_partition_offset(INPUT, partition, Offset::Beginning)?;
        }
        consumer.assign(&partitions)?;

        let producer: BaseProducer = ClientConfig::new()
            .set("bootstrap.servers", &bench.options.bootstrap)
            .set("linger.ms", "1")
            .set("transactional.id", format!("bare-{}-{share}", std::process::id()))
            .set("delivery.report.only.error", "true")
            .create()?;
        producer.init_transactions(Bench::BROKER_TIMEOUT)?;

        Ok(BareRelay::repeat(move || {
            let next_commit = Instant::now() + CHECKPOINT_INTERVAL;
            producer.begin_transaction()?;
            while let Some(message) = consumer.poll(Duration::ZERO).transpose()? {
                let payload = message.payload().unwrap_or_default();
                let record =
                    BaseRecord::to(OUTPUT).key(&payload[..size_of::<u64>()]).payload(payload);
                producer.send(record).map_err(|(error, _)| error)?;
            }

            // The flush inside a commit looks only every 100 ms.
            while producer.flush(Duration::ZERO).is_err() {
                thread::park_timeout(Duration::from_millis(1));
                producer.poll(Duration::ZERO);
            }
            producer.commit_transaction(Bench::BROKER_TIMEOUT)?;
            let rest = next_commit.saturating_duration_since(Instant::now());
            thread::park_timeout(rest.max(MIN_PAUSE));
            Ok(())
        }))
    }

    fn repeat(mut step: impl FnMut() -> Result<()> + Send + 'static) -> Self {
        let has_ended = Arc::new(AtomicBool::new(false));
        let must_end = has_ended.clone();
        let thread = thread::spawn(move || {
            while !must_end.load(Relaxed) {
                step()?;
            }
            Ok(())
        });
        BareRelay { has_ended, thread }
    }

    pub fn stop(self) -> Result<()> {
        self.has_ended.store(true, Relaxed);
        self.thread.join().expect("it doesn't panic")
    }
}

/// A job that is cancelled when this is dropped.
pub struct JobRelay {
    job: Option<RunningJob>,
    folder: TempDir,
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
        Ok(JobRelay { job: Some(env.start("latency")?), folder })
    }

    /// Starts a job in which each record changes one of `keys` values, and waits until it has created them.
    pub fn exactly_once(bench: &Bench, setup: Setup, direct: Option<DirectEnds>) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let keys = setup.keys;
        let mut env = setup.create_env(folder.path());
        jobs::checkpointed(&mut env, &folder.path().join(CHECKPOINTS), CHECKPOINT_INTERVAL);

        let servers = &bench.options.bootstrap;
        let source = KafkaSource::bytes().bootstrap_servers(servers).topic(INPUT);
        let sink = KafkaSink::bytes().bootstrap_servers(servers).topic(OUTPUT);
        // With keys, each transaction writes to all partitions.
        let sink = sink.key(|record: &Vec<u8>| number_of(record).to_be_bytes());
        let sink = sink.exactly_once(format!("bench-{}", std::process::id())).allow_reemit(true);

        let function = ChangeValue::default();
        let all_keys = env.source("keys", Generator::new(keys, |key| (key, None)));
        let records = match direct.clone() {
            Some(mut ends) => {
                let emit = move |context: &mut SourceContext<Vec<u8>>| ends.emit(context);
                let source = FunctionSource::new(emit).unbounded().replayable();
                env.source("records", source).parallelism(1).boxed()
            }
            None => env.source("records", source.build()?).boxed(),
        };
        let output = records
            .map(move |record| (key_hash(&number_of(&record)) % keys, Some(record)))
            .union(all_keys)
            .key_by(|(key, _)| *key)
            .process(function.clone())
            .uid(UID)
            .parallelism(setup.parallelism)
            .boxed();
        if let Some(ends) = direct {
            output.sink("out", Transactional::new(ends));
        } else {
            output.sink("out", sink.build()?);
        }

        let job = env.start("latency")?;
        function.wait_for_keys(&job, keys)?;
        // The checkpoint in progress and the next one have most of the state as their changes.
        let completed = || job.telemetry().checkpoints.latest().counts.completed;
        let enough = completed() + 3;
        while completed() < enough && !job.ended() {
            thread::park_timeout(POLL_INTERVAL);
        }
        Ok(JobRelay { job: Some(job), folder })
    }

    /// Ends the job, and restores its values in both forms.
    pub fn time_restores(mut self, setup: Setup) -> Result<Restores> {
        let job = self.job.as_ref().expect("it runs until it is dropped");
        let savepoint = job.take_savepoint(SavepointKind::Savepoint, None)?;
        self.cancel();

        let folder = self.folder.path();
        let storage = LocalStorage::new(folder.join(CHECKPOINTS));
        let newest = newest(&storage)?.context("the job has taken no checkpoint")?;
        let checkpoint = storage.root().join(checkpoint_folder(newest.id()));
        Ok(Restores {
            checkpoint: setup.time_restore(folder, &checkpoint)?,
            savepoint: setup.time_restore(folder, savepoint.as_ref())?,
        })
    }

    fn cancel(&mut self) {
        if let Some(job) = self.job.take() {
            job.cancel();
            // A cancelled job always returns an error.
            _ = job.wait();
        }
    }

    /// Runs a function. Also returns the times until the checkpoints that began after its warm-up were acknowledged.
    pub fn with_acknowledgements<R: Send>(
        &self,
        warm_up: Duration,
        run: impl FnOnce() -> R + Send,
    ) -> (R, Option<Quantiles>) {
        let job = self.job.as_ref().expect("it runs until it is dropped");
        let history = || job.telemetry().checkpoints.latest().history;

        thread::scope(|scope| {
            let running = scope.spawn(run);
            let began = Instant::now();
            while began.elapsed() < warm_up {
                thread::park_timeout(POLL_INTERVAL);
            }

            let last_before = history().iter().map(|checkpoint| checkpoint.id).max();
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
        self.cancel();
    }
}
