//! Measures the latency of a record from a producer through a topic, a job and another topic to a consumer.
//!
//! Records contain the time at which they were *scheduled* to be sent, so a stall anywhere shows in all records that it
//! delays. All latencies are kept, so quantiles are exact. The rows without a job are the floor that Kafka sets.

mod direct;
mod disk;
mod driver;
mod dwell;
mod flink;
mod relays;
mod values;

use super::quantiles::Quantiles;
use super::table::{Score, Table, Target};
use super::{Bench, INPUT, OUTPUT};
use anyhow::Result;
use clap::ValueEnum;
use direct::DirectEnds;
use driver::{COARSE_TICK, FINE_TICK, drive};
use flink::FlinkRelay;
use relays::{BareRelay, CHECKPOINT_INTERVAL, JobRelay, Restores};
use std::time::Duration;
use values::Setup;

/// The heading of the first column, as wide as its longest cell.
const WHAT: &str = "what                                             ";

const INSIDE_MEDIAN_MS: Target = Target::Below(0.5);

/// The goals of jobs that write exactly once.
const MEDIAN_MS: Target = Target::Below(40.0);
const P99_MS: Target = Target::Below(100.0);
const ACKNOWLEDGED_P99_MS: Target = Target::Below(10.0);
const WRITTEN_MEGABYTES_PER_SECOND: Target = Target::Below(10.0);
const RESTORE_RATIO: Target = Target::Below(3.0);

/// The time at the start of each run that is not measured. Flink needs more to compile its code.
const WARM_UP_SECONDS: u64 = 5;
const JVM_WARM_UP_SECONDS: u64 = 60;

/// The keys for each further second of it. A job first deletes the checkpoints of its growing state, which can stall the disk.
const KEYS_PER_WARM_UP_SECOND: u64 = 500_000;

/// A group of rows.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Relay {
    AtLeastOnce,
    BareTransactions,
    Memory,
    Rocksdb,
    WithoutKafka,
    Flink,
}

/// The jobs that run with each size of state, and their parallelism.
const JOBS: [(Relay, u32); 5] = [
    (Relay::Memory, 1),
    (Relay::Memory, 2),
    (Relay::Rocksdb, 1),
    (Relay::WithoutKafka, 1),
    (Relay::WithoutKafka, 2),
];

/// The costs of one job's checkpoints.
struct Checkpoints {
    name: String,
    acknowledged: Option<Quantiles>,
    megabytes_per_second: f64,
    restores: Restores,
}

/// Prints the tables.
pub fn run(bench: &Bench, score: &mut Score) -> Result<()> {
    let options = &bench.options;
    let measures = |relay| options.relays.is_empty() || options.relays.contains(&relay);
    if options.broker_warm_up > 0 {
        bare_transactions(bench, 2, options.broker_warm_up)?;
        // The first row must not get the times of these records.
        dwell::take_times();
    }
    if measures(Relay::AtLeastOnce) {
        at_least_once(bench, score)?;
    }

    let about = format!(
        "Exactly once, from producer to consumer in ms. Tidegate takes a checkpoint every {CHECKPOINT_INTERVAL:?}. A key has \
         about 100 bytes of state, and each record sets a timer."
    );
    let table = Table::begin(&about, [WHAT, "p50", "p99", "max", "p50 < 40", "p99 < 100"]);
    let mut syncs = Vec::new();
    for loops in [1, 2].into_iter().filter(|_| measures(Relay::BareTransactions)) {
        let (found, synced) = bare_transactions(bench, loops, WARM_UP_SECONDS)?;
        add_row(
            &table,
            &format!("bare transactions, parallelism {loops}"),
            found,
            Default::default(),
        );
        syncs.push((format!("a bare sync beside bare transactions, {loops} at a time"), synced));
    }

    let mut checkpoints = Vec::new();
    for &keys in &options.keys {
        for (relay, parallelism) in JOBS {
            if measures(relay) && (relay != Relay::Rocksdb || cfg!(feature = "rocksdb")) {
                let setup = Setup { keys, parallelism, spills: relay == Relay::Rocksdb };
                let direct = (relay == Relay::WithoutKafka).then(|| DirectEnds::new(bench));
                checkpoints.push(exactly_once(bench, setup, direct, &table, score)?);
            }
        }
        if let Some(classpath) = options.flink_classpath.as_ref().filter(|_| measures(Relay::Flink))
        {
            on_flink(bench, classpath, keys, &table)?;
        }
    }

    print_checkpoints(syncs, &checkpoints, score);
    print_restores(&checkpoints, score);
    Ok(())
}

fn rounded(number: f64) -> String {
    format!("{number:.2}")
}

fn add_row(table: &Table<6>, name: &str, found: Quantiles, [fifth, sixth]: [String; 2]) {
    let [p50, p99, max] = [found.p50, found.p99, found.max].map(rounded);
    table.row([name.to_owned(), p50, p99, max, fifth, sixth]);
}

fn empty_topics(bench: &Bench) -> Result<()> {
    bench.fresh(INPUT)?;
    bench.fresh(OUTPUT)
}

fn at_least_once(bench: &Bench, score: &mut Score) -> Result<()> {
    let about = format!(
        "At least once with the presets for low latency, at {} records per second over {} s. Milliseconds from producer to \
         consumer, and from socket to socket inside the relay.",
        bench.options.rate, bench.options.seconds
    );
    let table = Table::begin(&about, [WHAT, "p50", "p99", "max", "inside, p50", "< 0.5"]);
    let mut measure = |name: &str, topic, goal: Option<Target>| -> Result<()> {
        let found = drive(bench, topic, WARM_UP_SECONDS, FINE_TICK)?;
        let inside = dwell::take_times().map(|inside| inside.p50);
        let mark = inside.zip(goal).map(|(inside, goal)| score.judge(inside, goal));
        add_row(&table, name, found, [inside.map(rounded), mark].map(Option::unwrap_or_default));
        Ok(())
    };

    empty_topics(bench)?;
    measure("no job, one topic", INPUT, None)?;

    empty_topics(bench)?;
    let relay = BareRelay::start(bench)?;
    measure("a bare loop between two topics", OUTPUT, None)?;
    relay.stop()?;

    for (name, parallelism, goal) in
        [("a job", 1, Some(INSIDE_MEDIAN_MS)), ("a job with key_by, parallelism 2", 2, None)]
    {
        empty_topics(bench)?;
        let _job = JobRelay::at_least_once(bench, parallelism)?;
        measure(name, OUTPUT, goal)?;
    }
    Ok(())
}

/// Returns the latencies through so many bare loops, and the times of syncs on a machine that they keep busy.
fn bare_transactions(
    bench: &Bench,
    loops: i32,
    warm_up_seconds: u64,
) -> Result<(Quantiles, Quantiles)> {
    empty_topics(bench)?;
    let start = |share| BareRelay::with_transactions(bench, share, loops);
    let relays: Vec<BareRelay> = (0..loops).map(start).collect::<Result<_>>()?;

    let (found, synced) = disk::with_syncs(|| drive(bench, OUTPUT, warm_up_seconds, COARSE_TICK))?;
    relays.into_iter().try_for_each(BareRelay::stop)?;
    Ok((found?, synced))
}

fn exactly_once(
    bench: &Bench,
    setup: Setup,
    direct: Option<DirectEnds>,
    table: &Table<6>,
    score: &mut Score,
) -> Result<Checkpoints> {
    empty_topics(bench)?;
    let job = JobRelay::exactly_once(bench, setup, direct.clone())?;

    let warm_up = WARM_UP_SECONDS + setup.keys / KEYS_PER_WARM_UP_SECOND;
    let meter = disk::WriteMeter::start();
    let (found, acknowledged) =
        job.with_acknowledgements(Duration::from_secs(warm_up), || match &direct {
            Some(ends) => ends.drive(warm_up, bench.options.seconds),
            None => drive(bench, OUTPUT, warm_up, COARSE_TICK),
        });
    let megabytes_per_second = meter.megabytes_per_second();

    let found = found?;
    let name = if direct.is_some() { format!("{setup}, no Kafka") } else { setup.to_string() };
    let marks = [score.judge(found.p50, MEDIAN_MS), score.judge(found.p99, P99_MS)];
    add_row(table, &name, found, marks);
    Ok(Checkpoints {
        name,
        acknowledged,
        megabytes_per_second,
        restores: job.time_restores(setup)?,
    })
}

fn on_flink(bench: &Bench, classpath: &str, keys: u64, table: &Table<6>) -> Result<()> {
    for &interval in &bench.options.flink_intervals {
        empty_topics(bench)?;
        let _job = FlinkRelay::start(bench, classpath, keys, interval)?;
        let found = drive(bench, OUTPUT, JVM_WARM_UP_SECONDS, COARSE_TICK)?;
        add_row(
            table,
            &format!("{keys} keys in Flink, every {interval} ms"),
            found,
            Default::default(),
        );
    }
    Ok(())
}

fn print_checkpoints(syncs: Vec<(String, Quantiles)>, jobs: &[Checkpoints], score: &mut Score) {
    let about = "The time from the start of a checkpoint to its last acknowledgement in ms, and the megabytes written per second.";
    let table = Table::begin(about, [WHAT, "p50", "p99", "MB/s", "p99 < 10", "MB/s < 10"]);

    for (name, Quantiles { p50, p99, .. }) in syncs {
        table.row([name, rounded(p50), rounded(p99), String::new(), String::new(), String::new()]);
    }
    for Checkpoints { name, acknowledged, megabytes_per_second, .. } in jobs {
        let (p50, p99) = acknowledged.map_or((f64::NAN, f64::NAN), |found| (found.p50, found.p99));
        table.row([
            name.clone(),
            rounded(p50),
            rounded(p99),
            format!("{megabytes_per_second:.1}"),
            score.judge(p99, ACKNOWLEDGED_P99_MS),
            score.judge(*megabytes_per_second, WRITTEN_MEGABYTES_PER_SECOND),
        ]);
    }
}

fn print_restores(jobs: &[Checkpoints], score: &mut Score) {
    let about = "Seconds from the start of a job to its first record, from the last checkpoint and from a savepoint, which is whole.";
    let table = Table::begin(about, [WHAT, "checkpoint", "savepoint", "ratio", "ratio < 3"]);

    for Checkpoints { name, restores: Restores { checkpoint, savepoint }, .. } in jobs {
        let ratio = checkpoint / savepoint;
        let mark = score.judge(ratio, RESTORE_RATIO);
        table.row([name.clone(), rounded(*checkpoint), rounded(*savepoint), rounded(ratio), mark]);
    }
}
