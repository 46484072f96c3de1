//! Reads lines of CSV column by column. Each value is read by the same code as in a single row.

use super::cell::Cell;
use crate::row::arrays::to_fixed_array;
use crate::row::batch::Batch;
use crate::row::layout::Layout;
use arrow::array::{ArrayRef, StringBuilder, new_null_array};
use arrow::datatypes::DataType;
use serde::de::{Visitor, value};
use std::sync::Arc;
use tidegate_connectors::format::text::CsvLines;

impl Batch {
    /// Returns the rows of some lines; `None` if one of them is bad. Columns that the layout lacks are `NULL`, without a type.
    pub fn of_csv(layout: &Layout, lines: &CsvLines<'_>) -> Option<Self> {
        let mut columns = vec![new_null_array(&DataType::Null, lines.count); layout.width];

        for column in &layout.columns {
            let Some(index) = column.index else { continue };
            let cell = Cell { column, rules: &layout.rules };
            columns[index] = match lines.column(&column.name) {
                None => new_null_array(&column.data_type, lines.count),
                Some(fields) if column.data_type == DataType::Utf8 => texts(cell, fields),
                Some(_) if cell.has_fraction() && lines.doubts_points => return None,
                Some(fields) => values(cell, fields)?,
            };
        }
        Some(Batch { rows: lines.count, columns })
    }
}

fn texts<'a>(cell: Cell<'_>, fields: impl ExactSizeIterator<Item = &'a str>) -> ArrayRef {
    const USUAL_BYTES: usize = 16;

    let mut texts = StringBuilder::with_capacity(fields.len(), fields.len() * USUAL_BYTES);
    for field in fields {
        texts.append_option(Some(field).filter(|field| !cell.may_be_null(field)));
    }
    Arc::new(texts.finish())
}

fn values<'a>(cell: Cell<'_>, fields: impl ExactSizeIterator<Item = &'a str>) -> Option<ArrayRef> {
    let mut are_good = true;
    let values = fields.map(|field| {
        cell.visit_str::<value::Error>(field).inspect_err(|_| are_good = false).unwrap_or_default()
    });
    to_fixed_array(values, &cell.column.data_type).filter(|_| are_good)
}
