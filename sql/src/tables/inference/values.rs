//! The types that values in a file suggest.

use crate::row::layout::is_null_word;
use crate::row::types::{self, FINE_TIMESTAMP};
use crate::row::{text, time};
use arrow::datatypes::{DataType, Field};
use std::collections::HashMap;
use tidegate_connectors::has_overflowed;

/// An object with more keys is a map, and is kept as text.
pub const MAX_FIELDS: usize = 1000;

/// Returns the type of the cells in one column of CSV.
pub fn of_cells(cells: &[&str]) -> DataType {
    let mut found = DataType::Null;
    let mut has_null_word = false;

    for cell in cells.iter().filter(|cell| !cell.is_empty()) {
        if is_null_word(cell) {
            has_null_word = true;
        } else if found != DataType::Utf8 {
            found = merge(&found, &of_cell(cell.trim_ascii()));
        }
    }
    if found.is_null() && has_null_word { DataType::Utf8 } else { found }
}

pub fn of_cell(text: &str) -> DataType {
    let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
    match digits {
        _ if text::is_code(text) => of_text(text),
        _ if text.parse::<i64>().is_ok() => DataType::Int64,
        [_, ..] if digits.len() <= 38 && digits.iter().all(u8::is_ascii_digit) => {
            DataType::Decimal128(38, 0)
        }
        _ if text.parse().is_ok_and(|number| !has_overflowed(text, number)) => DataType::Float64,
        _ if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") => {
            DataType::Boolean
        }
        _ => of_text(text),
    }
}

pub fn of_text(text: &str) -> DataType {
    match time::parse(text) {
        Some(_) if text.len() == "2024-01-31".len() => DataType::Date32,
        Some(_) => FINE_TIMESTAMP,
        None => DataType::Utf8,
    }
}

pub fn merge(one: &DataType, other: &DataType) -> DataType {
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

pub fn merge_fields(fields: impl Iterator<Item = Field>) -> DataType {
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
pub fn completed(found: &DataType, has_more_rows: bool) -> DataType {
    match found {
        DataType::Null if has_more_rows => DataType::Utf8,
        DataType::Struct(fields) if fields.is_empty() => DataType::Utf8,
        DataType::Struct(fields) => {
            let complete = |field: &Field| {
                types::column(field.name(), completed(field.data_type(), has_more_rows))
            };
            DataType::Struct(fields.iter().map(|field| complete(field)).collect())
        }
        DataType::List(item) => types::array_of(completed(item.data_type(), has_more_rows)),
        other => other.clone(),
    }
}

/// Returns the reason why a column is text, if a person would take it for numbers.
pub fn doubt_about(found: &DataType, cells: &[&str]) -> Option<String> {
    if *found != DataType::Utf8 {
        return None;
    }

    let filled = cells
        .iter()
        .map(|cell| cell.trim_ascii())
        .filter(|cell| !cell.is_empty() && !is_null_word(cell));
    let numbers = filled.clone().filter(|cell| looks_like_number(cell)).count();
    let odd = filled.clone().find(|cell| !of_cell(cell).is_numeric() && !text::is_code(cell))?;
    (2 * numbers >= filled.count()).then(|| format!("of the cell '{odd:.40}'"))
}

/// Also accepts the separators of other countries and of thousands, as in `9,5` or `1,234.50`, and units, as in `$9`.
fn looks_like_number(cell: &str) -> bool {
    let cell = cell.trim_matches(['$', '€', '£', '¥', '%', ' ']);
    of_cell(&cell.replace(',', "")).is_numeric()
        || cell.starts_with("0,") && of_cell(&cell.replace(',', ".")).is_numeric()
}
