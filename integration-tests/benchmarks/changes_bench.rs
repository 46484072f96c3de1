//! Measures how fast PostgreSQL's log is read, and how long a commit of upserts takes. `make bench-changes` runs it.

use clap::{Parser, Subcommand};
use serde::{Deserialize, Serialize};
use std::time::Instant;
use tidegate::prelude::*;
use tidegate::println;
use tidegate::state::key_hash;

const UPSERTS: u64 = 100_000;

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    case: Case,
    #[command(flatten)]
    env: EnvArgs,
}

#[derive(Subcommand)]
enum Case {
    /// Read this many changes of the table `orders` from an existing slot
    Log { url: String, slot: String, changes: u64 },
    /// Fill a table with this many rows, and replace random ones
    Upserts { catalog: String, rows: u64 },
}

#[derive(Serialize, Deserialize)]
struct Order {
    id: i64,
    customer: i64,
    price: String,
    placed_at: Timestamp,
    note: String,
}

fn read_log(env: StreamEnv, url: &str, slot: &str, changes: u64) -> Result<()> {
    let orders =
        PostgresSource::<i64, Order>::table("orders").url(url).slot(slot).publication("bench");
    let mut began = None;
    let mut count = 0;

    let measure = move |_| {
        let began = began.get_or_insert_with(Instant::now);
        count += 1;
        if count == changes {
            let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
            let peak = status
                .lines()
                .find_map(|line| line.strip_prefix("VmHWM:"))
                .unwrap_or_default()
                .trim();
            println!(
                "Tidegate: {:.0} changes per second, in {peak}",
                changes as f64 / began.elapsed().as_secs_f64()
            );
            #[allow(
                clippy::disallowed_methods,
                reason = "the log has no end, and nothing is written"
            )]
            std::process::exit(0);
        }
    };
    env.source("orders", orders).map(measure).sink("nowhere", BlackHole);
    env.execute("log").map(drop)
}

/// Returns a row whose key is random, so that the bounds of no file spare its scan.
fn order(number: u64) -> Order {
    Order {
        id: key_hash(&number) as i64,
        customer: number as i64 % 1000,
        price: format!("{}.99", number % 500),
        placed_at: Timestamp(number as i64),
        note: format!("order {number}"),
    }
}

fn upsert(catalog: &str, rows: u64) -> Result<()> {
    let table = || IcebergSink::rest(catalog, format!("bench.orders_{rows}"));
    let env = StreamEnv::with_parallelism(1);
    env.source("orders", Generator::new(rows, order)).sink("table", table());
    env.execute("fill")?;

    for round in 0..3 {
        let change = move |number| {
            let row = order(key_hash(&(round, number)) % rows);
            Change::upsert(row.id, row)
        };

        let began = Instant::now();
        let env = StreamEnv::with_parallelism(1);
        env.source("changes", Generator::new(UPSERTS, change))
            .sink("table", table().upsert_on(["id"]).changes());
        env.execute("upserts")?;
        println!("{UPSERTS} upserts into {rows} rows: {:.2?}", began.elapsed());
    }
    Ok(())
}

fn main() -> Result<()> {
    let Arguments { case, env } = Arguments::parse();
    match case {
        Case::Log { url, slot, changes } => read_log(StreamEnv::new(env), &url, &slot, changes),
        Case::Upserts { catalog, rows } => upsert(&catalog, rows),
    }
}
