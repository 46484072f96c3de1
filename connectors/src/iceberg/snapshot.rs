//! Writes the manifests of a snapshot that adds data files and delete files.

use super::deletes::Deletes;
use super::layout::Layout;
use super::table::{Table, complete};
use iceberg::io::FileIO;
use iceberg::spec::{
    DataFile, FormatVersion, ManifestContentType, ManifestFile, ManifestListWriter, ManifestWriter,
    ManifestWriterBuilder, PartitionSpecRef, SchemaRef, SnapshotSummaryCollector,
};
use serde_json::{Value, json};
use std::collections::HashMap;
use tidegate_engine::clock::Clock;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::hash::random;

/// Each query reads the manifests, so small ones are merged at the number in this property of the table.
const MERGE_COUNT: &str = "commit.manifest.min-count-to-merge";
const DEFAULT_MERGE_COUNT: usize = 100;
const SMALL_MANIFEST_BYTES: i64 = 1 << 20;
/// Bounds the memory of a merge.
const MERGED_BYTES: i64 = 8 << 20;

/// The sequence number of a file that gets that of its snapshot.
const INHERITED: i64 = -1;

/// The counts in a snapshot's summary, each as `added-..` and as `total-..`.
const COUNTS: [&str; 6] =
    ["records", "data-files", "files-size", "delete-files", "position-deletes", "equality-deletes"];

pub(super) struct NewSnapshot<'a> {
    table: &'a Table,
    layout: &'a Layout,
    /// The library writes files here, under their final names.
    memory: FileIO,
    pub id: i64,
    /// The number of its manifests.
    pub manifests: usize,
}

impl<'a> NewSnapshot<'a> {
    pub fn new(table: &'a Table, layout: &'a Layout) -> Self {
        NewSnapshot {
            table,
            layout,
            memory: FileIO::new_with_memory(),
            id: (random() >> 1) as i64,
            manifests: 0,
        }
    }

    /// Stores the manifests for the table's files and these. Returns the snapshot for the catalog.
    pub fn add(&mut self, files: Vec<DataFile>, deletes: Deletes) -> Result<Value> {
        let metadata = &self.table.metadata;
        let mut snapshot = json!({
            "snapshot-id": self.id,
            "sequence-number": metadata.next_sequence_number(),
            // Catalogs refuse a snapshot from a clock that is behind.
            "timestamp-ms": Clock::System.now().0.max(metadata.last_updated_ms()),
            "schema-id": metadata.current_schema_id(),
            "summary": self.summary(&files, &deletes)?,
        });

        if let Some(parent) = metadata.current_snapshot_id() {
            snapshot["parent-snapshot-id"] = parent.into();
        }

        let mut manifests = Vec::new();
        if !files.is_empty() {
            manifests.push(self.new_manifest(
                ManifestContentType::Data,
                &self.layout.spec,
                files,
            )?);
        }
        for (spec_id, files) in deletes {
            manifests.push(self.new_manifest(
                ManifestContentType::Deletes,
                self.spec(spec_id)?,
                files,
            )?);
        }

        let mut earlier = self.table.manifests()?;
        if self.is_merge_due(&earlier, manifests.len()) {
            self.merge_small_ones(&mut earlier, ManifestContentType::Data);
            self.merge_small_ones(&mut earlier, ManifestContentType::Deletes);
        }
        manifests.extend(earlier);

        self.manifests = manifests.len();
        self.store_list(manifests, &mut snapshot)?;
        Ok(snapshot)
    }

    fn spec(&self, id: i32) -> Result<&PartitionSpecRef> {
        self.table.metadata.partition_spec_by_id(id).ok_or_else(|| {
            Error::user(format_args!(
                "the table {} has files of the unknown partitioning {id}",
                self.table.name
            ))
        })
    }

    fn new_manifest(
        &self,
        content: ManifestContentType,
        spec: &PartitionSpecRef,
        files: Vec<DataFile>,
    ) -> Result<ManifestFile> {
        let mut writer = self.manifest_writer(content, spec)?;
        for file in files {
            writer.add_file(file, INHERITED).map_err(Error::internal)?;
        }
        self.store_manifest(writer)
    }

    /// Returns a schema that has the columns of a partitioning. They may have been dropped or added since the attempt began.
    fn schema_for(&self, spec: &PartitionSpecRef) -> SchemaRef {
        let mut schemas =
            [&self.layout.schema].into_iter().chain(self.table.metadata.schemas_iter());
        let has_columns = |schema: &&SchemaRef| {
            spec.fields().iter().all(|field| schema.field_by_id(field.source_id).is_some())
        };
        schemas.find(has_columns).unwrap_or(&self.layout.schema).clone()
    }

    fn summary(&self, files: &[DataFile], deletes: &Deletes) -> Result<HashMap<String, String>> {
        let mut collector = SnapshotSummaryCollector::default();
        for file in files {
            collector.add_file(file, self.layout.schema.clone(), self.layout.spec.clone());
        }
        for (spec_id, files) in deletes {
            let spec = self.spec(*spec_id)?;
            files
                .iter()
                .for_each(|file| collector.add_file(file, self.schema_for(spec), spec.clone()));
        }

        let mut summary = collector.build();
        let operation = if deletes.is_empty() { "append" } else { "overwrite" };
        summary.insert("operation".to_owned(), operation.to_owned());

        let parent = self
            .table
            .metadata
            .current_snapshot()
            .map(|parent| &parent.summary().additional_properties);
        let number =
            |summary: &HashMap<String, String>, name: &str| summary.get(name)?.parse::<u64>().ok();
        for count in COUNTS {
            let total = format!("total-{count}");
            let added = number(&summary, &format!("added-{count}")).unwrap_or(0);
            if let Some(before) = parent.map_or(Some(0), |parent| number(parent, &total)) {
                summary.insert(total, before.saturating_add(added).to_string());
            }
        }
        Ok(summary)
    }

    fn is_small(&self, manifest: &ManifestFile) -> bool {
        manifest.partition_spec_id == self.layout.spec.spec_id()
            && manifest.manifest_length < SMALL_MANIFEST_BYTES
    }

    fn is_merge_due(&self, earlier: &[ManifestFile], added: usize) -> bool {
        // In version 3, the ids of rows depend on their manifest. An older schema would lose the statistics of newer columns.
        let metadata = &self.table.metadata;
        let can_merge = metadata.format_version() < FormatVersion::V3
            && metadata.current_schema_id() == self.layout.schema.schema_id();

        let limit = metadata
            .properties()
            .get(MERGE_COUNT)
            .and_then(|count| count.parse().ok())
            .unwrap_or(DEFAULT_MERGE_COUNT);
        can_merge
            && earlier.iter().filter(|manifest| self.is_small(manifest)).count() + added > limit
    }

    fn merge_small_ones(&self, manifests: &mut Vec<ManifestFile>, content: ManifestContentType) {
        let mut bytes = 0;
        let mut small = Vec::from_iter(manifests.extract_if(.., |manifest| {
            let is_wanted =
                manifest.content == content && self.is_small(manifest) && bytes < MERGED_BYTES;
            bytes += if is_wanted { manifest.manifest_length } else { 0 };
            is_wanted
        }));

        if small.len() > 1 {
            match self.merge(&small, content) {
                Ok(merged) => small = vec![merged],
                Err(error) => {
                    tracing::warn!(%error, "could not merge the manifests of {}", self.table.name)
                }
            }
        }
        manifests.extend(small);
    }

    fn merge(
        &self,
        manifests: &[ManifestFile],
        content: ManifestContentType,
    ) -> Result<ManifestFile> {
        let mut writer = self.manifest_writer(content, &self.layout.spec)?;
        for listed in manifests {
            for entry in self.table.live_entries(listed)? {
                // An entry without these numbers has those of its manifest.
                let snapshot = entry.snapshot_id.unwrap_or(listed.added_snapshot_id);
                let sequence = entry.sequence_number.unwrap_or(listed.sequence_number);
                let file_sequence = entry.file_sequence_number.unwrap_or(sequence);
                writer
                    .add_existing_file(
                        entry.data_file.clone(),
                        snapshot,
                        sequence,
                        Some(file_sequence),
                    )
                    .map_err(Error::user)?;
            }
        }
        self.store_manifest(writer)
    }

    fn manifest_writer(
        &self,
        content: ManifestContentType,
        spec: &PartitionSpecRef,
    ) -> Result<ManifestWriter> {
        let output = self
            .memory
            .new_output(format!(
                "{}/{}-{:016x}.avro",
                self.table.metadata_folder(),
                self.id,
                random()
            ))
            .map_err(Error::internal)?;
        let builder = ManifestWriterBuilder::new(
            output,
            Some(self.id),
            self.schema_for(spec),
            (**spec).clone(),
        );

        Ok(match self.table.metadata.format_version() {
            FormatVersion::V1 => builder.build_v1(),
            FormatVersion::V2 if content == ManifestContentType::Deletes => {
                builder.build_v2_deletes()
            }
            FormatVersion::V2 => builder.build_v2_data(),
            FormatVersion::V3 => builder.build_v3_data(),
        })
    }

    fn store_manifest(&self, writer: ManifestWriter) -> Result<ManifestFile> {
        let manifest = complete(writer.write_manifest_file())?;
        self.upload(&manifest.manifest_path)?;
        Ok(manifest)
    }

    /// Stores the list of manifests, and names it in the snapshot.
    fn store_list(&self, manifests: Vec<ManifestFile>, snapshot: &mut Value) -> Result {
        let metadata = &self.table.metadata;
        let url = format!("{}/snap-{}.avro", self.table.metadata_folder(), self.id);
        let output = complete(self.memory.new_output(&url).map_err(Error::internal)?.writer())?;

        let parent = metadata.current_snapshot_id();
        let sequence = metadata.next_sequence_number();
        let mut writer = match metadata.format_version() {
            FormatVersion::V1 => ManifestListWriter::v1(output, self.id, parent),
            FormatVersion::V2 => ManifestListWriter::v2(output, self.id, parent, sequence),
            FormatVersion::V3 => ManifestListWriter::v3(
                output,
                self.id,
                parent,
                sequence,
                Some(metadata.next_row_id()),
            ),
        };
        writer.add_manifests(manifests.into_iter()).map_err(Error::internal)?;

        if let Some(next_row) = writer.next_row_id() {
            snapshot["first-row-id"] = metadata.next_row_id().into();
            snapshot["added-rows"] = (next_row - metadata.next_row_id()).into();
        }
        snapshot["manifest-list"] = url.as_str().into();
        complete(writer.close())?;
        self.upload(&url)
    }

    fn upload(&self, url: &str) -> Result {
        let bytes = complete(self.memory.new_input(url).map_err(Error::internal)?.read())?;
        self.table.write(url, bytes.into())
    }
}
