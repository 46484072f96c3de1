//! Diagnoses a job that rejects much of its input.

use super::reason::{Bottleneck, Diagnosis};
use super::share::Share;
use crate::monitoring::figures::{VertexFigures, rounded};
use tidegate_engine::graph::{JobGraph, OperatorId, SINK_KIND, SOURCE_KIND};
use tidegate_engine::observe::Probes;

/// The share of rejected records from which on a job needs attention.
const MIN_REJECTED_SHARE: f64 = 0.1;

const ADVICE: &str =
    "The dashboard lists its dead letters by reason. Correct the input or the job.";

/// The rejected records of one attempt.
#[derive(Default)]
pub(crate) struct RejectionWatch {
    operators: Vec<Share>,
    vertices: Vec<Totals>,
    /// The operator with the highest share in the last interval.
    worst: Culprit,
}

/// The counters of a vertex at the end of the last interval.
#[derive(Clone, Default)]
struct Totals {
    rejected: u64,
    written: u64,
}

#[derive(Default)]
struct Culprit {
    operator: u32,
    share: f64,
    rejected: u64,
}

impl RejectionWatch {
    /// Completes the metrics of the last `seconds`, and takes the records that sinks have rejected out of those written.
    pub fn measure(
        &mut self,
        job: &JobGraph,
        probes: &Probes,
        vertices: &mut [VertexFigures],
        seconds: f64,
    ) {
        self.operators.resize(job.operators.len(), Share::default());
        self.vertices.resize(vertices.len(), Totals::default());
        self.worst = Culprit::default();
        let rate = |now: u64, last: &mut u64| {
            (now.saturating_sub(std::mem::replace(last, now)) as f64 / seconds).round()
        };

        for (vertex, figures) in vertices.iter_mut().enumerate() {
            let of_sinks = self.measure_operators(job, probes, vertex, figures);
            let last = &mut self.vertices[vertex];
            figures.rejected_rate = rate(figures.dead_letters, &mut last.rejected);

            figures.records_out = figures.records_out.saturating_sub(of_sinks);
            let written = rate(figures.records_out, &mut last.written);
            if of_sinks > 0 {
                figures.out_rate = written;
            }
        }
    }

    /// Judges each operator of a vertex by the records that reach it. Returns the number that its sinks have rejected.
    fn measure_operators(
        &mut self,
        job: &JobGraph,
        probes: &Probes,
        vertex: usize,
        figures: &mut VertexFigures,
    ) -> u64 {
        let counted = std::mem::take(&mut figures.dead_letters);
        let mut of_sinks = 0;

        for &OperatorId(operator) in job.vertices[vertex].operators.iter().rev() {
            let (mut rejected, accepted) =
                probes.read(operator, |found| (found.rejections.count, found.rejections.accepted));
            let records = match &*job.operators[operator as usize].kind {
                SOURCE_KIND => {
                    // A user's own source may only add to the count of its vertex. No source counts its letters as read.
                    rejected = rejected.max(counted.saturating_sub(figures.dead_letters));
                    figures.records_in + rejected
                }
                SINK_KIND => {
                    of_sinks += rejected;
                    figures.records_out
                }
                _ => accepted.map_or(figures.records_in, |accepted| accepted + rejected),
            };

            let latest = self.operators[operator as usize].update(records, rejected);
            // If all records so far were rejected, a few are enough for a verdict.
            let share = if (1..=rejected).contains(&records) { 1.0 } else { latest };
            figures.dead_letters += rejected;
            figures.rejected_share = figures.rejected_share.max(rounded(share));
            if share > self.worst.share {
                self.worst = Culprit { operator, share, rejected };
            }
        }

        figures.dead_letters = figures.dead_letters.max(counted);
        of_sinks
    }

    /// Returns a diagnosis if an operator rejects many of its records.
    pub fn diagnose(&self, job: &JobGraph, probes: &Probes) -> Option<Diagnosis> {
        let Culprit { operator, share, rejected } = self.worst;
        if share < MIN_REJECTED_SHARE {
            return None;
        }

        let info = &job.operators[operator as usize];
        let percent = (share * 100.0).round();
        let mut text =
            format!("'{}' rejects {percent} % of its records, {rejected} so far.", info.name);
        if let Some(pattern) =
            probes.read(operator, |found| Some(found.rejections.reasons.last()?.pattern.clone()))
        {
            text += &format!(" The latest reason: {pattern}.");
        }

        Some(Diagnosis {
            // JobManagers of earlier versions read this, and know no other kind for it.
            kind: Bottleneck::Source,
            problem: true,
            vertex: Some(info.vertex.0),
            text,
            advice: ADVICE.to_owned(),
            ..Diagnosis::default()
        })
    }
}
