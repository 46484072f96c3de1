//! Diagnoses a job that loses much of its input, because event time has passed it.

use super::reason::{Bottleneck, Diagnosis};
use super::share::Share;
use crate::monitoring::figures::SubtaskFigures;
use tidegate_engine::graph::{JobGraph, VertexId};
use tidegate_engine::time::Timestamp;

/// The share of late records from which on a job needs attention.
const MIN_LATE_SHARE: f64 = 0.1;

const ADVICE: &str = "Allow more disorder in the watermark strategy. If records from the future have moved event time, filter \
    them out, and upgrade the job with --job-rewind-event-time TIME.";

/// The late records of each vertex in one attempt.
#[derive(Default)]
pub(crate) struct LateWatch(Vec<Share>);

impl LateWatch {
    /// Returns the diagnosis for the first vertex with many late records.
    pub fn diagnose(&mut self, job: &JobGraph, subtasks: &[SubtaskFigures]) -> Option<Diagnosis> {
        self.0.resize(job.vertices.len(), Share::default());
        let mut first = None;
        for of_vertex in subtasks.chunk_by(|a, b| a.vertex == b.vertex) {
            let records = of_vertex.iter().map(|subtask| subtask.records_in).sum();
            let late = of_vertex.iter().map(|subtask| subtask.late).sum();
            let vertex = of_vertex[0].vertex;
            let share = self.0[vertex as usize].update(records, late);
            if share >= MIN_LATE_SHARE {
                first.get_or_insert((vertex, share, late));
            }
        }

        let (vertex, share, late) = first?;
        let watermark = subtasks
            .iter()
            .filter(|subtask| subtask.vertex == vertex)
            .filter_map(|subtask| subtask.watermark)
            .max();
        let event_time = watermark.map(|at| format!(": event time is at {}", Timestamp(at)));

        Some(Diagnosis {
            kind: Bottleneck::EventTime,
            problem: true,
            vertex: Some(vertex),
            text: format!(
                "'{}' leaves out {} % of its records as late, {late} so far{}.",
                job.vertex_name(VertexId(vertex)),
                (share * 100.0).round(),
                event_time.unwrap_or_default()
            ),
            advice: ADVICE.to_owned(),
            ..Diagnosis::default()
        })
    }
}
