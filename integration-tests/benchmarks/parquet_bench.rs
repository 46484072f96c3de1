//! Compares a job that writes Parquet with Arrow's own writer, in turns: `make bench-parquet`.
//!
//! The job makes its records and takes a checkpoint each second. Arrow's writer gets finished columns, and the same settings.

use arrow_array::RecordBatch;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_reader::ParquetRecordBatchReader;
use parquet::basic::{Compression, ZstdLevel};
use parquet::file::properties::WriterProperties;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use tidegate::checkpoint::{CheckpointSettings, Checkpointing, LocalStorage};
use tidegate::prelude::*;
use tidegate::println;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// Enough for several files of the default size.
const RECORDS: u64 = 24_000_000;
const ROUNDS: usize = 3;

#[derive(Serialize, Deserialize)]
struct Order {
    id: u64,
    at: Timestamp,
    customer: u64,
    city: String,
    cents: i64,
    discount: Option<f64>,
}

fn order(id: u64) -> Order {
    let noise = id.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20;
    Order {
        id,
        at: Timestamp(1_700_000_000_000 + id as i64 / 10),
        customer: noise % 100_003,
        city: ["Hamburg", "Rotterdam", "Singapore", "Rio de Janeiro", "Oslo"][noise as usize % 5]
            .to_owned(),
        cents: (noise % 49_999) as i64,
        discount: noise.is_multiple_of(3).then_some((noise % 41) as f64 / 100.0),
    }
}

fn write_with_job(folder: &Path) -> Outcome {
    let mut env = StreamEnv::with_parallelism(1);
    env.settings_mut().checkpoints = Some(CheckpointSettings::every(Duration::from_secs(1)));
    env.run_settings_mut().checkpointing =
        Some(Checkpointing::new(Arc::new(LocalStorage::new(folder.join("checkpoints")))));

    env.source("orders", Generator::new(RECORDS, order))
        .sink("files", FileSink::parquet(folder.join("job")));
    env.execute("write")?;
    Ok(())
}

fn read_with_job(folder: &Path) -> Outcome {
    let env = StreamEnv::with_parallelism(1);
    env.source("files", FileSource::parquet::<Order>(folder.join("job")))
        .sink("nothing", BlackHole);
    env.execute("read")?;
    Ok(())
}

fn load_columns(folder: &Path) -> Outcome<Vec<RecordBatch>> {
    let mut batches = Vec::new();
    for entry in fs::read_dir(folder.join("job"))? {
        for batch in ParquetRecordBatchReader::try_new(File::open(entry?.path())?, 8192)? {
            batches.push(batch?);
        }
    }
    assert_eq!(batches.iter().map(RecordBatch::num_rows).sum::<usize>(), RECORDS as usize);
    Ok(batches)
}

fn write_with_arrow(batches: &[RecordBatch], folder: &Path) -> Outcome {
    let settings = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .build();
    let mut writer = ArrowWriter::try_new(
        File::create(folder.join("arrow"))?,
        batches[0].schema(),
        Some(settings),
    )?;
    batches.iter().try_for_each(|batch| writer.write(batch))?;
    Ok(writer.into_inner()?.sync_all()?)
}

/// Returns millions of records per second.
fn rate(work: impl FnOnce() -> Outcome) -> Outcome<f64> {
    let began = Instant::now();
    work()?;
    Ok(RECORDS as f64 / 1e6 / began.elapsed().as_secs_f64())
}

fn main() -> Outcome {
    for round in 1..=ROUNDS {
        let folder = tempfile::tempdir()?;
        let job = rate(|| write_with_job(folder.path()))?;
        let batches = load_columns(folder.path())?;
        let arrow = rate(|| write_with_arrow(&batches, folder.path()))?;
        println!("writing: job {job:.2} M records/s, Arrow {arrow:.2} M, ratio {:.2}", job / arrow);

        if round == ROUNDS {
            println!("reading: job {:.2} M records/s", rate(|| read_with_job(folder.path()))?);
        }
    }
    Ok(())
}
