//! Ranks the two best-selling products of each hour.

use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::path::Path;
use tidegate::prelude::*;
use tidegate::window::{Windowed, sum, top};

const MAX_DELAY: Duration = Duration::from_mins(5);

#[derive(Clone, Serialize, Deserialize)]
struct Sale {
    ts: Timestamp,
    product: String,
    pieces: i64,
}

pub fn define(env: &StreamEnv, folder: &Path) -> DataStream<String> {
    let watermarks =
        WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY).timestamps(|sale: &Sale| sale.ts);
    let score = |total: &Windowed<String, i64>| (total.value, Reverse(total.key.clone()));

    env.source("sales", FileSource::csv::<Sale>(folder.join("sales.csv")))
        .watermarks(watermarks)
        .key_by(|sale| sale.product.clone())
        .window(Tumbling::event_time(Duration::from_hours(1)))
        .aggregate(sum(|sale: &Sale| sale.pieces))
        .window_all(SameWindow)
        .aggregate(top(2, score))
        .flat_map(|hour| (1_u32..).zip(hour.value))
        .map(|(rank, total)| format!("{},{rank},{},{}", total.window.start, total.key, total.value))
        .boxed()
}
