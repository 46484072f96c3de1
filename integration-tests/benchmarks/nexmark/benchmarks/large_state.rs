//! Measures state that is larger than its memory: q18, which has a value and a timer for each key, and random keys.
//!
//! Each run has a separate process, so that its peak memory can be measured.

use super::memory::run_again;
use super::table::{Score, Table, Target, millions, ratio};
use crate::options::Arguments;
use crate::report::{Stopwatch, peak_rss_bytes};
use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Mutex, PoisonError};
use tidegate::connectors::{BlackHole, Generator};
use tidegate::prelude::*;
use tidegate::println;
use tidegate::state::key_hash;

/// The options of all runs whose state spills.
const SPILLING: &str = "--state-backend rocksdb --state-memory 64 --checkpoint-interval 5000";
/// Peak memory of a process: the limit of its state, and 150 MiB.
const MAX_PEAK_MIB: f64 = 64.0 + 150.0;
/// Minimum ratio of the rate of the longest run of q18 to that of the shortest.
const MIN_KEPT_RATE: f64 = 0.67;
/// Millions of events of q18. Three in ten have a new key.
const Q18_EVENTS: [u64; 3] = [3, 10, 30];
/// Millions of keys that are updated at random, and the number of updates.
const RANDOM_KEYS: [u64; 2] = [3, 9];
const UPDATES: u64 = 3_000_000;

/// The result of a run.
#[derive(Debug, Serialize, Deserialize)]
pub struct Measured {
    events: u64,
    cpu_seconds: f64,
    peak_rss_bytes: u64,
    /// Empty for random keys.
    digest: String,
}

/// Prints the table.
pub fn run(score: &mut Score) {
    let table = Table::begin(
        "State larger than its memory of 64 MB, with a checkpoint every 5 s. Events per second of CPU time, one run each.",
        ["job                  ", "M/cpu s", "in memory", "ratio", "peak MiB", "target", "mark"],
    );
    let rates = Q18_EVENTS.map(|size| {
        let job = format!("--query q18 --mode lean --json --events {size}000000");
        row(&table, &format!("q18, {size} M events"), &job, score)
    });
    for size in RANDOM_KEYS {
        let job = format!("--bench-part random-keys --events {size}000000");
        row(&table, &format!("random of {size} M keys"), &job, score);
    }
    let (kept, target) = (rates[2] / rates[0], Target::AtLeast(MIN_KEPT_RATE));
    println!(
        "\nq18, rate with {} M events over that with {} M: {}, target {target}, {}",
        Q18_EVENTS[2],
        Q18_EVENTS[0],
        ratio(kept),
        score.judge(kept, target)
    );
}

/// Prints a row; returns the rate with little memory, not a number if it could not be measured.
fn row(table: &Table<7>, name: &str, job: &str, score: &mut Score) -> f64 {
    let (spilled, in_memory) = match measure(job) {
        Ok(runs) => runs,
        Err(error) => {
            table.failed(name, &error, score);
            return f64::NAN;
        }
    };
    let rate = |run: &Measured| run.events as f64 / run.cpu_seconds;
    let peak = spilled.peak_rss_bytes as f64 / f64::from(1 << 20);
    let target = Target::AtMost(MAX_PEAK_MIB);
    table.row([
        name.to_owned(),
        millions(rate(&spilled)),
        millions(rate(&in_memory)),
        ratio(rate(&spilled) / rate(&in_memory)),
        format!("{peak:.0}"),
        target.to_string(),
        score.judge(peak, target),
    ]);
    rate(&spilled)
}

/// Runs a job with little memory and checkpoints, and then in memory without any.
fn measure(job: &str) -> Result<(Measured, Measured)> {
    let folder = tempfile::tempdir().context("could not create a folder for checkpoints")?;
    let folder = folder.path().to_string_lossy();
    let mut arguments: Vec<&str> = job.split(' ').collect();
    let in_memory = [&arguments[..], &["--state-backend", "memory"]].concat();
    arguments.extend(SPILLING.split(' ').chain(["--checkpoint-dir", &folder]));
    let (spilled, in_memory): (Measured, Measured) =
        (run_again(&arguments)?, run_again(&in_memory)?);
    ensure!(spilled.digest == in_memory.digest, "the results differ");
    Ok((spilled, in_memory))
}

/// Writes each key once, and then measures updates of random keys.
pub fn random_keys(arguments: &Arguments) -> Result<Measured> {
    let env = StreamEnv::new(EnvArgs {
        parallelism: Some(1),
        checkpoints: arguments.checkpoints.clone(),
        state: arguments.state.clone(),
        ..EnvArgs::default()
    });
    let (keys, watch) = (arguments.events.max(1), Arc::new(Mutex::new(None)));
    let started = watch.clone();
    let key = move |n: u64| {
        if n == keys {
            *started.lock().unwrap_or_else(PoisonError::into_inner) = Some(Stopwatch::start());
        }
        if n < keys { n } else { key_hash(&n) % keys }
    };
    env.source("keys", Generator::new(keys + UPDATES, key))
        .key_by(|key| *key)
        .fold((0u64, 0u64), |(count, sum), key, _| {
            (*count, *sum) = (*count + 1, sum.wrapping_add(key_hash(key)));
            *count
        })
        .sink("counts", BlackHole);
    env.execute("random-keys")?;
    let watch = watch.lock().unwrap_or_else(PoisonError::into_inner).take();
    Ok(Measured {
        events: UPDATES,
        cpu_seconds: watch.context("the updates never started")?.stop().1,
        peak_rss_bytes: peak_rss_bytes(),
        digest: String::new(),
    })
}
