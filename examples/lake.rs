//! Flights go from Kafka into a table of Iceberg, partitioned by day. `make demo-lake` kills and upgrades this job on its way.

use clap::Parser;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use tidegate::connectors::kafka::StartingOffsets;
use tidegate::prelude::*;
use tidegate::stream::Record;

#[derive(Parser)]
struct Arguments {
    /// The name of the topic, and of the table in the namespace `demo`
    #[arg(long, default_value = "flights")]
    name: String,
    #[arg(long, default_value = "localhost:9092")]
    brokers: String,
    #[arg(long, default_value = "http://localhost:8181")]
    catalog: String,
    /// Only fill the topic with the flights of this CSV file
    #[arg(long)]
    load: Option<PathBuf>,
    /// Run the second version of the job, which has one more column
    #[arg(long)]
    with_distance: bool,
    #[command(flatten)]
    env: EnvArgs,
}

#[derive(Serialize, Deserialize)]
struct Flight {
    scheduled_at: Timestamp,
    carrier: String,
    flight: u32,
    origin: String,
}

#[derive(Serialize, Deserialize)]
struct FlightWithDistance {
    scheduled_at: Timestamp,
    carrier: String,
    flight: u32,
    origin: String,
    distance_miles: Option<u32>,
}

fn copy<T: Record>(
    env: &StreamEnv,
    arguments: &Arguments,
    time: fn(&T) -> Timestamp,
) -> Result<()> {
    const DAY_MILLIS: i64 = 86_400_000;

    let topic = KafkaSource::json::<T>()
        .bootstrap_servers(&arguments.brokers)
        .topic(&arguments.name)
        .starting_offsets(StartingOffsets::Earliest)
        .bounded(true)
        .build()?;
    let table = IcebergSink::rest(&arguments.catalog, format!("demo.{}", arguments.name))
        .partition_by(["day(scheduled_at)"]);

    // One subtask gets all flights of a day, so a snapshot has one file for it.
    env.source("topic", topic)
        .partition_custom(move |flight, _| (time(flight).millis() / DAY_MILLIS) as u32)
        .sink("table", table);
    Ok(())
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let env = StreamEnv::new(arguments.env.clone());

    if let Some(file) = &arguments.load {
        let topic = KafkaSink::json()
            .bootstrap_servers(&arguments.brokers)
            .topic(&arguments.name)
            .build()?;
        env.source("file", FileSource::csv::<FlightWithDistance>(file)).sink("topic", topic);
    } else if arguments.with_distance {
        copy(&env, &arguments, |flight: &FlightWithDistance| flight.scheduled_at)?;
    } else {
        copy(&env, &arguments, |flight: &Flight| flight.scheduled_at)?;
    }

    env.execute("lake")?;
    Ok(())
}
