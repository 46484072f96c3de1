//! Diagnoses a job that falls behind its input, whatever sets its pace.

use super::reason::{Bottleneck, Diagnosis};
use crate::monitoring::figures::VertexFigures;
use std::collections::VecDeque;

/// The seconds over which the lowest backlog is taken. It rises and falls with each fetch.
const SHORT_PERIOD: usize = 5;

/// The seconds for a backlog that grows in steps, or slowly beneath its ups and downs.
const LONG_PERIOD: usize = 120;

/// The periods in a row over which that must rise.
const PERIODS: usize = 3;

/// The seconds of reading below which a backlog is only the records on their way.
const MIN_BACKLOG_SECONDS: f64 = 2.0;

/// The backlog of each of the last seconds.
#[derive(Default)]
pub(crate) struct BacklogWatch(VecDeque<u64>);

impl BacklogWatch {
    /// Adds a second. While the backlog grows, the diagnosis says so and is a problem.
    pub fn add(&mut self, vertices: &[VertexFigures], diagnosis: &mut Diagnosis) {
        let sources = || vertices.iter().filter(|vertex| vertex.pending.is_some());
        let overdue = sources().filter_map(VertexFigures::overdue).fold(0, u64::saturating_add);
        let rate: f64 = sources().map(|source| source.in_rate).sum();
        if !self.grows_to(overdue, rate) || diagnosis.problem {
            return;
        }

        let (cause, advice) = match diagnosis.kind {
            Bottleneck::RateLimit => (diagnosis.text.as_str(), "Raise that limit."),
            Bottleneck::Speed => {
                (diagnosis.text.as_str(), "Raise its parallelism, and give it the cores for that.")
            }
            _ => (
                "",
                "Its subtasks have time to spare: check the system that it reads, and the network.",
            ),
        };
        let text =
            format!("The job falls behind: its backlog has grown to {overdue} records. {cause}");
        diagnosis.text = text.trim_end().to_owned();
        diagnosis.advice = advice.to_owned();
        diagnosis.problem = true;
    }

    fn grows_to(&mut self, backlog: u64, rate: f64) -> bool {
        self.0.push_back(backlog);
        if self.0.len() > PERIODS * LONG_PERIOD {
            self.0.pop_front();
        }

        let seconds = &*self.0.make_contiguous();
        let grows = |period: usize| {
            let newest_first = seconds.rchunks_exact(period).take(PERIODS);
            let lows: Vec<u64> =
                newest_first.filter_map(|period| period.iter().min().copied()).collect();
            lows.len() == PERIODS
                && lows[0] as f64 > rate * MIN_BACKLOG_SECONDS
                && lows.is_sorted_by(|later, earlier| later > earlier)
        };
        backlog > 0 && (grows(SHORT_PERIOD) || grows(LONG_PERIOD))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds of ten minutes in which a job that reads 1,000 records in each has a problem.
    fn troubled_seconds(backlog: fn(u64) -> u64) -> usize {
        let mut watch = BacklogWatch::default();
        let has_problem = |second: &u64| {
            let source = VertexFigures {
                pending: Some(backlog(*second)),
                in_rate: 1000.0,
                ..Default::default()
            };
            let mut diagnosis = Diagnosis::default();
            watch.add(&[source], &mut diagnosis);
            diagnosis.problem
        };
        (0..600).filter(has_problem).count()
    }

    #[test]
    fn only_a_backlog_that_keeps_growing_is_a_problem() {
        assert_eq!(troubled_seconds(|second| 400_000 + 100 * second + second % 2 * 5000), 586);
        assert_eq!(troubled_seconds(|second| 30_000 + second / 30 * 50_000 - second * 1000), 241);
        assert_eq!(troubled_seconds(|second| 400_000 - 100 * second), 0, "it catches up");
        assert_eq!(troubled_seconds(|second| second % 4 * 9000), 0, "bursts");
        assert_eq!(troubled_seconds(|second| second), 0, "a moment of work");
    }
}
