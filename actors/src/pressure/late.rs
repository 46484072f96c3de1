//! Diagnoses a job that loses much of its input, because event time has passed it.

use super::reason::{Bottleneck, Diagnosis};
use crate::monitoring::figures::SubtaskFigures;
use tidegate_engine::graph::{JobGraph, VertexId};
use tidegate_engine::time::Timestamp;

/// The records of a vertex that one verdict needs.
const MIN_RECORDS: u64 = 10;

/// The share of late records from which on a job needs attention.
const MIN_LATE_PERCENT: u64 = 10;

const ADVICE: &str = "Allow more disorder in the watermark strategy. If records from the future have moved event time, filter \
    them out, and upgrade the job with --job-rewind-event-time TIME.";

/// The late records of each vertex in one attempt.
#[derive(Default)]
pub(crate) struct LateWatch(Vec<Verdict>);

/// The latest verdict about a vertex, with its counters at that time. It holds while no records arrive.
#[derive(Clone, Copy, Default)]
struct Verdict {
    records: u64,
    late: u64,
    late_percent: u64,
}

impl Verdict {
    fn update(&mut self, records: u64, late: u64) {
        // The counters start again when the vertex's pipelined region restarts.
        if records < self.records {
            *self = Verdict::default();
        }

        let arrived = records - self.records;
        if arrived >= MIN_RECORDS {
            let late_percent = (late.saturating_sub(self.late) * 100 / arrived).min(100);
            *self = Verdict { records, late, late_percent };
        }
    }
}

impl LateWatch {
    /// Returns the diagnosis for the first vertex with many late records.
    pub fn diagnose(&mut self, job: &JobGraph, subtasks: &[SubtaskFigures]) -> Option<Diagnosis> {
        self.0.resize(job.vertices.len(), Verdict::default());
        for of_vertex in subtasks.chunk_by(|a, b| a.vertex == b.vertex) {
            let records = of_vertex.iter().map(|subtask| subtask.records_in).sum();
            let late = of_vertex.iter().map(|subtask| subtask.late).sum();
            self.0[of_vertex[0].vertex as usize].update(records, late);
        }

        let (vertex, verdict) =
            (0..).zip(&self.0).find(|(_, verdict)| verdict.late_percent >= MIN_LATE_PERCENT)?;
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
                "'{}' leaves out {} % of its records as late, {} so far{}.",
                job.vertex_name(VertexId(vertex)),
                verdict.late_percent,
                verdict.late,
                event_time.unwrap_or_default()
            ),
            advice: ADVICE.to_owned(),
            ..Diagnosis::default()
        })
    }
}
