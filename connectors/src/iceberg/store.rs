//! The access to the files of a table, with the keys that its catalog has handed out.

use crate::kit::bucket::{Bucket, failure, wait};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::ControlFlow::Continue;
use std::thread;
use tidegate_engine::error::{Error, Result, catch};
use tidegate_engine::location::split_key;
use tidegate_engine::sync::Mutex;
use tidegate_object_storage::environment;

/// Most of the time for a small file is the latency of the store.
const CONCURRENT_FILES: usize = 4;

/// A setting of our own: `true` if the name of the bucket must be a part of the endpoint's host.
pub(super) const IS_VIRTUAL_HOSTED: &str = "tidegate.virtual-hosted";

const ENDPOINT: &str = "AWS_ENDPOINT_URL_S3";

/// Iceberg's settings for stores, and the variables with the same meaning.
const VARIABLES: [(&str, &str); 7] = [
    ("s3.access-key-id", "AWS_ACCESS_KEY_ID"),
    ("s3.secret-access-key", "AWS_SECRET_ACCESS_KEY"),
    ("s3.session-token", "AWS_SESSION_TOKEN"),
    ("s3.endpoint", ENDPOINT),
    ("client.region", "AWS_REGION"),
    ("s3.region", "AWS_REGION"),
    ("gcs.oauth2.token", "GOOGLE_BEARER_TOKEN"),
];

#[derive(Deserialize)]
pub(super) struct Credentials {
    prefix: String,
    config: Value,
}

pub(super) struct Store {
    /// The variables that replace those of the environment, for all files.
    variables: Vec<(String, String)>,
    credentials: Vec<Credentials>,
    wants_remote_signing: bool,
    is_virtual_hosted: bool,
    /// The clients with their own variables, by bucket and by the prefix of their keys.
    buckets: Mutex<BTreeMap<(String, Option<String>), Bucket>>,
}

impl Store {
    /// Creates the access with the settings of the catalog, and those of the table.
    pub fn new(settings: [&Value; 2], credentials: Vec<Credentials>) -> Self {
        Store {
            variables: settings.into_iter().flat_map(variables_of).collect(),
            credentials,
            wants_remote_signing: settings
                .iter()
                .any(|config| config["s3.remote-signing-enabled"] == "true"),
            is_virtual_hosted: settings[0][IS_VIRTUAL_HOSTED] == true,
            buckets: Mutex::default(),
        }
    }

    fn bucket(&self, url: &str) -> io::Result<Bucket> {
        let fitting = self.credentials.iter().filter(|keys| url.starts_with(&keys.prefix));
        let closest = fitting.max_by_key(|keys| keys.prefix.len());
        if closest.is_none() && self.variables.is_empty() {
            return Bucket::of(url);
        }

        let name = (split_key(url).0.to_owned(), closest.map(|keys| keys.prefix.clone()));
        let mut buckets = self.buckets.lock();
        if !buckets.contains_key(&name) {
            let own = closest.map(|keys| variables_of(&keys.config)).unwrap_or_default();
            let mut variables = [environment(), self.variables.clone(), own].concat();
            if self.is_virtual_hosted {
                variables.extend(with_bucket_in_host(&variables, &name.0).into_iter().flatten());
            }
            buckets.insert(name.clone(), Bucket::with_variables(url, &variables)?);
        }
        Ok(buckets[&name].clone())
    }

    /// Sends requests about a file or a folder. `action` names them in errors.
    pub fn access<R>(
        &self,
        action: &str,
        url: &str,
        requests: impl FnOnce(Bucket) -> io::Result<R>,
    ) -> Result<R> {
        self.bucket(url).and_then(requests).map_err(|error| {
            if self.wants_remote_signing && error.kind() == ErrorKind::PermissionDenied {
                return Error::user(format_args!(
                    "could not {action} {url}: the catalog asks for remote signing, which is not supported; let it hand out \
                     credentials, or give the job its own keys"
                ));
            }
            failure(action, url)(error)
        })
    }

    pub fn read(&self, url: &str) -> Result<Bytes> {
        self.access("read", url, |bucket| wait(bucket.fetch(url, None))?)
    }

    pub fn write(&self, url: &str, bytes: Vec<u8>) -> Result {
        self.access("write", url, |bucket| bucket.put(url, bytes))
    }

    pub fn delete(&self, url: &str) -> Result {
        self.access("delete", url, |bucket| bucket.delete(url))
    }

    /// Deletes files that nothing refers to. If that fails, they stay until the table's orphans are removed.
    pub fn discard(&self, urls: &[String]) {
        let _ = in_parallel(urls, |url| self.delete(url));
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

    variables.extend(encryption_of(config));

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

/// Returns the variables for the encryption by the store.
fn encryption_of(config: &Value) -> Vec<(&'static str, &str)> {
    let kind = config["s3.sse.type"].as_str().unwrap_or_default().to_lowercase();
    let (algorithm, key_variable) = match kind.as_str() {
        "s3" => ("AES256", None),
        "kms" => ("aws:kms", Some("AWS_SSE_KMS_KEY_ID")),
        "dsse-kms" => ("aws:kms:dsse", Some("AWS_SSE_KMS_KEY_ID")),
        "custom" => ("sse-c", Some("AWS_SSE_CUSTOMER_KEY_BASE64")),
        _ => return Vec::new(),
    };

    let mut variables = vec![("AWS_SERVER_SIDE_ENCRYPTION", algorithm)];
    variables.extend(key_variable.zip(config["s3.sse.key"].as_str()));
    variables
}

/// Returns the variables that move the name of a bucket, such as `s3://lake`, into the host; `None` if that is an IP address.
fn with_bucket_in_host(
    variables: &[(String, String)],
    bucket: &str,
) -> Option<[(String, String); 2]> {
    let (_, endpoint) = variables.iter().rfind(|(name, _)| name == ENDPOINT)?;
    let mut url = reqwest::Url::parse(endpoint).ok()?;
    let (_, bucket) = bucket.split_once("://")?;
    url.set_host(Some(&format!("{bucket}.{}", url.domain()?))).ok()?;

    let endpoint = url.as_str().trim_end_matches('/');
    let both = [(ENDPOINT, endpoint), ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true")];
    Some(both.map(|(name, value)| (name.to_owned(), value.to_owned())))
}

/// Waits for work of the library on local files or in memory.
pub(super) fn complete<T: Send>(
    work: impl Future<Output = iceberg::Result<T>> + Send,
) -> Result<T> {
    wait(work).map_err(Error::external)?.map_err(Error::external)
}

/// Works on several files at a time. Returns the results in their order.
pub(super) fn in_parallel<T: Sync, R: Send>(
    items: &[T],
    work: impl Fn(&T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    let rest = Mutex::new(items.iter().enumerate());
    let work_off = || -> Result<BTreeMap<_, _>> {
        std::iter::from_fn(|| rest.lock().next())
            .map(|(nth, item)| Ok((nth, work(item)?)))
            .collect()
    };

    thread::scope(|scope| {
        // Without further threads, this one does all the work.
        let others: Vec<_> = (1..CONCURRENT_FILES.min(items.len()))
            .flat_map(|_| thread::Builder::new().spawn_scoped(scope, || catch(work_off)))
            .collect();

        let mut results = work_off()?;
        for other in others {
            results.extend(other.join().map_err(|panic| Error::from_panic(&*panic))??);
        }
        Ok(results.into_values().collect())
    })
}
