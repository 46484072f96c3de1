//! Reports each change in the status of a machine.

use serde::{Deserialize, Serialize};
use std::path::Path;
use tidegate::prelude::*;

const MAX_DELAY: Duration = Duration::from_mins(5);

#[derive(Clone, Serialize, Deserialize)]
struct Report {
    ts: Timestamp,
    machine: String,
    status: String,
}

pub fn define(env: &StreamEnv, folder: &Path) -> DataStream<String> {
    let watermarks = WatermarkStrategy::bounded_out_of_orderness(MAX_DELAY)
        .timestamps(|report: &Report| report.ts);

    env.source("reports", FileSource::csv::<Report>(folder.join("reports.csv")))
        .watermarks(watermarks)
        .key_by(|report| report.machine.clone())
        .in_event_time_order()
        .key_by(|report| report.machine.clone())
        .fold(None, |last: &mut Option<String>, machine, Report { ts, status, .. }| {
            let previous = last.replace(status.clone())?;
            (previous != status).then(|| format!("{machine},{ts},{previous},{status}"))
        })
        .filter_map(|change| change)
        .boxed()
}
