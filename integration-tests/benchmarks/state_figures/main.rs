//! Measures keyed state: the overhead of a snapshot while records are processed, the speed of state that is larger
//! than its memory, the size of checkpoints, and the recovery time of a job.
//!
//! `"$(.ci/example state_figures)" [KEYS [snapshot|spilled|incremental|savepoint|life]]`. The
//! default is all measurements with 10 million keys.

mod incremental;
mod life;
mod savepoint;
mod snapshot;
mod spilled;

use tidegate::actors::state_backend::{RocksStoreFactory, StateCoordinator};
use tidegate::engine::checkpoint::backing_store::BackingStoreFactory;
use tidegate::engine::checkpoint::{CheckpointedState, StateValue};
use tidegate::engine::error::Result;
use tidegate::engine::state::BackedTable;

/// Key groups of each state.
const GROUPS: u32 = 128;
/// Bytes that a node saves in one turn.
const BUDGET: usize = 32_768;
/// Records between two turns.
const BATCH: u64 = 1024;

/// Returns an empty table with a new database, and the factory that informs the database about checkpoints.
fn spilled_table<V: StateValue>(
    state: &StateCoordinator,
) -> Result<(BackedTable<u64, V>, RocksStoreFactory)> {
    let (_, spill) = state.create("figures", "figures");
    let mut table = BackedTable::default();
    table.spill(&mut || {
        let backing = spill.open("count", "values", GROUPS)?;
        Ok((GROUPS, backing, spill.memory().claim()))
    })?;
    Ok((table, spill))
}

fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let keys = arguments.first().and_then(|keys| keys.parse().ok());
    let keys = keys.unwrap_or(10_000_000);
    let measurement = arguments.get(1).map(String::as_str);
    if let (Some("job"), [_, _, backend, folder, how]) = (measurement, &arguments[..]) {
        return life::job(keys, backend, folder, how == "panics");
    }
    let is_selected = |name: &str| measurement.is_none_or(|selected| selected == name);
    if is_selected("snapshot") {
        snapshot::snapshot("u64 to u64", keys, |n: &mut u64| *n += 1);
        snapshot::snapshot("u64 to 96 bytes", keys, |n: &mut [u64; 12]| n[0] += 1);
    }
    if is_selected("spilled") {
        spilled::spilled(keys / 5)?;
    }
    if is_selected("incremental") {
        incremental::incremental(keys / 2)?;
    }
    if is_selected("savepoint") {
        savepoint::savepoint(keys)?;
    }
    if is_selected("life") {
        life::life(keys / 10)?;
    }
    Ok(())
}
