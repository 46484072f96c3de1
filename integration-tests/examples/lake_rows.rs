//! Copies records between files, buckets and tables, or makes them up. Locations are `FORMAT=PATH` or `iceberg=TABLE`.

use clap::{Parser, ValueEnum};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use tidegate::prelude::*;
use tidegate::stream::Record;

const AVRO: &str = r#"{"type": "record", "name": "Row", "fields": [
    {"name": "id", "type": "long"}, {"name": "part", "type": "long"}, {"name": "text", "type": "string"}]}"#;

#[derive(Clone, Copy, ValueEnum)]
enum Kind {
    Row,
    Wide,
    Types,
    /// All columns of Parquet files, which become JSON.
    Any,
}

#[derive(Parser)]
struct Arguments {
    #[arg(long)]
    from: Option<String>,
    #[arg(long)]
    follow: bool,
    #[arg(long, default_value = "")]
    skip: String,
    #[arg(long, default_value = "")]
    trust: String,
    #[arg(long)]
    to: String,
    #[arg(long, default_value = "row")]
    kind: Kind,
    #[arg(long, default_value_t = 20_000)]
    records: u64,
    /// The length of a row's text, in pieces of 16 bytes
    #[arg(long, default_value_t = 1)]
    words: u64,
    #[arg(long, default_value_t = 1)]
    partitions: u64,
    /// The partitions of a table
    #[arg(long)]
    by: Vec<String>,
    #[arg(long, default_value_t = u64::MAX)]
    roll_ms: u64,
    #[arg(long, default_value_t = 128 << 20)]
    roll_bytes: u64,
    #[arg(long, default_value_t = 120)]
    timeout: u64,
    /// Overwrite files, or write rows of a table again
    #[arg(long)]
    again: bool,
    #[arg(long)]
    letters: Option<String>,
    /// The secret for the catalog, or `glue`
    #[arg(long)]
    login: Option<String>,
    #[command(flatten)]
    env: EnvArgs,
}

#[derive(Serialize, Deserialize)]
struct Row {
    id: u64,
    part: u64,
    text: String,
}

#[derive(Serialize, Deserialize)]
struct Wide {
    id: u64,
    part: u64,
    text: String,
    note: Option<String>,
}

#[derive(Serialize, Deserialize)]
enum Colour {
    Red,
    Green,
}

#[derive(Serialize, Deserialize)]
struct Types {
    id: u64,
    at: Timestamp,
    instant: jiff::Timestamp,
    local: jiff::civil::DateTime,
    day: jiff::civil::Date,
    time: jiff::civil::Time,
    price: Option<String>,
    ratio: f64,
    colour: Colour,
    host: IpAddr,
    raw: Vec<u8>,
    tags: Vec<Option<String>>,
    counts: BTreeMap<String, i16>,
    pair: Option<(bool, f32)>,
}

/// Sets the options that all sinks have.
macro_rules! rolling {
    ($sink:expr, $arguments:expr) => {
        $sink
            .roll_every(Duration::from_millis($arguments.roll_ms))
            .roll_bytes($arguments.roll_bytes)
            .outage_timeout(Duration::from_secs($arguments.timeout))
    };
}

/// Sets the options that all sources have.
macro_rules! choosing {
    ($source:expr, $arguments:expr) => {
        $source.skip_files(&$arguments.skip).trust_files(&$arguments.trust)
    };
}

impl Arguments {
    fn on_error(&self) -> OnError {
        self.letters.as_ref().map_or(OnError::Fail, |path| DeadLetters::file(path).into())
    }

    fn read<T: Record>(&self, env: &StreamEnv) -> DataStream<T> {
        let (format, path) =
            self.from.as_ref().and_then(|from| from.split_once('=')).expect("--from FORMAT=PATH");
        let often = Duration::from_millis(50);
        match format {
            "csv" => {
                let files =
                    choosing!(FileSource::csv(path), self).splittable(true).range_bytes(3 << 20);
                env.source("in", if self.follow { files.poll_interval(often) } else { files })
                    .boxed()
            }
            "parquet" => {
                let files = choosing!(FileSource::parquet(path), self).on_error(self.on_error());
                env.source("in", if self.follow { files.poll_interval(often) } else { files })
                    .boxed()
            }
            "avro" => env.source("in", choosing!(FileSource::avro(path), self)).boxed(),
            _ => env.source("in", choosing!(FileSource::json_lines(path), self)).boxed(),
        }
    }

    fn rows(&self, env: &StreamEnv) -> DataStream<Row> {
        if self.from.is_some() {
            return self.read(env);
        }

        let Arguments { words, partitions, .. } = *self;
        let row = move |id| {
            let mut noise = fastrand::Rng::with_seed(id);
            let text =
                Vec::from_iter((0..words).map(|_| format!("{:016x}", noise.u64(..)))).concat();
            Row { id, part: id % partitions, text }
        };
        env.source("in", Generator::new(self.records, row)).boxed()
    }

    fn table(&self, name: &str) -> IcebergSink {
        let sink = IcebergSink::rest(std::env::var("CATALOG").expect("the URL of a catalog"), name);
        let sink = rolling!(sink, self)
            .partition_by(&self.by)
            .allow_reemit(self.again)
            .on_error(self.on_error());
        match self.login.as_deref() {
            None => sink,
            Some("glue") => sink.sign_for("glue", "eu-west-1"),
            Some(secret) => sink.credential("tidegate", secret),
        }
    }

    fn write<T: Record>(&self, records: DataStream<T>, part: fn(&T) -> u64) {
        let (format, path) = self.to.split_once('=').expect("--to FORMAT=PATH");
        let folder = move |record: &T| format!("folder={}", part(record));
        match format {
            "csv" => records.sink("out", rolling!(FileSink::csv(path).partition_by(folder), self)),
            "avro" => records.sink("out", rolling!(FileSink::avro(path, AVRO), self)),
            "parquet" => records.sink(
                "out",
                rolling!(FileSink::parquet(path), self).partition_by(folder).overwrite(self.again),
            ),
            "iceberg" => records.sink("out", self.table(path)),
            "single" => records.sink("out", FileSink::csv(path).single_file().partition_by(folder)),
            _ => records.sink("out", FileSink::json_lines(path).non_finite_as_null(true)),
        };
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let env = StreamEnv::new(arguments.env.clone());

    match arguments.kind {
        Kind::Row => arguments.write(arguments.rows(&env), |row| row.part),
        Kind::Wide => {
            let widen =
                |Row { id, part, text }| Wide { id, part, text, note: Some("new".to_owned()) };
            arguments.write(arguments.rows(&env).map(widen).boxed(), |row| row.part);
        }
        Kind::Types => arguments.write(arguments.read::<Types>(&env), |_| 0),
        Kind::Any => arguments.write(arguments.read::<serde_json::Value>(&env), |_| 0),
    }

    env.execute("lake")?;
    Ok(())
}
