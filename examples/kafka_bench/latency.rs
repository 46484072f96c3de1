//! Measures the latency of a record from a producer through a topic, a job and another topic to a consumer.
//!
//! Records contain the time at which they were *scheduled* to be sent, so a stall anywhere shows in all records that it
//! delays. All latencies are kept, so quantiles are exact. The rows without a job are the floor that Kafka sets.

mod disk;
mod driver;
mod relays;

use super::quantiles::Quantiles;
use super::table::{Score, Table, Target};
use super::{Bench, INPUT, OUTPUT};
use anyhow::Result;
use driver::{RATE, drive};
use relays::{BareRelay, CHECKPOINT_INTERVAL, JobRelay};

const WIDEST_NAME: &str = "exactly once, 20000000 keys, parallelism 2";

/// The goals of jobs that write exactly once.
const MEDIAN_MS: Target = Target::Below(40.0);
const P99_MS: Target = Target::Below(100.0);
const ACKNOWLEDGED_P99_MS: Target = Target::Below(10.0);
const WRITTEN_MEGABYTES_PER_SECOND: Target = Target::Below(10.0);

/// The costs of one job's checkpoints.
struct Checkpoints {
    name: String,
    acknowledged: Option<Quantiles>,
    megabytes_per_second: f64,
}

/// Prints the tables.
pub fn run(bench: &Bench, score: &mut Score) -> Result<()> {
    let about = format!(
        "Latency from producer to consumer in ms, at {RATE} records per second over {} s. At least once with the presets for \
         low latency; exactly once with a checkpoint every {CHECKPOINT_INTERVAL:?}, and about 100 bytes of state for each key.",
        bench.options.seconds
    );
    let what = format!("{:<1$}", "what", WIDEST_NAME.len());
    let table = Table::begin(&about, [&what, "p50", "p99", "max", "p50 < 40", "p99 < 100"]);
    at_least_once(bench, &table)?;

    let mut checkpoints = Vec::new();
    for keys in &bench.options.keys {
        for parallelism in [1, 2] {
            checkpoints.push(exactly_once(bench, *keys, parallelism, &table, score)?);
        }
    }
    print_checkpoints(&what, &checkpoints, score)
}

fn milliseconds(number: f64) -> String {
    format!("{number:.2}")
}

fn add_row(table: &Table<6>, name: &str, found: Quantiles, [of_median, of_p99]: [String; 2]) {
    let [p50, p99, max] = [found.p50, found.p99, found.max].map(milliseconds);
    table.row([name.to_owned(), p50, p99, max, of_median, of_p99]);
}

fn empty_topics(bench: &Bench) -> Result<()> {
    bench.fresh(INPUT)?;
    bench.fresh(OUTPUT)
}

fn at_least_once(bench: &Bench, table: &Table<6>) -> Result<()> {
    let add = |name: &str, found| add_row(table, name, found, Default::default());

    empty_topics(bench)?;
    add("no job, one topic", drive(bench, INPUT)?);

    empty_topics(bench)?;
    let relay = BareRelay::start(bench)?;
    add("a bare loop between two topics", drive(bench, OUTPUT)?);
    relay.stop()?;

    for (name, parallelism) in [("at least once", 1), ("at least once, key_by, parallelism 2", 2)] {
        empty_topics(bench)?;
        let _job = JobRelay::at_least_once(bench, parallelism)?;
        add(name, drive(bench, OUTPUT)?);
    }
    Ok(())
}

fn exactly_once(
    bench: &Bench,
    keys: u64,
    parallelism: u32,
    table: &Table<6>,
    score: &mut Score,
) -> Result<Checkpoints> {
    empty_topics(bench)?;
    let job = JobRelay::exactly_once(bench, keys, parallelism)?;

    let meter = disk::WriteMeter::start();
    let (found, acknowledged) = job.with_acknowledgements(|| drive(bench, OUTPUT));
    let megabytes_per_second = meter.megabytes_per_second();

    let found = found?;
    let name = format!("exactly once, {keys} keys, parallelism {parallelism}");
    let marks = [score.judge(found.p50, MEDIAN_MS), score.judge(found.p99, P99_MS)];
    add_row(table, &name, found, marks);
    Ok(Checkpoints { name, acknowledged, megabytes_per_second })
}

fn print_checkpoints(what: &str, jobs: &[Checkpoints], score: &mut Score) -> Result<()> {
    let about = "The time from the start of a checkpoint to its last acknowledgement in ms, and the megabytes written per second.";
    let table = Table::begin(about, [what, "p50", "p99", "MB/s", "p99 < 10", "MB/s < 10"]);

    let floor = disk::time_syncs()?;
    let [p50, p99] = [floor.p50, floor.p99].map(milliseconds);
    table.row([
        "a bare append and sync".to_owned(),
        p50,
        p99,
        String::new(),
        String::new(),
        String::new(),
    ]);

    for Checkpoints { name, acknowledged, megabytes_per_second } in jobs {
        let (p50, p99) = acknowledged.map_or((f64::NAN, f64::NAN), |found| (found.p50, found.p99));
        table.row([
            name.clone(),
            milliseconds(p50),
            milliseconds(p99),
            format!("{megabytes_per_second:.1}"),
            score.judge(p99, ACKNOWLEDGED_P99_MS),
            score.judge(*megabytes_per_second, WRITTEN_MEGABYTES_PER_SECOND),
        ]);
    }
    Ok(())
}
