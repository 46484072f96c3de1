//! Reads Debezium's envelopes whole: for a table without a key, which needs the old rows, and for the metadata of changes.

use super::rows::from_message;
use crate::problem::PlanResult;
use crate::row::layout::{Layout, Rules};
use crate::row::types::{self, DeclaredTime};
use crate::row::{Row, RowChange, Value, zones};
use crate::tables::format::Format;
use crate::tables::messages::Codec;
use crate::tables::metadata::{Metadata, MetadataColumn};
use crate::tables::source::Reading;
use arrow::datatypes::{DataType, Fields};
use tidegate::prelude::*;
use tidegate_connectors::format::Decoded;
use tidegate_connectors::kafka::source::ValueOnly;
use tidegate_connectors::kafka::{ConsumerRecord, Deserializer};

/// The texts in `source`. Its time follows them.
const SOURCE_NAMES: [&str; 3] = ["db", "schema", "table"];

/// Debezium's stand-in for a long value that has not changed.
const PLACEHOLDER: &[u8] = b"__debezium_unavailable_value";

#[derive(Clone)]
pub struct Envelopes {
    pub value: ValueOnly<Codec>,
    /// For each column that is read, its place in the rows of an envelope, or else its metadata.
    columns: Vec<Result<usize, MetadataColumn>>,
    /// The columns of the primary key, each with its place in a row. With them, a later step knows the old rows.
    key: Vec<(usize, String)>,
    changed_at: Option<Timestamp>,
}

impl Envelopes {
    pub fn new(format: &Format, rules: Rules, reading: &Reading<'_>) -> PlanResult<Self> {
        let table = reading.table;
        let physical = table.physical();
        let row = DataType::Struct(table.fields(&physical));
        let texts = SOURCE_NAMES.into_iter().map(|name| types::column(name, DataType::Utf8));
        let source =
            DataType::Struct(texts.chain([types::column("ts_ms", DataType::Int64)]).collect());
        let parts = [
            ("before", row.clone()),
            ("after", row),
            ("op", DataType::Utf8),
            ("source", source),
            ("ts_ms", DataType::Int64),
        ];
        let fields: Fields =
            parts.into_iter().map(|(name, part)| types::column(name, part)).collect();

        let in_both_rows = |time: &DeclaredTime| {
            ["before", "after"].map(|row| DeclaredTime {
                path: [&[row.to_owned()], &time.path[..]].concat(),
                ..*time
            })
        };
        let rules = Rules {
            declared_times: rules.declared_times.iter().flat_map(in_both_rows).collect(),
            ..rules
        };

        let place_of = |column: &usize| match table
            .metadata
            .iter()
            .find(|metadata| metadata.column == *column)
        {
            Some(metadata) => Err(*metadata),
            None => Ok(physical.partition_point(|known| known < column)),
        };
        Ok(Envelopes {
            value: ValueOnly(Codec::new(format, &fields, Layout::whole(&fields, &rules))?),
            columns: reading.columns.iter().map(place_of).collect(),
            key: reading.key_columns(),
            changed_at: None,
        })
    }

    fn has_placeholder(&self, row: &Value) -> bool {
        self.columns.iter().flatten().any(|index| row.items()[*index].bytes() == PLACEHOLDER)
    }

    fn open(&mut self, envelope: &[Value], record: &ConsumerRecord<'_>) -> Decoded<RowChange> {
        let [before, after, operation, source, ingested] = envelope else {
            unreachable!("the layout has these")
        };
        let in_source = |index: usize| source.items().get(index).filter(|value| !value.is_null());
        self.changed_at = in_source(SOURCE_NAMES.len())
            .map(|millis| Timestamp(millis.int()))
            .filter(|at| *at < Timestamp::MAX);

        let has_key = !self.key.is_empty();
        let versions = match operation.text() {
            "r" | "c" => [None, Some(after)],
            "u" if has_key => [None, Some(after)],
            "u" => [Some(before), Some(after)],
            "d" => [Some(before), None],
            "m" => return Decoded::Skip,
            "t" => {
                return Decoded::Invalid(
                    "the table was truncated, and the deleted rows are unknown".to_owned(),
                );
            }
            _ => return Decoded::Invalid("expected the op 'r', 'c', 'u' or 'd'".to_owned()),
        };
        let needs_only_key = has_key && versions[1].is_none();
        let is_whole =
            |row: &&Value| !row.is_null() && (needs_only_key || !self.has_placeholder(row));
        if !versions.iter().flatten().all(is_whole) {
            let way_out = if has_key {
                "read no METADATA of the envelope"
            } else {
                "declare its PRIMARY KEY"
            };
            return Decoded::Invalid(format!(
                "it lacks the whole row in 'before' or 'after'; set the table's REPLICA IDENTITY to FULL, or {way_out}"
            ));
        }

        let of_metadata = |metadata: &MetadataColumn| match metadata.content {
            Metadata::Source(name) => SOURCE_NAMES
                .iter()
                .position(|known| *known == name)
                .and_then(in_source)
                .cloned()
                .into(),
            Metadata::IngestionTime if !ingested.is_null() => {
                zones::to_local(&Value::Time(ingested.int()), metadata.zone)
            }
            other => from_message(other, record),
        };
        let read = |row: &Value| -> Row {
            self.columns
                .iter()
                .map(|column| {
                    column.as_ref().map_or_else(of_metadata, |index| row.items()[*index].clone())
                })
                .collect()
        };
        let [before, after] = versions.map(|row| row.map(read));
        match before.as_ref().map(|row| self.check_key(row, record)) {
            Some(Err(error)) => Decoded::Failed(error),
            _ => Decoded::Record(RowChange::new(before, after)),
        }
    }

    /// The old row of a deletion may have only the source's key, and nulls or zeros in its other columns.
    fn check_key(&self, old: &Row, record: &ConsumerRecord<'_>) -> Result {
        let bytes = record.key().filter(|_| !self.key.is_empty());
        let json = bytes.and_then(|bytes| serde_json::from_slice::<serde_json::Value>(bytes).ok());
        let fields =
            json.as_ref().and_then(|json| json["payload"].as_object().or(json.as_object()));

        for (index, name) in &self.key {
            if old[*index].is_null() || fields.is_some_and(|fields| !fields.contains_key(name)) {
                return Err(Error::user(format_args!(
                    "this deletion lacks '{name}' of the PRIMARY KEY, so it would miss its row; declare the key that the source has"
                )));
            }
        }
        Ok(())
    }
}

impl Deserializer for Envelopes {
    type Item = RowChange;

    fn deserialize(&self, _: &ConsumerRecord<'_>) -> Result<RowChange, String> {
        Err("the source calls decode_record instead".to_owned())
    }

    fn check_format(&self) -> Result {
        self.value.check_format()
    }

    fn open_reader(&mut self, subtask: &OpenContext<'_>) -> Result {
        self.value.open_reader(subtask)
    }

    fn decode_record(&mut self, record: &ConsumerRecord<'_>) -> Decoded<RowChange> {
        // A tombstone only repeats a deletion.
        if record.value().is_none() {
            return Decoded::Skip;
        }
        self.value.decode_record(record).and_then(|envelope| self.open(&envelope, record))
    }

    fn time_in_last_record(&self) -> Option<Timestamp> {
        self.changed_at
    }
}
