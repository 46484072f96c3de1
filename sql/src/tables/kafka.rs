//! The connectors `kafka` and `upsert-kafka`.

mod envelopes;
pub mod logins;
mod rows;
mod sink;

use super::connector::{
    Abilities, Declaration, Listed, OUTAGE_OPTIONS, OUTAGE_TIMEOUT, Reads, TableConnector, Writing,
};
use super::declared::declare_options;
use super::format::{Format, Kind};
use super::messages::Codec;
use super::source::{IntoChange, Matching, Reading, keep_read_fields};
use super::{Accepts, Metadata, Rows, Table};
use crate::options::{Options, Setting};
use crate::problem::{PlanResult, refuse};
use crate::row::layout::{KeyRow, Layout, Notation, Rules, TableRow, Typing};
use crate::row::types;
use arrow::datatypes::{Field, Fields};
use envelopes::Envelopes;
use rows::Messages;
use tidegate::prelude::*;
use tidegate::stream::SinkHandle;
use tidegate_connectors::kafka::source::{KafkaSourceBuilder, ValueOnly};
use tidegate_connectors::kafka::{Deserializer, StartingOffsets};

declare_options! { OPTIONS:
    /// The topic. A table that is read may have several, with `;` between them.
    TOPIC = "topic": Text;
    /// Reads the topics whose names match this regular expression.
    TOPIC_PATTERN = "topic-pattern": Text;
    /// The brokers to contact first.
    SERVERS = "properties.bootstrap.servers": Text;
    /// Any other [property of librdkafka](../connectors/kafka.md), and [logins with tokens](../connectors/hosted-kafka.md#in-sql).
    PROPERTIES = "properties.*": Text;
    /// The format of values.
    FORMAT = "format": Text;
    /// Replaces `format`; the options of the format then begin with `value.`.
    VALUE_FORMAT = "value.format": Text;
    /// The format of keys.
    KEY_FORMAT = "key.format": Text;
    /// The columns in the key, with `;` between them. `upsert-kafka` takes the primary key.
    KEY_FIELDS = "key.fields": Text;
    /// The start of the names of those columns, which the fields of the key lack.
    KEY_PREFIX = "key.fields-prefix": Text;
    /// `EXCEPT_KEY` leaves the columns of the key out of the value.
    VALUE_FIELDS = "value.fields-include": Text or "ALL";
    /// `earliest-offset`, `latest-offset`, `timestamp`, `specific-offsets` or `group-offsets`. The default is the last with `properties.group.id`, and otherwise the first. `upsert-kafka` always reads from the start.
    START_MODE = "scan.startup.mode": Text;
    /// The start for the mode `timestamp`, in milliseconds since 1970.
    START_TIME = "scan.startup.timestamp-millis": Number;
    /// The start for the mode `specific-offsets`, such as `partition:0,offset:42;partition:1,offset:7`. Other partitions start at their oldest record.
    START_OFFSETS = "scan.startup.specific-offsets": Text;
    /// With `latest-offset`, the table ends at the offsets that it finds at its start.
    BOUNDED_MODE = "scan.bounded.mode": Text or "unbounded";
    /// Looks for new partitions this often; `0` means never.
    DISCOVERY_INTERVAL = "scan.topic-partition-discovery.interval": Time;
    /// `default` chooses the partition by the key, `round-robin` does the same, as it spreads messages without a key, and `fixed` writes everything to partition 0.
    PARTITIONER = "sink.partitioner": Text or "default";
    /// `at-least-once`, `exactly-once` or `none`.
    GUARANTEE = "sink.delivery-guarantee": Text or "at-least-once";
    /// The start of the transactional ids, which `exactly-once` needs. Each table has its own.
    ID_PREFIX = "sink.transactional-id-prefix": Text;
    /// Lets `exactly-once` start from scratch or from an older checkpoint, although that repeats output.
    ALLOW_REEMIT = "sink.allow-reemit": Flag;
    /// The most output of a subtask between two checkpoints, for `exactly-once`.
    TRANSACTION_SIZE = "sink.max-transaction-size": Size;
    /// The folder for such output that is too much for memory.
    SPILL_DIR = "sink.spill-dir": Text;
    /// The most messages of a subtask that wait for the brokers.
    UNACKNOWLEDGED = "sink.max-unacknowledged": Number;
}

pub const KAFKA: Listed =
    Listed { name: "kafka", options: &[OPTIONS, OUTAGE_OPTIONS], open: &open };
pub const UPSERT_KAFKA: Listed = Listed { name: "upsert-kafka", ..KAFKA };

/// The last two are changes already, so they are neither keys nor upserts.
const FORMATS: [(&str, Kind); 10] = [
    ("json", Kind::Json),
    ("csv", Kind::Csv),
    ("avro", Kind::Avro),
    ("avro-confluent", Kind::RegistryAvro),
    ("json-confluent", Kind::RegistryJson),
    ("protobuf", Kind::Protobuf),
    ("msgpack", Kind::MessagePack),
    ("raw", Kind::Raw),
    ("debezium-json", Kind::DebeziumJson),
    ("debezium-avro-confluent", Kind::DebeziumAvro),
];

/// A topic as a table.
pub(super) struct Kafka {
    is_upsert: bool,
    is_bounded: bool,
    value: Format,
    value_columns: Vec<usize>,
    key: Option<(Format, Vec<usize>)>,
    start: StartingOffsets,
    options: Options,
}

fn open(declared: Declaration<'_>) -> PlanResult<Box<dyn TableConnector>> {
    let kafka = Kafka::new(&declared)?;
    declared.warnings.extend(kafka.cut_times(declared.table));
    declared.warnings.extend(kafka.ignored_start(declared.table));
    Ok(Box::new(kafka))
}

impl Kafka {
    fn new(declared: &Declaration<'_>) -> PlanResult<Self> {
        let Declaration { options, table, .. } = *declared;
        let is_upsert = declared.listed.name == UPSERT_KAFKA.name;
        let of_rows = &FORMATS[..FORMATS.len() - 2];
        let part = if options.get(VALUE_FORMAT).is_some() { "value." } else { "" };
        let value = Format::new(options, part, if is_upsert { of_rows } else { &FORMATS })?;

        let key_columns = match options.get(KEY_FIELDS).or(options.get(KEY_FORMAT)) {
            _ if is_upsert && table.key.is_empty() => {
                refuse!("'upsert-kafka' needs a key; add PRIMARY KEY (..) NOT ENFORCED")
            }
            _ if is_upsert => table.key.clone(),
            Some(_)
                if value.kind.is_debezium()
                    && options.get(KEY_FIELDS).is_none()
                    && !table.key.is_empty() =>
            {
                table.key.clone()
            }
            Some(_) => options
                .required(KEY_FIELDS)?
                .value
                .split(';')
                .map(|name| table.column(name.trim()))
                .collect::<PlanResult<_>>()?,
            None => Vec::new(),
        };
        let key =
            (!key_columns.is_empty()).then(|| Format::new(options, "key.", of_rows)).transpose()?;

        let of_formats: Vec<String> =
            key.iter().chain([&value]).flat_map(Format::option_names).collect();
        declared.check_options(&of_formats)?;
        options.required(SERVERS)?;
        options.get(TOPIC_PATTERN).map_or_else(|| options.required(TOPIC), Ok)?;

        let mut value_columns = table.physical();
        if options
            .read(VALUE_FIELDS, |option| option.choice(&[("ALL", false), ("EXCEPT_KEY", true)]))?
            == Some(true)
        {
            value_columns.retain(|column| !key_columns.contains(column));
        }
        let is_bounded = options.read(BOUNDED_MODE, |option| {
            option.choice(&[("unbounded", false), ("latest-offset", true)])
        })?;

        // Without a key, the changes of one row would go to different partitions.
        let mut key = key.map(|format| (format, key_columns));
        if key.is_none() && value.kind == Kind::DebeziumJson && !table.key.is_empty() {
            let mut json = Format::plain(Kind::Json);
            json.rules.has_iso_times = value.rules.has_iso_times;
            key = Some((json, table.key.clone()));
        }

        Ok(Kafka {
            is_upsert,
            is_bounded: is_bounded.unwrap_or(false),
            value,
            value_columns,
            key,
            start: if is_upsert { StartingOffsets::Earliest } else { start(options)? },
            options: options.clone(),
        })
    }

    pub(super) fn id_prefix(&self) -> Option<String> {
        self.options.text(ID_PREFIX)
    }

    /// Notes that its columns come from a sample, which later messages may not fit.
    pub(super) fn mark_as_inferred(&mut self) {
        self.value.rules.typing = Typing::Inferred;
    }

    /// Returns a warning for each column whose microseconds the messages have no room for.
    fn cut_times(&self, table: &Table) -> Vec<String> {
        let mut parts = self.key.iter().map(|(format, _)| format).chain([&self.value]);
        if !parts.any(|format| format.kind == Kind::Avro && format.text("schema").is_none()) {
            return Vec::new();
        }

        let cut = table
            .columns
            .iter()
            .filter(|column| !column.is_nullable() && *column.data_type() == types::FINE_TIMESTAMP);
        let warnings = cut.map(|column| {
            format!(
                "'avro' keeps only milliseconds of '{}' in '{}'; declare it as TIMESTAMP(3), or give the format a schema with timestamp-micros",
                column.name(),
                table.name
            )
        });
        warnings.collect()
    }

    /// Returns a warning if a table of upserts names a later start, from which it would lack rows.
    fn ignored_start(&self, table: &Table) -> Option<String> {
        let mode = self.options.text(START_MODE)?;
        let is_ignored = self.is_upsert && !mode.eq_ignore_ascii_case("earliest-offset");
        is_ignored.then(|| {
            format!("'{}' ignores 'scan.startup.mode': 'upsert-kafka' needs all messages to know its rows", table.name)
        })
    }

    fn properties(&self) -> impl Iterator<Item = (&str, &Setting)> {
        self.options
            .0
            .iter()
            .filter_map(|option| Some((option.name.strip_prefix("properties.")?, option)))
    }

    /// Returns the format of keys, for rows of `width` values in which each column has a place.
    fn key_codec(
        &self,
        table: &Table,
        width: usize,
        place_of: impl Fn(usize) -> Option<usize>,
    ) -> PlanResult<Option<Codec>> {
        let Some((format, columns)) = &self.key else { return Ok(None) };
        let in_key = |column: &Field| column.clone().with_name(self.name_in_key(column.name()));
        let fields: Fields = table.fields(columns).iter().map(|column| in_key(column)).collect();

        let mut placed: Vec<_> =
            fields.iter().cloned().zip(columns.iter().map(|column| place_of(*column))).collect();
        keep_read_fields(&mut placed);
        Codec::new(format, &fields, Layout::new(&placed, width, &format.rules)).map(Some)
    }

    fn name_in_key(&self, column: &str) -> String {
        let prefix = self.options.text(KEY_PREFIX).unwrap_or_default();
        column.strip_prefix(&prefix).unwrap_or(column).to_owned()
    }

    fn read_debezium(&self, reading: &Reading<'_>) -> PlanResult<Rows> {
        let table = reading.table;
        let is_lost = |column: &&usize| {
            table.physical().contains(column)
                && !self.value_columns.contains(column)
                && !table.key.contains(column)
        };
        if let Some(lost) = reading.columns.iter().find(is_lost) {
            refuse!(
                "changes take only their PRIMARY KEY from the key of a message, and '{}' is no part of it; remove '{VALUE_FIELDS}'",
                table.columns[*lost].name()
            );
        }

        let has_schema =
            self.value.text("schema-include").is_some_and(|flag| flag.eq_ignore_ascii_case("true"));
        let notation = if has_schema { Notation::Typed } else { self.value.rules.notation };
        let rules = Rules {
            notation,
            key: table.key_names(),
            has_key_apart: self.value_columns != table.physical(),
            declared_times: table.declared_times.clone(),
            ..self.value.rules.clone()
        };
        if table.key.is_empty()
            || table.metadata.iter().any(|metadata| metadata.content != Metadata::Time)
        {
            if rules.has_key_apart {
                refuse!(
                    "with METADATA or without a PRIMARY KEY, changes take no column from the key of a message; remove '{VALUE_FIELDS}'"
                );
            }
            let envelopes = Envelopes::new(&self.value, rules, reading)?;
            let layout = envelopes.value.0.layout;
            return self.source(KafkaSource::deserializer(envelopes), layout, reading);
        }
        let layout = reading.layout(&table.physical(), &rules, Matching::ByName);

        match self.value.kind {
            Kind::DebeziumJson => {
                self.source(KafkaSource::debezium::<KeyRow, TableRow>(), layout, reading)
            }
            _ => self.source(
                KafkaSource::debezium_avro::<KeyRow, TableRow>(&self.value.registry()?),
                layout,
                reading,
            ),
        }
    }

    fn source<D: Deserializer<Item: IntoChange>>(
        &self,
        mut source: KafkaSourceBuilder<D>,
        layout: &'static Layout,
        reading: &Reading<'_>,
    ) -> PlanResult<Rows> {
        source = source
            .starting_offsets(self.start.clone())
            .bounded(self.is_bounded)
            .on_error(self.value.rules.on_error(&reading.on_error));
        source = match self.options.get(TOPIC_PATTERN) {
            Some(pattern) => source.topic_pattern(&pattern.value),
            None => source.topics(self.options.required(TOPIC)?.value.split(';')),
        };
        if let Some(timeout) = self.options.read(OUTAGE_TIMEOUT, Setting::duration)? {
            source = source.outage_timeout(timeout);
        }
        if let Some(interval) = self.options.read(DISCOVERY_INTERVAL, Setting::duration)? {
            source = source.discovery_interval((!interval.is_zero()).then_some(interval));
        }

        for (name, option) in self.properties() {
            source = match name {
                "bootstrap.servers" => source.bootstrap_servers(&option.value),
                "group.id" => source.group_id(&option.value),
                "transaction.timeout.ms" | "allow.auto.create.topics" => source,
                "max.poll.records" => source.max_poll_records(option.number()?),
                _ => source.property(name, &option.value),
            };
        }
        Ok(reading.with(layout, source.build().map_err(Error::from)?))
    }
}

impl TableConnector for Kafka {
    fn abilities(&self, table: &Table) -> Abilities {
        let is_debezium = self.value.kind.is_debezium();
        Abilities {
            reads: Some(if is_debezium && table.key.is_empty() {
                Reads::Versions
            } else if self.is_upsert || is_debezium {
                Reads::Changes
            } else {
                Reads::NewRows
            }),
            is_endless: !self.is_bounded,
            has_message_metadata: true,
            has_envelopes: is_debezium,
            commits: self
                .options
                .text(GUARANTEE)
                .is_some_and(|guarantee| guarantee.eq_ignore_ascii_case("exactly-once")),
            accepts: match self.value.kind {
                _ if self.is_upsert => Some(Accepts::Upserts),
                Kind::DebeziumJson if table.key.is_empty() => Some(Accepts::Changes),
                Kind::DebeziumJson => Some(Accepts::KeyedChanges),
                Kind::DebeziumAvro => None,
                _ => Some(Accepts::NewRows),
            },
            ..Abilities::default()
        }
    }

    fn read(&self, reading: &Reading<'_>) -> PlanResult<Rows> {
        if self.value.kind.is_debezium() {
            return self.read_debezium(reading);
        }

        let layout = reading.layout(&self.value_columns, &self.value.rules, Matching::ByName);
        let value = Codec::new(&self.value, &reading.table.fields(&self.value_columns), layout)?;
        let key_columns =
            reading.key_columns().into_iter().map(|(place, name)| (place, self.name_in_key(&name)));
        let has_named_key = self
            .key
            .as_ref()
            .is_some_and(|(format, _)| !matches!(format.kind, Kind::Csv | Kind::Avro | Kind::Raw));
        let messages = Messages {
            value: ValueOnly(value),
            key: self.key_codec(reading.table, reading.columns.len(), |column| {
                reading.index_of(column)
            })?,
            metadata: reading
                .table
                .metadata
                .iter()
                .filter_map(|column| Some((reading.index_of(column.column)?, column.content)))
                .collect(),
            is_upsert: self.is_upsert,
            key_columns: if has_named_key { key_columns.collect() } else { Vec::new() },
        };
        self.source(KafkaSource::deserializer(messages), layout, reading)
    }

    fn write(&self, writing: Writing<'_>) -> PlanResult<SinkHandle> {
        self.sink(writing)
    }
}

fn start(options: &Options) -> PlanResult<StartingOffsets> {
    use StartingOffsets::{Earliest, Group, Latest};

    let modes = [
        ("earliest-offset", Some(Earliest)),
        ("latest-offset", Some(Latest)),
        ("group-offsets", Some(Group)),
        ("timestamp", None),
        ("specific-offsets", None),
    ];
    let Some(mode) = options.get(START_MODE) else {
        return Ok(if options.get("properties.group.id").is_some() { Group } else { Earliest });
    };
    if let Some(start) = mode.choice(&modes)? {
        return Ok(start);
    }
    if !mode.value.eq_ignore_ascii_case("timestamp") {
        return specific_offsets(options);
    }

    let option = options.required(START_TIME)?;
    let millis = option.value.parse().map_err(|_| option.invalid("milliseconds since 1970"))?;
    Ok(StartingOffsets::Timestamp(Timestamp(millis)))
}

fn specific_offsets(options: &Options) -> PlanResult<StartingOffsets> {
    let topic = &options.required(TOPIC)?.value;
    let option = options.required(START_OFFSETS)?;
    let parse = |pair: &str| {
        let (partition, offset) = pair.trim().strip_prefix("partition:")?.split_once(",offset:")?;
        Some(((topic.clone(), partition.parse().ok()?), offset.parse().ok()?))
    };

    let offsets: Option<_> = option.value.split_terminator(';').map(parse).collect();
    let offsets = offsets.filter(|_| !topic.contains(';'));
    offsets.map(StartingOffsets::Explicit).ok_or_else(|| {
        option.invalid("offsets in one topic, such as 'partition:0,offset:42;partition:1,offset:7'")
    })
}
