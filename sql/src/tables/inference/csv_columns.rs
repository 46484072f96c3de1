//! Finds the header and the columns of CSV.

use super::values::{of_cell, of_cells};
use super::{Inferred, SAMPLE_ROWS, first_records, is_pipe};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::text;
use crate::tables::format::Format;
use arrow::datatypes::DataType;
use csv::StringRecord;
use tidegate::prelude::*;
use tidegate_connectors::files::{self, Paths, format::Bad};
use tidegate_connectors::format::text::{declared_separator, most_used_separator};

/// Refuses a declared table whose first file has a header that lacks a few of its columns, which is most likely a typo.
pub fn check_header(
    path: &str,
    skipped_files: Paths,
    encoding: Option<&str>,
    skipped: usize,
    format: &Format,
    table: &str,
    columns: &[&str],
) -> PlanResult {
    // The source reports a missing file.
    let files = if is_pipe(path) {
        Vec::new()
    } else {
        first_lines(path, skipped_files, encoding, skipped.min(SAMPLE_ROWS) + 2).unwrap_or_default()
    };
    let (_, records) = split(files.concat().get(skipped..).unwrap_or_default(), format.delimiter);
    let Some(header) = records.first() else { return Ok(()) };

    let is_missing =
        |name: &&&str| !header.iter().any(|field| field.trim().eq_ignore_ascii_case(name));
    let missing: Vec<_> = columns.iter().filter(is_missing).collect();
    let is_row = 2 * missing.len() > columns.len()
        || format.rules.ignores_errors && header.len() == columns.len();

    if let Some(name) = missing.first().filter(|_| !is_row) {
        let unknown = Problem::unknown("column", name, header);
        refuse!(
            "the header of {path} doesn't fit '{table}': {unknown} (without a header, set 'csv.header' = 'false')"
        );
    }
    Ok(())
}

/// Reads lines, and puts a newline before the first one of each file.
#[derive(Clone, Default)]
struct MarkedLines {
    is_first: bool,
}

impl files::Format for MarkedLines {
    type Item = String;

    fn splittable(&self) -> bool {
        false
    }

    fn begin(&mut self, _: &[u8]) -> Result<(), Bad> {
        self.is_first = true;
        Ok(())
    }

    fn decode(&mut self, line: &[u8]) -> Result<Option<String>, Bad> {
        let mark = if std::mem::take(&mut self.is_first) { "\n" } else { "" };
        Ok(Some(format!("{mark}{}", String::from_utf8_lossy(line))))
    }
}

/// Returns the first `count` lines at a path, file by file.
fn first_lines(
    path: &str,
    skipped: Paths,
    encoding: Option<&str>,
    count: usize,
) -> PlanResult<Vec<Vec<String>>> {
    let source = FileSource::with_format(MarkedLines::default(), path)
        .skip_files(skipped)
        .on_error(OnError::Skip);
    let source = encoding.into_iter().fold(source, FileSource::encoding);
    let lines = first_records(path, source, count)?;

    let files = lines.chunk_by(|_, next| !next.starts_with('\n'));
    let unmarked = |line: &String| line.trim_start_matches('\n').to_owned();
    Ok(files.map(|lines| lines.iter().map(unmarked).collect()).collect())
}

/// Returns the number of lines before the header, by the rule of the source.
fn above_header(lines: &[String]) -> usize {
    let is_above = |(number, line): &(usize, &String)| {
        line.trim_ascii().is_empty()
            || *number == 0 && declared_separator(line.as_bytes()).is_some()
    };
    lines.iter().enumerate().take_while(is_above).count()
}

/// Returns the delimiter and the records, from the header on.
fn split(lines: &[String], delimiter: Option<u8>) -> (u8, Vec<StringRecord>) {
    let declared = lines.first().and_then(|line| declared_separator(line.as_bytes()));
    let lines = &lines[above_header(lines)..];
    let most_used = lines.first().map(|header| most_used_separator(header));
    let delimiter = delimiter.or(declared).or(most_used).unwrap_or(b',');

    let text = lines.join("\n");
    let reader = csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    (delimiter, reader.into_records().flatten().collect())
}

pub(super) fn infer(path: &str, format: &mut Format) -> PlanResult<Inferred> {
    let lines = first_lines(path, Paths::default(), None, SAMPLE_ROWS)?;
    let mut files: Vec<_> = lines.iter().map(|lines| split(lines, None)).collect();
    files.retain(|(_, records)| !records.is_empty());
    format.has_header = Some(true);
    let Some((delimiter, records)) = files.first() else { return Ok(Inferred::default()) };
    let header = &records[0];

    // Otherwise the source finds the delimiter of each file, and takes a comma in case of doubt.
    let is_declared = declared_separator(lines[0][0].as_bytes()).is_some();
    if *delimiter != b',' && !is_declared && files.iter().all(|(other, _)| other == delimiter) {
        format.delimiter = Some(*delimiter);
    }

    let mut columns = Vec::new();
    for (_, records) in &files {
        gather(path, records, &mut columns)?;
    }
    let mut inferred = Inferred::default();
    let sampled = lines.iter().map(Vec::len).sum();
    for column in columns {
        let is_doubled = |header: &StringRecord| {
            header.iter().filter(|name| name.trim() == column.name).count() > 1
        };
        if !column.name.is_empty() && files.iter().any(|(_, records)| is_doubled(&records[0])) {
            let doubt = format!(
                "a file at {path} has two columns named '{:.80}', of which the last is read; rename one",
                column.name
            );
            inferred.doubts.push((Some(inferred.columns.len()), text::printable(&doubt)));
        }
        inferred.add(path, &column.name, &of_cells(&column.cells), &column.cells, sampled);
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

/// A column with its sampled cells.
struct Sampled<'a> {
    name: String,
    cells: Vec<&'a str>,
}

/// Sorts the cells of one file into their columns.
fn gather<'a>(
    path: &str,
    records: &'a [StringRecord],
    columns: &mut Vec<Sampled<'a>>,
) -> PlanResult {
    let places = places_of(path, &records[0], columns)?;
    for record in records[1..].iter().filter(|record| record.len() == places.len()) {
        places.iter().zip(record).for_each(|(place, cell)| columns[*place].cells.push(cell));
    }
    Ok(())
}

/// Returns the column of each name in a header, and adds those that are new.
fn places_of(
    path: &str,
    header: &StringRecord,
    columns: &mut Vec<Sampled<'_>>,
) -> PlanResult<Vec<usize>> {
    // In a later file, a repeated name matters only if an earlier one has it, too.
    let earlier: Vec<_> = columns.iter().map(|column| column.name.clone()).collect();
    let matters = |name: &str| earlier.is_empty() || earlier.iter().any(|known| known == name);

    let mut places = Vec::new();
    for (position, name) in header.iter().map(str::trim).enumerate() {
        let is_repeated = header.iter().take(position).any(|earlier| earlier.trim() == name);
        let name = match name {
            "" if is_repeated => format!("column{}", position + 1),
            _ if is_repeated && matters(name) => refuse!(
                "{path} has two columns named '{name}'; rename one, or declare the table with CREATE TABLE"
            ),
            _ => name.to_owned(),
        };

        let known = columns.iter().position(|column| column.name == name);
        // A later file may spell a name with other capitals, unless its header has both spellings.
        let alike = || columns.iter().position(|column| column.name.eq_ignore_ascii_case(&name));
        let known = known.or_else(|| alike().filter(|place| !places.contains(place)));
        places.push(known.unwrap_or(columns.len()));
        if known.is_none() {
            columns.push(Sampled { name, cells: Vec::new() });
        }
    }
    Ok(places)
}
