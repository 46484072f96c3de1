//! Finds the header and the columns of CSV.

use super::values::{of_cell, of_cells};
use super::{Inferred, SAMPLE_ROWS, first_records, is_pipe};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::text;
use crate::tables::Table;
use crate::tables::format::Format;
use arrow::datatypes::DataType;
use csv::StringRecord;
use tidegate::prelude::*;

/// The later of two that are equally frequent in a header wins.
const DELIMITERS: &[u8] = b"|\t;,";

/// Refuses a declared table whose first file has a header that lacks a few of its columns, which is most likely a typo.
pub fn check_header(path: &str, format: &Format, table: &Table) -> PlanResult {
    // The source reports a missing file.
    let lines = if is_pipe(path) { Vec::new() } else { first_lines(path, 2).unwrap_or_default() };
    let (_, records) = split(&lines, format.delimiter);
    let Some(header) = records.first() else { return Ok(()) };

    let is_missing =
        |name: &&String| !header.iter().any(|field| field.trim().eq_ignore_ascii_case(name));
    let missing: Vec<_> =
        table.columns.iter().map(|column| column.name()).filter(is_missing).collect();
    let is_row = 2 * missing.len() > table.columns.len()
        || format.rules.ignores_errors && header.len() == table.columns.len();

    if let Some(name) = missing.first().filter(|_| !is_row) {
        let unknown = Problem::unknown("column", name, header);
        refuse!(
            "the header of {path} doesn't fit '{}': {unknown} (without a header, set 'csv.header' = 'false')",
            table.name
        );
    }
    Ok(())
}

fn first_lines(path: &str, count: usize) -> PlanResult<Vec<String>> {
    first_records(path, FileSource::lines(path).on_error(OnError::Skip), count)
}

fn is_above_header(line: &str) -> bool {
    line.is_empty() || line.starts_with("sep=")
}

/// Returns the delimiter and the records, from the header on.
fn split(lines: &[String], delimiter: Option<u8>) -> (u8, Vec<StringRecord>) {
    let lines: Vec<&str> =
        lines.iter().map(String::as_str).skip_while(|line| is_above_header(line)).collect();
    let unquoted: String = lines.first().unwrap_or(&"").split('"').step_by(2).collect();
    let most_used = DELIMITERS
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

pub(super) fn infer(path: &str, format: &mut Format) -> PlanResult<Inferred> {
    let lines = first_lines(path, SAMPLE_ROWS)?;
    let (delimiter, records) = split(&lines, None);
    format.has_header = Some(true);
    let Some(header) = records.first() else { return Ok(Inferred::default()) };

    // Otherwise the source finds the delimiter of each file, and takes a comma in case of doubt.
    if delimiter != b',' && !has_other_delimiter(&lines, header, delimiter) {
        format.delimiter = Some(delimiter);
    }
    // Columns without a name can only be told apart by their position.
    if header.iter().filter(|name| name.trim().is_empty()).count() > 1 {
        format.delimiter = Some(delimiter);
        format.has_header = Some(false);
        format.skipped_lines =
            1 + lines.iter().take_while(|line| is_above_header(line)).count() as u64;
    }

    let mut inferred = Inferred::default();
    for column in gather(path, &records)? {
        inferred.add(path, &column.name, &of_cells(&column.cells), &column.cells, lines.len());
    }

    let is_value = |(name, column): (&str, &arrow::datatypes::Field)| {
        let found = of_cell(name.trim());
        found != DataType::Utf8 && crate::row::types::common(&found, column.data_type()).is_some()
    };
    if header.iter().zip(&inferred.columns).any(is_value) {
        let line = text::printable(&header.iter().collect::<Vec<_>>().join(", "));
        let doubt = format!(
            "the first line of {path} looks like a row, and is taken for the header: {line:.80}; to read it, declare the columns with CREATE TABLE"
        );
        inferred.doubts.push((None, doubt));
    }
    Ok(inferred)
}

/// Returns `true` if a further file has the same header with another delimiter.
fn has_other_delimiter(lines: &[String], header: &StringRecord, delimiter: u8) -> bool {
    let names: Vec<&str> = header.iter().collect();
    let others = DELIMITERS.iter().filter(|other| **other != delimiter);
    others
        .map(|other| names.join(&char::from(*other).to_string()))
        .any(|line| lines.contains(&line))
}

/// A column with its sampled cells.
struct Sampled<'a> {
    name: String,
    cells: Vec<&'a str>,
}

impl Sampled<'_> {
    fn is_named(&self, cell: &str) -> bool {
        self.name.eq_ignore_ascii_case(cell.trim())
    }
}

/// Sorts the cells into their columns. The records may come from several files, each with a header of its own.
fn gather<'a>(path: &str, records: &'a [StringRecord]) -> PlanResult<Vec<Sampled<'a>>> {
    let mut columns: Vec<Sampled<'a>> = Vec::new();
    let mut places = Vec::new();

    for record in records {
        if columns.is_empty() || is_further_header(record, &columns) {
            places = places_of(path, record, &mut columns)?;
        } else if record.len() == places.len() {
            places.iter().zip(record).for_each(|(place, cell)| columns[*place].cells.push(cell));
        }
    }
    Ok(columns)
}

/// Returns `true` if most cells of a record are the names of different columns.
fn is_further_header(record: &StringRecord, columns: &[Sampled<'_>]) -> bool {
    let is_named = |column: &&Sampled<'_>| {
        of_cell(&column.name) == DataType::Utf8
            && !column.name.is_empty()
            && record.iter().any(|cell| column.is_named(cell))
    };
    // Most records end the search with their first cells.
    let starts_with_name =
        record.iter().take(2).any(|cell| columns.iter().any(|column| column.is_named(cell)));
    starts_with_name && 2 * columns.iter().filter(is_named).count() > record.len()
}

/// Returns the column of each name in a header, and adds those that are new.
fn places_of(
    path: &str,
    header: &StringRecord,
    columns: &mut Vec<Sampled<'_>>,
) -> PlanResult<Vec<usize>> {
    let mut places = Vec::new();
    for (position, name) in header.iter().map(str::trim).enumerate() {
        let is_repeated = header.iter().take(position).any(|earlier| earlier.trim() == name);
        let name = match name {
            "" if is_repeated => format!("column{}", position + 1),
            _ if is_repeated => refuse!(
                "{path} has two columns named '{name}'; rename one, or declare the table with CREATE TABLE"
            ),
            _ => name.to_owned(),
        };

        let known = columns.iter().position(|column| column.name == name);
        // A later file may spell a name with other capitals, unless its header has both spellings.
        let alike = || columns.iter().position(|column| column.is_named(&name));
        let known = known.or_else(|| alike().filter(|place| !places.contains(place)));
        places.push(known.unwrap_or(columns.len()));
        if known.is_none() {
            columns.push(Sampled { name, cells: Vec::new() });
        }
    }
    Ok(places)
}
