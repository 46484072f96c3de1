//! Turns values of Arrow into trees, so that names, times and decimals follow the same rules as in all other formats.

use crate::mapping::decimal::Decimal;
use crate::mapping::times::TimeType;
use crate::mapping::tree::Tree;
use arrow_array::cast::AsArray;
use arrow_array::types::{Decimal128Type, Decimal256Type, Float16Type, Float32Type, Float64Type};
use arrow_array::{Array, StructArray, downcast_integer_array, downcast_temporal_array};
use arrow_schema::DataType;
use arrow_schema::TimeUnit::{Microsecond, Millisecond, Nanosecond};
use std::ops::Range;

/// Returns the names and the values of a row.
pub(crate) fn entries_at(
    rows: &StructArray,
    row: usize,
) -> impl Iterator<Item = (Tree<'_>, Tree<'_>)> {
    rows.fields().iter().zip(rows.columns()).map(move |(field, values)| {
        (Tree::Text(field.name().into()), tree_at(values.as_ref(), row))
    })
}

fn tree_at(values: &dyn Array, row: usize) -> Tree<'_> {
    if values.is_null(row) {
        return Tree::Null;
    }

    match values.data_type() {
        DataType::Null => Tree::Null,
        DataType::Boolean => Tree::Bool(values.as_boolean().value(row)),
        DataType::Float16 => Tree::Float(values.as_primitive::<Float16Type>().value(row).into()),
        DataType::Float32 => Tree::Float(values.as_primitive::<Float32Type>().value(row)),
        DataType::Float64 => Tree::Double(values.as_primitive::<Float64Type>().value(row)),
        DataType::Utf8 => Tree::Text(values.as_string::<i32>().value(row).into()),
        DataType::Binary => Tree::Bytes(values.as_binary::<i32>().value(row).into()),
        DataType::FixedSizeBinary(_) => {
            Tree::Bytes(values.as_fixed_size_binary().value(row).into())
        }
        DataType::Decimal128(_, scale) => {
            decimal(&values.as_primitive::<Decimal128Type>().value(row).to_be_bytes(), *scale)
        }
        DataType::Decimal256(_, scale) => {
            decimal(&values.as_primitive::<Decimal256Type>().value(row).to_be_bytes(), *scale)
        }
        DataType::List(_) => {
            let lists = values.as_list::<i32>();
            Tree::List(
                items(lists.offsets(), row).map(|item| tree_at(lists.values(), item)).collect(),
            )
        }
        DataType::Map(..) => {
            let maps = values.as_map();
            Tree::Map(
                items(maps.offsets(), row)
                    .map(|item| (tree_at(maps.keys(), item), tree_at(maps.values(), item)))
                    .collect(),
            )
        }
        DataType::Struct(_) if is_tuple(values.as_struct()) => {
            Tree::List(entries_at(values.as_struct(), row).map(|(_, value)| value).collect())
        }
        DataType::Struct(_) => Tree::Map(entries_at(values.as_struct(), row).collect()),
        other => number_at(values, row)
            .unwrap_or_else(|| Tree::Invalid(format!("its type {other} is not supported"))),
    }
}

/// Returns `true` if the fields are named by their positions, as our sinks write tuples.
pub(crate) fn is_tuple(rows: &StructArray) -> bool {
    rows.num_columns() > 0
        && rows
            .fields()
            .iter()
            .enumerate()
            .all(|(position, field)| field.name().parse() == Ok(position))
}

fn items(offsets: &[i32], row: usize) -> Range<usize> {
    offsets[row] as usize..offsets[row + 1] as usize
}

fn decimal(digits: &[u8], scale: i8) -> Tree<'static> {
    Decimal::of_bytes(digits, scale.into())
        .map_or_else(|misfit| Tree::Invalid(misfit.to_string()), Tree::Decimal)
}

fn number_at(values: &dyn Array, row: usize) -> Option<Tree<'static>> {
    let Some(time) = time_type(values.data_type()) else {
        return downcast_integer_array!(values => Some(Tree::Integer(values.value(row).into())), _ => None);
    };
    let count = downcast_temporal_array!(values => i128::from(values.value(row)), _ => return None);
    Some(Tree::Count(time, count as i64))
}

fn time_type(data_type: &DataType) -> Option<TimeType> {
    TimeType::named(match data_type {
        DataType::Date32 => "date",
        DataType::Time32(Millisecond) => "time-millis",
        DataType::Time64(Microsecond) => "time-micros",
        DataType::Time64(Nanosecond) => "time-nanos",
        DataType::Timestamp(Millisecond, Some(_)) => "timestamp-millis",
        DataType::Timestamp(Microsecond, Some(_)) => "timestamp-micros",
        DataType::Timestamp(Nanosecond, Some(_)) => "timestamp-nanos",
        // Like Debezium, pandas and DuckDB write no zone for times that most users mean as UTC.
        DataType::Timestamp(Millisecond, None) => "io.debezium.time.Timestamp",
        DataType::Timestamp(Microsecond, None) => "io.debezium.time.MicroTimestamp",
        DataType::Timestamp(Nanosecond, None) => "io.debezium.time.NanoTimestamp",
        _ => return None,
    })
}
