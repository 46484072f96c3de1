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
    let operators = job.operators.iter().map(|operator| operator.vertex.0);
    let stats = JobStats::new(vertices).with_edges(producers).with_operators(operators);

    for (edge, view) in &job.views().edges {
        stats.edge_ends(edge.0).iter().for_each(|end| end.sampling.set_view(view.clone()));
    }
    stats
}

/// Lets the operators and edges of a job that runs in this many `processes` keep some records, from the next one on.
pub(crate) fn show_records(job: &Job, stats: &JobStats, processes: u32) {
    stats.probes.show_records(processes);
    for edge in 0..job.edges.len() as u32 {
        stats.edge_ends(edge).iter().for_each(|end| end.sampling.set_stride(1));
    }
}
