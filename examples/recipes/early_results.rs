//! Keeps the sales of each day up to date while the day lasts.

use serde::{Deserialize, Serialize};
use std::path::Path;
use tidegate::prelude::*;
use tidegate::window::{ContinuousProcessingTimeTrigger, sum};

const MAX_DELAY: Duration = Duration::from_mins(5);

#[derive(Clone, Serialize, Deserialize)]
struct Sale {
    ts: Timestamp,
    shop: String,
    cents: i64,
}

pub fn define(env: &StreamEnv, folder: &Path) -> DataStream<Change<String, String>> {
    let watermarks =
        WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY).timestamps(|sale: &Sale| sale.ts);

    env.source("sales", FileSource::csv::<Sale>(folder.join("sales.csv")))
        .watermarks(watermarks)
        .key_by(|sale| sale.shop.clone())
        .window(Tumbling::event_time(Duration::from_hours(24)))
        .trigger(ContinuousProcessingTimeTrigger::of(Duration::from_millis(200)))
        .aggregate(sum(|sale: &Sale| sale.cents))
        .map(|total| {
            let day_and_shop = format!("{},{}", total.window.start, total.key);
            let row = format!("{day_and_shop},{}", total.value);
            Change::upsert(day_and_shop, row)
        })
        .boxed()
}
