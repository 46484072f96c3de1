//! Compares state in RocksDB with state in memory, from few keys to many. The rate must not drop suddenly.

use super::pairs::{Case, Runner};
use super::table::{Score, Table, Target, millions, ratio};
use crate::options::{Mode, Query};
use tidegate::println;

/// Minimum ratio to the rate in memory, while the keys in use fit into the write-back cache.
const MIN_MEMORY_RATIO: f64 = 0.33;
/// Minimum ratio of the rate with many keys to that with few.
const MIN_MANY_KEYS_RATIO: f64 = 0.5;
/// Millions of events of a run with few keys. Every fiftieth event has a new key.
const FEW_KEYS_EVENTS: u64 = 30;
/// Millions of events of a run with many keys.
const MANY_KEYS_EVENTS: u64 = 300;

/// Prints the table.
pub fn run(score: &mut Score) {
    let table = Table::begin(
        "State in RocksDB over state in memory, events per second by the clock; a checkpoint each second, one run each.",
        [
            "query                   ",
            "RocksDB M/s",
            "memory M/s",
            "ratio",
            "cpu x",
            "target",
            "mark",
        ],
    );
    let case = |query| Case { query, mode: Mode::Lean };
    let count = case(Query::Count);
    row(&table, count, 10, score);
    let few = row(&table, count, FEW_KEYS_EVENTS, score);
    row(&table, count, 60, score);
    let many = row(&table, count, MANY_KEYS_EVENTS, score);
    for query in [Query::Q5, Query::Q11] {
        for size in [10, 60] {
            row(&table, case(query), size, score);
        }
    }
    let (kept, target) = (many / few, Target::AtLeast(MIN_MANY_KEYS_RATIO));
    println!(
        "\n{} in RocksDB, rate with {MANY_KEYS_EVENTS} M events over that with {FEW_KEYS_EVENTS} M: {}, target {target}, {}",
        count.name(),
        ratio(kept),
        score.judge(kept, target)
    );
}

/// Prints a row; returns the rate in RocksDB, not a number if it could not be measured.
fn row(table: &Table<7>, case: Case, size: u64, score: &mut Score) -> f64 {
    let name = format!("{}, {size} M events", case.name());
    let (ours, theirs) = (Runner::RocksDb(1), Runner::Checkpointed(1));
    match case.compare_in(1, ours, theirs, size * 1_000_000) {
        Ok(compared) => {
            let (share, target) = (1.0 / compared.wall, Target::AtLeast(MIN_MEMORY_RATIO));
            table.row([
                name,
                millions(compared.our_rate),
                millions(compared.their_rate),
                ratio(share),
                ratio(compared.cpu),
                target.to_string(),
                score.judge(share, target),
            ]);
            compared.our_rate
        }
        Err(error) => {
            table.failed(&name, &error, score);
            f64::NAN
        }
    }
}
