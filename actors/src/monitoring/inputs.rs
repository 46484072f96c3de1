//! Measures the input of each source: its backlog, and the properties that explain it.

use super::figures::VertexFigures;
use super::telemetry::Telemetry;
use crate::pressure::Arrivals;

/// The arrivals at each vertex in one attempt.
#[derive(Default)]
pub(super) struct InputWatch(Vec<Arrivals>);

impl InputWatch {
    /// Completes the metrics of the interval that ends now.
    pub fn measure(&mut self, telemetry: &Telemetry, vertices: &mut [VertexFigures]) {
        // A subtask that learns its backlog after the others would look like a burst.
        let mut is_complete = vec![true; vertices.len()];
        telemetry.stats.each(|id, _, stats| {
            let vertex = &mut vertices[id];
            vertex.input.partitions =
                vertex.input.partitions.saturating_add(stats.splits.partitions());
            vertex.input.is_held |= stats.splits.is_held();
            match stats.splits.pending() {
                Some(pending) => {
                    vertex.pending = Some(pending.saturating_add(vertex.pending.unwrap_or(0)))
                }
                None => is_complete[id] = false,
            }
        });

        let second = telemetry.began.elapsed().as_secs_f64();
        self.0.resize(vertices.len(), Arrivals::default());
        for (id, vertex) in vertices.iter_mut().enumerate() {
            let pending = if is_complete[id] { vertex.pending } else { None };
            self.0[id]
                .add(second, pending.map(|pending| pending.saturating_add(vertex.records_in)));
            vertex.input.bursts = self.0[id].bursts();
        }
    }
}
