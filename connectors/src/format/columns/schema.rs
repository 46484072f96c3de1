//! The columns of a Rust type. `serde_arrow` can trace types, too, but fails on times and can't tell their units.

use crate::mapping::short_name;
use arrow_schema::TimeUnit::{Microsecond, Millisecond};
use arrow_schema::{DataType, Field, FieldRef, Fields};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tidegate_engine::checkpoint::schema::{FieldType, Shape};
use tidegate_engine::error::{Error, Result};

/// Arrow knows the names of time zones only with a further library.
pub(crate) const UTC: &str = "+00:00";

/// Returns a column for each field of a struct.
pub fn columns_of<T: Serialize + DeserializeOwned>() -> Result<Fields> {
    let columns = match FieldType::of::<T>() {
        FieldType::Struct(fields) if !fields.is_empty() => columns(&fields),
        FieldType::Varying(reason) => Err(reason.to_owned()),
        _ => Err("it is not a struct with fields, or it has one with #[serde(flatten)]".to_owned()),
    };

    columns.map_err(|reason| {
        Error::user(format_args!(
            "could not find the columns of {}: {reason}; map the records to a struct with fields of fixed types",
            short_name::<T>()
        ))
    })
}

/// Returns the fields of a struct, the item of a list, or the entry of a map.
pub(crate) fn parts_of(data_type: &DataType) -> &[FieldRef] {
    match data_type {
        DataType::Struct(fields) => fields,
        DataType::List(part) | DataType::Map(part, _) => std::slice::from_ref(part),
        _ => &[],
    }
}

/// Returns a column in which each of those parts is replaced.
pub(crate) fn with_parts(column: &Field, mut replace: impl FnMut(&Field) -> Field) -> Field {
    column.clone().with_data_type(match column.data_type() {
        DataType::Struct(fields) => {
            DataType::Struct(fields.iter().map(|field| replace(field)).collect())
        }
        DataType::List(item) => DataType::List(replace(item).into()),
        DataType::Map(entry, is_sorted) => DataType::Map(replace(entry).into(), *is_sorted),
        other => other.clone(),
    })
}

fn columns(fields: &[(String, FieldType)]) -> Result<Fields, String> {
    fields
        .iter()
        .map(|(name, field)| {
            column(name, field).map_err(|reason| format!("field '{name}': {reason}"))
        })
        .collect()
}

fn column(name: &str, field: &FieldType) -> Result<Field, String> {
    let data_type = match field {
        FieldType::Optional(inner) => return Ok(column(name, inner)?.with_nullable(true)),
        FieldType::Plain(shape, path) => plain_type(shape, path)?,
        FieldType::List(item) if matches!(**item, FieldType::Plain(Shape::Unsigned(8), _)) => {
            DataType::Binary
        }
        FieldType::List(item) => DataType::List(column("element", item)?.into()),
        FieldType::Map(key, _) if matches!(**key, FieldType::Optional(_)) => {
            return Err("its keys are optional".to_owned());
        }
        FieldType::Map(key, value) => {
            return Ok(Field::new_map(
                name,
                "key_value",
                column("key", key)?,
                column("value", value)?,
                false,
                false,
            ));
        }
        FieldType::Struct(fields) if fields.is_empty() => return Err("it has no fields".to_owned()),
        FieldType::Struct(fields) => DataType::Struct(columns(fields)?),
        FieldType::Varying(reason) => return Err((*reason).to_owned()),
    };
    Ok(Field::new(name, data_type, false))
}

fn plain_type(shape: &Shape, path: &str) -> Result<DataType, String> {
    Ok(match shape {
        Shape::Bool => DataType::Boolean,
        Shape::Signed(8) => DataType::Int8,
        Shape::Signed(16) => DataType::Int16,
        Shape::Signed(32) => DataType::Int32,
        Shape::Signed(64) => DataType::Int64,
        Shape::Unsigned(8) => DataType::UInt8,
        Shape::Unsigned(16) => DataType::UInt16,
        Shape::Unsigned(32) => DataType::UInt32,
        Shape::Unsigned(64) => DataType::UInt64,
        Shape::Float(32) => DataType::Float32,
        Shape::Float(_) => DataType::Float64,
        Shape::Time => DataType::Timestamp(Millisecond, Some(UTC.into())),
        Shape::Bytes => DataType::Binary,
        Shape::Char | Shape::Text => text_type(path),
        other => return Err(format!("no column has the type {other}")),
    })
}

/// Recognizes the times of jiff and chrono, which are text for serde.
fn text_type(path: &str) -> DataType {
    let mut names = path.split('<').next().unwrap_or_default().split("::");
    match names.next().zip(names.last()).unwrap_or_default() {
        ("jiff", "Timestamp") | ("chrono", "DateTime") => {
            DataType::Timestamp(Microsecond, Some(UTC.into()))
        }
        ("jiff", "DateTime") | ("chrono", "NaiveDateTime") => {
            DataType::Timestamp(Microsecond, None)
        }
        ("jiff", "Date") | ("chrono", "NaiveDate") => DataType::Date32,
        ("jiff", "Time") | ("chrono", "NaiveTime") => DataType::Time64(Microsecond),
        _ => DataType::Utf8,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Serialize, Deserialize)]
    struct Row<T> {
        #[serde(alias = "a")]
        id: u8,
        value: T,
    }

    #[derive(Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        inner: Row<u8>,
    }

    #[test]
    fn aliases_are_no_columns() {
        let columns = columns_of::<Row<Option<jiff::civil::Date>>>().expect("it has columns");
        assert_eq!(
            columns,
            vec![
                Field::new("id", DataType::UInt8, false),
                Field::new("value", DataType::Date32, true)
            ]
            .into()
        );
    }

    #[test]
    fn types_without_fixed_columns_are_refused() {
        for (columns, reason) in [
            (columns_of::<Row<Result<u8, u8>>>(), "field 'value': it is an enum with data"),
            (columns_of::<(u8, serde_json::Value)>(), "field '1': it may hold any value"),
            (columns_of::<Row<u128>>(), "no column has the type u128"),
            (columns_of::<Flat>(), "flatten"),
            (columns_of::<u8>(), "not a struct"),
        ] {
            let error = columns.expect_err(reason).to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
