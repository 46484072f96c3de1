//! Measures `async_map`: many slow calls together, and the overhead of calls that return immediately.

use super::table::{Score, Table, Target, median, millions, ratio};
use anyhow::Result;
use tidegate::connectors::BlackHole;
use tidegate::prelude::*;
use tidegate::stream::AsyncSettings;

/// Number of concurrent slow calls, which allow 500 records per second.
const CONCURRENT_CALLS: usize = 50;
const SLOW_CALL_DURATION: Duration = Duration::from_millis(100);
const SLOW_RECORDS: u64 = 1_500;
/// Records of a job whose calls return immediately.
const RECORDS: u64 = 30_000_000;
const KEYS: u64 = 100_000;
const PAIRS: usize = 5;

/// Prints the table.
pub fn run(score: &mut Score) {
    let table = Table::begin(
        "Asynchronous calls, records per second in one subtask; medians of alternating runs.",
        ["job                           ", "figure        ", "target", "mark"],
    );
    let target = Target::AtLeast(475.0);
    let name = format!("{CONCURRENT_CALLS} calls of {} ms at once", SLOW_CALL_DURATION.as_millis());
    match slow() {
        Ok(rate) => {
            table.row([name, format!("{rate:.0}/s"), target.to_string(), score.judge(rate, target)])
        }
        Err(error) => table.failed(&name, &error, score),
    }
    let (name, target) = ("a count, calls over none", Target::AtLeast(0.5));
    match immediate() {
        Ok((with, without)) => table.row([
            name.to_owned(),
            format!("{} {}/{}", ratio(with / without), millions(with), millions(without)),
            target.to_string(),
            score.judge(with / without, target),
        ]),
        Err(error) => table.failed(name, &error, score),
    }
}

/// Returns the rate of calls that sleep.
fn slow() -> Result<f64> {
    let env = StreamEnv::with_parallelism(1);
    let settings = AsyncSettings::unordered().capacity(CONCURRENT_CALLS);
    let answer = |n: u64| async move {
        tokio::time::sleep(SLOW_CALL_DURATION).await;
        Ok::<_, String>(n)
    };
    env.source("numbers", Generator::new(SLOW_RECORDS, |n| n))
        .async_map_with(settings, answer)
        .sink("nowhere", BlackHole);
    let result = env.execute("slow calls")?;
    Ok(SLOW_RECORDS as f64 / result.elapsed.as_secs_f64())
}

/// Returns the rates of a running count per key, with a call for each record and without.
fn immediate() -> Result<(f64, f64)> {
    let (mut with, mut without) = (Vec::new(), Vec::new());
    for _ in 0..PAIRS {
        with.push(count(true)?);
        without.push(count(false)?);
    }
    Ok((median(with), median(without)))
}

fn count(calls: bool) -> Result<f64> {
    let env = StreamEnv::with_parallelism(1);
    let numbers = env.source("numbers", Generator::new(RECORDS, |n| n));
    if calls {
        count_keys(numbers.async_map(|n| async move { Ok::<_, String>(n) }));
    } else {
        count_keys(numbers);
    }
    let result = env.execute("count")?;
    Ok(RECORDS as f64 / result.elapsed.as_secs_f64())
}

/// Counts the records of each key, and emits each count.
fn count_keys(numbers: DataStream<u64, impl Upstream<Out = u64>>) {
    numbers
        .key_by(|n| n % KEYS)
        .fold(0u64, |count, _, _| {
            *count += 1;
            *count
        })
        .sink("nowhere", BlackHole);
}
