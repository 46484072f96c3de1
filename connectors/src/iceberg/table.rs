//! One version of a table, and the access to its files that the catalog has handed out with it.

use crate::files::source::objects::is_object;
use crate::kit::bucket::{Bucket, failure, wait};
use bytes::Bytes;
use iceberg::spec::{
    FormatVersion, Manifest, ManifestEntryRef, ManifestFile, ManifestList, TableMetadata,
};
use serde::Deserialize;
use serde_json::{Map, Value};
use std::ops::ControlFlow::Continue;
use std::sync::OnceLock;
use tidegate_engine::error::{Error, Result};
use tidegate_object_storage::environment;

/// Iceberg's settings for stores, and the variables with the same meaning.
const VARIABLES: [(&str, &str); 7] = [
    ("s3.access-key-id", "AWS_ACCESS_KEY_ID"),
    ("s3.secret-access-key", "AWS_SECRET_ACCESS_KEY"),
    ("s3.session-token", "AWS_SESSION_TOKEN"),
    ("s3.endpoint", "AWS_ENDPOINT_URL_S3"),
    ("client.region", "AWS_REGION"),
    ("s3.region", "AWS_REGION"),
    ("gcs.oauth2.token", "GOOGLE_BEARER_TOKEN"),
];

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Loaded {
    metadata: Value,
    #[serde(default)]
    config: Value,
    storage_credentials: Option<Vec<Credentials>>,
}

#[derive(Deserialize)]
struct Credentials {
    prefix: String,
    config: Value,
}

pub(super) struct Table {
    pub name: String,
    pub metadata: TableMetadata,
    main_branch: Map<String, Value>,
    /// The variables that replace those of the environment.
    variables: Vec<(String, String)>,
    /// The client for the table's location, if it has its own variables.
    bucket: OnceLock<Bucket>,
}

impl Table {
    /// Reads the answer of a catalog.
    pub fn parse(name: &str, answer: &[u8], defaults: &Value) -> Result<Self> {
        let refuse = |reason: &dyn std::fmt::Display| {
            Error::user(format_args!("could not use the table {name}: {reason}"))
        };
        let Loaded { metadata, config, storage_credentials } =
            serde_json::from_slice(answer).map_err(|error| refuse(&error))?;
        let main_branch = metadata["refs"]["main"].as_object().cloned().unwrap_or_default();
        let metadata = TableMetadata::deserialize(metadata).map_err(|error| refuse(&error))?;

        let location = metadata.location();
        if !is_object(location.as_ref()) {
            return Err(refuse(&format_args!(
                "it is in {location}, and only tables in buckets are supported"
            )));
        }
        if metadata.properties().contains_key("encryption.key-id") {
            return Err(refuse(&"encrypted tables are not supported"));
        }

        let closest = storage_credentials
            .iter()
            .flatten()
            .filter(|credentials| format!("{location}/").starts_with(&credentials.prefix))
            .max_by_key(|credentials| credentials.prefix.len());
        let variables = [defaults, &config]
            .into_iter()
            .chain(closest.map(|credentials| &credentials.config))
            .flat_map(variables_of)
            .collect();
        Ok(Table {
            name: name.to_owned(),
            metadata,
            main_branch,
            variables,
            bucket: OnceLock::new(),
        })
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
        self.list(&format!("{}/_tidegate", self.data_folder())).map(drop)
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
        let Some(snapshot) = self.metadata.current_snapshot() else { return Ok(Vec::new()) };

        let url = snapshot.manifest_list();
        let list =
            ManifestList::parse_with_version(&self.read(url)?, self.metadata.format_version())
                .map_err(damaged(url))?;
        Ok(list.consume_entries().into_iter().collect())
    }

    pub fn live_entries(
        &self,
        manifest: &ManifestFile,
    ) -> Result<impl Iterator<Item = ManifestEntryRef>> {
        let url = &manifest.manifest_path;
        let (entries, _) =
            Manifest::parse_avro(&self.read(url)?).map_err(damaged(url))?.into_parts();
        Ok(entries.into_iter().filter(|entry| entry.is_alive()))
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
            None => format!("{}/{default}", self.metadata.location().trim_end_matches('/')),
        }
    }

    /// Sends requests about a file or a folder. `action` names them in errors.
    pub fn access<R>(
        &self,
        action: &str,
        url: &str,
        requests: impl FnOnce(Bucket) -> std::io::Result<R>,
    ) -> Result<R> {
        let open =
            || Bucket::with_variables(url, &[environment(), self.variables.clone()].concat());
        let bucket = match self.bucket.get() {
            _ if self.variables.is_empty() => Bucket::of(url),
            _ if !url.starts_with(self.metadata.location()) => open(),
            Some(bucket) => Ok(bucket.clone()),
            None => open().map(|bucket| self.bucket.get_or_init(|| bucket).clone()),
        };
        bucket.and_then(requests).map_err(failure(action, url))
    }

    pub fn read(&self, url: &str) -> Result<Bytes> {
        self.access("read", url, |bucket| wait(bucket.fetch(url, None))?)
    }

    pub fn write(&self, url: &str, bytes: Vec<u8>) -> Result {
        self.access("write", url, |bucket| bucket.put(url, bytes))
    }

    /// Deletes a file that nothing refers to. If that fails, it stays until the table's orphans are removed.
    pub fn discard(&self, url: &str) {
        let _ = self.access("delete", url, |bucket| bucket.delete(url));
    }

    pub fn list(&self, folder: &str) -> Result<Vec<String>> {
        let mut urls = Vec::new();
        let add = |url, _| {
            urls.push(url);
            Continue(())
        };
        self.access("list", folder, |bucket| bucket.list(folder, None, add))?;
        Ok(urls)
    }
}

fn damaged(url: &str) -> impl Fn(iceberg::Error) -> Error {
    move |error| Error::user(format_args!("could not read {url}: {error}"))
}

fn variables_of(config: &Value) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    if config["s3.access-key-id"].is_string() {
        // The token of other keys would make these invalid.
        variables.push(("AWS_SESSION_TOKEN", ""));
    }
    variables.extend(
        VARIABLES
            .iter()
            .filter_map(|(setting, variable)| Some((*variable, config[setting].as_str()?))),
    );

    // Azure's setting ends with the name of the account.
    let signatures = config
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(setting, _)| setting.starts_with("adls.sas-token."));
    variables.extend(
        signatures.filter_map(|(_, token)| Some(("AZURE_STORAGE_SAS_TOKEN", token.as_str()?))),
    );

    variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Waits for work of the library on local files or in memory.
pub(super) fn complete<T: Send>(
    work: impl Future<Output = iceberg::Result<T>> + Send,
) -> Result<T> {
    wait(work).map_err(Error::external)?.map_err(Error::external)
}
