//! Diagnoses a job that rejects much of its input.

use super::reason::{Bottleneck, Diagnosis};
use crate::monitoring::figures::{VertexFigures, rounded};
use tidegate_engine::graph::{JobGraph, OperatorId, SINK_KIND, SOURCE_KIND};
use tidegate_engine::observe::Probes;

/// The records that one verdict needs, unless all so far were rejected.
const MIN_RECORDS: u64 = 10;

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

/// The latest share of rejected records, with the counters at that time. It holds while no records arrive.
#[derive(Clone, Default)]
struct Share {
    records: u64,
    rejected: u64,
    /// The number of records of which it is a share.
    judged: u64,
    share: f64,
}

impl Share {
    fn update(&mut self, records: u64, rejected: u64) -> f64 {
        // The counters start again when the vertex's pipelined region restarts.
        if records < self.records {
            *self = Share::default();
        }

        let arrived = records - self.records;
        if arrived >= MIN_RECORDS {
            let share = rejected.saturating_sub(self.rejected) as f64 / arrived as f64;
            *self = Share { records, rejected, judged: arrived, share: share.min(1.0) };
        } else if arrived == 0 && self.judged > 0 && rejected > self.rejected {
            // A service may refuse the last records long after its sink has taken them.
            let late = rejected - std::mem::replace(&mut self.rejected, rejected);
            self.share = (self.share + late as f64 / self.judged as f64).min(1.0);
        }

        if self.records == 0 && (1..=rejected).contains(&records) { 1.0 } else { self.share }
    }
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

            let share = self.operators[operator as usize].update(records, rejected);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_follows_the_latest_records() {
        let mut share = Share::default();
        let counters =
            [(0, 0), (2, 2), (3, 2), (1000, 2), (1100, 52), (1101, 52), (1200, 52), (20, 5)];
        let shares = counters.map(|(records, rejected)| share.update(records, rejected));
        assert_eq!(shares, [0.0, 1.0, 0.0, 0.002, 0.5, 0.5, 0.0, 0.25]);
        assert_eq!(share.update(20, 15), 0.75, "answers that come later");
    }
}
