//! Shows each product with the current city of its supplier.

use serde::{Deserialize, Serialize};
use std::path::Path;
use tidegate::prelude::*;

const MAX_DELAY: Duration = Duration::from_mins(5);

#[derive(Clone, Serialize, Deserialize)]
struct Product {
    ts: Timestamp,
    id: String,
    supplier: u64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Supplier {
    ts: Timestamp,
    id: u64,
    city: String,
}

pub fn define(env: &StreamEnv, folder: &Path) -> DataStream<Change<String, String>> {
    let product_watermarks = WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY)
        .timestamps(|product: &Product| product.ts);
    let supplier_watermarks = WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY)
        .timestamps(|supplier: &Supplier| supplier.ts);

    let suppliers = env
        .source("suppliers", FileSource::csv::<Supplier>(folder.join("suppliers.csv")))
        .watermarks(supplier_watermarks)
        .key_by(|supplier| supplier.id)
        .latest();

    env.source("products", FileSource::csv::<Product>(folder.join("products.csv")))
        .watermarks(product_watermarks)
        .key_by(|product| product.id.clone())
        .latest()
        .join_table(suppliers)
        .on(|product| product.supplier)
        .map(|product, supplier| format!("{},{}", product.id, supplier.city))
}
