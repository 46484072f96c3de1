//! Compares a type with its table. Creates the table, or adds the columns that it lacks.

use super::catalog::Catalog;
use super::keys::key_columns;
use super::table::Table;
use crate::format::columns::conform::{conform, find_column};
use crate::kit::advice::PARTITION_BY;
use arrow_array::StructArray;
use arrow_schema::{DataType, Field, Fields};
use iceberg::arrow::schema_to_arrow_schema;
use iceberg::spec::{
    ListType, MapType, NestedField, NestedFieldRef, PartitionSpec, PrimitiveType, Schema,
    StructType, Transform, Type,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tidegate_engine::error::{Error, Result};

const EXPECTED_PARTITION: &str =
    "expected a column, year(..), month(..), day(..), hour(..), bucket(16, ..) or truncate(4, ..)";

/// The table that a program asks for.
pub(super) struct Wanted<'a> {
    pub columns: Fields,
    pub partitioning: &'a [String],
    /// The columns of upserts.
    pub key: &'a [String],
    /// `true` if the key claims to be that of the table, as a `PRIMARY KEY` does.
    pub is_primary_key: bool,
}

impl Wanted<'_> {
    /// Fails if the table can't take the records. Changes nothing.
    pub fn check(&self, catalog: &mut Catalog) -> Result {
        if let Some(name) = self.key.iter().find(|name| find_column(&self.columns, name).is_none())
        {
            return Err(Error::user(format_args!(
                "could not upsert on '{name}': the rows have no such field"
            )));
        }

        let Some(table) = catalog.load()? else {
            return self.new_table().map(drop);
        };
        self.extended_schema(&table)?;
        table.check_access()
    }

    pub fn find_or_create(&self, catalog: &mut Catalog) -> Result<Table> {
        if let Some(table) = catalog.load()? {
            return Ok(table);
        }
        catalog.create(self.new_table()?)?;
        let table = catalog.load()?.ok_or_else(|| {
            Error::external(format_args!(
                "could not create the table {}: its name is taken",
                catalog.access.table
            ))
        })?;

        // Before the table existed, nothing told its bucket.
        table.check_access()?;
        Ok(table)
    }

    /// Returns the table with a column for each field.
    pub fn add_columns(&self, mut table: Table, catalog: &mut Catalog) -> Result<Table> {
        /// Other jobs may add their columns at the same time.
        const TRIES: usize = 10;

        for _ in 0..TRIES {
            let metadata = &table.metadata;
            let schema = self.extended_schema(&table)?;
            if schema.highest_field_id() <= metadata.last_column_id() {
                return Ok(table);
            }

            let requirements = vec![
                json!({ "type": "assert-current-schema-id", "current-schema-id": metadata.current_schema_id() }),
                json!({ "type": "assert-last-assigned-field-id", "last-assigned-field-id": metadata.last_column_id() }),
            ];
            let updates = json!([
                { "action": "add-schema", "schema": schema, "last-column-id": schema.highest_field_id() },
                { "action": "set-current-schema", "schema-id": -1 },
            ]);
            catalog.commit(&table, requirements, updates)?;
            table = catalog.load_same(metadata.uuid().as_u128())?;
        }
        Err(Error::external(format_args!(
            "could not add columns to the table {}: other writers keep changing it",
            table.name
        )))
    }

    fn new_table(&self) -> Result<Value> {
        let mut last_id = 0;
        let columns = self.columns.iter().map(|field| new_column(field, &mut last_id));
        let mut schema = Schema::builder().with_fields(columns).build().map_err(Error::user)?;

        // This tells other engines the key. Iceberg allows it only for required columns.
        let key = key_columns(&schema, self.key)?;
        if key.iter().all(|column| column.required) {
            schema = schema
                .into_builder()
                .with_identifier_field_ids(key.iter().map(|column| column.id))
                .build()
                .map_err(Error::user)?;
        }

        let spec = self.partition_spec(&schema)?;
        Ok(
            json!({ "schema": schema, "partition-spec": spec, "properties": { "format-version": "2" } }),
        )
    }

    fn check_key(&self, schema: &Schema, table: &str) -> Result {
        let key: BTreeSet<_> =
            key_columns(schema, self.key)?.iter().map(|column| column.id).collect();
        let of_table: BTreeSet<_> = schema.identifier_field_ids().collect();
        if !self.is_primary_key || of_table.is_empty() || key == of_table {
            return Ok(());
        }

        let names: Vec<_> = of_table.iter().filter_map(|id| schema.name_by_field_id(*id)).collect();
        Err(Error::user(format_args!(
            "the table {table} has the key ({}), so upserts by ({}) would replace other rows; declare its own PRIMARY KEY",
            names.join(", "),
            self.key.join(", ")
        )))
    }

    /// Returns the table's schema with columns for new optional fields. Fails unless the records fit that.
    fn extended_schema(&self, table: &Table) -> Result<Schema> {
        let Table { name, metadata, .. } = table;
        let current = metadata.current_schema();
        let present = schema_to_arrow_schema(current).map_err(Error::user)?.fields;
        let mut last_id = metadata.last_column_id();
        let added = self
            .columns
            .iter()
            .filter(|field| field.is_nullable() && find_column(&present, field.name()).is_none())
            .map(|field| new_column(field, &mut last_id));

        let schema_id =
            metadata.schemas_iter().map(|schema| schema.schema_id()).max().unwrap_or(0) + 1;
        let schema = Schema::clone(current)
            .into_builder()
            .with_schema_id(schema_id)
            .with_fields(added)
            .build()
            .map_err(Error::user)?;
        let columns = schema_to_arrow_schema(&schema).map_err(Error::user)?.fields;
        if let Err(misfit) = conform(&StructArray::new_null(self.columns.clone(), 0), &columns) {
            return Err(Error::user(format_args!(
                "the records don't fit the table {name}: {}; change the type or the table (a new field of the record gets its \
                 column if it may be null)",
                misfit.describe("field")
            )));
        }

        if !self.key.is_empty() {
            self.check_key(&schema, name)?;
            table.check_upserts()?;
        }

        let actual = describe(metadata.default_partition_spec(), &schema);
        let wanted = describe(&self.partition_spec(&schema)?, &schema);
        if !wanted.is_empty() && wanted != actual {
            return Err(Error::user(format_args!(
                "the table {name} is partitioned by [{actual}], and the sink by [{wanted}]; remove {PARTITION_BY}, \
                 or change the table"
            )));
        }
        Ok(schema)
    }

    fn partition_spec(&self, schema: &Schema) -> Result<PartitionSpec> {
        let mut spec = PartitionSpec::builder(schema.clone());
        for text in self.partitioning {
            let invalid =
                |reason: &str| Error::user(format_args!("invalid partition '{text}': {reason}"));
            let (column, transform) =
                parse_partition(text).ok_or_else(|| invalid(EXPECTED_PARTITION))?;

            let name = match transform {
                Transform::Identity => column.to_owned(),
                Transform::Bucket(_) => format!("{column}_bucket"),
                Transform::Truncate(_) => format!("{column}_trunc"),
                _ => format!("{column}_{transform}"),
            };
            spec = spec
                .add_partition_field(column, name.replace('.', "_"), transform)
                .map_err(|error| invalid(error.message()))?;
        }
        spec.build().map_err(Error::user)
    }
}

fn parse_partition(text: &str) -> Option<(&str, Transform)> {
    let Some((function, arguments)) = text.split_once('(') else {
        return Some((text.trim(), Transform::Identity));
    };
    let arguments: Vec<_> =
        arguments.trim_end().strip_suffix(')')?.split(',').map(str::trim).collect();
    let positive = |number: &str| {
        number.parse::<i32>().ok().filter(|number| *number > 0).map(i32::cast_unsigned)
    };

    // Spark has the names of times in the plural.
    let transform =
        match (function.trim().to_ascii_lowercase().trim_end_matches('s'), &arguments[..]) {
            ("year", [_]) => Transform::Year,
            ("month", [_]) => Transform::Month,
            ("day", [_]) => Transform::Day,
            ("hour", [_]) => Transform::Hour,
            ("bucket", [count, _]) => Transform::Bucket(positive(count)?),
            ("truncate", [width, _]) => Transform::Truncate(positive(width)?),
            _ => return None,
        };
    Some((arguments.last()?, transform))
}

fn describe(spec: &PartitionSpec, schema: &Schema) -> String {
    let fields =
        spec.fields().iter().filter(|field| field.transform != Transform::Void).map(|field| {
            format!(
                "{}({})",
                field.transform,
                schema.name_by_field_id(field.source_id).unwrap_or_default()
            )
        });
    Vec::from_iter(fields).join(", ")
}

fn new_column(field: &Field, last_id: &mut i32) -> NestedFieldRef {
    *last_id += 1;
    let id = *last_id;
    let mut part = |field| new_column(field, last_id);

    let column_type = match field.data_type() {
        DataType::Struct(fields) => {
            Type::Struct(StructType::new(fields.iter().map(|field| part(field)).collect()))
        }
        DataType::List(item) => Type::List(ListType::new(part(item))),
        DataType::Map(entry, _) if let DataType::Struct(pair) = entry.data_type() => {
            Type::Map(MapType::new(part(&pair[0]), part(&pair[1])))
        }
        plain => Type::Primitive(primitive_type(plain)),
    };
    NestedField::new(id, field.name(), column_type, !field.is_nullable()).into()
}

fn primitive_type(data_type: &DataType) -> PrimitiveType {
    match data_type {
        DataType::Boolean => PrimitiveType::Boolean,
        DataType::UInt32 | DataType::Int64 | DataType::UInt64 => PrimitiveType::Long,
        narrow if narrow.is_integer() => PrimitiveType::Int,
        DataType::Float32 => PrimitiveType::Float,
        DataType::Float64 => PrimitiveType::Double,
        DataType::Date32 => PrimitiveType::Date,
        DataType::Decimal128(precision, scale) => PrimitiveType::Decimal {
            precision: (*precision).into(),
            scale: scale.unsigned_abs().into(),
        },
        DataType::Time32(_) | DataType::Time64(_) => PrimitiveType::Time,
        DataType::Timestamp(_, None) => PrimitiveType::Timestamp,
        DataType::Timestamp(_, Some(_)) => PrimitiveType::Timestamptz,
        DataType::Binary => PrimitiveType::Binary,
        _ => PrimitiveType::String,
    }
}
