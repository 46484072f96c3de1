//! Finds the columns of a file that a query names without `CREATE TABLE`.

use super::files::Files;
use super::format::{Format, Kind};
use super::source::{Reading, collect};
use super::{Connector, Table};
use crate::problem::{Planned, Problem, refuse};
use crate::row::layout::{Layout, Rules, is_null_word};
use crate::row::types::{self, TIMESTAMP};
use crate::row::{RowChange, time};
use arrow::datatypes::{DataType, Field, Fields};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::Value as Json;
use std::collections::HashMap;
use tidegate::operator::Source;
use tidegate::prelude::*;

const SAMPLE_ROWS: usize = 5000;
/// An object with more keys is a map, and is kept as text.
const MAX_FIELDS: usize = 1000;
const ADVICE: &str =
    "; the type comes from the first 5,000 rows, so declare the columns with CREATE TABLE";

pub fn table_of(path: &str) -> Planned<Table> {
    let lower = path.to_lowercase();
    let plain = [".gz", ".zst", ".bz2", ".xz"]
        .iter()
        .fold(&*lower, |name, ending| name.trim_end_matches(ending));
    let mut format = Format::plain(match plain.rsplit('.').next() {
        _ if is_pipe(path) => {
            refuse!("'{path}' can be read only once; declare its columns with CREATE TABLE")
        }
        Some("csv" | "tsv" | "txt") => Kind::Csv,
        Some("json" | "jsonl" | "ndjson") => Kind::Json,
        Some("parquet") => Kind::Parquet,
        _ => refuse!(
            "the name '{path}' doesn't end in .csv, .json or .parquet; use a pattern such as 'folder/*.csv', or CREATE TABLE with a 'format'"
        ),
    });

    let columns = match format.kind {
        Kind::Csv => of_csv(path, &mut format)?,
        Kind::Json => of_json(path)?,
        _ => of_parquet(path)?,
    };
    if format.kind != Kind::Parquet {
        format.rules.advice = ADVICE;
    }
    Ok(Table::of(path, columns, Connector::Files(Files::at(path, format))))
}

fn is_pipe(path: &str) -> bool {
    path == "-" || std::fs::metadata(path).is_ok_and(|found| !found.is_file() && !found.is_dir())
}

/// Returns `true` if the first line of a declared table's CSV names its columns. Flink's files have no header.
pub fn has_header(path: &str, format: &Format, table: &Table) -> Planned<bool> {
    // The source reports a missing file.
    let lines = if is_pipe(path) { Vec::new() } else { first_lines(path, 2).unwrap_or_default() };
    let (_, records) = split_csv(&lines, format.delimiter);
    let Some(header) = records.first() else { return Ok(false) };

    let names = table.columns.iter().map(|column| column.name());
    let missing = Vec::from_iter(
        names.filter(|name| !header.iter().any(|field| field.trim().eq_ignore_ascii_case(name))),
    );
    match missing.first() {
        None => Ok(true),
        Some(_)
            if 2 * missing.len() > table.columns.len()
                || format.rules.ignores_errors && header.len() == table.columns.len() =>
        {
            Ok(false)
        }
        Some(name) => {
            let unknown = Problem::unknown("column", name, header);
            refuse!(
                "the header of {path} doesn't fit '{}': {unknown} (without a header, set 'csv.header' = 'false')",
                table.name
            )
        }
    }
}

fn first_records<S: Source<Item: Into<RowChange>>>(
    path: &str,
    source: S,
    count: usize,
) -> Planned<Vec<String>> {
    let table = Table::of(path, Fields::empty(), Connector::BlackHole);
    let rows = collect(count, |env, stop| {
        Ok(Reading { env, table: &table, columns: &[], on_error: OnError::Skip, stop }
            .with(Layout::whole(&[], &Rules::default()), source))
    })?;
    Ok(rows.iter().map(|row| row[0].text().to_owned()).collect())
}

/// Bad records are left to the job itself, which knows what to do with them.
fn first_lines(path: &str, count: usize) -> Planned<Vec<String>> {
    first_records(path, FileSource::lines(path).on_error(OnError::Skip), count)
}

fn split_csv(lines: &[String], delimiter: Option<u8>) -> (u8, Vec<csv::StringRecord>) {
    let lines = Vec::from_iter(
        lines
            .iter()
            .map(String::as_str)
            .skip_while(|line| line.is_empty() || line.starts_with("sep=")),
    );
    let unquoted: String = lines.first().unwrap_or(&"").split('"').step_by(2).collect();
    let most_used = b"|\t;,"
        .iter()
        .copied()
        .max_by_key(|candidate| unquoted.matches(char::from(*candidate)).count());
    let delimiter = delimiter.or(most_used).unwrap_or(b',');

    let text = lines.join("\n");
    let reader = csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    (delimiter, reader.into_records().flatten().collect())
}

fn of_csv(path: &str, format: &mut Format) -> Planned<Fields> {
    let lines = first_lines(path, SAMPLE_ROWS)?;
    let (delimiter, records) = split_csv(&lines, None);
    format.delimiter = Some(delimiter);
    format.has_header = Some(true);

    let Some((header, records)) = records.split_first() else { return Ok(Fields::empty()) };
    let records = Vec::from_iter(
        records.iter().filter(|record| record.len() == header.len() && *record != header),
    );
    let mut columns: Vec<Field> = Vec::new();

    for (index, name) in header.iter().map(str::trim).enumerate() {
        if columns.iter().any(|column| column.name() == name) {
            if name.is_empty() {
                continue;
            }
            refuse!(
                "{path} has two columns named '{name}'; rename one, or declare the table with CREATE TABLE"
            );
        }
        columns.push(types::column(name, of_fields(records.iter().map(|record| &record[index]))));
    }
    Ok(completed(&columns.into(), lines.len()))
}

fn of_fields<'a>(fields: impl Iterator<Item = &'a str>) -> DataType {
    let mut found = DataType::Null;
    let mut has_null_word = false;

    for field in fields.filter(|field| !field.is_empty()) {
        if is_null_word(field) {
            has_null_word = true;
        } else if found != DataType::Utf8 {
            found = merge(&found, &of_field(field.trim_ascii()));
        }
    }
    if found.is_null() && has_null_word { DataType::Utf8 } else { found }
}

fn of_field(text: &str) -> DataType {
    let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
    match digits {
        // Such as a postcode, or a telephone number.
        [b'0', b'0'..=b'9', ..] | [b'+', ..] => of_text(text),
        _ if text.parse::<i64>().is_ok() => DataType::Int64,
        [_, ..] if digits.len() <= 38 && digits.iter().all(u8::is_ascii_digit) => {
            DataType::Decimal128(38, 0)
        }
        _ if text.parse::<f64>().is_ok() => DataType::Float64,
        _ if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") => {
            DataType::Boolean
        }
        _ => of_text(text),
    }
}

fn of_text(text: &str) -> DataType {
    match time::parse(text) {
        Some(_) if text.len() == "2024-01-31".len() => DataType::Date32,
        Some(_) => TIMESTAMP,
        None => DataType::Utf8,
    }
}

fn of_json(path: &str) -> Planned<Fields> {
    let records = first_records(
        path,
        FileSource::json_lines::<Entries>(path).on_error(OnError::Skip),
        SAMPLE_ROWS,
    )?;
    let entries = records
        .iter()
        .flat_map(|record| serde_json::from_str::<Vec<(String, Json)>>(record).unwrap_or_default());

    match merge_fields(entries.map(|(name, value)| types::column(&name, of_value(&value)))) {
        DataType::Struct(columns) => Ok(completed(&columns, records.len())),
        _ => refuse!(
            "{path} has more than {MAX_FIELDS} different keys; declare the columns that you need with CREATE TABLE"
        ),
    }
}

fn of_value(value: &Json) -> DataType {
    match value {
        Json::Null => DataType::Null,
        Json::Bool(_) => DataType::Boolean,
        Json::Number(number) => of_field(&number.to_string()),
        Json::String(text) => of_text(text),
        Json::Array(items) => types::array_of(
            items.iter().fold(DataType::Null, |found, item| merge(&found, &of_value(item))),
        ),
        Json::Object(entries) => {
            merge_fields(entries.iter().map(|(name, value)| types::column(name, of_value(value))))
        }
    }
}

fn merge(one: &DataType, other: &DataType) -> DataType {
    match (one, other) {
        _ if one == other => one.clone(),
        (DataType::List(one), DataType::List(other)) => {
            types::array_of(merge(one.data_type(), other.data_type()))
        }
        (DataType::Struct(one), DataType::Struct(other)) => {
            merge_fields(one.iter().chain(other).map(|field| (**field).clone()))
        }
        _ => types::common(one, other).unwrap_or(DataType::Utf8),
    }
}

fn merge_fields(fields: impl Iterator<Item = Field>) -> DataType {
    let mut merged: Vec<Field> = Vec::new();
    let mut indexes = HashMap::new();

    for field in fields {
        let index = *indexes.entry(field.name().clone()).or_insert(merged.len());
        match merged.get_mut(index) {
            Some(known) => known.set_data_type(merge(known.data_type(), field.data_type())),
            None if index == MAX_FIELDS => return DataType::Utf8,
            None => merged.push(field),
        }
    }
    DataType::Struct(merged.into())
}

/// Makes text of what the sample says nothing about. If it was the whole file, such a column is `NULL`, which fits any type.
fn completed(columns: &Fields, sampled: usize) -> Fields {
    fn complete(found: &DataType, sampled: usize) -> DataType {
        match found {
            DataType::Null if sampled == SAMPLE_ROWS => DataType::Utf8,
            DataType::Struct(fields) if fields.is_empty() => DataType::Utf8,
            DataType::Struct(fields) => DataType::Struct(completed(fields, sampled)),
            DataType::List(item) => types::array_of(complete(item.data_type(), sampled)),
            other => other.clone(),
        }
    }
    columns
        .iter()
        .map(|column| types::column(column.name(), complete(column.data_type(), sampled)))
        .collect()
}

fn of_parquet(path: &str) -> Planned<Fields> {
    let Some((file, stored)) = FileSource::parquet::<()>(path).first_columns()? else {
        refuse!("there is no file at '{path}'")
    };
    let mut columns = Vec::from_iter(stored.iter().map(|field| {
        types::nearest_column(field).unwrap_or(types::column(field.name(), DataType::Utf8))
    }));

    for (name, _) in
        file.parent().into_iter().flatten().filter_map(|folder| folder.to_str()?.split_once('='))
    {
        if !columns.iter().any(|column| column.name().eq_ignore_ascii_case(name)) {
            columns.push(types::column(name, DataType::Utf8));
        }
    }
    Ok(columns.into())
}

/// An object of JSON that keeps the order of its keys.
#[derive(Default)]
struct Entries(Vec<(String, Json)>);

impl From<Entries> for RowChange {
    fn from(entries: Entries) -> Self {
        serde_json::json!(entries.0).to_string().into()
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
