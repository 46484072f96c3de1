//! Writes the manifests of a snapshot that adds and removes files.

use super::history::Order;
use super::inventory::{Listed, Partition};
use super::partitioning::{NewManifest, new_entry};
use super::store::{complete, in_parallel};
use super::summary::Summary;
use super::table::Table;
use iceberg::io::FileIO;
use iceberg::spec::{
    DataContentType, DataFile, FormatVersion, ManifestContentType, ManifestEntry, ManifestFile,
    ManifestListWriter, ManifestStatus,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashSet};
use tidegate_engine::clock::Clock;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::hash::random;

/// Each query reads the manifests, so small ones are merged at the number in this property of the table.
const MERGE_COUNT: &str = "commit.manifest.min-count-to-merge";
const DEFAULT_MERGE_COUNT: usize = 100;
const SMALL_MANIFEST_BYTES: i64 = 1 << 20;
/// Bounds the memory of a merge.
const MERGED_BYTES: i64 = 4 << 20;

/// The files that can share a manifest: the id of their partitioning, and `true` for deletes.
type Kind = (i32, bool);

pub(super) struct NewSnapshot<'a> {
    pub table: &'a Table,
    pub id: i64,
    pub order: Order,
    /// The manifests of the parent, until the snapshot is stored.
    pub manifests: Vec<ManifestFile>,
    /// The files that are of no use without this very snapshot.
    pub own_files: Vec<String>,
    added: BTreeMap<Kind, Vec<DataFile>>,
    removed: HashSet<String>,
    /// The positions of the manifests with removed files.
    outdated: HashSet<usize>,
    summary: Summary,
}

impl<'a> NewSnapshot<'a> {
    pub fn new(table: &'a Table) -> Result<Self> {
        // Catalogs refuse a snapshot from a clock that is behind.
        let time = Clock::System.now().0.max(table.metadata.last_updated_ms());
        Ok(NewSnapshot {
            table,
            id: (random() >> 1) as i64,
            order: (table.metadata.next_sequence_number(), time),
            manifests: table.manifests()?,
            own_files: Vec::new(),
            added: BTreeMap::new(),
            removed: HashSet::new(),
            outdated: HashSet::new(),
            summary: Summary::default(),
        })
    }

    pub fn add(&mut self, spec: i32, file: DataFile) {
        self.added
            .entry((spec, file.content_type() != DataContentType::Data))
            .or_default()
            .push(file);
    }

    /// Adds a file that was written for this snapshot.
    pub fn add_own(&mut self, spec: i32, file: DataFile) {
        self.own_files.push(file.file_path().to_owned());
        self.add(spec, file);
    }

    pub fn remove(&mut self, file: &Listed) {
        self.removed.insert(file.url.clone());
        self.outdated.insert(file.manifest);
    }

    pub fn added_files(&self) -> impl Iterator<Item = &DataFile> {
        self.added.values().flatten()
    }

    pub fn added_partitions(&self) -> Result<HashSet<Partition>> {
        let mut partitions = HashSet::new();
        for ((spec, _), files) in &self.added {
            let partitioning = self.table.partitioning(*spec)?;
            partitions
                .extend(files.iter().map(|file| (*spec, partitioning.widen(file.partition()))));
        }
        Ok(partitions)
    }

    /// Stores the manifests. Returns the snapshot for the catalog.
    pub fn store(&mut self) -> Result<Value> {
        let (mut outdated, mut kept) = (Vec::new(), Vec::new());
        for (position, manifest) in std::mem::take(&mut self.manifests).into_iter().enumerate() {
            if self.outdated.contains(&position) {
                outdated.push(manifest);
            } else if manifest.has_added_files() || manifest.has_existing_files() {
                kept.push(manifest);
            }
        }

        for group in groups_of(outdated) {
            // A large manifest takes no new files, or it would grow without end.
            let has_room = group.iter().all(is_small);
            let added = has_room
                .then(|| self.added.remove(&kind_of(&group[0])))
                .flatten()
                .unwrap_or_default();
            self.write_manifest(kind_of(&group[0]), added, &group)?;
        }
        for (kind, added) in std::mem::take(&mut self.added) {
            self.write_manifest(kind, added, &[])?;
        }
        self.merge_small_ones(&mut kept);
        self.manifests.extend(kept);

        let metadata = &self.table.metadata;
        let mut snapshot = json!({
            "snapshot-id": self.id,
            "sequence-number": self.order.0,
            "timestamp-ms": self.order.1,
            "schema-id": metadata.current_schema_id(),
            "summary": self.summary.after(metadata.current_snapshot().map(|parent| parent.summary())),
        });
        if let Some(parent) = metadata.current_snapshot_id() {
            snapshot["parent-snapshot-id"] = parent.into();
        }
        self.store_list(&mut snapshot)?;
        Ok(snapshot)
    }

    fn merge_small_ones(&mut self, kept: &mut Vec<ManifestFile>) {
        let limit = self.table.property(MERGE_COUNT).unwrap_or(DEFAULT_MERGE_COUNT);
        if kept.iter().filter(|manifest| is_small(manifest)).count() + self.manifests.len() <= limit
        {
            return;
        }

        for group in groups_of(kept.extract_if(.., |manifest| is_small(manifest)).collect()) {
            if group.len() == 1 {
                kept.extend(group);
            } else if let Err(error) = self.write_manifest(kind_of(&group[0]), Vec::new(), &group) {
                tracing::warn!(%error, "could not merge the manifests of {}", self.table.name);
                kept.extend(group);
            }
        }
    }

    /// Writes a manifest with new files, and with those of earlier manifests.
    fn write_manifest(
        &mut self,
        (spec, has_deletes): Kind,
        added: Vec<DataFile>,
        earlier: &[ManifestFile],
    ) -> Result {
        let table = self.table;
        let mut entries: Vec<ManifestEntry> = added.into_iter().map(new_entry).collect();
        entries.extend(
            in_parallel(earlier, |manifest| table.live_entries(manifest))?.into_iter().flatten(),
        );
        for entry in &mut entries {
            if self.removed.contains(entry.file_path()) {
                entry.status = ManifestStatus::Deleted;
            }
            self.summary.count(entry);
        }

        let manifest = NewManifest {
            url: format!("{}/{}-{:016x}.avro", table.metadata_folder(), self.id, random()),
            snapshot: self.id,
            version: table.metadata.format_version(),
            content: if has_deletes {
                ManifestContentType::Deletes
            } else {
                ManifestContentType::Data
            },
        };
        let (bytes, listed) = table.partitioning(spec)?.encode(&manifest, entries)?;
        self.upload(manifest.url, bytes)?;
        self.manifests.push(listed);
        Ok(())
    }

    /// Stores the list of manifests, and names it in the snapshot.
    fn store_list(&mut self, snapshot: &mut Value) -> Result {
        let metadata = &self.table.metadata;
        let url = format!("{}/snap-{}.avro", self.table.metadata_folder(), self.id);
        let memory = FileIO::new_with_memory();
        let output = complete(memory.new_output(&url).map_err(Error::internal)?.writer())?;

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
        writer.add_manifests(self.manifests.iter().cloned()).map_err(Error::internal)?;

        if let Some(next_row) = writer.next_row_id() {
            snapshot["first-row-id"] = metadata.next_row_id().into();
            snapshot["added-rows"] = (next_row - metadata.next_row_id()).into();
        }
        snapshot["manifest-list"] = url.as_str().into();
        complete(writer.close())?;

        let bytes = complete(memory.new_input(&url).map_err(Error::internal)?.read())?;
        self.upload(url, bytes.into())
    }

    fn upload(&mut self, url: String, bytes: Vec<u8>) -> Result {
        self.table.store.write(&url, bytes)?;
        self.own_files.push(url);
        Ok(())
    }
}

fn is_small(manifest: &ManifestFile) -> bool {
    manifest.manifest_length < SMALL_MANIFEST_BYTES
}

fn kind_of(manifest: &ManifestFile) -> Kind {
    (manifest.partition_spec_id, manifest.content == ManifestContentType::Deletes)
}

/// Returns the groups of manifests that each become one.
fn groups_of(mut manifests: Vec<ManifestFile>) -> Vec<Vec<ManifestFile>> {
    manifests.sort_by_key(kind_of);
    let mut bytes = 0;
    let groups = manifests.chunk_by(|previous, next| {
        bytes += previous.manifest_length;
        let joins =
            kind_of(previous) == kind_of(next) && bytes + next.manifest_length <= MERGED_BYTES;
        if !joins {
            bytes = 0;
        }
        joins
    });
    groups.map(Vec::from).collect()
}
