//! Keeps a table of PostgreSQL in Iceberg. `make demo-changes` starts the servers, changes the table, and kills this job.

use serde::{Deserialize, Serialize};
use tidegate::prelude::*;

#[derive(Serialize, Deserialize)]
struct Order {
    id: i64,
    customer: i64,
    cents: i64,
}

fn main() -> Result<()> {
    let variable = |name| std::env::var(name).unwrap_or_default();
    let orders =
        PostgresSource::<i64, Order>::table("orders").url(variable("DATABASE_URL")).slot("mirror");
    let table = IcebergSink::rest(variable("CATALOG"), "demo.orders").upsert_on(["id"]).changes();

    let env = StreamEnv::from_args()?;
    env.source("orders", orders).sink("table", table);
    env.execute("mirror")?;
    Ok(())
}
