//! Follows the tables of `integration_tests::shop`, directly or through Debezium's topics.

use clap::{Parser, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tidegate::connectors::format::{self, ConnectJson, SchemaRegistry};
use tidegate::connectors::iceberg::IcebergChangeSink;
use tidegate::connectors::kafka::source::KafkaSourceBuilder;
use tidegate::connectors::kafka::{Deserializer, StartingOffsets};
use tidegate::connectors::postgres::{PostgresChangeSink, PostgresTables};
use tidegate::prelude::*;
use tidegate::stores::{Redis, RedisSink};
use tidegate::stream::Record;
use tidegate::window::sum;

#[derive(Clone, Copy, ValueEnum)]
enum Job {
    /// Keeps the tables `copy` and `totals`.
    Copy,
    /// Keeps `TABLE_copy` for each table of items, and the last one also in the table of Iceberg that `--into` names, and then in `--redis`.
    Mirror,
    /// Keeps a table of items only in `--redis`.
    Cache,
    /// Keeps `times_copy`.
    Times,
    /// Appends each version of an order to the table `journal`.
    Journal,
    /// Keeps the table of Iceberg that `--into` names.
    Lake,
    /// Prints the changes of a table with many types.
    Types,
    /// Prints the changes of a table with an id and a note.
    Notes,
    /// Keeps the table of Iceberg that `--into` names, from changes whose key is the customer and the id.
    Pairs,
    /// Prints the changes of any tables.
    Any,
}

#[derive(Parser)]
#[command(args_override_self = true)]
struct Arguments {
    job: Job,
    #[arg(long, default_value = "")]
    url: String,
    #[arg(long, default_value = "shop")]
    slot: String,
    #[arg(long)]
    publication: Option<String>,
    #[arg(long, default_value = "orders")]
    table: Vec<String>,
    /// The end of the names of a mirror's copies
    #[arg(long, default_value = "copy")]
    suffix: String,
    /// Read this topic, as Avro if there is a registry
    #[arg(long)]
    topic: Option<String>,
    #[arg(long)]
    registry: Option<String>,
    #[arg(long)]
    compacted: bool,
    /// Read this file of changes
    #[arg(long)]
    file: Option<String>,
    #[arg(long, default_value = "")]
    into: String,
    /// The URL of a server, or of a node if `--cluster` is set
    #[arg(long)]
    redis: Option<String>,
    #[arg(long)]
    cluster: bool,
    #[arg(long, default_value = "item:")]
    prefix: String,
    /// Write to Redis only after each checkpoint
    #[arg(long)]
    committed: bool,
    #[arg(long)]
    by: Vec<String>,
    #[arg(long, default_value = "id")]
    key: Vec<String>,
    #[arg(long, default_value_t = 500)]
    roll_ms: u64,
    #[arg(long, default_value_t = 120)]
    timeout: u64,
    #[arg(long)]
    again: bool,
    #[arg(long)]
    letters: bool,
    #[arg(long)]
    skip: bool,
    #[arg(long)]
    owns: bool,
    /// The number of the request to read the first table again, or all
    #[arg(long, default_value_t = 0)]
    read_first: u64,
    #[arg(long, default_value_t = 0)]
    read_all: u64,
    #[arg(long)]
    keep_partitions: bool,
    /// The number of snapshots that the table of Iceberg keeps
    #[arg(long)]
    keep: Option<u32>,
    #[command(flatten)]
    env: EnvArgs,
}

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    id: i64,
    customer: i64,
    cents: i64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Item {
    id: i64,
    n: Option<i64>,
    note: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Times {
    at: Timestamp,
    span: jiff::Span,
    hour: jiff::civil::Time,
    documents: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Total {
    customer: i64,
    cents: i64,
}

#[derive(Serialize, Deserialize)]
struct Note {
    id: i64,
    note: String,
}

#[derive(Serialize, Deserialize)]
struct Types {
    #[serde(with = "format::unscaled::Places::<2>")]
    cents: i64,
    price: String,
    amount: f64,
    day: jiff::civil::Date,
    time: jiff::civil::Time,
    local: jiff::civil::DateTime,
    at: Timestamp,
    raw: Vec<u8>,
    tags: Vec<Option<String>>,
    document: String,
    note: Option<String>,
}

fn variable(name: &str) -> String {
    std::env::var(name).expect(name)
}

impl Arguments {
    fn on_error(&self) -> OnError {
        if self.skip {
            return OnError::Skip;
        }
        if self.letters { DeadLetters::file("letters").into() } else { OnError::Fail }
    }

    fn log<R: 'static>(&self, tables: PostgresTables<R>) -> PostgresTables<R> {
        let tables = tables
            .url(&self.url)
            .slot(&self.slot)
            .publication(self.publication.as_ref().unwrap_or(&self.slot))
            .outage_timeout(Duration::from_secs(self.timeout))
            .read_again(&self.table[0], self.read_first)
            .read_all_again(self.read_all)
            .on_error(self.on_error());
        let tables = if self.keep_partitions { tables.keep_dropped_partitions() } else { tables };
        if self.again { tables.restart_snapshot() } else { tables }
    }

    fn topic<D: Deserializer<Item: Record>>(
        &self,
        env: &StreamEnv,
        source: KafkaSourceBuilder<D>,
    ) -> Result<DataStream<D::Item>> {
        let source = source
            .bootstrap_servers(variable("TIDEGATE_KAFKA"))
            .topics(&self.topic)
            .starting_offsets(StartingOffsets::Earliest)
            .bounded(true)
            .on_error(self.on_error());
        Ok(env.source("in", source.build()?).boxed())
    }

    fn read<K: Record, T: Record>(&self, env: &StreamEnv) -> Result<DataStream<Change<K, T>>> {
        if let Some(file) = &self.file {
            return Ok(env.source("in", FileSource::json_lines(file)).boxed());
        }
        match &self.registry {
            Some(url) => self.topic(env, KafkaSource::debezium_avro(&SchemaRegistry::new(url))),
            None if self.topic.is_some() => self.topic(env, KafkaSource::debezium()),
            None => Ok(env.source("in", self.log(PostgresSource::table(&self.table[0]))).boxed()),
        }
    }

    fn orders(&self, env: &StreamEnv) -> Result<DataStream<Change<i64, Order>>> {
        if !self.compacted {
            return self.read(env);
        }
        let source = KafkaSource::key_value(ConnectJson::default(), ConnectJson::default());
        self.topic(env, source.changes())
    }

    fn lake(&self) -> IcebergChangeSink {
        let mut sink = IcebergSink::rest(variable("CATALOG"), &self.into)
            .partition_by(&self.by)
            .roll_every(Duration::from_millis(self.roll_ms))
            .on_error(self.on_error())
            .upsert_on(&self.key);
        if let Some(count) = self.keep {
            sink = sink
                .property("history.expire.max-snapshot-age-ms", "1")
                .property("history.expire.min-snapshots-to-keep", count.to_string());
        }
        if self.owns { sink.changes().owns_table() } else { sink.changes() }
    }

    fn copy<T: Record>(&self, name: &str, key: &str) -> PostgresChangeSink<T> {
        let sink = self.table(name).upsert_on([key]).changes();
        if self.owns { sink.owns_table() } else { sink }
    }

    fn mirror(&self, env: &StreamEnv) {
        let tables = self.table.iter().enumerate().fold(
            PostgresSource::tables(),
            |tables, (number, name)| {
                tables.table(name, move |change: Change<i64, Item>| (number, change))
            },
        );
        let mut branches = vec![env.source("in", self.log(tables)).boxed()];
        for _ in 1..self.table.len() + usize::from(!self.into.is_empty()) {
            let (one, other) = branches.remove(0).fork();
            branches.extend([one.boxed(), other.boxed()]);
        }

        for (position, branch) in branches.into_iter().enumerate() {
            let number = position.min(self.table.len() - 1);
            let name = &self.table[number];
            let items = branch
                .filter_map(move |(table, change)| (table == number).then_some(change))
                .rows_of(name)
                .partition_custom(|change, _| change.key as u32)
                .boxed();
            if position == number {
                items.sink(name, self.copy(&format!("{name}_{}", self.suffix), &self.key[0]));
            } else if self.redis.is_some() {
                let (items, again) = items.fork();
                items.sink("table", self.lake());
                self.cache(again.boxed());
            } else {
                items.sink("table", self.lake());
            }
        }
    }

    fn cache(&self, items: DataStream<Change<i64, Item>>) {
        let url = self.redis.clone().unwrap_or_default();
        let redis = if self.cluster { Redis::cluster([url]) } else { Redis::url(url) };
        let sink = RedisSink::new(redis.key_prefix(&self.prefix)).changes();
        let sink = if self.committed { sink.committed() } else { sink };
        items.sink("cache", if self.owns { sink.owns_table() } else { sink });
    }

    fn table<T: Record>(&self, name: &str) -> PostgresSink<T> {
        PostgresSink::table(name).url(&self.url)
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let env = StreamEnv::new(arguments.env.clone());

    match arguments.job {
        Job::Copy => {
            let (orders, again) = arguments.orders(&env)?.with_old_rows().fork();
            orders
                .group_by(|order| order.customer)
                .aggregate(sum(|order: &Order| order.cents))
                .map_rows(|customer, cents| Total { customer: *customer, cents })
                .sink("totals", arguments.copy("totals", "customer"));
            again.sink("copy", arguments.copy("copy", "id"));
        }
        Job::Mirror => arguments.mirror(&env),
        Job::Cache => {
            let items = arguments.read(&env)?.partition_custom(|change, _| change.key as u32);
            arguments.cache(items.boxed());
        }
        Job::Times => {
            env.source("in", arguments.log(PostgresSource::<Timestamp, Times>::table("times")))
                .sink("copy", arguments.copy("times_copy", "at"));
        }
        Job::Journal => {
            arguments
                .orders(&env)?
                .flat_map(|change| change.after)
                .sink("journal", arguments.table("journal"));
        }
        Job::Lake => {
            arguments
                .orders(&env)?
                .partition_custom(|change, _| change.key as u32)
                .sink("table", arguments.lake());
        }
        Job::Pairs => {
            arguments.read::<(i64, i64), Order>(&env)?.sink("table", arguments.lake());
        }
        Job::Notes => {
            arguments
                .read::<i64, Note>(&env)?
                .map(|change| json!(change.after))
                .sink("out", Print::new());
        }
        Job::Types => {
            arguments
                .read::<(String, i32), Types>(&env)?
                .map(|change| json!([change.key, change.after]))
                .sink("out", Print::new());
        }
        Job::Any => {
            let tables =
                arguments.table.iter().cloned().fold(PostgresSource::tables(), |tables, name| {
                    tables.table(
                        name.clone(),
                        move |change: Change<BTreeMap<String, Value>, Value>| {
                            json!([name, change.key, change.after])
                        },
                    )
                });
            env.source("in", arguments.log(tables)).sink("out", Print::new());
        }
    }
    env.execute("shop")?;
    Ok(())
}
