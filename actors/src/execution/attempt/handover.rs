//! Handovers on the job's thread. The present run gives way (`giving.rs`). The next run checks the state (`check.rs`), tries
//! its program (`trial.rs`), loads the state, and waits for its turn (`taking.rs`).

mod catch_up;
mod check;
mod giving;
mod taking;
mod trial;

pub use check::find_losses;

use crate::monitoring::telemetry::Telemetry;
use tidegate_engine::graph::VertexId;
use tidegate_engine::observe::SubtaskSnapshot;

/// Returns the present metrics of all subtasks of sources.
fn sources(telemetry: &Telemetry) -> Vec<SubtaskSnapshot> {
    let mut subtasks = telemetry.stats.snapshot_at(telemetry.began.elapsed());
    let is_source = |vertex| telemetry.job.edges_into(VertexId(vertex)).next().is_none();
    subtasks.retain(|subtask| is_source(subtask.vertex_id));
    subtasks
}

fn records_read(sources: &[SubtaskSnapshot]) -> u64 {
    sources.iter().map(|source| source.records_in).sum()
}
