//! The benchmark: ratios to bare loops in the same process, latency and memory, each with its target.
//!
//! ```text
//! "$(.ci/example nexmark)" --bench [--bench-only pairs|scaling|latency|memory|checkpoints|rocksdb|large-state|async|figures|workers] [--bench-seconds 5]
//! ```
//!
//! Ratios are medians of alternating runs, so they hardly depend on the machine or its load. Latencies do: measure them on
//! an idle machine. The last line counts the targets that are met. A missed target is not an error.

mod async_calls;
mod checkpoints;
mod figures;
mod large_state;
mod latency;
mod memory;
mod pairs;
mod quantiles;
mod rocksdb;
mod scaling;
mod table;
mod workers;

use crate::options::{Arguments, BenchPart, ChildPart};
use anyhow::Result;
use std::time::Duration;
use table::Score;
use tidegate::println;

/// Duration of one run of a pair, as a share of that of a latency run.
const PAIR_SHARE: f64 = 0.08;

/// Runs all selected measurements, and prints their tables.
pub fn run(arguments: &Arguments) {
    let seconds = arguments.bench_seconds;
    let wanted = |part| arguments.bench_only.is_empty() || arguments.bench_only.contains(&part);
    let mut score = Score::default();
    println!(
        "NEXMark on Tidegate {}, {} cores; medians of alternating runs",
        env!("CARGO_PKG_VERSION"),
        std::thread::available_parallelism().map_or(1, usize::from)
    );
    warn_of_load();
    if wanted(BenchPart::Pairs) {
        pairs::run(seconds * PAIR_SHARE, &mut score);
    }
    if wanted(BenchPart::Scaling) {
        scaling::run(seconds * PAIR_SHARE, &mut score);
    }
    if wanted(BenchPart::Latency) {
        latency::run(Duration::from_secs_f64(seconds), &mut score);
    }
    if wanted(BenchPart::Checkpoints) {
        checkpoints::run(&mut score);
    }
    if wanted(BenchPart::Rocksdb) {
        rocksdb::run(&mut score);
    }
    if wanted(BenchPart::LargeState) {
        large_state::run(&mut score);
    }
    if wanted(BenchPart::Async) {
        async_calls::run(&mut score);
    }
    if wanted(BenchPart::Figures) {
        figures::run(&mut score);
    }
    // Runs only if it is selected, because it starts 30 processes.
    if arguments.bench_only.contains(&BenchPart::Workers) {
        workers::run(&mut score);
    }
    if wanted(BenchPart::Memory) {
        memory::run(seconds, &mut score);
    }
    println!("\n{score}");
}

/// Warns if other processes keep the machine busy, because they distort everything that is measured by the clock.
fn warn_of_load() {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split_whitespace().next().and_then(|load| load.parse::<f64>().ok());
    if let Some(load) = load.filter(|load| *load > 0.5) {
        println!(
            "Other processes use this machine (load {load} before the first run): latencies, and ratios by the clock above \
             parallelism 1, are not reliable."
        );
    }
}

/// Runs a measurement that needs a separate process, and prints its result as JSON for the parent process.
pub fn run_child(part: ChildPart, arguments: &Arguments) -> Result<()> {
    let line = match part {
        ChildPart::Blocked => serde_json::to_string(&memory::blocked(Duration::from_secs_f64(
            arguments.bench_seconds,
        ))?)?,
        ChildPart::Channel => serde_json::to_string(&workers::transfer_events()?)?,
        ChildPart::RandomKeys => serde_json::to_string(&large_state::random_keys(arguments)?)?,
        ChildPart::Keys => serde_json::to_string(&memory::keys(memory::KEYS)?)?,
    };
    println!("{line}");
    Ok(())
}
