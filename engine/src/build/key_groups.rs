//! The number of key groups with which a job runs, and the part of a checkpoint that some of its subtasks need.

use crate::channel::EdgeId;
use crate::checkpoint::{RestoredJob, SavedGroups};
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

/// Returns the key groups of `restored` that the subtasks with these numbers need.
pub fn needed_groups(job: &JobGraph, restored: &RestoredJob, subtasks: Range<u32>) -> SavedGroups {
    let key_groups = KeyGroups::new(job, Some(restored));
    let groups_of = |(uid, vertex): (String, VertexId)| {
        let max_parallelism = key_groups.of(job, vertex);
        let parallelism = job.parallelism(vertex);
        let first_of = |me| KeyShare { me, parallelism, max_parallelism }.groups().start;
        let groups = first_of(subtasks.start)..first_of(subtasks.end);
        let saved = restored.saved_groups(&uid, groups, max_parallelism)?;
        Some((uid, saved))
    };

    let operators = (0..).map(OperatorId).zip(&job.operators);
    let operators = operators.map(|(id, operator)| (job.uid(id), operator.vertex));
    // Records in flight are restored by the consumers of their edge.
    let edges = (0..job.edges.len() as u32).map(EdgeId);
    let edges = edges.map(|edge| (job.edge_uid(edge), job.ends(edge).1));
    operators.chain(edges).filter_map(groups_of).collect()
}
