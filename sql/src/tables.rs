//! Tables on our connectors, with the names that Flink has for their options.

pub mod advice;
mod avro_schema;
mod connector;
mod custom;
mod declared;
mod files;
mod format;
mod iceberg;
pub mod inference;
mod kafka;
pub mod lookup;
mod messages;
mod postgres;
mod print;
mod redis;
mod sink;
pub mod source;
pub mod watermarks;

pub use connector::{Listed, Writing};
pub use custom::{Connector, DeclaredTable};
pub use declared::{OptionKind, TableOption};

use crate::options::{Options, Setting, is_listed};
use crate::parse::{ColumnSource, TableDefinition};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::{RowChange, types};
use arrow::datatypes::{DataType, Fields};
use connector::{
    Abilities, CONNECTOR, Declaration, IDLE_TIMEOUT, OfProgram, Reads, TableConnector,
};
use std::any::Any;
use tidegate::prelude::*;

/// The stream between any two operators of a query.
pub type Rows = DataStream<RowChange>;

/// The values of the option `connector`.
pub const CONNECTORS: &[Listed] = &[
    files::FILESYSTEM,
    kafka::KAFKA,
    kafka::UPSERT_KAFKA,
    postgres::JDBC,
    postgres::POSTGRES_CDC,
    iceberg::ICEBERG,
    redis::REDIS,
    print::PRINT,
    print::BLACKHOLE,
];

/// Options of Flink that change no row. A connector ignores them unless it declares them.
const IGNORED_OPTIONS: &[&str] = &[
    "sink.parallelism",
    "scan.parallelism",
    "sink.buffer-flush.*",
    "sink.max-retries",
    "lookup.*",
    "scan.fetch-size",
    "driver",
    "sink.partition-commit.*",
    "partition.time-extractor.*",
    "sink.rolling-policy.check-interval",
    "decoding.plugin.name",
];

/// A table that a connector reads or writes.
pub struct Table {
    pub name: String,
    /// All but the computed columns.
    pub columns: Fields,
    pub key: Vec<usize>,
    pub watermark_delay: Option<i64>,
    pub idle_timeout: Option<Duration>,
    metadata: Vec<MetadataColumn>,
    declared_times: Vec<types::DeclaredTime>,
    connector: Box<dyn TableConnector>,
    /// Warnings about inferred types, each with the column that it concerns, or none for the whole file.
    doubts: Vec<(Option<usize>, String)>,
}

/// A column that comes from the place of a record, not from its content.
#[derive(Clone, Copy)]
struct MetadataColumn {
    column: usize,
    content: Metadata,
    is_virtual: bool,
}

/// The content of such a column.
#[derive(Clone, Copy, PartialEq)]
enum Metadata {
    Time,
    Topic,
    Partition,
    Offset,
}

/// The rows that can be written to a table.
#[derive(Clone, Copy, PartialEq)]
pub enum Accepts {
    NewRows,
    Upserts,
    /// Changes with their old versions, which a reader applies by the primary key.
    KeyedChanges,
    Changes,
}

impl Table {
    fn of(name: &str, columns: Fields, connector: impl TableConnector) -> Self {
        Table {
            name: name.to_owned(),
            columns,
            key: Vec::new(),
            declared_times: Vec::new(),
            watermark_delay: None,
            idle_timeout: None,
            metadata: Vec::new(),
            connector: Box::new(connector),
            doubts: Vec::new(),
        }
    }

    pub fn of_program(name: &str, columns: Fields, is_bounded: bool) -> Self {
        Table::of(name, columns, OfProgram { is_bounded })
    }

    pub fn new(
        definition: &TableDefinition,
        connectors: &[Listed],
        warnings: &mut Vec<String>,
    ) -> PlanResult<Self> {
        let mut options =
            Options(definition.options.iter().cloned().map(with_present_name).collect());
        let mut table = Table::with_columns(definition)?;
        let choices: Vec<_> = connectors.iter().map(|listed| (listed.name, listed)).collect();
        let listed = options.required(CONNECTOR)?.choice(&choices)?;

        let declared: Vec<_> = listed.options().map(|option| option.name).collect();
        let ignored: Vec<_> = options
            .0
            .extract_if(.., |option| {
                is_listed(&option.name, IGNORED_OPTIONS) && !is_listed(&option.name, &declared)
            })
            .map(|option| option.name)
            .collect();
        if !ignored.is_empty() {
            warnings.push(format!(
                "these options of '{}' have no effect: {}",
                definition.name,
                ignored.join(", ")
            ));
        }

        table.idle_timeout =
            options.read(IDLE_TIMEOUT, Setting::duration)?.filter(|timeout| !timeout.is_zero());

        options.0.splice(..0, listed.options().filter_map(TableOption::default_setting));

        let partitions = &definition.partitions;
        table.connector = (listed.open)(Declaration {
            listed,
            table: &table,
            partitions,
            options: &options,
            warnings,
        })?;
        table.check_metadata()?;
        Ok(table)
    }

    fn with_columns(definition: &TableDefinition) -> PlanResult<Self> {
        let mut columns = Vec::new();
        let mut metadata = Vec::new();
        let mut declared_times = Vec::new();

        for (name, source) in &definition.columns {
            match source {
                ColumnSource::Computed(_) => {}
                ColumnSource::Stored { data_type, is_nullable, times } => {
                    declared_times.extend_from_slice(times);
                    columns.push(
                        types::column(name, data_type.clone())
                            .with_nullable(*is_nullable && !definition.key.contains(name)),
                    );
                }
                ColumnSource::Metadata { data_type, key, is_virtual } => {
                    // The times of records have milliseconds.
                    let is_time = matches!(data_type, DataType::Timestamp(..));
                    let data_type = if is_time { &types::TIMESTAMP } else { data_type };
                    metadata.push(MetadataColumn {
                        column: columns.len(),
                        content: Metadata::named(key, data_type)?,
                        is_virtual: *is_virtual,
                    });
                    columns.push(types::column(name, data_type.clone()));
                }
            }
        }

        let mut table = Table {
            metadata,
            declared_times,
            ..Table::of(&definition.name, columns.into(), BlackHole)
        };
        table.key =
            definition.key.iter().map(|name| table.column(name)).collect::<PlanResult<_>>()?;
        if table.physical().is_empty() {
            refuse!("a table needs a column that is neither computed nor METADATA");
        }
        Ok(table)
    }

    fn check_metadata(&self) -> PlanResult {
        for MetadataColumn { column, content, .. } in &self.metadata {
            let is_known = self.abilities().has_message_metadata
                || self.reads_changes() && *content == Metadata::Time;
            if !is_known || self.key.contains(column) {
                let name = self.columns[*column].name();
                refuse!(near: name, "'{name}' can't be METADATA of this table, or of its PRIMARY KEY; remove it");
            }
        }
        Ok(())
    }

    pub fn column(&self, name: &str) -> PlanResult<usize> {
        let found = self.columns.find(name).map(|(index, _)| index);
        found.ok_or_else(|| {
            Problem::unknown("column", name, self.columns.iter().map(|column| column.name()))
        })
    }

    /// Returns the columns that its records contain.
    fn physical(&self) -> Vec<usize> {
        (0..self.columns.len())
            .filter(|column| self.metadata.iter().all(|metadata| metadata.column != *column))
            .collect()
    }

    /// Returns the columns of its records that are not in the primary key.
    fn beside_key(&self) -> Vec<usize> {
        self.physical().into_iter().filter(|column| !self.key.contains(column)).collect()
    }

    fn abilities(&self) -> Abilities {
        self.connector.abilities(self)
    }

    fn connector_as<C: TableConnector>(&self) -> Option<&C> {
        (&*self.connector as &dyn Any).downcast_ref()
    }

    pub fn is_bounded(&self) -> bool {
        !self.abilities().is_endless
    }

    /// Returns `true` if its source emits upserts, and deletions that have only the key.
    pub fn reads_changes(&self) -> bool {
        self.abilities().reads == Some(Reads::Changes)
    }

    pub fn is_of_program(&self) -> bool {
        self.connector_as::<OfProgram>().is_some()
    }

    /// Returns the warnings for a query that reads these columns.
    pub fn doubts_about(&self, columns: &[usize]) -> Vec<String> {
        let concerns =
            |column: &Option<usize>| column.is_none_or(|column| columns.contains(&column));
        self.doubts
            .iter()
            .filter(|(column, _)| concerns(column))
            .map(|(_, doubt)| doubt.clone())
            .collect()
    }

    /// Returns the names of the columns in its primary key.
    fn key_names(&self) -> Vec<String> {
        self.key.iter().map(|column| self.columns[*column].name().clone()).collect()
    }

    pub fn allows_lookups(&self) -> bool {
        self.abilities().allows_lookups
    }

    pub fn check_readable(&self) -> PlanResult {
        match self.abilities().reads {
            None => Err(self.unreadable()),
            Some(Reads::Changes) if self.key.is_empty() => {
                refuse!(
                    "'{}' is read as changes, which need a key; add PRIMARY KEY (..) NOT ENFORCED",
                    self.name
                )
            }
            Some(_) => self.connector.check_readable(),
        }
    }

    fn unreadable(&self) -> Problem {
        Problem::new(format_args!(
            "'{}' can only be written; read the query that fills it instead",
            self.name
        ))
    }

    fn only_for_lookups(&self) -> Problem {
        Problem::new(format_args!(
            "'{0}' can only be read by its key; use JOIN {0} FOR SYSTEM_TIME AS OF PROCTIME()",
            self.name
        ))
    }

    fn unwritable(&self) -> Problem {
        Problem::new(format_args!(
            "'{}' can only be read; write to a table of 'jdbc', 'upsert-kafka' or 'filesystem'",
            self.name
        ))
    }

    pub fn accepts(&self) -> PlanResult<Accepts> {
        if let Some(metadata) = self
            .metadata
            .iter()
            .find(|metadata| !metadata.is_virtual && metadata.content != Metadata::Time)
        {
            refuse!(
                "the column '{}' can't be written; declare it as VIRTUAL",
                self.columns[metadata.column].name()
            );
        }

        self.abilities().accepts.ok_or_else(|| self.unwritable())
    }

    /// Returns `true` if it ends, and would race with the writer of its rows. A topic may well feed itself.
    pub fn reads_output_of(&self, written: &Table) -> bool {
        match (self.connector_as::<files::Files>(), written.connector_as()) {
            (Some(read), Some(written)) => read.overlaps(written),
            _ => self.name == written.name && self.is_bounded(),
        }
    }
}

impl Metadata {
    fn named(key: &str, data_type: &DataType) -> PlanResult<Self> {
        let (content, expected) = match key {
            "timestamp" | "op_ts" | "value.source.timestamp" => (Metadata::Time, types::TIMESTAMP),
            "topic" => (Metadata::Topic, DataType::Utf8),
            "partition" if *data_type == DataType::Int32 => (Metadata::Partition, DataType::Int32),
            "partition" => (Metadata::Partition, DataType::Int64),
            "offset" => (Metadata::Offset, DataType::Int64),
            _ => {
                return Err(Problem::unknown(
                    "metadata",
                    key,
                    ["timestamp", "topic", "partition", "offset"],
                ));
            }
        };

        if *data_type != expected {
            refuse!(near: key, "the metadata '{key}' is {}; declare its column so", types::name(&expected));
        }
        Ok(content)
    }
}

/// Translates the names that options had before Flink 1.11.
fn with_present_name(mut option: Setting) -> Setting {
    let renamed =
        [("connector.type", "connector"), ("connector.path", "path"), ("format.type", "format")];
    if let Some((_, present)) = renamed.iter().find(|(former, _)| *former == option.name) {
        option.name = (*present).to_owned();
    }
    option
}
