//! Measures the overhead of the dashboard's metrics and of the back-pressure controller.

use super::pairs::{Case, Comparison, Runner};
use super::table::{Score, Table, Target, millions};
use crate::jobs::Watch;
use crate::options::{Mode, Query};
use anyhow::Result;

/// CPU time of a run in seconds, enough for several updates of the metrics.
const RUN_SECONDS: f64 = 5.0;

/// Number of pairs of runs. Single runs differ by more than the overhead.
const PAIRS: usize = 15;

/// Maximum ratio of the CPU time with metrics to that without.
const MAX_CPU_RATIO: f64 = 1.01;

/// Prints the table.
pub fn run(score: &mut Score) {
    let table = Table::begin(
        "The back-pressure controller, and figures that an open dashboard gets each second, over neither. cpu x is CPU time of all \
         threads per event.",
        ["query          ", "with M/s", "without", "cpu x", "target", "mark"],
    );
    let case = Case { query: Query::Count, mode: Mode::Lean };
    for parallelism in [1, 2] {
        let name = format!("{} at {parallelism}", case.name());
        let watched = |watch| Runner::Watched(parallelism, watch);
        let measured: Result<Comparison> =
            case.events_for(Runner::Engine(1), RUN_SECONDS).and_then(|events| {
                let sides = (watched(Watch::Dashboard), watched(Watch::Never));
                case.compare_in(PAIRS, sides.0, sides.1, events)
            });
        match measured {
            Ok(compared) => table.row([
                name,
                millions(compared.our_rate),
                millions(compared.their_rate),
                format!("{:.3}", compared.cpu),
                Target::AtMost(MAX_CPU_RATIO).to_string(),
                score.judge(compared.cpu, Target::AtMost(MAX_CPU_RATIO)),
            ]),
            Err(error) => table.failed(&name, &error, score),
        }
    }
}
