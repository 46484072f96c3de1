//! Measures the overhead of the engine over librdkafka: compares source, sink and whole jobs with bare loops over its
//! consumer and producer. They alternate in one process, on the same topics of the same broker.
//!
//! ```text
//! make kafka
//! "$(.ci/example kafka_bench)"              # everything, or some of: source sink pipeline latency
//! ```
//!
//! The bare consumer polls one queue with librdkafka's defaults. The source polls one queue per partition, with its own
//! settings. The bare producer has the settings of the sink.

mod bare;
mod jobs;
mod latency;
#[path = "../nexmark/benchmarks/quantiles.rs"]
#[allow(dead_code, reason = "another benchmark uses the rest")]
mod quantiles;
#[path = "../nexmark/benchmarks/table.rs"]
#[allow(dead_code, reason = "another benchmark uses the rest")]
mod table;

use anyhow::Result;
use clap::{Parser, ValueEnum};
use std::process::ExitCode;
use std::time::Duration;
use table::{Score, Table, Target, ratio};
use tidegate::connectors::kafka::{ClientSettings, DeliveryGuarantee, KafkaAdmin, KafkaSource};
use tidegate::println;

/// Compare Kafka's source, its sink, and a job between two topics with bare loops
#[derive(Parser)]
struct Arguments {
    /// Measurements to run; all by default
    #[arg(value_enum)]
    measurements: Vec<Measurement>,
    /// Records in a topic
    #[arg(long, value_name = "N", default_value_t = 2_000_000)]
    records: u64,
    /// Size of each record in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 100, value_parser = clap::value_parser!(u64).range(16..))]
    size: u64,
    /// Partitions of the topics
    #[arg(long, value_name = "N", default_value_t = 8)]
    partitions: i32,
    /// Number of runs of each measurement; the table shows the best one
    #[arg(long, value_name = "N", default_value_t = 3)]
    rounds: u32,
    /// Duration of each latency run in seconds
    #[arg(long, value_name = "S", default_value_t = 40)]
    seconds: u64,
    /// Seconds of transactions before the latency runs, in which a new broker compiles its code
    #[arg(long, value_name = "S", default_value_t = 180)]
    broker_warm_up: u64,
    /// Records per second in each latency run
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,
    /// Sizes of the state in the latency runs with exactly once; a key has about 100 bytes
    #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [1000, 2_000_000, 20_000_000], value_parser = clap::value_parser!(u64).range(1..))]
    keys: Vec<u64>,
    /// Rows of the latency runs; all by default. `rocksdb` needs that feature
    #[arg(long, value_enum, value_delimiter = ',')]
    relays: Vec<latency::Relay>,
    /// Class path of Flink and its job, without which Flink is left out
    #[arg(long, value_name = "PATHS")]
    flink_classpath: Option<String>,
    /// Checkpoint intervals at which Flink runs
    #[arg(long, value_name = "MS", value_delimiter = ',', default_values_t = [20, 50, 100])]
    flink_intervals: Vec<u64>,
    /// Address of the Kafka broker
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:9092")]
    bootstrap: String,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Measurement {
    /// Read a topic and drop its records
    Source,
    /// Write generated records to a topic
    Sink,
    /// Count records per key, from topic to topic, exactly once
    Pipeline,
    /// Latency of a record from a producer through a job to a consumer
    Latency,
}

const INPUT: &str = "tidegate-bench";
const OUTPUT: &str = "tidegate-bench-output";

/// Minimum of records per second, however fast a bare loop is.
const MIN_RATE: f64 = 100_000.0;

/// Number of different keys.
const KEYS: u64 = 10_000;

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let mut settings = ClientSettings::new();
    settings.bootstrap_servers(&arguments.bootstrap);
    let bench = Bench { admin: KafkaAdmin::new(&settings)?, options: arguments };
    let mut score = Score::default();
    bench.throughput(&mut score)?;
    if bench.measures(Measurement::Latency) {
        latency::run(&bench, &mut score)?;
    }
    bench.admin.remove(INPUT)?;
    bench.admin.remove(OUTPUT)?;
    println!("\n{score}");
    Ok(ExitCode::SUCCESS)
}

struct Bench {
    options: Arguments,
    admin: KafkaAdmin,
}

type Measure<'a> = Box<dyn Fn() -> Result<f64> + 'a>;

/// A row of the table. `measure` returns the duration of a run in seconds.
struct Row<'a> {
    measurement: Measurement,
    name: &'static str,
    measure: Measure<'a>,
    /// Minimum ratio to the rate of the bare loop. A whole job is compared with the slower loop.
    target: Option<f64>,
}

impl Bench {
    fn measures(&self, measurement: Measurement) -> bool {
        self.options.measurements.is_empty() || self.options.measurements.contains(&measurement)
    }

    /// Creates an empty topic.
    fn fresh(&self, topic: &str) -> Result<()> {
        Ok(self.admin.recreate(topic, self.options.partitions, &[])?)
    }

    fn rows(&self) -> Vec<Row<'_>> {
        use DeliveryGuarantee::{AtLeastOnce, ExactlyOnce, None as Nothing};
        let row = |measurement, name, target, measure| Row { measurement, name, measure, target };
        vec![
            row(
                Measurement::Source,
                "source, each record a Vec<u8>",
                Some(0.8),
                Box::new(|| jobs::read(self, KafkaSource::bytes())),
            ),
            row(
                Measurement::Source,
                "source, records only read",
                Some(0.8),
                Box::new(|| jobs::read(self, KafkaSource::with(jobs::key))),
            ),
            row(
                Measurement::Sink,
                "sink, at least once",
                Some(0.8),
                Box::new(|| jobs::write(self, AtLeastOnce)),
            ),
            row(
                Measurement::Sink,
                "sink, no guarantee",
                None,
                Box::new(|| jobs::write(self, Nothing)),
            ),
            row(
                Measurement::Sink,
                "sink, exactly once, checkpoints each second",
                None,
                Box::new(|| jobs::write(self, ExactlyOnce)),
            ),
            row(
                Measurement::Pipeline,
                "count per key, at least once, parallelism 1",
                None,
                Box::new(|| jobs::count(self, AtLeastOnce, 1)),
            ),
            row(
                Measurement::Pipeline,
                "count per key, exactly once, parallelism 1",
                Some(0.5),
                Box::new(|| jobs::count(self, ExactlyOnce, 1)),
            ),
            row(
                Measurement::Pipeline,
                "count per key, exactly once, parallelism 2",
                Some(0.5),
                Box::new(|| jobs::count(self, ExactlyOnce, 2)),
            ),
        ]
    }

    /// Returns the best times of the bare loops and of the rows.
    fn times(&self, rows: &[Row<'_>]) -> Result<([f64; 2], Vec<f64>)> {
        let (mut loops, mut times) = ([f64::MAX; 2], vec![f64::MAX; rows.len()]);
        for _ in 0..self.options.rounds {
            loops[0] = loops[0].min(bare::consume(self)?);
            self.fresh(OUTPUT)?;
            loops[1] = loops[1].min(bare::produce(self, OUTPUT)?);
            for (row, best) in rows.iter().zip(&mut times) {
                if row.measurement != Measurement::Source {
                    self.fresh(OUTPUT)?;
                }
                *best = best.min((row.measure)()?);
            }
        }
        Ok((loops, times))
    }

    fn throughput(&self, score: &mut Score) -> Result<()> {
        let mut rows = self.rows();
        rows.retain(|row| self.measures(row.measurement));
        if rows.is_empty() {
            return Ok(());
        }
        self.fresh(INPUT)?;
        bare::produce(self, INPUT)?;
        let ([consumer, producer], times) = self.times(&rows)?;
        let (records, size) = (self.options.records, self.options.size);
        let about = format!(
            "{records} records of {size} bytes, {} partitions; the best of {}. Exactly once with a checkpoint each second.",
            self.options.partitions, self.options.rounds
        );
        let widest = "sink, exactly once, checkpoints each second";
        let what = format!("{:<1$}", "what", widest.len());
        let table = Table::begin(&about, [&what, "records/s", "of bare", "target", "mark"]);
        let rate = |time: f64| records as f64 / time;
        for (name, time) in [("bare consumer", consumer), ("bare producer", producer)] {
            table.row([
                name.to_owned(),
                format!("{:.0}", rate(time)),
                String::new(),
                String::new(),
                String::new(),
            ]);
        }
        let mut slowest = f64::MAX;
        for (row, time) in rows.iter().zip(times) {
            let bare = match row.measurement {
                Measurement::Source => consumer,
                Measurement::Sink => producer,
                Measurement::Pipeline | Measurement::Latency => consumer.max(producer),
            };
            let target = row.target.map(Target::AtLeast);
            let mark = target.map(|target| score.judge(bare / time, target));
            table.row([
                row.name.to_owned(),
                format!("{:.0}", rate(time)),
                ratio(bare / time),
                target.map(|target| target.to_string()).unwrap_or_default(),
                mark.unwrap_or_default(),
            ]);
            if row.measurement == Measurement::Pipeline {
                slowest = slowest.min(rate(time));
            }
        }
        if slowest < f64::MAX {
            let target = Target::AtLeast(MIN_RATE);
            table.row([
                "end to end, the slowest of the counts".to_owned(),
                format!("{slowest:.0}"),
                String::new(),
                target.to_string(),
                score.judge(slowest, target),
            ]);
        }
        Ok(())
    }

    /// Timeout for a response of the broker or a job.
    const BROKER_TIMEOUT: Duration = Duration::from_secs(60);
}
