//! Adds the balance of its account to each transfer.

use serde::{Deserialize, Serialize};
use std::path::Path;
use tidegate::prelude::*;
use tidegate::window::{Frame, sum};

const MAX_DELAY: Duration = Duration::from_mins(5);

#[derive(Clone, Serialize, Deserialize)]
struct Transfer {
    ts: Timestamp,
    account: String,
    cents: i64,
}

pub fn define(env: &StreamEnv, folder: &Path) -> DataStream<String> {
    let watermarks = WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY)
        .timestamps(|transfer: &Transfer| transfer.ts);

    env.source("transfers", FileSource::csv::<Transfer>(folder.join("transfers.csv")))
        .watermarks(watermarks)
        .key_by(|transfer| transfer.account.clone())
        .over(Frame::unbounded())
        .aggregate(sum(|transfer: &Transfer| transfer.cents))
        .map(|(transfer, balance)| format!("{},{},{balance}", transfer.account, transfer.ts))
        .boxed()
}
