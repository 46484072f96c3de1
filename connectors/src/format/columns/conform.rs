//! Converts the columns of a Rust type to those of a table. Fields are found by name, and no value changes its meaning.

use super::schema::UTC;
use crate::mapping::decimal::Decimal;
use crate::mapping::misfit::{Misfit, Result};
use crate::mapping::names::find_similar;
use crate::mapping::numbers::Scale;
use arrow_array::cast::AsArray;
use arrow_array::{
    Array, ArrayRef, BooleanArray, Decimal128Array, FixedSizeBinaryArray, ListArray, MapArray,
    StringArray, StructArray, UInt32Array, new_null_array,
};
use arrow_cast::{CastOptions, cast_with_options};
use arrow_schema::{DataType, Field, Fields, TimeUnit};
use arrow_select::nullif::nullif;
use arrow_select::take::take;
use std::sync::Arc;
use uuid::Uuid;

/// Returns the value for a column without a field, as one row; `None` if the table has no default for it.
pub(crate) type Defaults<'a> = &'a dyn Fn(&Field) -> Option<Result<ArrayRef>>;

/// Returns the position of the column for a field.
pub(crate) fn find_column(columns: &Fields, field: &str) -> Option<usize> {
    let exact = columns.find(field).map(|(position, _)| position);
    exact.or_else(|| find_similar(columns.iter().map(|column| column.name()), field))
}

/// Returns rows with other columns. Without any rows, it checks the types.
pub(crate) fn conform(
    rows: &StructArray,
    columns: &Fields,
    defaults: Defaults<'_>,
) -> Result<StructArray> {
    let absent = rows.nulls().map(|present| BooleanArray::new(!present.inner(), None));
    let mut arrays = vec![None; columns.len()];

    for (field, values) in rows.fields().iter().zip(rows.columns()) {
        let name = field.name();
        let position = find_column(columns, name)
            .filter(|position| arrays[*position].is_none())
            .ok_or_else(|| Misfit::mismatch("the table has no such column").within(name))?;

        // The fields of an absent struct have made-up values, which need not fit.
        let values = absent
            .as_ref()
            .map_or(Ok(values.clone()), |absent| nullif(values, absent))
            .map_err(Misfit::value)?;
        if !columns[position].is_nullable() && values.null_count() > rows.null_count() {
            return Err(Misfit::value("it is None, and its column is required").within(name));
        }
        arrays[position] = Some(
            convert(&values, columns[position].data_type(), defaults)
                .map_err(|misfit| misfit.within(name))?,
        );
    }

    let arrays =
        arrays.into_iter().zip(columns).map(|(array, column)| match array {
            Some(array) => Ok(array),
            None if let Some(default) = defaults(column) => {
                let default = default.map_err(|misfit| misfit.within(column.name()))?;
                take(&default, &UInt32Array::from_value(0, rows.len()), None).map_err(Misfit::value)
            }
            None if column.is_nullable() => Ok(new_null_array(column.data_type(), rows.len())),
            None => Err(Misfit::mismatch("the type lacks it, and its column is required")
                .within(column.name())),
        });
    StructArray::try_new(columns.clone(), arrays.collect::<Result<_>>()?, rows.nulls().cloned())
        .map_err(Misfit::value)
}

fn convert(values: &ArrayRef, to: &DataType, defaults: Defaults<'_>) -> Result<ArrayRef> {
    use DataType::{Decimal128, FixedSizeBinary, Int64, List, Map, Struct, Timestamp, Utf8};

    let nulls = values.nulls().cloned();
    Ok(match (values.data_type(), to) {
        (from, to) if from == to => values.clone(),
        (Struct(_), Struct(columns)) => Arc::new(conform(values.as_struct(), columns, defaults)?),
        (List(_), List(item)) => {
            let lists: &ListArray = values.as_list();
            let items = convert(lists.values(), item.data_type(), defaults)?;
            Arc::new(
                ListArray::try_new(item.clone(), lists.offsets().clone(), items, nulls)
                    .map_err(Misfit::value)?,
            )
        }
        (Map(..), Map(entry, _)) if let Struct(columns) = entry.data_type() => {
            let maps = values.as_map();
            let entries = conform(maps.entries(), columns, defaults)?;
            Arc::new(
                MapArray::try_new(entry.clone(), maps.offsets().clone(), entries, nulls, false)
                    .map_err(Misfit::value)?,
            )
        }
        (Utf8, Decimal128(precision, scale)) => {
            Arc::new(decimals(values.as_string(), *precision, *scale)?)
        }
        (Utf8, FixedSizeBinary(16)) => Arc::new(uuids(values.as_string())?),
        // A number without a unit has milliseconds.
        (Int64, Timestamp(..)) | (Timestamp(..), Int64) => {
            cast(&cast(values, &Timestamp(TimeUnit::Millisecond, Some(UTC.into())))?, to)?
        }
        (from, to) if keeps_meaning(from, to) => cast(values, to)?,
        (from, to) => {
            return Err(Misfit::mismatch(format_args!(
                "it has the type {from}, and its column {to}"
            )));
        }
    })
}

/// Returns `true` if a cast either keeps a value or fails. Others would round it, or make it up.
fn keeps_meaning(from: &DataType, to: &DataType) -> bool {
    use DataType::{
        Binary, Date32, Decimal128, FixedSizeBinary, Float32, Float64, LargeBinary, Time32, Time64,
        Timestamp, Utf8,
    };

    match (from, to) {
        (Decimal128(_, from_scale), Decimal128(_, to_scale)) => from_scale <= to_scale,
        (Time32(_), Time64(_))
        | (Float32, Float64)
        | (Binary, LargeBinary | FixedSizeBinary(_)) => true,
        (Utf8, Date32 | Time64(_) | Timestamp(..)) | (Date32 | Time64(_) | Timestamp(..), Utf8) => {
            true
        }
        (Timestamp(_, from_zone), Timestamp(_, to_zone)) => {
            from_zone.is_some() || to_zone.is_none()
        }
        _ => from.is_integer() && to.is_integer(),
    }
}

pub(crate) fn cast(values: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    // A "safe" cast would turn a value that doesn't fit into null.
    cast_with_options(values, to, &CastOptions { safe: false, ..CastOptions::default() })
        .map_err(Misfit::value)
}

/// Parses decimals. Arrow's cast would round those with too many places.
fn decimals(texts: &StringArray, precision: u8, scale: i8) -> Result<Decimal128Array> {
    let parse = |text| {
        let decimal = Decimal::parse(text)?.with_scale(scale.into())?;
        decimal.check_precision(precision.into())?;
        decimal.into_integer(Scale::OfSchema, Some(scale.into()))
    };

    let numbers: Decimal128Array =
        texts.iter().map(|text| text.map(parse).transpose()).collect::<Result<_>>()?;
    numbers.with_precision_and_scale(precision, scale).map_err(Misfit::value)
}

fn uuids(texts: &StringArray) -> Result<FixedSizeBinaryArray> {
    let parsed: Vec<_> = texts
        .iter()
        .map(|text| text.map(Uuid::parse_str).transpose().map_err(Misfit::value))
        .collect::<Result<_>>()?;
    FixedSizeBinaryArray::try_from_sparse_iter_with_size(parsed.into_iter(), 16)
        .map_err(Misfit::value)
}
