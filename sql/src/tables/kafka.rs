//! The connectors `kafka` and `upsert-kafka`.

use super::connector::{
    Abilities, Declaration, Listed, OUTAGE_OPTIONS, OUTAGE_TIMEOUT, Reads, TableConnector, Writing,
};
use super::declared::declare_options;
use super::format::{Format, Kind};
use super::messages::Codec;
use super::source::{IntoChange, Matching, Reading, fill_from_key};
use super::{Accepts, Metadata, Rows, Table};
use crate::options::{Options, Setting};
use crate::problem::{PlanResult, refuse};
use crate::row::layout::{KeyRow, Layout, Notation, Rules, TableRow};
use crate::row::{Row, RowChange, Value, text, types};
use std::num::NonZeroU32;
use tidegate::operator::Clock;
use tidegate::prelude::*;
use tidegate::stream::SinkHandle;
use tidegate_connectors::format::{Decoded, Decoder, FormatContext, Message};
use tidegate_connectors::kafka::sink::KafkaSinkBuilder;
use tidegate_connectors::kafka::source::{KafkaSourceBuilder, ValueOnly};
use tidegate_connectors::kafka::{
    ConsumerRecord, DeliveryGuarantee, Deserializer, StartingOffsets,
};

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
    /// `EXCEPT_KEY` leaves the columns of the key out of the value.
    VALUE_FIELDS = "value.fields-include": Text or "ALL";
    /// `earliest-offset`, `latest-offset`, `timestamp` or `group-offsets`. The default is the last with `properties.group.id`, and otherwise the first. `upsert-kafka` always reads from the start.
    START_MODE = "scan.startup.mode": Text;
    /// The start for the mode `timestamp`, in milliseconds since 1970.
    START_TIME = "scan.startup.timestamp-millis": Number;
    /// With `latest-offset`, the table ends at the offsets that it finds at its start.
    BOUNDED_MODE = "scan.bounded.mode": Text or "unbounded";
    /// Looks for new partitions this often; `0` means never.
    DISCOVERY_INTERVAL = "scan.topic-partition-discovery.interval": Time;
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
struct Kafka {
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

    fn configured(&self, mut sink: KafkaSinkBuilder<Outgoing>) -> PlanResult<KafkaSink<Outgoing>> {
        for option in &self.options.0 {
            sink = match option.name.as_str() {
                ALLOW_REEMIT => sink.allow_reemit(option.flag()?),
                OUTAGE_TIMEOUT => sink.outage_timeout(option.duration()?),
                SPILL_DIR => sink.spill_dir(&option.value),
                TRANSACTION_SIZE => sink.max_epoch_bytes(option.bytes()?),
                UNACKNOWLEDGED => sink.max_unacknowledged(option.number::<NonZeroU32>()?.get()),
                _ => sink,
            };
        }
        for (name, option) in self.properties() {
            sink = match name {
                "bootstrap.servers" => sink.bootstrap_servers(&option.value),
                "transaction.timeout.ms" => sink.transaction_timeout(option.duration()?),
                "group.id" | "auto.offset.reset" | "isolation.level" | "max.poll.records" => sink,
                _ => sink.property(name, &option.value),
            };
        }

        let guarantees = [
            ("at-least-once", DeliveryGuarantee::AtLeastOnce),
            ("exactly-once", DeliveryGuarantee::ExactlyOnce),
            ("none", DeliveryGuarantee::None),
        ];
        sink = match self
            .options
            .read(GUARANTEE, |option| option.choice(&guarantees))?
            .unwrap_or_default()
        {
            DeliveryGuarantee::ExactlyOnce => {
                sink.exactly_once(&self.options.required(ID_PREFIX)?.value)
            }
            other => sink.delivery_guarantee(other),
        };
        Ok(sink.build().map_err(Error::from)?)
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
                "transaction.timeout.ms" => source,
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
            reads: Some(if self.is_upsert || is_debezium {
                Reads::Changes
            } else {
                Reads::NewRows
            }),
            is_endless: !self.is_bounded,
            has_message_metadata: !is_debezium,
            allows_lookups: false,
            accepts: match self.value.kind {
                _ if self.is_upsert => Some(Accepts::Upserts),
                Kind::DebeziumJson if table.key.is_empty() => Some(Accepts::Changes),
                Kind::DebeziumJson => Some(Accepts::KeyedChanges),
                Kind::DebeziumAvro => None,
                _ => Some(Accepts::NewRows),
            },
        }
    }

    fn read(&self, reading: &Reading<'_>) -> PlanResult<Rows> {
        if self.value.kind.is_debezium() {
            return self.read_debezium(reading);
        }

        let codec = |format: &Format, columns: &[usize]| {
            Codec::new(
                format,
                &reading.table.fields(columns),
                reading.layout(columns, &format.rules, Matching::ByName),
            )
        };
        let value = codec(&self.value, &self.value_columns)?;
        let layout = value.layout;
        let has_named_key = self
            .key
            .as_ref()
            .is_some_and(|(format, _)| !matches!(format.kind, Kind::Csv | Kind::Avro | Kind::Raw));
        let messages = Messages {
            value: ValueOnly(value),
            key: self.key.as_ref().map(|(format, columns)| codec(format, columns)).transpose()?,
            metadata: reading
                .table
                .metadata
                .iter()
                .filter_map(|column| Some((reading.index_of(column.column)?, column.content)))
                .collect(),
            is_upsert: self.is_upsert,
            key_columns: if has_named_key { reading.key_columns() } else { Vec::new() },
        };
        self.source(KafkaSource::deserializer(messages), layout, reading)
    }

    fn write(&self, Writing { table, rows, skipped, .. }: Writing<'_>) -> PlanResult<SinkHandle> {
        for format in self.key.iter().map(|(format, _)| format).chain([&self.value]) {
            format.check_writable(&[])?;
        }

        let (layout, rows) = match self.value.kind {
            Kind::DebeziumJson => table.envelopes(rows, &self.value, skipped),
            _ => (table.written_layout(&self.value_columns, skipped, &self.value.rules), rows),
        };
        let value = Codec::new(&self.value, &table.fields(&self.value_columns), layout)?;
        let is_null = value.is_null();
        let mut sink = KafkaSink::encoder(value)
            .topic(&self.options.required(TOPIC)?.value)
            .tombstone_if(move |message: &Outgoing| message.is_deletion || is_null(&message.row));

        if let Some((format, columns)) = &self.key {
            let layout = table.written_layout(columns, skipped, &format.rules);
            let key = Codec::new(format, &table.fields(columns), layout)?;
            let is_null = key.is_null();
            sink = sink.optional_encoded_key(key, move |message: &Outgoing| {
                (!is_null(&message.row)).then(|| message.clone())
            });
        }

        // With the event time of old data, the topic's retention would remove a message at once.
        let time = table.metadata.iter().find_map(|metadata| table.written_index(metadata.column));
        sink =
            sink.timestamp(move |message| match time.map(|index| &message.row[skipped + index]) {
                Some(Value::Time(millis)) => *millis,
                _ => Clock::System.now().0,
            });

        let messages = rows.map(|change| Outgoing {
            is_deletion: change.after.is_none(),
            row: change.after.or(change.before).unwrap_or_default(),
        });
        Ok(messages.hidden().sink("sink", self.configured(sink)?))
    }
}

fn start(options: &Options) -> PlanResult<StartingOffsets> {
    use StartingOffsets::{Earliest, Group, Latest};

    let modes = [
        ("earliest-offset", Some(Earliest)),
        ("latest-offset", Some(Latest)),
        ("group-offsets", Some(Group)),
        ("timestamp", None),
    ];
    let Some(mode) = options.get(START_MODE) else {
        return Ok(if options.get("properties.group.id").is_some() { Group } else { Earliest });
    };
    if let Some(start) = mode.choice(&modes)? {
        return Ok(start);
    }

    let option = options.required(START_TIME)?;
    let millis = option.value.parse().map_err(|_| option.invalid("milliseconds since 1970"))?;
    Ok(StartingOffsets::Timestamp(Timestamp(millis)))
}

/// A row on its way into a topic.
#[derive(Clone)]
struct Outgoing {
    row: Row,
    is_deletion: bool,
}

impl AsRef<Row> for Outgoing {
    fn as_ref(&self) -> &Row {
        &self.row
    }
}

/// Reads a row from the key, the value and the place of a message.
#[derive(Clone)]
struct Messages {
    value: ValueOnly<Codec>,
    key: Option<Codec>,
    metadata: Vec<(usize, Metadata)>,
    is_upsert: bool,
    /// The columns of the primary key, each with its place in a row. Empty if the format of keys has no names.
    key_columns: Vec<(usize, String)>,
}

impl Messages {
    /// Returns the change for a tombstone. Without its whole key, it would delete nothing.
    fn deletion(&self, key: Row, record: &ConsumerRecord<'_>) -> Decoded<RowChange> {
        let found = || String::from_utf8_lossy(record.key().unwrap_or_default());
        let is_lacking = |(index, name): &&(usize, String)| {
            let is_field = |after: &str| after.trim_start().starts_with(':');
            key[*index].is_null() && !found().split(&format!("\"{name}\"")).skip(1).any(is_field)
        };
        let Some((_, lacking)) = self.key_columns.iter().find(is_lacking) else {
            return Decoded::Record(RowChange::delete(key));
        };

        Decoded::Invalid(format!(
            "the key {:.200} of this deletion lacks '{lacking}' of the PRIMARY KEY; declare the key that the messages have",
            text::printable(&found())
        ))
    }

    fn complete(&self, mut row: Row, key: Row, record: &ConsumerRecord<'_>) -> RowChange {
        fill_from_key(&mut row, key);

        for (index, content) in &self.metadata {
            row[*index] = match content {
                Metadata::Topic => record.topic().into(),
                Metadata::Partition => Value::Int(record.partition().into()),
                Metadata::Offset => Value::Int(record.offset()),
                Metadata::Time => continue,
            };
        }
        RowChange::insert(row)
    }
}

impl Deserializer for Messages {
    type Item = RowChange;

    fn deserialize(&self, _: &ConsumerRecord<'_>) -> Result<RowChange, String> {
        Err("the source calls decode_record instead".to_owned())
    }

    fn check_format(&self) -> Result {
        self.key.iter().try_for_each(Codec::check)?;
        self.value.check_format()
    }

    fn open_reader(&mut self, subtask: &OpenContext<'_>) -> Result {
        let mut place = FormatContext::default();
        place.is_key = true;
        self.key.iter_mut().try_for_each(|key| key.open(&place, subtask))?;
        self.value.open_reader(subtask)
    }

    fn decode_record(&mut self, record: &ConsumerRecord<'_>) -> Decoded<RowChange> {
        let key = match (&mut self.key, record.key()) {
            (Some(codec), Some(bytes)) => codec.decode(&Message::new(bytes)),
            _ if self.is_upsert => Decoded::Invalid("the key is null".to_owned()),
            _ => Decoded::Record(Row::default()),
        };

        key.and_then(|key| match record.value() {
            None if self.is_upsert => self.deletion(key, record),
            None if self.value.0.is_raw() => {
                Decoded::Record(self.complete(self.value.0.layout.nulls(), key, record))
            }
            None => Decoded::Skip,
            Some(_) => self.value.decode_record(record).map(|row| self.complete(row, key, record)),
        })
    }
}
