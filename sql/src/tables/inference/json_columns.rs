//! Finds the columns of JSON objects.

use super::values::{MAX_FIELDS, merge, merge_fields, of_cell, of_text};
use super::{Inferred, SAMPLE_ROWS, first_records};
use crate::problem::{PlanResult, refuse};
use crate::row::{RowChange, types};
use crate::tables::source::IntoChange;
use arrow::datatypes::DataType;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::Value as Json;
use std::collections::HashMap;
use tidegate::prelude::*;

pub(super) fn infer(path: &str) -> PlanResult<Inferred> {
    let source = FileSource::json_lines::<Entries>(path).on_error(OnError::Skip);
    let records = first_records(path, source, SAMPLE_ROWS)?;
    let parse =
        |record: &String| serde_json::from_str::<Vec<(String, Json)>>(record).unwrap_or_default();
    of_records(path, records.iter().map(parse).collect(), false)
}

pub(super) fn of_messages<'a>(
    url: &str,
    messages: impl Iterator<Item = &'a str>,
) -> PlanResult<Inferred> {
    let entries_of = |message| {
        let Entries(entries) = serde_json::from_str(message).ok()?;
        // The table's format unwraps the envelope of Kafka Connect.
        match &entries[..] {
            [(schema, _), (payload, Json::Object(row))]
                if schema == "schema" && payload == "payload" =>
            {
                Some(row.clone().into_iter().collect())
            }
            _ => Some(entries),
        }
    };
    of_records(url, messages.filter_map(entries_of).collect(), true)
}

fn of_records(
    path: &str,
    records: Vec<Vec<(String, Json)>>,
    is_endless: bool,
) -> PlanResult<Inferred> {
    let entries = records.concat();

    let fields = entries.iter().map(|(name, value)| types::column(name, of_value(value)));
    let DataType::Struct(columns) = merge_fields(fields) else {
        refuse!(
            "{path} has more than {MAX_FIELDS} different keys; declare the columns that you need with CREATE TABLE"
        );
    };

    let mut cells: HashMap<&str, Vec<&str>> = HashMap::new();
    for (name, value) in &entries {
        // Digits in quotes are meant as text, so only real numbers make a column doubtful.
        let cell = match value {
            Json::Number(_) => "0",
            Json::String(text) if !of_cell(text).is_numeric() => text,
            _ => "",
        };
        cells.entry(name).or_default().push(cell);
    }

    let mut inferred = Inferred { is_endless, ..Inferred::default() };
    for column in &columns {
        inferred.add(
            path,
            column.name(),
            column.data_type(),
            &cells[column.name().as_str()],
            records.len(),
        );
    }
    Ok(inferred)
}

fn of_value(value: &Json) -> DataType {
    match value {
        Json::Null => DataType::Null,
        Json::Bool(_) => DataType::Boolean,
        Json::Number(number) => of_cell(&number.to_string()),
        Json::String(text) => of_text(text),
        Json::Array(items) => types::array_of(
            items.iter().fold(DataType::Null, |found, item| merge(&found, &of_value(item))),
        ),
        Json::Object(entries) => {
            merge_fields(entries.iter().map(|(name, value)| types::column(name, of_value(value))))
        }
    }
}

/// An object of JSON that keeps the order of its keys.
#[derive(Default)]
struct Entries(Vec<(String, Json)>);

impl IntoChange for Entries {
    fn into_change(self) -> Result<RowChange> {
        serde_json::json!(self.0).to_string().into_change()
    }
}

impl<'de> Deserialize<'de> for Entries {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_map(Entries::default())
    }
}

impl<'de> Visitor<'de> for Entries {
    type Value = Entries;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<Entries, A::Error> {
        while let Some(entry) = object.next_entry()? {
            self.0.push(entry);
        }
        Ok(self)
    }
}
