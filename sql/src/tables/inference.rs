//! Finds the columns of a file or topic that a query names without `CREATE TABLE`.

mod csv_columns;
mod json_columns;
mod parquet_columns;
mod topic;
mod values;

pub use csv_columns::check_header;

pub use topic::INTERRUPTED;

use super::Table;
use super::files::Files;
use super::format::{Format, Kind};
use super::print::Dropped;
use super::source::{IntoChange, Reading, collect};
use crate::problem::{PlanResult, refuse};
use crate::row::layout::{Exactness, Layout, Rules, Typing};
use crate::row::types;
use arrow::datatypes::{DataType, Field, Fields};
use tidegate::operator::Source;
use tidegate::prelude::*;

const SAMPLE_ROWS: usize = 5000;

/// The columns that the first rows of a file suggest.
#[derive(Default)]
struct Inferred {
    columns: Vec<Field>,
    /// See [`Table::doubts`].
    doubts: Vec<(Option<usize>, String)>,
    /// `true` for a topic, which may get more rows however few it has.
    is_endless: bool,
}

impl Inferred {
    /// Adds a column with the type that its `cells` have, among `sampled` rows.
    fn add(&mut self, path: &str, name: &str, found: &DataType, cells: &[&str], sampled: usize) {
        let has_more_rows = sampled == SAMPLE_ROWS || self.is_endless;
        let reason = match found {
            DataType::Null if sampled == SAMPLE_ROWS => {
                Some("its first 5,000 rows have no value".to_owned())
            }
            DataType::Null if self.is_endless => Some("its rows so far have no value".to_owned()),
            _ => values::doubt_about(found, cells),
        };
        if let Some(reason) = reason {
            let doubt = format!(
                "the column '{name:.80}' of {path} is text, because {reason}, so it sorts 9 after 10; CAST it, or declare it with CREATE TABLE"
            );
            self.doubts.push((Some(self.columns.len()), crate::row::text::printable(&doubt)));
        }
        self.columns.push(types::column(name, values::completed(found, has_more_rows)));
    }
}

pub fn table_of(path: &str) -> PlanResult<Table> {
    if path.starts_with(topic::SCHEME) {
        return topic::table_of(path);
    }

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

    let Inferred { columns, doubts, .. } = match format.kind {
        Kind::Csv => csv_columns::infer(path, &mut format)?,
        Kind::Json => json_columns::infer(path)?,
        _ => parquet_columns::infer(path)?,
    };
    match format.kind {
        Kind::Parquet => format.rules.exactness = Exactness::Sampled,
        _ => format.rules.typing = Typing::Inferred,
    }

    let files = Files::at(path, format);
    Ok(Table { doubts, ..Table::of(path, columns.into(), files) })
}

pub(super) fn is_pipe(path: &str) -> bool {
    path == "-" || std::fs::metadata(path).is_ok_and(|found| !found.is_file() && !found.is_dir())
}

/// Returns the first records of a source whose rows have one text.
fn first_records<S: Source<Item: IntoChange>>(
    path: &str,
    source: S,
    count: usize,
) -> PlanResult<Vec<String>> {
    let table = Table::of(path, Fields::empty(), Dropped);
    let rows = collect(count, |env, stop| {
        // Bad records are left to the job itself, which knows what to do with them.
        let reading = Reading::new(env, &table, &[], OnError::Skip, stop);
        Ok(reading.with(Layout::whole(&[], &Rules::default()), source))
    })?;
    Ok(rows.iter().map(|row| row[0].text().to_owned()).collect())
}
