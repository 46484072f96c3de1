//! Counts the flights of each airline per day. This is the first job in the README.

use serde::{Deserialize, Serialize};
use tidegate::prelude::*;

#[derive(Serialize, Deserialize)]
struct Flight {
    departed_at: jiff::Timestamp,
    carrier: String,
}

fn main() -> Result<()> {
    let env = StreamEnv::from_args()?;
    // Rows are sorted by landing time, so departures arrive hours out of order.
    let watermarks = WatermarkStrategy::bounded_out_of_orderness(Duration::from_secs(11 * 3600))
        .timestamps(|flight: &Flight| flight.departed_at);
    let flights = FileSource::csv("examples/data/flights-2013-01.csv").on_error(OnError::Skip);
    env.source("flights", flights)
        .watermarks(watermarks)
        .key_by(|flight| flight.carrier.clone())
        .window(Tumbling::event_time(Duration::from_secs(24 * 3600)))
        .count()
        .map(|day| format!("{}  {}  {:>4} flights", day.window.start, day.key, day.value))
        .sink("print", Print::new());
    env.execute("flights per day")?;
    Ok(())
}
