//! Finds columns that hold the values of all Parquet files at a path, and those of their folders.

use super::{Inferred, values};
use crate::problem::{PlanResult, refuse};
use crate::row::{text, types};
use arrow::datatypes::{DataType, Field, Fields};
use tidegate::prelude::FileSource;

/// Each file in a bucket takes a request before the job can start.
const SAMPLE_FILES: usize = 100;

pub(super) fn infer(path: &str) -> PlanResult<Inferred> {
    let files = FileSource::parquet::<()>(path).survey(SAMPLE_FILES)?;
    if files.is_empty() {
        refuse!("there is no file with content at '{path}'");
    }

    let mut inferred = Inferred::default();
    for file in &files {
        for column in &file.columns {
            let found = types::nearest(column.data_type()).unwrap_or(DataType::Utf8);
            if let Some(position) =
                widen(&mut inferred.columns, column.name(), found, &file.columns)
            {
                let doubt = format!(
                    "the column '{:.80}' of {path} is text, because its files have different types; CAST it, or declare it with CREATE TABLE",
                    column.name()
                );
                inferred.doubts.retain(|(other, _)| *other != Some(position));
                inferred.doubts.push((Some(position), text::printable(&doubt)));
            }
        }
    }

    let mut of_folders = Vec::new();
    for (name, value) in files.iter().flat_map(|file| &file.partitions) {
        let found = match value.as_deref().map(values::of_cell) {
            None => DataType::Null,
            Some(DataType::Int64) => DataType::Int64,
            Some(_) => DataType::Utf8,
        };
        widen(&mut of_folders, name, found, &Fields::empty());
    }
    for column in of_folders {
        if !inferred.columns.iter().any(|stored| stored.name().eq_ignore_ascii_case(column.name()))
        {
            inferred
                .columns
                .push(types::column(column.name(), values::completed(column.data_type(), true)));
        }
    }
    Ok(inferred)
}

/// Adds a column, or lets the one with its name hold a further type. Returns its position if only text holds both.
///
/// As in the source, the case of a name doesn't matter, unless a sibling in the same file has the other spelling.
fn widen(
    columns: &mut Vec<Field>,
    name: &str,
    found: DataType,
    siblings: &Fields,
) -> Option<usize> {
    let is_similar = |column: &Field| {
        column.name().eq_ignore_ascii_case(name) && siblings.find(column.name()).is_none()
    };
    let exact = columns.iter().position(|column| column.name() == name);
    let Some(position) = exact.or_else(|| columns.iter().position(is_similar)) else {
        columns.push(types::column(name, found));
        return None;
    };

    let known = columns[position].data_type();
    let merged = holding(known, &found);
    let has_clashed =
        merged == DataType::Utf8 && *known != found && !known.is_null() && !found.is_null();
    columns[position].set_data_type(merged);
    has_clashed.then_some(position)
}

fn holding(known: &DataType, found: &DataType) -> DataType {
    match (known, found) {
        (DataType::List(known), DataType::List(found)) => {
            types::array_of(holding(known.data_type(), found.data_type()))
        }
        (DataType::Struct(known), DataType::Struct(found)) => {
            let mut fields = known.iter().map(|field| (**field).clone()).collect();
            for field in found {
                widen(&mut fields, field.name(), field.data_type().clone(), found);
            }
            DataType::Struct(fields.into())
        }
        (DataType::Float32, whole) | (whole, DataType::Float32) if whole.is_integer() => {
            DataType::Float64
        }
        _ => values::merge(known, found),
    }
}
