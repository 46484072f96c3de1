//! Diagnoses a job that rejects much of its input.

use super::reason::{Bottleneck, Diagnosis};
use crate::monitoring::figures::{VertexFigures, rounded};
use tidegate_engine::graph::{JobGraph, SINK_KIND, SOURCE_KIND, VertexId};
use tidegate_engine::observe::Probes;

/// The records that one verdict needs, unless all so far were rejected.
const MIN_RECORDS: u64 = 10;

/// The share of rejected records from which on a job needs attention.
const MIN_REJECTED_SHARE: f64 = 0.1;

const ADVICE: &str =
    "The dashboard lists its dead letters by reason. Correct the input or the job.";

/// The rejected records of each vertex in one attempt.
#[derive(Default)]
pub(crate) struct RejectionWatch(Vec<OfVertex>);

#[derive(Clone, Default)]
struct OfVertex {
    input: Share,
    /// Sinks are judged by the records that they get, which may be few after an aggregation.
    sinks: Share,
    /// All dead letters at the end of the last interval.
    rejected: u64,
    /// The records that were sent or written by then.
    written: u64,
}

/// The latest share of rejected records, with the counters at that time. It holds while no records arrive.
#[derive(Clone, Default)]
struct Share {
    records: u64,
    rejected: u64,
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
            *self = Share { records, rejected, share: share.min(1.0) };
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
        self.0.resize(vertices.len(), OfVertex::default());
        let rate = |now: u64, last: &mut u64| {
            (now.saturating_sub(std::mem::replace(last, now)) as f64 / seconds).round()
        };

        for ((figures, vertex), watched) in vertices.iter_mut().zip(&job.vertices).zip(&mut self.0)
        {
            let (mut of_source, mut of_operators, mut of_sinks) = (0, 0, 0);
            for operator in &vertex.operators {
                let count = probes.read(operator.0, |found| found.rejections.count);
                match &*job.operators[operator.0 as usize].kind {
                    SOURCE_KIND => of_source += count,
                    SINK_KIND => of_sinks += count,
                    _ => of_operators += count,
                }
            }
            // A user's own source may only count its dead letters. No source counts them as read.
            let unread =
                of_source.max(figures.dead_letters.saturating_sub(of_operators + of_sinks));

            let input = watched.input.update(figures.records_in + unread, unread + of_operators);
            let sinks = watched.sinks.update(figures.records_out, of_sinks);
            figures.rejected_share = rounded(input.max(sinks));
            figures.dead_letters = unread + of_operators + of_sinks;
            figures.rejected_rate = rate(figures.dead_letters, &mut watched.rejected);

            figures.records_out = figures.records_out.saturating_sub(of_sinks);
            let written = rate(figures.records_out, &mut watched.written);
            if of_sinks > 0 {
                figures.out_rate = written;
            }
        }
    }

    /// Returns the diagnosis for the first vertex that rejects many records.
    pub fn diagnose(
        job: &JobGraph,
        probes: &Probes,
        vertices: &[VertexFigures],
    ) -> Option<Diagnosis> {
        let (vertex, figures) =
            (0..).zip(vertices).find(|(_, vertex)| vertex.rejected_share >= MIN_REJECTED_SHARE)?;

        let reasons = job.vertices[vertex as usize].operators.iter().filter_map(|operator| {
            probes.read(operator.0, |found| {
                let latest = found.rejections.reasons.last()?;
                Some((latest.at, operator.0, latest.pattern.clone()))
            })
        });
        let (name, reason) = match reasons.max() {
            Some((_, operator, pattern)) => (
                job.operators[operator as usize].name.clone(),
                format!(" The latest reason: {pattern}."),
            ),
            None => (job.vertex_name(VertexId(vertex)), String::new()),
        };

        let percent = (figures.rejected_share * 100.0).round();
        Some(Diagnosis {
            // JobManagers of earlier versions read this, and know no other kind for it.
            kind: Bottleneck::Source,
            problem: true,
            vertex: Some(vertex),
            text: format!(
                "'{name}' rejects {percent} % of its records, {} so far.{reason}",
                figures.dead_letters
            ),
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
    }
}
