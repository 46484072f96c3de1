//! The schema and the partitioning that a table had when an attempt began. Segments carry them, and Iceberg accepts files with
//! older ones, so rows that wait survive a change of the table or of the program.

use crate::files::parquet::rows::TableLayout;
use crate::format::columns::conform::{conform, find_column};
use crate::kit::bundle::Partitions;
use arrow_array::RecordBatch;
use arrow_schema::Fields;
use iceberg::arrow::{PartitionValueCalculator, arrow_struct_to_literal, schema_to_arrow_schema};
use iceberg::spec::{
    Literal, NestedFieldRef, PartitionSpec, Schema, Struct, StructType, TableMetadata,
};
use std::collections::HashMap;
use std::sync::Arc;
use tidegate_engine::error::{Error, Result};

pub(super) struct Layout {
    pub schema: Arc<Schema>,
    pub spec: Arc<PartitionSpec>,
    pub partition_type: StructType,
    pub columns: Fields,
    /// `None` without partitions.
    calculator: Option<PartitionValueCalculator>,
    description: Arc<str>,
}

impl Layout {
    /// Returns the current schema and partitioning, in the JSON of Iceberg's specification.
    pub fn describe(table: &TableMetadata) -> Result<String> {
        serde_json::to_string(&(table.current_schema(), table.default_partition_spec()))
            .map_err(Error::internal)
    }

    pub fn parse(description: Arc<str>) -> Result<Self> {
        let (schema, spec): (Arc<Schema>, Arc<PartitionSpec>) =
            serde_json::from_str(&description).map_err(Error::internal)?;
        let calculator =
            (!spec.is_unpartitioned()).then(|| PartitionValueCalculator::try_new(&spec, &schema));

        Ok(Layout {
            calculator: calculator.transpose().map_err(Error::user)?,
            partition_type: spec.partition_type(&schema).map_err(Error::user)?,
            columns: schema_to_arrow_schema(&schema).map_err(Error::user)?.fields,
            schema,
            spec,
            description,
        })
    }

    /// Returns the columns that these fields fill.
    pub fn columns_for(&self, fields: &Fields) -> Vec<NestedFieldRef> {
        let positions = fields.iter().filter_map(|field| find_column(&self.columns, field.name()));
        positions.map(|position| self.schema.as_struct().fields()[position].clone()).collect()
    }

    fn partitions_of(&self, rows: &RecordBatch) -> iceberg::Result<Vec<Option<Literal>>> {
        match &self.calculator {
            Some(calculator) => {
                arrow_struct_to_literal(&calculator.calculate(rows)?, &self.partition_type)
            }
            None => Ok(Vec::new()),
        }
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
            _ => self.spec.fields().iter().map(|_| None).collect(),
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
        let batch = conform(&batch.into(), &self.columns)
            .map_err(|misfit| misfit.describe("field"))?
            .into();

        self.place(&batch, partitions, places)?;
        Ok(batch)
    }

    fn description(&self) -> Arc<str> {
        self.description.clone()
    }
}
