//! Compares a type with its table. Creates the table, or adds the columns that it lacks.

use super::catalog::Catalog;
use super::expiry::{EXPIRES, NEW_MAX_AGE_MILLIS};
use super::keys::key_columns;
use super::layout::Layout;
use super::new_columns::new_column;
use super::partitioning::{self, NewManifest, new_entry};
use super::table::Table;
use crate::format::columns::conform::find_column;
use crate::kit::advice::{PARTITION_BY, READ_AGAIN};
use crate::kit::bucket::explained;
use arrow_array::StructArray;
use arrow_schema::{DataType, Field, Fields};
use iceberg::arrow::schema_to_arrow_schema;
use iceberg::spec::{
    DataContentType, DataFileBuilder, DataFileFormat, FormatVersion, ManifestContentType,
    PartitionSpec, Schema, Transform,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tidegate_engine::error::{Error, Result, catch};

/// The property of a table that a sink has created.
pub(super) const IS_CREATED: &str = "tidegate.created";

const FORMAT_VERSION: &str = "format-version";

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
    pub location: Option<&'a str>,
    pub properties: &'a BTreeMap<String, String>,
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

    /// Fails if a field has lost the column that it has filled. Without the ids of those, any column of the past counts.
    pub fn check_filled(&self, table: &Table, filled: &[i32]) -> Result {
        let present = Layout::of(table)?.columns;
        let past = table.metadata.schemas_iter().flat_map(|schema| schema.as_struct().fields());
        let past: Fields = past
            .filter(|column| filled.is_empty() || filled.contains(&column.id))
            .map(|column| Field::new(&column.name, DataType::Null, true))
            .collect();

        let mut names = self.columns.iter().map(|field| field.name());
        match names.find(|name| {
            find_column(&present, name).is_none() && find_column(&past, name).is_some()
        }) {
            Some(name) => Err(lost_column(table, name)),
            None => Ok(()),
        }
    }

    /// Gives an existing table the properties that the program names.
    pub fn set_properties(&self, table: &Table, catalog: &mut Catalog) -> Result {
        let mut changed = self.properties.clone();
        changed.retain(|name, value| {
            name != FORMAT_VERSION && table.history.properties.get(name) != Some(value)
        });
        if changed.is_empty() {
            return Ok(());
        }

        let answer = catalog.commit(
            table,
            Vec::new(),
            json!([{ "action": "set-properties", "updates": changed }]),
        )?;
        answer.map(drop).ok_or_else(|| table.conflict())
    }

    /// Returns the table with a column for each field.
    pub fn add_columns(&self, mut table: Table, catalog: &mut Catalog) -> Result<Table> {
        /// Other jobs may add their columns at the same time.
        const TRIES: usize = 10;

        for _ in 0..TRIES {
            let metadata = &table.metadata;
            let (schema, last_id) = self.extended_schema(&table)?;
            if last_id == metadata.last_column_id() {
                return Ok(table);
            }

            let requirements = vec![
                json!({ "type": "assert-current-schema-id", "current-schema-id": metadata.current_schema_id() }),
                json!({ "type": "assert-last-assigned-field-id", "last-assigned-field-id": metadata.last_column_id() }),
            ];
            let updates = json!([
                { "action": "add-schema", "schema": schema, "last-column-id": last_id },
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
        try_manifest(&Layout::new(json!(schema), spec.clone())?)?;

        let mut properties = json!({
            FORMAT_VERSION: "2",
            IS_CREATED: "true",
            EXPIRES: "true",
            "history.expire.max-snapshot-age-ms": NEW_MAX_AGE_MILLIS.to_string(),
            "write.metadata.delete-after-commit.enabled": "true",
        });
        for (name, value) in self.properties {
            properties[name] = value.as_str().into();
        }

        let mut table =
            json!({ "schema": schema, "partition-spec": spec, "properties": properties });
        if let Some(location) = self.location {
            table["location"] = location.into();
        }
        Ok(table)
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

    /// Returns the table's schema with columns for new optional fields, and its last id. Fails unless the records fit that.
    fn extended_schema(&self, table: &Table) -> Result<(Value, i32)> {
        let metadata = &table.metadata;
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
        let mut schema = table.schema();
        let old = schema["fields"].as_array().cloned().unwrap_or_default();
        schema["fields"] = old.into_iter().chain(added.map(|column| json!(column))).collect();
        schema["schema-id"] = schema_id.into();

        self.check_layout(
            &Layout::new(schema.clone(), PartitionSpec::clone(metadata.default_partition_spec()))?,
            table,
        )?;
        Ok((schema, last_id))
    }

    fn check_layout(&self, layout: &Layout, table: &Table) -> Result {
        let Table { name, metadata, .. } = table;
        let schema = layout.schema();

        for column in &layout.unwritable {
            let column_name = column["name"].as_str().unwrap_or_default();
            let has_field = find_column(&self.columns, column_name).is_some()
                && find_column(&layout.columns, column_name).is_none();
            if has_field || column["required"] == true {
                return Err(Error::user(format_args!(
                    "the sink can't write the column '{column_name}' of the table {name}, whose type is {}; make it optional, and give it no field",
                    column["type"]
                )));
            }
        }
        if let Err(reason) = layout.conform(&StructArray::new_null(self.columns.clone(), 0)) {
            return Err(Error::user(format_args!(
                "the records don't fit the table {name}: {reason}; change the type or the table (a new field of the record gets its \
                 column if it may be null)"
            )));
        }

        if !self.key.is_empty() {
            self.check_key(schema, name)?;
            table.check_upserts()?;
        }

        let actual = describe(metadata.default_partition_spec(), schema);
        let wanted = describe(&self.partition_spec(schema)?, schema);
        if !wanted.is_empty() && wanted != actual {
            return Err(Error::user(format_args!(
                "the table {name} is partitioned by [{actual}], and the sink by [{wanted}]; remove {PARTITION_BY}, \
                 or change the table"
            )));
        }
        try_manifest(layout)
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

pub(super) fn lost_column(table: &Table, column: &str) -> Error {
    Error::user(format_args!(
        "the table {} has lost its column '{column}'; remove that field from the records or add the column again, and resume \
         from the checkpoint. A new column is empty in all rows so far, which a mirror fills with {READ_AGAIN}",
        table.name
    ))
}

/// Fails unless a manifest can be written and read. Later, a checkpoint would hold rows that no run can commit.
fn try_manifest(layout: &Layout) -> Result {
    let partitioning = &layout.partitioning;
    let mut file = DataFileBuilder::default();
    file.content(DataContentType::Data)
        .file_path(String::new())
        .file_format(DataFileFormat::Parquet)
        .record_count(1)
        .file_size_in_bytes(1);
    file.partition(partitioning.spec.fields().iter().map(|_| None).collect());

    let manifest = NewManifest {
        url: "trial".to_owned(),
        snapshot: 1,
        version: FormatVersion::V2,
        content: ManifestContentType::Data,
    };
    let tried = catch(|| {
        layout
            .partitions_of(&StructArray::new_null(layout.columns.clone(), 0).into())
            .map_err(Error::user)?;
        let (bytes, listed) = partitioning
            .encode(&manifest, vec![new_entry(file.build().map_err(Error::internal)?)])?;
        partitioning::decode(&bytes, &listed, None).map(drop)
    });

    let fields = describe(&partitioning.spec, layout.schema());
    tried.map_err(|error| {
        explained(
            format_args!("the sink can't write the partitions [{fields}], so choose other ones"),
            &error,
        )
    })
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
