//! Measures the memory of a job with a blocked sink, and that of each key of state.
//!
//! Each measurement has a separate process, because the memory of an earlier run would be reused.

use super::table::{Score, Table, Target};
use crate::generator::Generator;
use crate::report::{peak_rss_bytes, rss_bytes};
use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tidegate::operator::{OpenContext, Sink, SinkWriter};
use tidegate::prelude::*;

/// Keys of the running count.
pub const KEYS: u64 = 10_000_000;
/// KiB by which a process with a blocked sink may grow, because allocator and kernel round up.
const MAX_GROWTH_KIB: f64 = 1024.0;
const MIB: f64 = 1048576.0;
/// Interval between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout for the first record after the sink was opened.
const FIRST_RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// Prints the table.
pub fn run(seconds: f64, score: &mut Score) {
    let table = Table::begin(
        "Memory, each in a separate process.",
        [
            "what                     ",
            "before MiB",
            "after MiB",
            "peak MiB",
            "figure       ",
            "target",
            "mark",
        ],
    );
    let target = Target::AtMost(MAX_GROWTH_KIB);
    match child::<Blocked>("blocked", seconds) {
        Ok(blocked) => {
            let grown = blocked.highest.saturating_sub(blocked.filled) as f64 / 1024.0;
            table.row([
                format!("sink refuses for {seconds} s"),
                mebibytes(blocked.filled),
                mebibytes(blocked.highest),
                mebibytes(blocked.peak),
                format!("{grown:.0} KiB grown"),
                target.to_string(),
                score.judge(grown, target),
            ]);
        }
        Err(error) => table.failed("blocked sink", &error, score),
    }
    let target = Target::AtMost(64.0);
    match child::<Keys>("keys", seconds) {
        Ok(keys) => {
            let each = keys.after.saturating_sub(keys.before) as f64 / keys.keys as f64;
            table.row([
                format!("count of {} M keys", keys.keys / 1_000_000),
                mebibytes(keys.before),
                mebibytes(keys.after),
                mebibytes(keys.peak),
                format!("{each:.1} B a key"),
                target.to_string(),
                score.judge(each, target),
            ]);
        }
        Err(error) => table.failed("many keys", &error, score),
    }
}

fn mebibytes(bytes: u64) -> String {
    format!("{:.1}", bytes as f64 / MIB)
}

/// Runs this program again for one part, and reads its line.
fn child<T: for<'a> Deserialize<'a>>(part: &str, seconds: f64) -> Result<T> {
    let seconds = seconds.to_string();
    run_again(&["--bench-part", part, "--bench-seconds", &seconds])
}

/// Runs this program in a separate process, and reads the line of JSON that it prints.
pub fn run_again<T: for<'a> Deserialize<'a>>(arguments: &[&str]) -> Result<T> {
    let program = std::env::current_exe().context("this program's own path")?;
    let output = Command::new(program)
        .args(arguments)
        .output()
        .context("could not start a separate process")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    serde_json::from_slice(&output.stdout).context("could not read its result")
}

/// Resident memory while a sink is blocked, in bytes.
#[derive(Debug, Serialize, Deserialize)]
pub struct Blocked {
    /// Memory when all channels were full.
    filled: u64,
    /// Highest value after that.
    highest: u64,
    /// Highest value of the whole process.
    peak: u64,
}

/// Blocks the sink of an endless stream of full events for `time`, then opens it.
pub fn blocked(time: Duration) -> Result<Blocked> {
    let env =
        StreamEnv::new(EnvArgs { parallelism: Some(2), cores: Some(2), ..EnvArgs::default() });
    let (gate, generator) = (GatedSink::default(), Generator::new(0));
    let events = tidegate::connectors::Generator::unbounded(move |n| generator.full(n));
    env.source("events", events).rebalance().sink("gate", gate.clone());
    let job = env.start("blocked")?;
    let began = Instant::now();
    let mut blocked = Blocked { filled: 0, highest: 0, peak: 0 };
    let samples = crossbeam_channel::tick(SAMPLE_INTERVAL);
    while began.elapsed() < time && !job.ended() && samples.recv().is_ok() {
        let now = rss_bytes();
        // The channels fill in the first tenth of the time.
        if began.elapsed() < time / 10 {
            (blocked.filled, blocked.highest) = (now, now);
        }
        blocked.highest = blocked.highest.max(now);
    }
    blocked.peak = peak_rss_bytes();
    // A blocked sink must have written nothing. After it is opened, the waiting records must arrive.
    let slipped = gate.written.load(Relaxed);
    gate.open.store(true, Relaxed);
    let opened = Instant::now();
    while gate.written.load(Relaxed) == slipped
        && opened.elapsed() < FIRST_RECORD_TIMEOUT
        && !job.ended()
        && samples.recv().is_ok()
    {}
    let flowed = gate.written.load(Relaxed) > slipped;
    job.cancel();
    let ended = job.wait();
    ensure!(
        slipped == 0 && flowed,
        "{slipped} records came through the blocked sink, flow afterwards: {flowed}; {ended:?}"
    );
    Ok(blocked)
}

/// A sink without room until it is opened. Clones share the gate.
#[derive(Clone, Default)]
struct GatedSink {
    open: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
}

impl<T> Sink<T> for GatedSink {
    type Writer = GatedSink;

    fn open(&self, _context: &mut OpenContext<'_>) -> tidegate::Result<GatedSink> {
        Ok(self.clone())
    }
}

impl<T> SinkWriter<T> for GatedSink {
    fn write(&mut self, _at: Timestamp, _value: T) -> tidegate::Result {
        self.written.fetch_add(1, Relaxed);
        Ok(())
    }

    fn has_room(&self) -> bool {
        self.open.load(Relaxed)
    }

    fn turn(&mut self, now: Timestamp) -> tidegate::Result<Timestamp> {
        Ok(if self.open.load(Relaxed) { Timestamp::MAX } else { now + SAMPLE_INTERVAL })
    }
}

/// Resident memory around a running count, in bytes.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Keys {
    keys: u64,
    /// Memory at the first key.
    before: u64,
    /// Memory at the last key, with the state of all.
    after: u64,
    /// Highest value of the process.
    peak: u64,
}

/// Counts `keys` different keys, each once.
pub fn keys(keys: u64) -> Result<Keys> {
    let env = StreamEnv::with_parallelism(1);
    let sample = Arc::new(Mutex::new(Keys::default()));
    // An odd factor maps different numbers to different keys, spread over all of u64.
    let spread = |n: u64| n.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let numbers = tidegate::connectors::Generator::new(keys, spread);
    env.source("keys", numbers)
        .key_by(|key| *key)
        .fold(0u64, |count, _, _| {
            *count += 1;
            *count
        })
        .sink("sample", SampleSink(sample.clone()));
    env.execute("keys")?;
    let mut sample = sample.lock().unwrap_or_else(PoisonError::into_inner);
    sample.peak = peak_rss_bytes();
    ensure!(sample.keys == keys, "{} of {keys} keys were counted", sample.keys);
    Ok(std::mem::take(&mut *sample))
}

/// Samples resident memory at the first record and at the end of the input, when the state still exists.
struct SampleSink(Arc<Mutex<Keys>>);

impl Sink<u64> for SampleSink {
    type Writer = SampleWriter;

    fn open(&self, _context: &mut OpenContext<'_>) -> tidegate::Result<SampleWriter> {
        let (sample, keys) = (self.0.clone(), 0);
        Ok(SampleWriter { sample, keys })
    }
}

struct SampleWriter {
    sample: Arc<Mutex<Keys>>,
    keys: u64,
}

impl SampleWriter {
    fn sample(&self) -> MutexGuard<'_, Keys> {
        self.sample.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SinkWriter<u64> for SampleWriter {
    fn write(&mut self, _at: Timestamp, count: u64) -> tidegate::Result {
        if self.keys == 0 {
            self.sample().before = rss_bytes();
        }
        // Counts a key only once.
        self.keys += u64::from(count == 1);
        Ok(())
    }

    fn close(&mut self) -> tidegate::Result {
        let mut sample = self.sample();
        (sample.keys, sample.after) = (self.keys, rss_bytes());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sink_that_refuses_lets_nothing_through_and_then_all() {
        let blocked = blocked(Duration::from_millis(500)).expect("it runs");
        assert!(blocked.filled > 0 && blocked.highest >= blocked.filled, "{blocked:?}");
    }

    #[test]
    fn every_key_is_counted_while_it_is_held() {
        let keys = keys(100_000).expect("it runs");
        assert!(keys.keys == 100_000 && keys.before > 0 && keys.after > 0, "{keys:?}");
    }
}
