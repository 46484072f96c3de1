//! The keys of upserts as bytes. They have the order of their values, and stay the same when a column is widened. Segments store
//! them, so the encoding must not change.

use crate::format::columns::conform::find_column;
use arrow_array::cast::AsArray;
use arrow_array::types::{Decimal128Type, Int64Type};
use arrow_array::{Array, ArrayRef};
use arrow_cast::cast;
use arrow_schema::{ArrowError, DataType};
use iceberg::arrow::{schema_to_arrow_schema, type_to_arrow_type};
use iceberg::spec::{DataFile, Datum, NestedFieldRef, PrimitiveLiteral, Schema};
use tidegate_engine::error::{Error, Result};

/// Returns the columns with these names. Fails unless they can identify a row.
pub(super) fn key_columns(schema: &Schema, names: &[String]) -> Result<Vec<NestedFieldRef>> {
    let columns = schema_to_arrow_schema(schema).map_err(Error::user)?.fields;
    let find = |name: &String| {
        let column = find_column(&columns, name)
            .map(|position| schema.as_struct().fields()[position].clone());
        match column {
            Some(column)
                if column.field_type.is_primitive() && !column.field_type.is_floating_type() =>
            {
                Ok(column)
            }
            _ => Err(Error::user(format_args!(
                "could not upsert on '{name}': expected a column that is neither nested nor a float"
            ))),
        }
    };
    names.iter().map(find).collect()
}

/// The keys of a batch of rows.
pub(super) struct Keys(Vec<ArrayRef>);

impl Keys {
    pub fn new(columns: &[ArrayRef]) -> Result<Self, ArrowError> {
        let widen = |column: &ArrayRef| match column.data_type() {
            DataType::Decimal128(..) => Ok(column.clone()),
            number if number.is_primitive() || *number == DataType::Boolean => {
                cast(column, &DataType::Int64)
            }
            _ => cast(column, &DataType::Binary),
        };
        columns.iter().map(widen).collect::<Result<_, _>>().map(Keys)
    }

    /// Returns the keys in a file. An imported one may have times in another unit than the table.
    pub fn of_file(columns: &[ArrayRef], key: &[NestedFieldRef]) -> Result<Self> {
        let mut columns = columns.to_vec();
        for (column, field) in columns.iter_mut().zip(key) {
            if column.data_type().is_temporal() {
                let in_table = type_to_arrow_type(&field.field_type).map_err(Error::user)?;
                *column = cast(column, &in_table).map_err(Error::user)?;
            }
        }
        Keys::new(&columns).map_err(Error::user)
    }

    /// Returns the key of a row, in `buffer`; `None` if a part of it is null.
    pub fn encode<'a>(&self, row: usize, buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
        buffer.clear();
        for column in &self.0 {
            match column.data_type() {
                _ if column.is_null(row) => return None,
                DataType::Int64 => {
                    push_integer(column.as_primitive::<Int64Type>().value(row), buffer)
                }
                DataType::Binary => push_bytes(column.as_binary::<i32>().value(row), buffer),
                _ => push_decimal(column.as_primitive::<Decimal128Type>().value(row), buffer),
            }
        }
        Some(buffer)
    }
}

fn push_integer(number: i64, key: &mut Vec<u8>) {
    key.extend((number ^ i64::MIN).to_be_bytes());
}

fn push_decimal(digits: i128, key: &mut Vec<u8>) {
    key.extend((digits ^ i128::MIN).to_be_bytes());
}

/// Ends with two zeros, so a zero among the bytes is followed by a one.
fn push_bytes(bytes: &[u8], key: &mut Vec<u8>) {
    for part in bytes.split_inclusive(|byte| *byte == 0) {
        key.extend(part);
        key.extend(part.ends_with(&[0]).then_some(1));
    }
    key.extend([0, 0]);
}

/// Returns `false` if the bounds of the key's first column show that a file has none of the sorted keys.
pub(super) fn may_have_any(file: &DataFile, first_column: i32, sorted: &[Vec<u8>]) -> bool {
    let [lower, upper] = [file.lower_bounds(), file.upper_bounds()]
        .map(|bounds| bounds.get(&first_column).and_then(encode_bound).unwrap_or_default());
    has_key_between(sorted, &lower, &upper)
}

/// An empty bound is none, because each key begins with it.
fn has_key_between(sorted: &[Vec<u8>], lower: &[u8], upper: &[u8]) -> bool {
    let first = sorted.get(sorted.partition_point(|key| **key < *lower));
    first.is_some_and(|key| **key < *upper || key.starts_with(upper))
}

fn encode_bound(bound: &Datum) -> Option<Vec<u8>> {
    let mut key = Vec::new();
    match bound.literal() {
        PrimitiveLiteral::Int(number) => push_integer((*number).into(), &mut key),
        PrimitiveLiteral::Long(number) => push_integer(*number, &mut key),
        PrimitiveLiteral::Int128(digits) => push_decimal(*digits, &mut key),
        PrimitiveLiteral::String(text) => push_bytes(text.as_bytes(), &mut key),
        // Writers disagree about the order of UUIDs.
        _ => return None,
    }
    Some(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow_array::{Int32Array, StringArray, TimestampMillisecondArray};
    use iceberg::spec::{NestedField, PrimitiveType};
    use proptest::prelude::*;
    use std::sync::Arc;

    fn encode((text, number): &(String, i32)) -> Vec<u8> {
        let keys = Keys::new(&[
            Arc::new(StringArray::from(vec![text.as_str()])),
            Arc::new(Int32Array::from(vec![*number])),
        ]);
        keys.unwrap().encode(0, &mut Vec::new()).unwrap().to_vec()
    }

    #[test]
    fn the_encoding_is_that_of_stored_segments() {
        assert_eq!(encode(&("a\0".to_owned(), 2)), b"a\0\x01\0\0\x80\0\0\0\0\0\0\x02");
    }

    #[test]
    fn times_in_a_file_get_the_unit_of_the_table() {
        let column = NestedField::required(1, "at", PrimitiveType::Timestamptz.into());
        let keys =
            Keys::of_file(&[Arc::new(TimestampMillisecondArray::from(vec![2]))], &[column.into()]);

        assert_eq!(
            keys.unwrap().encode(0, &mut Vec::new()),
            encode_bound(&Datum::long(2000)).as_deref()
        );
    }

    const TEXT: &str = "[\0\x01a]{0,2}";

    proptest! {
        #[test]
        fn keys_keep_their_order(one in (TEXT, -2..2), other in (TEXT, -2..2)) {
            prop_assert_eq!(encode(&one).cmp(&encode(&other)), one.cmp(&other));
        }

        #[test]
        fn bounds_exclude_only_files_without_a_key(keys in prop::collection::btree_set((TEXT, -2..2), 0..3), bounds in [TEXT, TEXT]) {
            let expected = keys.iter().any(|(text, _)| (&bounds[0]..=&bounds[1]).contains(&text));
            let [lower, upper] = bounds.map(|text| encode_bound(&Datum::string(text)).unwrap());

            prop_assert_eq!(has_key_between(&Vec::from_iter(keys.iter().map(encode)), &lower, &upper), expected);
        }
    }
}
