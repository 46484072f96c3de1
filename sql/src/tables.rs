//! Tables on our connectors, with the names that Flink has for their options.

pub mod advice;
mod avro_schema;
pub mod columns;
mod connector;
mod custom;
mod declared;
mod files;
mod flink_options;
mod folders;
mod format;
mod generated;
mod iceberg;
pub mod inference;
mod kafka;
mod labels;
pub mod lookup;
mod messages;
mod metadata;
mod postgres;
mod print;
mod raw;
mod redis;
pub mod secrets;
mod sink;
pub mod source;
pub mod watermarks;

pub use connector::{Listed, Writing};
pub use custom::{Connector, DeclaredTable};
pub use declared::{OptionKind, TableOption};
pub use iceberg::options_in_iceberg_catalog;
pub use metadata::with_constant_metadata;

use crate::options::{Options, Setting};
use crate::parse::{ColumnSource, TableDefinition};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::zones::{self, LocalZone};
use crate::row::{RowChange, types};
use arrow::datatypes::{DataType, Fields};
use connector::{
    Abilities, CONNECTOR, Declaration, FOLLOW_CLOCK, IDLE_TIMEOUT, OfProgram, Reads, TableConnector,
};
use metadata::{Metadata, MetadataColumn};
use std::any::Any;
use tidegate::engine::checkpoint::Checksum;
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
    generated::DATAGEN,
    generated::FAKER,
    print::PRINT,
    print::BLACKHOLE,
];

/// Returns the connectors of a query that must leave no trace.
pub fn connectors_for_preview() -> Vec<Listed> {
    let once = postgres::POSTGRES_CDC_ONCE;
    CONNECTORS.iter().map(|listed| if listed.name == once.name { once } else { *listed }).collect()
}

/// A table that a connector reads or writes.
pub struct Table {
    pub name: String,
    /// All but the computed columns.
    pub columns: Fields,
    /// The columns with their time zones.
    pub query_columns: Fields,
    /// The reason why it has no connector.
    pub problem: Option<Problem>,
    /// The `CREATE TABLE` of a topic whose columns are inferred.
    pub inferred_declaration: Option<String>,
    pub key: Vec<usize>,
    pub watermark_delay: Option<i64>,
    pub idle_timeout: Option<Duration>,
    pub clock_delay: Option<Duration>,
    metadata: Vec<MetadataColumn>,
    declared_times: Vec<types::DeclaredTime>,
    connector: Box<dyn TableConnector>,
    /// Its path, its topic, or its name in a database.
    pub remote_name: Option<String>,
    /// Warnings about inferred types, each with the column that it concerns, or none for the whole file.
    doubts: Vec<(Option<usize>, String)>,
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
            columns: zones::strip_all(&columns),
            query_columns: columns,
            problem: None,
            inferred_declaration: None,
            key: Vec::new(),
            declared_times: Vec::new(),
            watermark_delay: None,
            idle_timeout: None,
            clock_delay: None,
            metadata: Vec::new(),
            connector: Box::new(connector),
            remote_name: None,
            doubts: Vec::new(),
        }
    }

    pub fn of_program(name: &str, columns: Fields, is_bounded: bool) -> Self {
        Table::of(name, columns, OfProgram { is_bounded })
    }

    /// Creates a table without a connector.
    pub fn with_columns(name: &str, definition: &TableDefinition) -> PlanResult<Self> {
        let mut columns = Vec::new();
        let mut declared_times = Vec::new();

        for (name, source) in &definition.columns {
            match source {
                ColumnSource::Computed(_) => {}
                ColumnSource::Stored { data_type, is_nullable, times, .. } => {
                    declared_times.extend_from_slice(times);
                    let is_nullable = *is_nullable && !definition.key.contains(name);
                    columns.push(types::column(name, data_type.clone()).with_nullable(is_nullable));
                }
                // The times of records have milliseconds.
                ColumnSource::Metadata { data_type: time @ DataType::Timestamp(..), .. } => {
                    columns
                        .push(types::column(name, zones::with(&types::TIMESTAMP, zones::of(time))));
                }
                ColumnSource::Metadata { data_type, .. } => {
                    columns.push(types::column(name, data_type.clone()))
                }
            }
        }

        let mut table = Table { declared_times, ..Table::of(name, columns.into(), print::Dropped) };
        table.key =
            definition.key.iter().map(|name| table.column(name)).collect::<PlanResult<_>>()?;
        Ok(table)
    }

    /// Gives it the connector that its options describe.
    pub fn connect(
        &mut self,
        definition: &TableDefinition,
        connectors: &[Listed],
        zone: LocalZone,
        warnings: &mut Vec<String>,
    ) -> PlanResult {
        let mut written = Options(definition.options.clone());
        // That was its name before Flink 1.11.
        written
            .0
            .iter_mut()
            .filter(|option| option.name == "connector.type")
            .for_each(|option| option.name = CONNECTOR.to_owned());

        let choices: Vec<_> = connectors.iter().map(|listed| (listed.name, listed)).collect();
        let listed = written.required(CONNECTOR)?.choice(&choices)?;
        if listed.options == kafka::KAFKA.options {
            kafka::logins::translate(&mut written)?;
        }
        let mut options = flink_options::translate(&self.name, listed, written.0, warnings)?;
        options.0.splice(..0, listed.options().filter_map(TableOption::default_setting));

        self.remote_name = ["path", "topic", "table-name"]
            .into_iter()
            .find_map(|name| Some(format!("{name} {}", options.text(name)?)));
        self.find_metadata(definition, zone)?;
        self.idle_timeout =
            options.read(IDLE_TIMEOUT, Setting::duration)?.filter(|timeout| !timeout.is_zero());
        self.clock_delay =
            options.read(FOLLOW_CLOCK, Setting::duration)?.filter(|delay| !delay.is_zero());
        self.connector = (listed.open)(Declaration {
            listed,
            name: &definition.name,
            table: self,
            partitions: &definition.partitions,
            is_from_query: definition.is_from_query,
            lengths: &definition.lengths(),
            options: &options,
            zone,
            warnings,
        })?;
        self.check_metadata()
    }

    pub fn column(&self, name: &str) -> PlanResult<usize> {
        let found = self.columns.find(name).map(|(index, _)| index);
        found.ok_or_else(|| {
            Problem::unknown("column", name, self.columns.iter().map(|column| column.name()))
        })
    }

    /// Returns the columns that its records contain.
    pub fn physical(&self) -> Vec<usize> {
        (0..self.columns.len())
            .filter(|column| self.metadata.iter().all(|metadata| metadata.column != *column))
            .collect()
    }

    /// Returns the columns of its records that are not in the primary key.
    fn beside_key(&self) -> Vec<usize> {
        self.physical().into_iter().filter(|column| !self.key.contains(column)).collect()
    }

    pub fn abilities(&self) -> Abilities {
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

    /// Returns `true` if its source emits changes with their whole old rows.
    pub fn reads_versions(&self) -> bool {
        self.abilities().reads == Some(Reads::Versions)
    }

    pub fn prints(&self) -> bool {
        self.connector_as::<print::Printed>().is_some()
    }

    /// Returns the columns of `PARTITIONED BY`, if this is a table of files.
    pub fn partitions(&self) -> &[String] {
        self.connector_as().map_or(&[], files::Files::partitions)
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
        self.problem.clone().map_or(Ok(()), Err)?;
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
            .find(|metadata| !metadata.is_virtual && !metadata.content.is_writable())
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
        self.shares_files_with(written) || self.name == written.name && self.is_bounded()
    }

    /// Returns a text that stays the same if only the table's name in the script changes. It shows no variable of a path.
    pub fn fingerprint(&self) -> String {
        let place = self.remote_name.as_ref().unwrap_or(&self.name);
        Checksum::of(place.trim_end_matches('/').as_bytes()).to_string()
    }

    /// Returns `true` if a `SELECT` from it can't share a job with an earlier `INSERT` into another table.
    pub fn must_wait_for(&self, written: &Table) -> bool {
        self.reads_output_of(written)
            || self.remote_name == written.remote_name && self.is_namesake_of(written)
    }

    /// Returns `true` if it ends, and seems to be another declaration of the same topic or table.
    pub fn is_namesake_of(&self, written: &Table) -> bool {
        let both = self.connector_as::<postgres::Postgres>().zip(written.connector_as());
        let has_same_name = match both {
            Some((own, written)) => own.may_be(written),
            None => self.remote_name.is_some() && self.remote_name == written.remote_name,
        };
        has_same_name && self.is_bounded()
    }

    /// Returns `true` if it ends, and is in the kind of database or broker that another table writes.
    pub fn is_in_system_of(&self, written: &Table) -> bool {
        let [own, other] = [self, written].map(|table| (&*table.connector as &dyn Any).type_id());
        own == other && self.is_bounded() && !self.has_files()
    }

    /// Returns the prefix of its transactions in Kafka, which belongs to one job.
    pub fn transaction_prefix(&self) -> Option<String> {
        self.connector_as::<kafka::Kafka>().filter(|_| self.abilities().commits)?.id_prefix()
    }

    pub fn has_files(&self) -> bool {
        self.connector_as::<files::Files>().is_some()
    }

    /// Returns `true` if it finishes its files at some age.
    pub fn rolls_files(&self) -> bool {
        self.connector_as().is_some_and(files::Files::rolls)
    }

    pub fn shares_pipe_with(&self, other: &Table) -> bool {
        let both = self.connector_as::<files::Files>().zip(other.connector_as());
        both.is_some_and(|(own, other)| own.shares_pipe_with(other))
    }

    pub fn shares_files_with(&self, written: &Table) -> bool {
        let both = self.connector_as::<files::Files>().zip(written.connector_as());
        both.is_some_and(|(own, written)| own.overlaps(written))
    }
}
