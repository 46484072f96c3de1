//! The number of key groups with which a job runs, and the part of a checkpoint that some of its subtasks need.

use crate::channel::EdgeId;
use crate::checkpoint::{OperatorShare, RestoredJob};
use crate::graph::{JobGraph, OperatorId, VertexId};
use crate::hash::KeyShare;
use std::ops::Range;

/// The key groups of a job's vertices in one attempt.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyGroups {
    /// The number in the checkpoint, for the vertices that name none. They all have the same, because an edge may keep keys in
    /// their subtasks.
    inherited: Option<u32>,
}

impl KeyGroups {
    /// Keeps the number of key groups of the checkpoint, unless the job has become too wide for it.
    pub fn new(job: &JobGraph, restored: Option<&RestoredJob>) -> Self {
        let is_unnamed =
            |vertex: &VertexId| job.vertices[vertex.0 as usize].max_parallelism.is_none();
        let operators = (0..job.operators.len() as u32).map(OperatorId);
        let unnamed = operators.filter(|operator| is_unnamed(&job.vertex_of(*operator)));

        let widest = unnamed.clone().map(|operator| job.parallelism(job.vertex_of(operator))).max();
        let saved = restored.and_then(|restored| {
            let uids: Vec<String> = unnamed.map(|operator| job.uid(operator)).collect();
            restored.key_groups_of(&uids)
        });
        KeyGroups { inherited: saved.filter(|saved| Some(*saved) >= widest) }
    }

    pub fn of(self, job: &JobGraph, vertex: VertexId) -> u32 {
        let named = job.vertices[vertex.0 as usize].max_parallelism;
        named.or(self.inherited).unwrap_or(job.settings.max_parallelism)
    }
}

/// Returns the part of `restored` that the subtasks with these numbers need; `None` if it holds more than `max_bytes`.
pub fn restored_share(
    job: &JobGraph,
    restored: &RestoredJob,
    subtasks: Range<u32>,
    max_bytes: u64,
) -> Option<RestoredJob> {
    let key_groups = KeyGroups::new(job, Some(restored));
    let share_of = |vertex: VertexId| {
        let max_parallelism = key_groups.of(job, vertex);
        let parallelism = job.parallelism(vertex);
        let first_of = |me| KeyShare { me, parallelism, max_parallelism }.groups().start;
        let groups = first_of(subtasks.start)..first_of(subtasks.end);
        OperatorShare { groups, of: max_parallelism }
    };

    let operators = (0..)
        .map(OperatorId)
        .zip(&job.operators)
        .map(|(id, operator)| (job.uid(id), share_of(operator.vertex)));
    // Records in flight are restored by the consumers of their edge.
    let edges = (0..job.edges.len() as u32).map(EdgeId);
    let edges = edges.map(|edge| (job.edge_uid(edge), share_of(job.ends(edge).1)));
    restored.reduced_to(&operators.chain(edges).collect(), max_bytes)
}
