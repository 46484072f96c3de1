//! Turns values of Arrow into trees, so that names, times and decimals follow the same rules as in all other formats.

use super::meaning::Meaning;
use crate::mapping::decimal::Decimal;
use crate::mapping::times::{DAY, Form, MICRO, MILLI, NANO, SECOND, TimeType};
use crate::mapping::tree::Tree;
use arrow_array::cast::AsArray;
use arrow_array::types::{
    Decimal128Type, Decimal256Type, Float16Type, Float32Type, Float64Type, Int32Type,
};
use arrow_array::{Array, StructArray, downcast_integer_array, downcast_temporal_array};
use arrow_schema::{DataType, TimeUnit};
use std::ops::Range;

/// Returns the names and the values of a row.
pub(crate) fn entries_at<'a>(
    rows: &'a StructArray,
    meaning: &Meaning,
    row: usize,
) -> impl Iterator<Item = (Tree<'a>, Tree<'a>)> {
    rows.fields().iter().zip(rows.columns()).enumerate().map(move |(position, (field, values))| {
        (Tree::Text(field.name().into()), tree_at(values.as_ref(), meaning.part(position), row))
    })
}

fn tree_at<'a>(values: &'a dyn Array, meaning: &Meaning, row: usize) -> Tree<'a> {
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
        DataType::Dictionary(..)
            if let Some(dictionary) = values.as_dictionary_opt::<Int32Type>() =>
        {
            let entry = dictionary.key(row);
            entry.map_or(Tree::Null, |entry| tree_at(dictionary.values(), meaning, entry))
        }
        DataType::Binary => bytes(values.as_binary::<i32>().value(row), meaning),
        DataType::FixedSizeBinary(_) => bytes(values.as_fixed_size_binary().value(row), meaning),
        DataType::Decimal128(_, scale) => {
            decimal(&values.as_primitive::<Decimal128Type>().value(row).to_be_bytes(), *scale)
        }
        DataType::Decimal256(_, scale) => {
            decimal(&values.as_primitive::<Decimal256Type>().value(row).to_be_bytes(), *scale)
        }
        DataType::List(_) => {
            let lists = values.as_list::<i32>();
            let item_at = |item| tree_at(lists.values(), meaning.part(0), item);
            Tree::List(items(lists.offsets(), row).map(item_at).collect())
        }
        DataType::Map(..) => {
            let maps = values.as_map();
            let [key, value] = [0, 1].map(|position| meaning.part(0).part(position));
            let entry_at =
                |item| (tree_at(maps.keys(), key, item), tree_at(maps.values(), value, item));
            Tree::Map(items(maps.offsets(), row).map(entry_at).collect())
        }
        DataType::Struct(_) => Tree::Map(entries_at(values.as_struct(), meaning, row).collect()),
        other => number_at(values, meaning, row)
            .unwrap_or_else(|| Tree::Invalid(format!("its type {other} is not supported"))),
    }
}

fn bytes<'a>(bytes: &'a [u8], meaning: &Meaning) -> Tree<'a> {
    match meaning {
        Meaning::Spelled(spelling) => Tree::Spelled(*spelling, bytes.into()),
        _ => Tree::Bytes(bytes.into()),
    }
}

fn items(offsets: &[i32], row: usize) -> Range<usize> {
    offsets[row] as usize..offsets[row + 1] as usize
}

fn decimal(digits: &[u8], scale: i8) -> Tree<'static> {
    Decimal::of_bytes(digits, scale.into())
        .map_or_else(|misfit| Tree::Invalid(misfit.to_string()), Tree::Decimal)
}

fn number_at(values: &dyn Array, meaning: &Meaning, row: usize) -> Option<Tree<'static>> {
    let (form, unit) = match values.data_type() {
        DataType::Date32 => (Form::Date, DAY),
        DataType::Time32(unit) | DataType::Time64(unit) => (Form::TimeOfDay, nanos_of(*unit)),
        DataType::Timestamp(unit, Some(_)) => (Form::Instant, nanos_of(*unit)),
        // Like Debezium, pandas and DuckDB write no zone for times that most users mean as UTC.
        DataType::Timestamp(unit, None) => (Form::LocalOrUtc, nanos_of(*unit)),
        _ => {
            return downcast_integer_array!(values => Some(Tree::Integer(values.value(row).into())), _ => None);
        }
    };

    let count = downcast_temporal_array!(values => i128::from(values.value(row)), _ => return None);
    let mut time = TimeType::new(form, unit);
    if let Meaning::Time(calendar) = meaning {
        time.calendar = *calendar;
    }
    Some(Tree::Count(time, count as i64))
}

fn nanos_of(unit: TimeUnit) -> i64 {
    match unit {
        TimeUnit::Second => SECOND,
        TimeUnit::Millisecond => MILLI,
        TimeUnit::Microsecond => MICRO,
        TimeUnit::Nanosecond => NANO,
    }
}
