//! Turns the timed steps of actors into the share that each vertex has of its actor's time.

use super::figures::{VertexFigures, rounded};
use super::telemetry::Telemetry;

/// The weight that earlier times keep when new ones arrive. A second may have only a few timed steps.
const DECAY: f64 = 0.8;

/// The recent nanoseconds of each vertex.
#[derive(Default)]
pub(super) struct OwnTimes(Vec<f64>);

impl OwnTimes {
    /// Completes the metrics of the interval that ends now.
    pub fn measure(&mut self, telemetry: &Telemetry, vertices: &mut [VertexFigures]) {
        let job = &telemetry.job;
        let new = telemetry.stats.probes.take_own_times();
        self.0.resize(new.len(), 0.0);

        let mut by_task = vec![Vec::new(); job.tasks.len()];
        for (id, vertex) in job.vertices.iter().enumerate() {
            by_task[vertex.task.0 as usize].push(id);
        }

        for ids in by_task {
            if ids.iter().any(|&id| new[id] > 0) {
                ids.iter().for_each(|&id| self.0[id] = self.0[id] * DECAY + new[id] as f64);
            }

            let all: f64 = ids.iter().map(|&id| self.0[id]).sum();
            for &id in &ids {
                let even = 1.0 / ids.len() as f64;
                vertices[id].own_share =
                    Some(rounded(if all > 0.0 { self.0[id] / all } else { even }));
            }
        }
    }
}
