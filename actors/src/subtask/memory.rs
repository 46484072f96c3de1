//! Divides the memory of a process among the state and the connectors of its subtasks.

use tidegate_engine::checkpoint::RestoredJob;
use tidegate_engine::graph::{JobGraph, OperatorId, SINK_KIND, SOURCE_KIND};

/// The buffers of all sources and sinks get the memory of their process divided by this.
const BUFFER_DIVISOR: u64 = 4;

/// The memory of the process in which subtasks run.
#[derive(Clone, Copy, Debug)]
pub struct ProcessMemory {
    /// The bytes that the process may use.
    pub total: u64,
    /// The resident bytes at which its state spills; `None` if it never does, or always.
    pub spill_threshold: Option<u64>,
    /// The most subtasks of one task that it runs.
    pub slots: u32,
}

impl ProcessMemory {
    /// Returns the bytes that each subtask of a source or sink may buffer.
    pub(super) fn buffer_bytes(self, job: &JobGraph) -> u64 {
        let subtasks: u64 = job
            .operators
            .iter()
            .filter(|operator| [SOURCE_KIND, SINK_KIND].contains(&operator.kind.as_str()))
            .map(|connector| u64::from(job.parallelism(connector.vertex).min(self.slots)))
            .sum();
        self.total / BUFFER_DIVISOR / subtasks.max(1)
    }

    /// Returns `true` if this process's share of the restored state fits into its memory. State spills only between turns,
    /// so this must be known before the load.
    pub(super) fn can_hold(self, job: &JobGraph, restored: &RestoredJob) -> bool {
        let share = |operator| {
            let parallelism = job.parallelism(job.vertex_of(operator));
            let of_subtask = restored.estimate_memory(&job.uid(operator)) / u64::from(parallelism);
            of_subtask.saturating_mul(parallelism.min(self.slots).into())
        };

        let bytes =
            (0..job.operators.len() as u32).map(OperatorId).map(share).fold(0, u64::saturating_add);
        self.spill_threshold.is_none_or(|threshold| bytes <= threshold)
    }
}
