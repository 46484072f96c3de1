//! Measures the disk: the time of a sync, and the bytes that this process writes.

use crate::quantiles::Quantiles;
use anyhow::{Context, Result};
use std::io::Write;
use std::time::Instant;

const SYNCS: usize = 2000;

/// About the records between two checkpoints.
const APPENDED_BYTES: usize = 20_000;

/// Appends to a file beside the checkpoints, and syncs it each time.
pub fn time_syncs() -> Result<Quantiles> {
    let mut file = tempfile::tempfile()?;
    let mut durations = Vec::new();
    for _ in 0..SYNCS {
        let began = Instant::now();
        file.write_all(&[1; APPENDED_BYTES])?;
        file.sync_data()?;
        durations.push(began.elapsed().as_nanos() as u64);
    }
    Quantiles::of(durations).context("there was no sync")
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
    let counters = std::fs::read_to_string("/proc/self/io").unwrap_or_default();
    let bytes = counters.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
    bytes.unwrap_or(f64::NAN)
}
