//! Counts the parcels that currently have each status.

use serde::{Deserialize, Serialize};
use std::path::Path;
use tidegate::prelude::*;
use tidegate::window::Count;

const MAX_DELAY: Duration = Duration::from_mins(5);

#[derive(Clone, Serialize, Deserialize)]
struct Parcel {
    ts: Timestamp,
    id: u64,
    status: String,
}

pub fn define(env: &StreamEnv, folder: &Path) -> DataStream<Change<String, String>> {
    let watermarks = WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY)
        .timestamps(|parcel: &Parcel| parcel.ts);

    env.source("parcels", FileSource::csv::<Parcel>(folder.join("parcels.csv")))
        .watermarks(watermarks)
        .key_by(|parcel| parcel.id)
        .latest()
        .group_by(|parcel| parcel.status.clone())
        .aggregate(Count)
        .map_rows(|status, count| format!("{status},{count}"))
        .boxed()
}
