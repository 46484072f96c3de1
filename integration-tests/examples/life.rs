//! The job of `make chaos-life`: counts events from Kafka into PostgreSQL and files, and sums their windows into Kafka.

use clap::Parser;
use integration_tests::life::{Event, KEYS, Row, WindowSum};
use std::path::PathBuf;
use tidegate::prelude::*;
use tidegate::window::sum;

#[derive(Parser)]
struct Arguments {
    /// Address of Kafka
    #[arg(long)]
    servers: String,
    /// Topic of the events
    #[arg(long)]
    events: String,
    /// Topic of the sums
    #[arg(long)]
    sums: String,
    /// URL of PostgreSQL
    #[arg(long)]
    database: String,
    /// Table of the rows
    #[arg(long)]
    table: String,
    /// Folder of the rows
    #[arg(long)]
    files: PathBuf,
    /// Size of the windows, in milliseconds
    #[arg(long)]
    window: u64,
    /// Version of the program, which each row names
    #[arg(long)]
    release: i64,
    /// Add an operator with state, which doesn't change the output
    #[arg(long)]
    audit: bool,
    #[command(flatten)]
    env: EnvArgs,
}

fn write_rows(events: DataStream<Event>, arguments: &Arguments) {
    let release = arguments.release;
    let counter = |events: DataStream<Event>, uid| {
        let counted = events.key_by(|event| event.id % KEYS).fold(0, |count, _, event| {
            *count += 1;
            (event, *count)
        });
        counted.uid(uid)
    };

    let events = if arguments.audit {
        counter(events, "audit").map(|(event, _)| event).boxed()
    } else {
        events
    };
    let (for_table, for_files) = counter(events, "counts")
        .map(move |(Event { id, .. }, count)| Row { id, count, release })
        .fork();

    let table = PostgresSink::table(&arguments.table).url(&arguments.database);
    for_table.sink("table", table).uid("table");
    for_files.sink("files", FileSink::json_lines(&arguments.files)).uid("files");
}

fn write_sums(events: DataStream<Event>, arguments: &Arguments) -> Result {
    let topic = KafkaSink::json()
        .bootstrap_servers(&arguments.servers)
        .topic(&arguments.sums)
        .exactly_once(&arguments.sums)
        .progress_topic(format!("{}-progress", arguments.sums))
        .build()
        .map_err(Error::user)?;

    events
        .key_by(|event| event.id % KEYS)
        .window(Tumbling::event_time(Duration::from_millis(arguments.window)))
        .aggregate(sum(|event: &Event| event.id))
        .uid("windows")
        .map(|result| WindowSum {
            start: result.window.start.millis(),
            key: result.key,
            sum: result.value,
        })
        .sink("sums", topic)
        .uid("sums");
    Ok(())
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let env = StreamEnv::new(arguments.env.clone());

    let source = KafkaSource::json::<Event>()
        .bootstrap_servers(&arguments.servers)
        .topic(&arguments.events)
        .discovery_interval(Duration::from_millis(300))
        .build()
        .map_err(Error::user)?;
    let (for_rows, for_sums) = env
        .source("events", source)
        .uid("events")
        .watermarks(WatermarkStrategy::monotonous())
        .fork();

    write_rows(for_rows.boxed(), &arguments);
    write_sums(for_sums.boxed(), &arguments)?;
    env.execute("life")?;
    Ok(())
}
