//! The schema and the partitioning that a table had when an attempt began. Segments carry them, and Iceberg accepts files with
//! older ones, so rows that wait survive a change of the table or of the program.

use super::dialect;
use super::partitioning::Partitioning;
use super::table::Table;
use crate::files::parquet::rows::TableLayout;
use crate::format::columns::conform::{cast, conform, find_column};
use crate::kit::bundle::Partitions;
use crate::mapping::misfit::Misfit;
use crate::mapping::times::{DAY, MICRO};
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_array::{ArrayRef, BinaryArray, Date32Array, RecordBatch, StringArray, StructArray};
use arrow_schema::{DataType, Field, Fields};
use iceberg::arrow::{PartitionValueCalculator, arrow_struct_to_literal, schema_to_arrow_schema};
use iceberg::spec::{
    Literal, NestedFieldRef, PartitionField, PartitionSpec, PrimitiveType, Schema, Struct,
    Transform,
};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::error::{Error, Result};

/// The stored form, as JSON: the schema, the partitioning, and the step and the id of a reading.
#[derive(Serialize, Deserialize)]
struct Description(Value, PartitionSpec, #[serde(default)] Option<(Step, u64)>);

pub(super) struct Layout {
    /// Its schema lacks the `unwritable` fields.
    pub partitioning: Partitioning,
    pub unwritable: Vec<Value>,
    pub columns: Fields,
    pub reading: Option<(Step, u64)>,
    /// The columns that this program fills. Segments don't store them.
    pub filled: Vec<NestedFieldRef>,
    /// The values for other columns, by their ids.
    defaults: HashMap<String, Value>,
    /// `None` without partitions. It leaves timestamps as they are where their days are wanted.
    calculator: Option<PartitionValueCalculator>,
}

impl Layout {
    pub fn new(mut schema: Value, spec: PartitionSpec) -> Result<Self> {
        let unwritable = dialect::take_unwritable(&mut schema);
        let defaults = dialect::defaults(&schema, "write-default").into_iter().collect();
        let partitioning = Partitioning::new(schema, spec)?;

        Ok(Layout {
            calculator: (!partitioning.spec.is_unpartitioned())
                .then(|| calculator(&partitioning))
                .transpose()?,
            columns: schema_to_arrow_schema(&partitioning.schema).map_err(Error::user)?.fields,
            partitioning,
            unwritable,
            reading: None,
            filled: Vec::new(),
            defaults,
        })
    }

    pub fn of(table: &Table) -> Result<Self> {
        Layout::new(table.schema(), PartitionSpec::clone(table.metadata.default_partition_spec()))
    }

    pub fn parse(description: &str) -> Result<Self> {
        let Description(schema, spec, reading) =
            serde_json::from_str(description).map_err(Error::internal)?;
        Ok(Layout { reading, ..Layout::new(schema, spec)? })
    }

    pub fn schema(&self) -> &Arc<Schema> {
        &self.partitioning.schema
    }

    /// Converts rows to the columns of the table.
    pub fn conform(&self, rows: &StructArray) -> Result<StructArray, String> {
        let default_of = |column: &Field| {
            Some(parse_default(self.defaults.get(id_of(column)?)?, column.data_type()))
        };
        conform(rows, &self.columns, &default_of).map_err(|misfit| misfit.describe("field"))
    }

    /// Returns the columns that these fields fill.
    pub fn columns_for(&self, fields: &Fields) -> Vec<NestedFieldRef> {
        let positions = fields.iter().filter_map(|field| find_column(&self.columns, field.name()));
        positions.map(|position| self.schema().as_struct().fields()[position].clone()).collect()
    }

    pub fn partitions_of(&self, rows: &RecordBatch) -> iceberg::Result<Vec<Option<Literal>>> {
        let Some(calculator) = &self.calculator else { return Ok(Vec::new()) };
        let (fields, mut values, _) = calculator.calculate(rows)?.as_struct().clone().into_parts();

        let mut fields = fields.to_vec();
        for (position, field) in self.partitioning.spec.fields().iter().enumerate() {
            if let Some(units) = units_of_day(field, self.schema()) {
                let times = arrow_cast::cast(&values[position], &DataType::Int64)?;
                let days: Date32Array =
                    times.as_primitive::<Int64Type>().unary(|time| time.div_euclid(units) as i32);
                values[position] = Arc::new(days);
                fields[position] =
                    Field::clone(&fields[position]).with_data_type(DataType::Date32).into();
            }
        }

        let values: ArrayRef = Arc::new(StructArray::try_new(fields.into(), values, None)?);
        arrow_struct_to_literal(&values, &self.partitioning.value_type)
    }

    /// Sets the partition of each row in `places`, unless the table has none.
    pub fn place(
        &self,
        rows: &RecordBatch,
        partitions: &mut Partitions,
        places: &mut [usize],
    ) -> Result<(), String> {
        // The names only tell the partitions of one bundle apart. Iceberg's paths are the same for null and "null".
        let mut numbers = HashMap::new();
        for (place, values) in
            places.iter_mut().zip(self.partitions_of(rows).map_err(|error| error.to_string())?)
        {
            *place = *numbers
                .entry(values)
                .or_insert_with_key(|values| partitions.find(&format!("{values:?}")));
        }
        Ok(())
    }

    /// Returns the partition of the first row.
    pub fn partition_of(&self, rows: &RecordBatch) -> Result<Struct> {
        Ok(match self.partitions_of(&rows.slice(0, 1)).map_err(Error::internal)?.pop() {
            Some(Some(Literal::Struct(values))) => values,
            // Format version 1 keeps dropped partitions as fields that are always null.
            _ => self.partitioning.spec.fields().iter().map(|_| None).collect(),
        })
    }
}

impl TableLayout for Layout {
    fn fit(
        &self,
        batch: RecordBatch,
        partitions: &mut Partitions,
        places: &mut [usize],
    ) -> Result<RecordBatch, String> {
        let batch = self.conform(&batch.into())?.into();
        self.place(&batch, partitions, places)?;
        Ok(batch)
    }

    fn description(&self) -> Arc<str> {
        let Partitioning { schema_json, spec, .. } = &self.partitioning;
        json!(Description(schema_json.clone(), spec.clone(), self.reading)).to_string().into()
    }

    fn column_ids(&self) -> Vec<i32> {
        self.filled.iter().map(|column| column.id).collect()
    }
}

/// Returns the id of a column in Iceberg.
pub(super) fn id_of(column: &Field) -> Option<&String> {
    column.metadata().get(PARQUET_FIELD_ID_META_KEY)
}

/// Returns the length of a day, if a partition has the days of timestamps. The library miscounts some before 1970.
fn units_of_day(field: &PartitionField, schema: &Schema) -> Option<i64> {
    match schema.field_by_id(field.source_id)?.field_type.as_primitive_type()? {
        _ if field.transform != Transform::Day => None,
        PrimitiveType::Timestamp | PrimitiveType::Timestamptz => Some(DAY / MICRO),
        PrimitiveType::TimestampNs | PrimitiveType::TimestamptzNs => Some(DAY),
        _ => None,
    }
}

fn calculator(
    Partitioning { spec, schema, .. }: &Partitioning,
) -> Result<PartitionValueCalculator> {
    let mut without_days = json!(spec);
    for (position, field) in spec.fields().iter().enumerate() {
        if units_of_day(field, schema).is_some() {
            without_days["fields"][position]["transform"] = "identity".into();
        }
    }

    let spec = serde_json::from_value(without_days).map_err(Error::internal)?;
    PartitionValueCalculator::try_new(&spec, schema).map_err(Error::user)
}

/// Returns one row with a value from a schema.
fn parse_default(value: &Value, data_type: &DataType) -> Result<ArrayRef, Misfit> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let plain: ArrayRef = match data_type {
        nested if nested.is_nested() => {
            return Err(Misfit::mismatch("the type lacks it, and its default is nested"));
        }
        DataType::LargeBinary | DataType::FixedSizeBinary(_) => {
            // Only a UUID has dashes.
            let bytes = hex::decode(text.replace('-', "")).map_err(Misfit::value)?;
            Arc::new(BinaryArray::from_iter_values([bytes]))
        }
        _ => Arc::new(StringArray::from(vec![text])),
    };
    cast(&plain, data_type)
}
