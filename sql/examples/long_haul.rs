//! Uses SQL for the middle of a job: the kilometres that each airline flies on long routes, per day.

use serde::{Deserialize, Serialize};
use tidegate::prelude::*;
use tidegate_sql::Sql;

#[derive(Serialize, Deserialize)]
struct Flight {
    departed_at: Timestamp,
    carrier: String,
    distance_miles: u32,
}

#[derive(Serialize, Deserialize)]
struct Total {
    day: Timestamp,
    carrier: String,
    kilometres: f64,
}

fn main() -> Result<()> {
    let env = StreamEnv::from_args()?;
    let file = FileSource::csv("examples/data/flights-2013-01.csv").on_error(OnError::Skip);
    let watermarks = WatermarkStrategy::bounded_out_of_orderness(Duration::from_secs(11 * 3600))
        .timestamps(|flight: &Flight| flight.departed_at);

    Sql::new(&env)
        .table("flights", env.source("flights", file).watermarks(watermarks))
        .event_time("departed_at")
        .function("to_km", |miles: f64| miles * 1.609344)
        .query::<Total>(
            "SELECT window_start AS day, carrier, to_km(sum(distance_miles)) AS kilometres
             FROM TUMBLE(TABLE flights, DESCRIPTOR(departed_at), INTERVAL '1' DAY)
             WHERE distance_miles > 2000
             GROUP BY window_start, window_end, carrier",
        )?
        .map(|total| format!("{}  {}  {:.0} km", total.day, total.carrier, total.kilometres))
        .sink("print", Print::new());

    env.execute("long haul")?;
    Ok(())
}
