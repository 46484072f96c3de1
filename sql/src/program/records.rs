//! Converts the records of a program to rows and back, a batch at a time.

use crate::row::arrays::{from_array, to_array};
use crate::row::read_rows::BATCH_ROWS;
use crate::row::{Row, Value, ValueResult, types};
use arrow::array::ArrayRef;
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{Field, Fields};
use serde::de::value::{self, UnitDeserializer};
use std::marker::PhantomData;
use tidegate::operator::{Operator, StateVisitor};
use tidegate::prelude::*;
use tidegate::stream::Record;

/// The fields of a struct or tuple, and the columns that hold them.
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
    pub fn to_rows<T: Record>(&self, records: &[T], wanted: &[usize]) -> ValueResult<Vec<Row>> {
        let arrays =
            serde_arrow::to_arrow(&self.fields, records).map_err(|error| error.to_string())?;
        let columns = wanted.iter().map(|index| {
            Ok(from_array(&convert(&arrays[*index], &self.columns[*index])?).into_iter())
        });

        let mut columns = columns.collect::<ValueResult<Vec<_>>>()?;
        Ok(records
            .iter()
            .map(|_| columns.iter_mut().filter_map(Iterator::next).collect())
            .collect())
    }

    pub fn to_records<T: Record>(&self, rows: &[&[Value]]) -> ValueResult<Vec<T>> {
        let arrays =
            self.columns.iter().zip(&self.fields).enumerate().map(|(index, (column, field))| {
                convert(
                    &to_array(
                        &rows.iter().map(|row| &row[index]).collect::<Vec<_>>(),
                        column.data_type(),
                    ),
                    field,
                )
            });
        serde_arrow::from_arrow(&self.fields, &arrays.collect::<ValueResult<Vec<_>>>()?)
            .map_err(|error| error.to_string())
    }
}

/// The type of a program's keys.
pub struct KeyType<K>(KeyForm, PhantomData<fn() -> K>);

/// The way in which the columns of a key become its value.
#[derive(Clone)]
enum KeyForm {
    Unit,
    Single(RecordType),
    Fields(RecordType),
}

impl<K> Clone for KeyType<K> {
    fn clone(&self) -> Self {
        KeyType(self.0.clone(), PhantomData)
    }
}

impl<K: Record> KeyType<K> {
    /// Describes `K` as a key of `count` columns.
    pub fn of(count: usize) -> Result<Self> {
        let form = match RecordType::of::<K>() {
            _ if count == 0 && unit::<K>().is_ok() => KeyForm::Unit,
            Ok(record) if count > 0 && record.columns.len() == count => KeyForm::Fields(record),
            Err(_) if count == 1 => KeyForm::Single(RecordType::of::<(K,)>()?),
            _ => {
                return Err(Error::user(format_args!(
                    "could not use {} for a key of {count} columns; take a tuple or struct with a field for each",
                    std::any::type_name::<K>()
                )));
            }
        };
        Ok(KeyType(form, PhantomData))
    }

    pub fn columns(&self) -> Fields {
        match &self.0 {
            KeyForm::Unit => Fields::empty(),
            KeyForm::Single(record) | KeyForm::Fields(record) => record.columns.clone(),
        }
    }

    /// Returns the keys with which some rows start.
    pub fn to_keys(&self, rows: &[&[Value]]) -> ValueResult<Vec<K>> {
        match &self.0 {
            KeyForm::Unit => rows.iter().map(|_| unit()).collect(),
            KeyForm::Single(record) => {
                Ok(record.to_records::<(K,)>(rows)?.into_iter().map(|(key,)| key).collect())
            }
            KeyForm::Fields(record) => record.to_records(rows),
        }
    }
}

fn unit<K: Record>() -> ValueResult<K> {
    K::deserialize(UnitDeserializer::<value::Error>::new()).map_err(|error| error.to_string())
}

fn convert(array: &ArrayRef, field: &Field) -> ValueResult<ArrayRef> {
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
        F: Fn(Vec<T>) -> ValueResult<Vec<U>>,
    {
        InBatches { convert, records: Vec::new(), times: Vec::new() }
    }
}

impl<T, F: Clone> Clone for InBatches<T, F> {
    fn clone(&self) -> Self {
        InBatches { convert: self.convert.clone(), records: Vec::new(), times: Vec::new() }
    }
}

impl<T: 'static, U: 'static, F: Fn(Vec<T>) -> ValueResult<Vec<U>> + 'static> Operator<T>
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
