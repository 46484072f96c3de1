//! Drops the payments that a producer has sent again.

use serde::{Deserialize, Serialize};
use std::path::Path;
use tidegate::prelude::*;

const MAX_DELAY: Duration = Duration::from_mins(5);

#[derive(Clone, Serialize, Deserialize)]
struct Payment {
    ts: Timestamp,
    id: u64,
    cents: i64,
}

pub fn define(env: &StreamEnv, folder: &Path) -> DataStream<String> {
    let watermarks = WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY)
        .timestamps(|payment: &Payment| payment.ts);

    env.source("payments", FileSource::csv::<Payment>(folder.join("payments.csv")))
        .watermarks(watermarks)
        .key_by(|payment| payment.id)
        .first_within(Duration::from_hours(1))
        .map(|payment| format!("{},{}", payment.id, payment.cents))
        .boxed()
}
