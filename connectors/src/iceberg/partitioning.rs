//! A partitioning with the types of its values, and the manifests of its files.

use super::avro_header::{self, avro_name};
use super::dialect;
use super::store::complete;
use iceberg::io::FileIO;
use iceberg::spec::{
    DataFile, DataFileBuilder, Datum, FormatVersion, Literal, Manifest, ManifestContentType,
    ManifestEntry, ManifestFile, ManifestStatus, ManifestWriterBuilder, PartitionSpec,
    PrimitiveLiteral, PrimitiveType, SchemaRef, Struct, StructType,
};
use serde_json::{Value, json};
use std::sync::Arc;
use tidegate_engine::error::{Error, Result};

/// The sequence number of a file that gets that of its snapshot.
const INHERITED: i64 = -1;

pub(super) struct Partitioning {
    pub spec: PartitionSpec,
    /// The schema as the table has it, and as the library sees it.
    pub schema_json: Value,
    pub schema: SchemaRef,
    /// These have the names that Avro allows.
    avro_spec: PartitionSpec,
    pub value_type: StructType,
}

/// The description of a manifest that is to be written.
pub(super) struct NewManifest {
    pub url: String,
    pub snapshot: i64,
    pub version: FormatVersion,
    pub content: ManifestContentType,
}

impl Partitioning {
    pub fn new(schema_json: Value, spec: PartitionSpec) -> Result<Self> {
        let schema: SchemaRef = serde_json::from_value(dialect::for_library(schema_json.clone()))
            .map_err(Error::user)?;

        let mut renamed = json!(spec);
        for (position, field) in spec.fields().iter().enumerate() {
            renamed["fields"][position]["name"] = avro_name(&field.name).into();
        }
        let avro_spec: PartitionSpec = serde_json::from_value(renamed).map_err(Error::internal)?;

        let value_type = avro_spec.partition_type(&schema).map_err(Error::user)?;
        Ok(Partitioning { spec, schema_json, schema, avro_spec, value_type })
    }

    /// Returns the values of a partition with the present types. Their columns may have been widened.
    pub fn widen(&self, partition: &Struct) -> Struct {
        let values = partition.iter().zip(self.value_type.fields());
        let widened = values.map(|(value, field)| {
            match (value?.as_primitive_literal()?, field.field_type.as_primitive_type()?) {
                (PrimitiveLiteral::Int(number), PrimitiveType::Long) => Some(Literal::long(number)),
                (PrimitiveLiteral::Float(number), PrimitiveType::Double) => {
                    Some(Literal::double(number.0))
                }
                _ => value.cloned(),
            }
        });
        widened.collect()
    }

    /// Returns the description of a file whose columns may have been widened since.
    fn with_present_types(&self, file: &DataFile) -> Result<DataFile> {
        // The library can't read the bound of a date in a column that has become a timestamp.
        let is_readable = |id: &i32, bound: &mut Datum| {
            let present = self
                .schema
                .field_by_id(*id)
                .and_then(|column| column.field_type.as_primitive_type());
            *bound.data_type() != PrimitiveType::Date || present == Some(&PrimitiveType::Date)
        };
        let [mut lower, mut upper] = [file.lower_bounds(), file.upper_bounds()].map(Clone::clone);
        lower.retain(is_readable);
        upper.retain(is_readable);

        let mut copy = copy_of(file);
        copy.partition(self.widen(file.partition())).lower_bounds(lower).upper_bounds(upper);
        copy.build().map_err(Error::internal)
    }

    /// Returns a manifest, and its entry for the list of manifests.
    pub fn encode(
        &self,
        manifest: &NewManifest,
        entries: Vec<ManifestEntry>,
    ) -> Result<(Vec<u8>, ManifestFile)> {
        let memory = FileIO::new_with_memory();
        let output = memory.new_output(&manifest.url).map_err(Error::internal)?;
        let builder = ManifestWriterBuilder::new(
            output,
            Some(manifest.snapshot),
            self.schema.clone(),
            self.avro_spec.clone(),
        );
        let mut writer = match (manifest.version, manifest.content) {
            (FormatVersion::V1, _) => builder.build_v1(),
            (FormatVersion::V2, ManifestContentType::Data) => builder.build_v2_data(),
            (FormatVersion::V2, ManifestContentType::Deletes) => builder.build_v2_deletes(),
            (FormatVersion::V3, ManifestContentType::Data) => builder.build_v3_data(),
            (FormatVersion::V3, ManifestContentType::Deletes) => builder.build_v3_deletes(),
        };

        for ManifestEntry {
            status,
            snapshot_id,
            sequence_number,
            file_sequence_number,
            data_file,
        } in entries
        {
            let file = self.with_present_types(&data_file)?;
            let sequence = sequence_number.unwrap_or(INHERITED);
            let added = match status {
                ManifestStatus::Added => writer.add_file(file, sequence),
                ManifestStatus::Existing => writer.add_existing_file(
                    file,
                    snapshot_id.unwrap_or_default(),
                    sequence,
                    file_sequence_number,
                ),
                ManifestStatus::Deleted => {
                    writer.add_delete_file(file, sequence, file_sequence_number)
                }
            };
            added.map_err(Error::user)?;
        }

        let listed = complete(writer.write_manifest_file()).map_err(Error::user)?;
        let bytes = complete(memory.new_input(&manifest.url).map_err(Error::internal)?.read())?;
        let bytes = avro_header::for_table(&bytes, &self.schema_json, &json!(self.spec.fields()))
            .ok_or_else(|| Error::internal("a new manifest has no header"))?;
        let manifest_length = bytes.len() as i64;
        Ok((bytes, ManifestFile { manifest_length, ..listed }))
    }
}

pub(super) fn new_entry(data_file: DataFile) -> ManifestEntry {
    ManifestEntry {
        status: ManifestStatus::Added,
        snapshot_id: None,
        sequence_number: None,
        file_sequence_number: None,
        data_file,
    }
}

/// Returns the live entries of a manifest, with the numbers that they inherit from it. Another manifest can take them as they are.
pub(super) fn decode(
    bytes: &[u8],
    listed: &ManifestFile,
    schema: Option<Value>,
) -> Result<Vec<ManifestEntry>> {
    let bytes = avro_header::for_library(bytes, schema)
        .ok_or_else(|| Error::user("its header is not that of a manifest"))?;
    let (stored, _) = Manifest::parse_avro(&bytes).map_err(Error::user)?.into_parts();

    let mut next_row = listed.first_row_id;
    let mut entries = Vec::new();
    for mut entry in stored.into_iter().filter(|entry| entry.is_alive()).map(Arc::unwrap_or_clone) {
        entry.status = ManifestStatus::Existing;
        entry.snapshot_id.get_or_insert(listed.added_snapshot_id);
        entry.sequence_number.get_or_insert(listed.sequence_number);
        entry.file_sequence_number.get_or_insert(listed.sequence_number);

        if let (Some(first), None) = (next_row, entry.data_file.first_row_id()) {
            next_row = first.checked_add(entry.record_count());
            entry.data_file = copy_of(&entry.data_file)
                .first_row_id(Some(first as i64))
                .build()
                .map_err(Error::internal)?;
        }
        entries.push(entry);
    }
    Ok(entries)
}

/// The library has no other way to change the description of a file.
fn copy_of(file: &DataFile) -> DataFileBuilder {
    let mut copy = DataFileBuilder::default();
    copy.content(file.content_type())
        .file_path(file.file_path().to_owned())
        .file_format(file.file_format())
        .partition(file.partition().clone())
        .record_count(file.record_count())
        .file_size_in_bytes(file.file_size_in_bytes())
        .column_sizes(file.column_sizes().clone())
        .value_counts(file.value_counts().clone())
        .null_value_counts(file.null_value_counts().clone())
        .nan_value_counts(file.nan_value_counts().clone())
        .lower_bounds(file.lower_bounds().clone())
        .upper_bounds(file.upper_bounds().clone())
        .key_metadata(file.key_metadata().map(Vec::from))
        .split_offsets(file.split_offsets().map(Vec::from))
        .equality_ids(file.equality_ids())
        .first_row_id(file.first_row_id())
        .referenced_data_file(file.referenced_data_file())
        .content_offset(file.content_offset())
        .content_size_in_bytes(file.content_size_in_bytes());

    if let Some(order) = file.sort_order_id() {
        copy.sort_order_id(order);
    }
    copy
}
