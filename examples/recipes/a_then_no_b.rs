//! Finds the orders that are not paid within 15 minutes.

use serde::{Deserialize, Serialize};
use std::path::Path;
use tidegate::prelude::*;

const MAX_DELAY: Duration = Duration::from_mins(5);

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    ts: Timestamp,
    id: u64,
    item: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Payment {
    ts: Timestamp,
    order_id: u64,
}

pub fn define(env: &StreamEnv, folder: &Path) -> DataStream<String> {
    let order_watermarks =
        WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY).timestamps(|order: &Order| order.ts);
    let payment_watermarks = WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY)
        .timestamps(|payment: &Payment| payment.ts);

    let payments = env
        .source("payments", FileSource::csv::<Payment>(folder.join("payments.csv")))
        .watermarks(payment_watermarks)
        .key_by(|payment| payment.order_id);

    env.source("orders", FileSource::csv::<Order>(folder.join("orders.csv")))
        .watermarks(order_watermarks)
        .key_by(|order| order.id)
        .interval_join(payments)
        .between(Duration::ZERO, Duration::from_mins(15))
        .left_outer()
        .map(|order, payment| payment.is_none().then(|| format!("{},{}", order.id, order.item)))
        .filter_map(|unpaid| unpaid)
        .boxed()
}
