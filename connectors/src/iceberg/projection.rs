//! Gives rows of an older schema the columns of a newer one. Columns are found by their ids, so they may have been renamed.

use super::layout::id_of;
use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, ListArray, MapArray, RecordBatch, StructArray, new_null_array};
use arrow_cast::{CastOptions, cast_with_options};
use arrow_schema::{ArrowError, DataType, Fields};
use std::sync::Arc;
use tidegate_engine::error::{Error, Result};

pub(super) fn project(rows: RecordBatch, columns: &Fields) -> Result<RecordBatch> {
    if rows.schema_ref().fields() == columns {
        return Ok(rows);
    }
    project_struct(&rows.into(), columns).map(Into::into).map_err(Error::user)
}

fn project_struct(rows: &StructArray, columns: &Fields) -> Result<StructArray, ArrowError> {
    if let Some(field) = rows.fields().iter().find(|field| id_of(field).is_none()) {
        return Err(ArrowError::SchemaError(format!("the column '{}' has no id", field.name())));
    }

    let arrays = columns.iter().map(|column| {
        match rows.fields().iter().position(|field| id_of(field) == id_of(column)) {
            Some(position) => project_values(rows.column(position), column.data_type()),
            None => Ok(new_null_array(column.data_type(), rows.len())),
        }
    });
    StructArray::try_new(columns.clone(), arrays.collect::<Result<_, _>>()?, rows.nulls().cloned())
}

fn project_values(values: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
    use DataType::{List, Map, Struct};

    let nulls = values.nulls().cloned();
    Ok(match (values.data_type(), to) {
        (Struct(_), Struct(columns)) => Arc::new(project_struct(values.as_struct(), columns)?),
        (List(_), List(item)) => {
            let lists: &ListArray = values.as_list();
            let items = project_values(lists.values(), item.data_type())?;
            Arc::new(ListArray::try_new(item.clone(), lists.offsets().clone(), items, nulls)?)
        }
        (Map(..), Map(entry, _)) if let Struct(columns) = entry.data_type() => {
            let maps = values.as_map();
            let entries = project_struct(maps.entries(), columns)?;
            Arc::new(MapArray::try_new(
                entry.clone(),
                maps.offsets().clone(),
                entries,
                nulls,
                false,
            )?)
        }
        _ => cast_with_options(values, to, &CastOptions { safe: false, ..CastOptions::default() })?,
    })
}
