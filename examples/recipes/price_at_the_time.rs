//! Charges each order the price that was valid when it was placed.

use serde::{Deserialize, Serialize};
use std::path::Path;
use tidegate::prelude::*;

const MAX_DELAY: Duration = Duration::from_mins(5);

#[derive(Clone, Serialize, Deserialize)]
struct Price {
    ts: Timestamp,
    product: String,
    cents: i64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    ts: Timestamp,
    id: u64,
    product: String,
}

pub fn define(env: &StreamEnv, folder: &Path) -> DataStream<String> {
    let price_watermarks =
        WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY).timestamps(|price: &Price| price.ts);
    let order_watermarks =
        WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY).timestamps(|order: &Order| order.ts);

    let prices = env
        .source("prices", FileSource::csv::<Price>(folder.join("prices.csv")))
        .watermarks(price_watermarks)
        .key_by(|price| price.product.clone());

    env.source("orders", FileSource::csv::<Order>(folder.join("orders.csv")))
        .watermarks(order_watermarks)
        .key_by(|order| order.product.clone())
        .as_of_join(prices)
        .map(|order, price| format!("{},{},{}", order.id, order.product, price.cents))
        .boxed()
}
