//! Measures the disk: the time of a sync, and the bytes that this process writes.

use super::relays::CHECKPOINT_INTERVAL;
use crate::quantiles::Quantiles;
use anyhow::{Context, Result};
use std::io::Write;
use std::time::Instant;
use std::{fs, thread};

/// About the records between two checkpoints.
const APPENDED_BYTES: usize = 20_000;

/// Runs a function. Meanwhile appends to a file and syncs it in each checkpoint interval, and also returns the times of that.
pub fn with_syncs<R: Send>(run: impl FnOnce() -> R + Send) -> Result<(R, Quantiles)> {
    let mut file = tempfile::tempfile()?;
    thread::scope(|scope| {
        let running = scope.spawn(run);
        let mut durations = Vec::new();
        while !running.is_finished() {
            let began = Instant::now();
            file.write_all(&[1; APPENDED_BYTES])?;
            file.sync_data()?;
            durations.push(began.elapsed().as_nanos() as u64);
            thread::park_timeout(CHECKPOINT_INTERVAL);
        }

        let result = running.join().expect("it doesn't panic");
        Ok((result, Quantiles::of(durations).context("there was no sync")?))
    })
}

/// Counts the bytes that this process writes to disks. Only Linux tells them.
pub struct WriteMeter {
    began: Instant,
    bytes: f64,
}

impl WriteMeter {
    pub fn start() -> Self {
        WriteMeter { began: Instant::now(), bytes: written_bytes() }
    }

    pub fn megabytes_per_second(&self) -> f64 {
        (written_bytes() - self.bytes) / 1e6 / self.began.elapsed().as_secs_f64()
    }
}

fn written_bytes() -> f64 {
    let counters = fs::read_to_string("/proc/self/io").unwrap_or_default();
    let bytes = counters.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
    bytes.unwrap_or(f64::NAN)
}
