//! Copies the long records of a topic to PostgreSQL and to another topic, for tests of the memory that connectors hold.

use clap::Parser;
use serde::{Deserialize, Serialize};
use tidegate::prelude::*;

/// The job takes a millisecond for each of its first records, so that the source has time to fetch all that it wants to.
const SLOW_RECORDS: u64 = 3000;

const MIN_LENGTH: usize = 100;

#[derive(Parser)]
struct Arguments {
    /// Address of Kafka
    servers: String,
    /// Topic with the backlog
    input: String,
    /// Topic of the copy
    output: String,
    /// URL of PostgreSQL
    database: String,
    /// Table of the copy
    table: String,
    #[command(flatten)]
    env: EnvArgs,
}

#[derive(Serialize, Deserialize)]
struct Row {
    text: String,
}

fn main() -> Result<()> {
    let Arguments { servers, input, output, database, table, env } = Arguments::parse();
    let source = KafkaSource::string().bootstrap_servers(&servers).topic(input).bounded(true);
    let topic =
        KafkaSink::string().bootstrap_servers(&servers).topic(&output).exactly_once(&output);
    let topic = topic.property("compression.type", "lz4");

    let mut records = 0;
    let is_long = move |text: &String| {
        records += 1;
        if records <= SLOW_RECORDS {
            std::thread::park_timeout(Duration::from_millis(1));
        }
        text.len() >= MIN_LENGTH
    };

    let env = StreamEnv::new(env);
    let (for_table, for_topic) =
        env.source("backlog", source.build().map_err(Error::user)?).filter(is_long).fork();
    for_table.map(|text| Row { text }).sink("table", PostgresSink::table(table).url(database));
    for_topic.sink("topic", topic.build().map_err(Error::user)?);
    env.execute("backlog")?;
    Ok(())
}
