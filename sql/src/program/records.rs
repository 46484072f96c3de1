//! Converts the records of a program to rows and back, a batch at a time.

use crate::calc::BATCH_ROWS;
use crate::row::arrays::{from_array, to_array};
use crate::row::{Outcome, Row, Value, types};
use arrow::array::ArrayRef;
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{Field, Fields};
use tidegate::operator::{Operator, StateVisitor};
use tidegate::prelude::*;
use tidegate::stream::Record;

#[derive(Clone)]
pub struct RecordType {
    /// The fields as Rust has them.
    pub fields: Fields,
    pub columns: Fields,
}

impl RecordType {
    pub fn of<T: Record>() -> Result<Self> {
        let fields = tidegate_connectors::columns_of::<T>()?;
        let columns = fields.iter().map(|field| {
            let unsupported = || {
                Error::user(format_args!(
                    "SQL has no type for the field '{}'; use a struct instead of a map",
                    field.name()
                ))
            };
            types::nearest_column(field).ok_or_else(unsupported)
        });
        Ok(RecordType { columns: columns.collect::<Result<_>>()?, fields })
    }

    /// Returns some of the records' fields as rows.
    pub fn to_rows<T: Record>(&self, records: &[T], wanted: &[usize]) -> Outcome<Vec<Row>> {
        let arrays =
            serde_arrow::to_arrow(&self.fields, records).map_err(|error| error.to_string())?;
        let columns = wanted.iter().map(|index| {
            Ok(from_array(&convert(&arrays[*index], &self.columns[*index])?).into_iter())
        });

        let mut columns = columns.collect::<Outcome<Vec<_>>>()?;
        Ok(records
            .iter()
            .map(|_| columns.iter_mut().filter_map(Iterator::next).collect())
            .collect())
    }

    pub fn to_records<T: Record>(&self, rows: &[&[Value]]) -> Outcome<Vec<T>> {
        let arrays =
            self.columns.iter().zip(&self.fields).enumerate().map(|(index, (column, field))| {
                convert(
                    &to_array(
                        &Vec::from_iter(rows.iter().map(|row| &row[index])),
                        column.data_type(),
                    ),
                    field,
                )
            });
        serde_arrow::from_arrow(&self.fields, &arrays.collect::<Outcome<Vec<_>>>()?)
            .map_err(|error| error.to_string())
    }
}

fn convert(array: &ArrayRef, field: &Field) -> Outcome<ArrayRef> {
    if !field.is_nullable() && array.null_count() > 0 {
        return Err(format!(
            "the field '{}' would be NULL; make it an Option, or use COALESCE",
            field.name()
        ));
    }
    cast_with_options(
        array,
        field.data_type(),
        &CastOptions { safe: false, ..CastOptions::default() },
    )
    .map_err(|error| format!("a value of the field '{}' doesn't fit: {error}", field.name()))
}

/// Maps the records of each turn together. They keep their times.
pub struct InBatches<T, F> {
    convert: F,
    records: Vec<T>,
    times: Vec<Timestamp>,
}

impl<T, F> InBatches<T, F> {
    pub fn new<U>(convert: F) -> Self
    where
        F: Fn(Vec<T>) -> Outcome<Vec<U>>,
    {
        InBatches { convert, records: Vec::new(), times: Vec::new() }
    }
}

impl<T, F: Clone> Clone for InBatches<T, F> {
    fn clone(&self) -> Self {
        InBatches { convert: self.convert.clone(), records: Vec::new(), times: Vec::new() }
    }
}

impl<T: 'static, U: 'static, F: Fn(Vec<T>) -> Outcome<Vec<U>> + 'static> Operator<T>
    for InBatches<T, F>
{
    type Out = U;

    fn process<C: Collector<U>>(&mut self, at: Timestamp, record: T, out: &mut C) -> Result {
        self.records.push(record);
        self.times.push(at);
        if self.records.len() < BATCH_ROWS { Ok(()) } else { self.emit_gathered(out) }
    }

    fn emit_gathered<C: Collector<U>>(&mut self, out: &mut C) -> Result {
        if self.records.is_empty() {
            return Ok(());
        }
        let converted = (self.convert)(std::mem::take(&mut self.records))
            .map_err(|reason| Error::user(reason).without_record())?;
        self.times.drain(..).zip(converted).try_for_each(|(at, record)| out.collect(at, record))
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
