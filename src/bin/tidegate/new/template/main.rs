//! Counts the flights of each airline per day.

use serde::{Deserialize, Serialize};
use tidegate::prelude::*;

/// A row of `data/flights.csv`. To use another column, add a field with its name.
#[derive(Clone, Serialize, Deserialize)]
struct Flight {
    departed_at: jiff::Timestamp,
    carrier: String,
}

fn main() -> Result<()> {
    let env = StreamEnv::from_args()?;
    let flights = FileSource::csv("data/flights.csv");
    flights_per_day(env.source("flights", flights)).sink("print", Print::new());
    env.execute("flights per day")?;
    Ok(())
}

/// Defines the job between its source and its sink. So a test can run it with other flights.
fn flights_per_day(
    flights: DataStream<Flight, impl Upstream<Out = Flight>>,
) -> DataStream<String, impl Upstream<Out = String>> {
    // Rows are sorted by landing time, so departures arrive hours out of order.
    let watermarks = WatermarkStrategy::bounded_out_of_orderness(Duration::from_secs(11 * 3600))
        .timestamps(|flight: &Flight| flight.departed_at);
    flights
        .watermarks(watermarks)
        .key_by(|flight| flight.carrier.clone())
        .window(Tumbling::event_time(Duration::from_secs(24 * 3600)))
        .count()
        .map(|day| format!("{}  {}  {:>4} flights", day.window.start, day.key, day.value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate::testing;

    #[test]
    fn counts_each_airline_and_day() -> Result<()> {
        let flights = [
            ("2013-01-01T23:59:59Z", "UA"),
            ("2013-01-02T00:00:00Z", "UA"),
            ("2013-01-01T12:00:00Z", "UA"),
            ("2013-01-02T08:30:00Z", "AA"),
        ];
        let flights = flights.map(|(departed_at, carrier)| Flight {
            departed_at: departed_at.parse().expect("a time"),
            carrier: carrier.to_owned(),
        });
        // Runs the job through crashes and rescales, which must not change its results.
        let counts = testing::through_crashes(|env| {
            flights_per_day(env.source("flights", Values::new(flights.clone())))
        })?;
        assert_eq!(
            counts,
            [
                "2013-01-01T00:00:00Z  UA     2 flights",
                "2013-01-02T00:00:00Z  AA     1 flights",
                "2013-01-02T00:00:00Z  UA     1 flights",
            ]
        );
        Ok(())
    }
}
