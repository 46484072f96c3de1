//! Columns that come from the place of a record, not from its content.

use super::Table;
use crate::options::Options;
use crate::parse::{ColumnSource, TableDefinition, text};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::zones::{self, LocalZone};
use crate::row::{maps, types};
use arrow::datatypes::DataType;

#[derive(Clone, Copy)]
pub(super) struct MetadataColumn {
    pub column: usize,
    pub content: Metadata,
    pub is_virtual: bool,
    /// The zone of a time that is declared as a local one.
    pub zone: LocalZone,
}

/// The content of such a column.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Metadata {
    Time,
    Topic,
    Partition,
    Offset,
    /// The values are text or bytes.
    Headers {
        are_text: bool,
    },
    /// The time at which Debezium has read a change.
    IngestionTime,
    /// A field of the `source` in Debezium's envelope.
    Source(&'static str),
}

const KEYS: [(&str, Metadata); 11] = [
    ("timestamp", Metadata::Time),
    ("topic", Metadata::Topic),
    ("partition", Metadata::Partition),
    ("offset", Metadata::Offset),
    ("headers", Metadata::Headers { are_text: false }),
    ("op_ts", Metadata::Time),
    ("value.source.timestamp", Metadata::Time),
    ("value.ingestion-timestamp", Metadata::IngestionTime),
    ("value.source.database", Metadata::Source("db")),
    ("value.source.schema", Metadata::Source("schema")),
    ("value.source.table", Metadata::Source("table")),
];

impl Metadata {
    fn named(key: &str, data_type: &DataType) -> PlanResult<Self> {
        let Some((_, content)) = KEYS.into_iter().find(|(known, _)| *known == key) else {
            return Err(Problem::unknown("metadata", key, KEYS.map(|(known, _)| known)));
        };

        let expected = match content {
            Metadata::Time | Metadata::IngestionTime => types::TIMESTAMP,
            Metadata::Topic | Metadata::Source(_) => DataType::Utf8,
            Metadata::Partition if *data_type == DataType::Int32 => DataType::Int32,
            Metadata::Partition | Metadata::Offset => DataType::Int64,
            Metadata::Headers { .. }
                if *data_type == maps::map_of(DataType::Utf8, DataType::Utf8) =>
            {
                return Ok(Metadata::Headers { are_text: true });
            }
            Metadata::Headers { .. } => maps::map_of(DataType::Utf8, DataType::Binary),
        };
        if *data_type != expected {
            refuse!(near: key, "the metadata '{key}' is {}; declare its column so", types::name(&expected));
        }
        Ok(content)
    }

    pub fn is_writable(self) -> bool {
        matches!(self, Metadata::Time | Metadata::Headers { .. })
    }
}

impl Table {
    pub(super) fn find_metadata(
        &mut self,
        definition: &TableDefinition,
        zone: LocalZone,
    ) -> PlanResult {
        for (name, source) in &definition.columns {
            let ColumnSource::Metadata { data_type, key, is_virtual } = source else { continue };
            let column = self.column(name)?;
            self.metadata.push(MetadataColumn {
                column,
                content: Metadata::named(key, self.columns[column].data_type())?,
                is_virtual: *is_virtual,
                zone: zone.filter(|_| zones::of(data_type).is_none()),
            });
        }

        if self.physical().is_empty() {
            refuse!("a table needs a column that is neither computed nor METADATA");
        }
        Ok(())
    }

    pub(super) fn check_metadata(&self) -> PlanResult {
        let abilities = self.abilities();
        for MetadataColumn { column, content, .. } in &self.metadata {
            let is_known = match content {
                Metadata::Time if self.reads_changes() => true,
                Metadata::IngestionTime | Metadata::Source(_) => abilities.has_envelopes,
                _ => abilities.has_message_metadata,
            };
            if !is_known || self.key.contains(column) {
                let name = self.columns[*column].name();
                refuse!(near: name, "'{name}' can't be METADATA of this table, or of its PRIMARY KEY; remove it");
            }
        }
        Ok(())
    }

    /// Iterates over the columns that differ between the message that adds a row and the one that takes it back.
    pub fn columns_of_messages(&self) -> impl Iterator<Item = usize> {
        let varying = self
            .metadata
            .iter()
            .filter(|metadata| !matches!(metadata.content, Metadata::Topic | Metadata::Source(_)));
        varying.map(|metadata| metadata.column)
    }
}

/// Turns the metadata that the options of `postgres-cdc` already tell into computed columns.
pub fn with_constant_metadata(definition: &mut TableDefinition) {
    let options = Options(definition.options.clone());
    if options.text("connector").as_deref() != Some("postgres-cdc") {
        return;
    }

    let table = options.text("table-name").unwrap_or_default();
    let (schema, table) = table.split_once('.').unwrap_or(("public", &table));
    let in_url = || Some(options.text("url")?.split('?').next()?.splitn(4, '/').nth(3)?.to_owned());

    for (name, source) in &mut definition.columns {
        let ColumnSource::Metadata { key, .. } = source else { continue };
        let value = match key.as_str() {
            "table_name" => Some(table.to_owned()),
            "schema_name" => options.text("schema-name").or(Some(schema.to_owned())),
            "database_name" => options.text("database-name").or_else(in_url),
            _ => None,
        };
        if let Some(value) = value {
            *source = ColumnSource::Computed(Box::new(text(&value)));
            definition.key.retain(|column| column != name);
        }
    }
}
