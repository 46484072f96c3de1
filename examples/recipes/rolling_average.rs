//! Smooths the readings of each sensor over ten minutes.

use serde::{Deserialize, Serialize};
use std::path::Path;
use tidegate::prelude::*;
use tidegate::window::{Frame, avg};

const MAX_DELAY: Duration = Duration::from_mins(5);

#[derive(Clone, Serialize, Deserialize)]
struct Reading {
    ts: Timestamp,
    sensor: String,
    degrees: f64,
}

pub fn define(env: &StreamEnv, folder: &Path) -> DataStream<String> {
    let watermarks = WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY)
        .timestamps(|reading: &Reading| reading.ts);

    env.source("readings", FileSource::csv::<Reading>(folder.join("readings.csv")))
        .watermarks(watermarks)
        .key_by(|reading| reading.sensor.clone())
        .over(Frame::time(Duration::from_mins(10)))
        .aggregate(avg(|reading: &Reading| reading.degrees))
        .map(|(reading, average)| format!("{},{},{average:.1}", reading.sensor, reading.ts))
        .boxed()
}
