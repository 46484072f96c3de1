//! Describes the state backend of each process of a job.

use super::job::of_job;
use crate::monitoring::telemetry::Telemetry;
use crate::state_backend::totals_by_name;
use actix_web::HttpResponse;
use actix_web::web::{Data, Path};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use tidegate_engine::checkpoint::SubtaskFile;

/// The figures of RocksDB that add up to the size of its state.
const PARTS: [&str; 4] = ["table_bytes", "write_buffer_bytes", "log_bytes", "live_file_bytes"];

/// The places in which a process keeps keyed state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum BackendKind {
    /// Tables in memory.
    Memory,
    /// RocksDB, with tables in front of it.
    RocksDb,
}

/// The state backend of one process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BackendFigures {
    /// The place of its state now. With the backend `auto`, that changes when memory runs short.
    pub kind: BackendKind,
    /// The size of its tables, buffers and files. In memory, that of its state in the newest checkpoint; `null` without one.
    pub bytes: Option<u64>,
    /// The figures of RocksDB, with the names of the metrics `tidegate_state_*`; empty in memory.
    pub rocksdb: BTreeMap<String, f64>,
}

pub(super) async fn list(id: Path<String>, telemetry: Data<Telemetry>) -> HttpResponse {
    of_job(&id, &telemetry, |telemetry| HttpResponse::Ok().json(backends(telemetry)))
}

/// Returns the backends in the order of their workers.
fn backends(telemetry: &Telemetry) -> Vec<BackendFigures> {
    let subtasks = telemetry.live.subtasks();
    let workers: HashMap<_, _> = subtasks.iter().map(|seen| (seen.subtask, seen.worker)).collect();
    let newest = telemetry.checkpoints.newest();

    let backend_of = |worker: Option<u32>| {
        let samples = match (worker, telemetry.state.coordinator()) {
            (Some(worker), _) => telemetry.workers.metrics_of(worker),
            (None, state) => state.map(|state| state.samples()).unwrap_or_default(),
        };
        let rocksdb = totals_by_name(&samples);
        if rocksdb.get("databases").is_some_and(|open| *open > 0.0) {
            let bytes: f64 = PARTS.iter().filter_map(|part| rocksdb.get(*part)).sum();
            return BackendFigures {
                kind: BackendKind::RocksDb,
                bytes: Some(bytes as u64),
                rocksdb,
            };
        }

        let bytes = newest.as_ref().map(|newest| {
            let files = newest.all_subtasks();
            let own = files.filter(|saved| workers.get(&saved.index.subtask) == Some(&worker));
            let shared = |saved: &SubtaskFile| -> u64 {
                saved.index.shared().map(|shared| shared.file.length).sum()
            };
            own.map(|saved| saved.file.length + shared(saved)).sum()
        });
        BackendFigures { kind: BackendKind::Memory, bytes, rocksdb: BTreeMap::new() }
    };

    match workers.values().max() {
        Some(Some(last)) => (0..=*last).map(Some).map(backend_of).collect(),
        Some(None) => vec![backend_of(None)],
        None => Vec::new(),
    }
}
