//! The live statistics of a job, which the runner and each worker keep.

use tidegate_engine::channel::EdgeId;
use tidegate_engine::graph::VertexId;
use tidegate_engine::job::Job;
use tidegate_engine::observe::JobStats;

/// Creates the statistics of a job's vertices and edges.
pub(crate) fn job_stats(job: &Job) -> JobStats {
    let vertices = (0..job.vertices.len() as u32)
        .map(VertexId)
        .map(|vertex| (job.vertex_name(vertex), job.parallelism(vertex)));
    let producers = (0..job.edges.len() as u32)
        .map(|edge| job.ends(EdgeId(edge)).0)
        .map(|vertex| job.parallelism(vertex));
    JobStats::new(vertices).with_edges(producers)
}
