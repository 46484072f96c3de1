//! Sums the sales of an archive, and continues with the live ones.

use serde::{Deserialize, Serialize};
use std::path::Path;
use tidegate::prelude::*;
use tidegate::window::sum;

const MAX_DELAY: Duration = Duration::from_mins(5);

#[derive(Clone, Serialize, Deserialize)]
struct Sale {
    ts: Timestamp,
    id: u64,
    shop: String,
    cents: i64,
}

pub fn define(env: &StreamEnv, folder: &Path) -> DataStream<Change<String, String>> {
    let sale_watermarks =
        WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY).timestamps(|sale: &Sale| sale.ts);

    let history = env
        .source("history", FileSource::csv::<Sale>(folder.join("history.csv")))
        .watermarks(sale_watermarks.clone());
    let live = env
        .source("live", FileSource::csv::<Sale>(folder.join("live.csv")))
        .watermarks(sale_watermarks);

    history
        .followed_by(live)
        .key_by(|sale| sale.id)
        .first_within(Duration::from_hours(1))
        .key_by(|sale| sale.shop.clone())
        .aggregate(sum(|sale: &Sale| sale.cents))
        .map_rows(|shop, total| format!("{shop},{total}"))
        .boxed()
}
