//! One version of a table.

use super::dialect;
use super::history::History;
use super::partitioning::{self, Partitioning};
use super::store::{Credentials, Store};
use crate::files::source::objects::is_object;
use crate::kit::bucket::explained;
use iceberg::spec::{
    FormatVersion, ManifestEntry, ManifestFile, ManifestList, NestedField, PartitionSpec,
    TableMetadata,
};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use tidegate_engine::error::{Error, ErrorKind, Result};

/// The parts of the metadata that grow with each commit. As trees, they would take ten times their size.
const PARTS_OF_HISTORY: [&str; 5] =
    ["snapshots", "snapshot-log", "metadata-log", "statistics", "partition-statistics"];

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Loaded<'a> {
    #[serde(borrow)]
    metadata: BTreeMap<String, &'a RawValue>,
    #[serde(default)]
    config: Value,
    storage_credentials: Option<Vec<Credentials>>,
}

impl Loaded<'_> {
    /// Returns the metadata with no snapshot but the current one.
    fn present(&self, history: &History) -> serde_json::Result<Value> {
        let mut present = json!({});
        for (name, part) in
            self.metadata.iter().filter(|(name, _)| !PARTS_OF_HISTORY.contains(&name.as_str()))
        {
            present[name] = serde_json::from_str(part.get())?;
        }

        if let Some(position) = history.position_of_current() {
            let snapshots: Vec<&RawValue> = serde_json::from_str(self.metadata["snapshots"].get())?;
            present["snapshots"] = json!([snapshots[position]]);
            // Some writers leave out the operation, which the library demands and the sink doesn't read.
            present["snapshots"][0]["summary"]["operation"] = "overwrite".into();
            // A snapshot from format version 1 lacks it, also after an upgrade.
            present["snapshots"][0]["sequence-number"] =
                history.snapshots[position].sequence_number.into();
        }
        Ok(present)
    }
}

pub(super) struct Table {
    pub name: String,
    /// It has only the current snapshot, and its schemas are in the library's [dialect].
    pub metadata: TableMetadata,
    /// It may have only the newest snapshot of each branch and tag.
    pub history: History,
    pub store: Store,
    /// The token for commits to this table, if it has its own.
    pub token: Option<String>,
    schemas: Vec<Value>,
    main_branch: Map<String, Value>,
}

impl Table {
    /// Reads the answer of a catalog.
    pub fn parse(name: &str, answer: &[u8], defaults: &Value) -> Result<Self> {
        let refuse = |reason: &dyn std::fmt::Display| {
            Error::user(format_args!("could not use the table {name}: {reason}"))
        };
        let table = Table::decode(name, answer, defaults).map_err(|error| refuse(&error))?;

        let location = table.metadata.location();
        if !is_object(location.as_ref()) {
            return Err(refuse(&format_args!(
                "it is in {location}, and only tables in buckets are supported"
            )));
        }
        if table.metadata.properties().contains_key("encryption.key-id") {
            return Err(refuse(&"encrypted tables are not supported"));
        }
        Ok(table)
    }

    fn decode(name: &str, answer: &[u8], defaults: &Value) -> serde_json::Result<Self> {
        let loaded: Loaded<'_> = serde_json::from_slice(answer)?;
        let history = History::parse(answer)?;
        let mut metadata = loaded.present(&history)?;
        let main_branch = metadata["refs"].take()["main"].as_object().cloned().unwrap_or_default();

        // Format version 1 may have a single schema.
        let single = metadata["schema"].take();
        if !metadata["schemas"].is_array() {
            metadata["current-schema-id"] = single["schema-id"].as_i64().unwrap_or(0).into();
        }
        let schemas = metadata["schemas"].as_array().cloned().unwrap_or(vec![single]);
        metadata["schemas"] = schemas.iter().cloned().map(dialect::for_library).collect();

        let Loaded { config, storage_credentials, .. } = loaded;
        Ok(Table {
            name: name.to_owned(),
            metadata: TableMetadata::deserialize(metadata)?,
            history,
            store: Store::new([defaults, &config], storage_credentials.unwrap_or_default()),
            token: config["token"].as_str().map(str::to_owned),
            schemas,
            main_branch,
        })
    }

    /// Returns the numbers on which a new snapshot depends.
    pub fn version(&self) -> (Option<i64>, i64) {
        (self.metadata.current_snapshot_id(), self.metadata.last_sequence_number())
    }

    pub fn property<T: FromStr>(&self, name: &str) -> Option<T> {
        self.history.property(name)
    }

    /// Returns the current schema as the catalog has it.
    pub fn schema(&self) -> Value {
        let id = self.metadata.current_schema_id();
        let has_id = |schema: &&Value| schema["schema-id"].as_i64().unwrap_or(0) == i64::from(id);
        self.schemas.iter().find(has_id).cloned().unwrap_or_default()
    }

    /// Returns a partitioning with the current schema, to which it adds the dropped columns that it needs.
    pub fn partitioning(&self, id: i32) -> Result<Partitioning> {
        let spec = self.metadata.partition_spec_by_id(id).ok_or_else(|| {
            Error::user(format_args!(
                "the table {} has files of the unknown partitioning {id}",
                self.name
            ))
        })?;

        let mut schema = self.schema();
        let sources: BTreeSet<_> = spec.fields().iter().map(|field| field.source_id).collect();
        if let Some(columns) = schema["fields"].as_array_mut() {
            columns.extend(sources.into_iter().filter_map(|id| self.dropped_column(id)));
        }
        Partitioning::new(schema, PartitionSpec::clone(spec))
    }

    /// Returns the last form of a column, if it was dropped. Its name may be in use again.
    fn dropped_column(&self, id: i32) -> Option<Value> {
        if self.metadata.current_schema().field_by_id(id).is_some() {
            return None;
        }

        let forms = self.schemas.iter().filter_map(|schema| {
            Some((schema["schema-id"].as_i64(), dialect::type_of(schema, id)?))
        });
        let (_, last) = forms.max_by_key(|(schema, _)| *schema)?;
        Some(json!({ "id": id, "name": format!("_dropped_{id}"), "required": false, "type": last }))
    }

    /// Returns the names that a column has in files without ids.
    pub fn imported_names(&self, column: &NestedField) -> Vec<String> {
        let Some(Value::Array(mapping)) = self.property("schema.name-mapping.default") else {
            return vec![column.name.clone()];
        };
        let entry = mapping.iter().find(|entry| entry["field-id"] == column.id);
        entry.and_then(|entry| Vec::deserialize(&entry["names"]).ok()).unwrap_or_default()
    }

    /// Returns the requirement that no other snapshot has come first.
    pub fn same_main_branch(&self) -> Value {
        json!({ "type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": self.metadata.current_snapshot_id() })
    }

    /// Returns the error for a commit that has come too late.
    pub fn conflict(&self) -> Error {
        Error::external(format_args!("another writer has changed the table {} first", self.name))
    }

    /// Returns the update that makes a snapshot the current one, and keeps the branch's rules for expiry.
    pub fn move_main_branch(&self, snapshot: i64) -> Value {
        let mut update = self.main_branch.clone();
        let changes = [("action", "set-snapshot-ref"), ("ref-name", "main"), ("type", "branch")];
        update.extend(changes.map(|(name, value)| (name.to_owned(), value.into())));
        update.insert("snapshot-id".to_owned(), snapshot.into());
        update.into()
    }

    /// Fails if the bucket refuses the keys.
    pub fn check_access(&self) -> Result {
        let folder = self.own_folder();
        match self.store.list(&folder) {
            // A listing leaves no trace, but the sink needs no right to it.
            Err(refusal) if refusal.kind() != ErrorKind::External => {
                let probe = format!("{folder}/probe");
                self.store.write(&probe, Vec::new())?;
                self.store.discard(&[probe]);
                Ok(())
            }
            listed => listed.map(drop),
        }
    }

    /// Fails unless the table takes files of deleted positions.
    pub fn check_upserts(&self) -> Result {
        match self.metadata.format_version() {
            FormatVersion::V2 => Ok(()),
            version => Err(Error::user(format_args!(
                "could not upsert into the table {}: it has format {version}; use a table with format-version 2",
                self.name
            ))),
        }
    }

    /// Returns the manifests of the current snapshot.
    pub fn manifests(&self) -> Result<Vec<ManifestFile>> {
        self.metadata
            .current_snapshot()
            .map_or(Ok(Vec::new()), |snapshot| self.manifests_in(snapshot.manifest_list()))
    }

    pub fn manifests_in(&self, url: &str) -> Result<Vec<ManifestFile>> {
        let bytes = self.store.read(url)?;
        // For version 1, the library knows the counts of files only by their old names, and would drop those of Java.
        let version = self.metadata.format_version();
        let list = ManifestList::parse_with_version(&bytes, version.max(FormatVersion::V2))
            .or_else(|_| ManifestList::parse_with_version(&bytes, version))
            .map_err(|error| Error::user(format_args!("could not read {url}: {error}")))?;
        Ok(list.consume_entries().into_iter().collect())
    }

    pub fn live_entries(&self, manifest: &ManifestFile) -> Result<Vec<ManifestEntry>> {
        let url = &manifest.manifest_path;
        let bytes = self.store.read(url)?;

        // Some versions of DuckDB have put another schema than the table's into the header.
        let entries = partitioning::decode(&bytes, manifest, None).or_else(|_| {
            let schema = self.partitioning(manifest.partition_spec_id)?.schema_json;
            partitioning::decode(&bytes, manifest, Some(schema))
        });
        entries.map_err(|error| explained(format_args!("could not read {url}"), &error))
    }

    /// Returns the folder for the sink's files that no snapshot has.
    pub fn own_folder(&self) -> String {
        format!("{}/_tidegate", self.data_folder())
    }

    pub fn data_folder(&self) -> String {
        self.folder("write.data.path", "data")
    }

    pub fn metadata_folder(&self) -> String {
        self.folder("write.metadata.path", "metadata")
    }

    fn folder(&self, property: &str, default: &str) -> String {
        match self.metadata.properties().get(property) {
            Some(folder) => folder.trim_end_matches('/').to_owned(),
            None => self.default_folder(default),
        }
    }

    /// Returns a folder within the table's location, which it uses unless a property names another.
    pub fn default_folder(&self, name: &str) -> String {
        format!("{}/{name}", self.metadata.location().trim_end_matches('/'))
    }
}
