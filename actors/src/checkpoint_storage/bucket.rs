//! Opens buckets of Amazon, Google and Azure. Environment variables set the endpoint, the credentials and the timeouts.

mod amazon;
mod azure;
mod google;
mod profile;
#[cfg(test)]
pub(super) mod tests;
mod variables;

use super::ObjectStorage;
use super::object::Hints;
use crate::system::dns::CachingResolver;
use crate::system::local_url::is_local;
use object_store::{BackoffConfig, ClientConfigKey, ClientOptions, ObjectStore, RetryConfig};
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::checkpoint::CheckpointError;
use tidegate_engine::location::without_login;
use variables::Variables;

/// Timeout for the next bytes of a response, and for a small request. `AWS_READ_TIMEOUT` replaces it.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for a part of a large file: 16 MiB at 70 KB/s. `AWS_TIMEOUT` replaces it.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(240);
/// Time in which a request is retried. After it, the checkpoint is declined.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
/// Time in which a part of a large file is retried. Signatures are valid for 15 minutes.
const UPLOAD_RETRY_TIMEOUT: Duration = Duration::from_secs(300);

/// The purpose of a client. The timeouts follow from it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// Everything but large files.
    Requests,
    /// The parts of large files.
    Uploads,
}

/// The settings of one provider's clients.
trait Cloud: Sized {
    /// The start of the names of its variables.
    const PREFIX: &str;
    /// The advice for invalid variables, and for a store that doesn't answer.
    const ADVICE: &str;

    /// Reads the settings for the bucket at `url`. The error says what is wrong.
    fn configure(url: &str, variables: &Variables) -> Result<Self, String>;

    /// Returns the URL that replaces the provider's own.
    fn endpoint(&self) -> Option<String>;

    /// Returns the origin of the credentials, for messages.
    fn credentials(&self) -> String;

    fn client(
        &self,
        options: ClientOptions,
        retry: RetryConfig,
    ) -> object_store::Result<Arc<dyn ObjectStore>>;
}

/// Opens the storage of `SCHEME://BUCKET/FOLDER`.
pub fn open(location: &str) -> Result<ObjectStorage, CheckpointError> {
    let variables: Vec<_> = std::env::vars_os()
        .filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.to_string_lossy().into_owned()))
        })
        .collect();
    open_with(location, &variables)
}

fn open_with(
    location: &str,
    variables: &[(String, String)],
) -> Result<ObjectStorage, CheckpointError> {
    let (scheme, path) = location.split_once("://").unwrap_or_default();
    let (bucket, folder) = path.split_once('/').unwrap_or((path, ""));
    // Some stores that speak S3's protocol put a tenant before the name.
    let separator = if scheme == "abfss" { '@' } else { ':' };
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c) || c == separator;
    if !(1..=255).contains(&bucket.len()) || !bucket.chars().all(is_allowed) {
        return Err(CheckpointError::BadPath {
            path: without_login(location.as_ref()),
            reason: "it names no bucket: give s3://BUCKET/FOLDER, gs://BUCKET/FOLDER or abfss://CONTAINER@ACCOUNT.dfs.core.windows.net/FOLDER",
        });
    }

    // An error means that a provider is already installed, and any provider works.
    drop(rustls::crypto::ring::default_provider().install_default());

    let url = format!("{scheme}://{bucket}");
    let variables = Variables::new(variables);
    let storage = match scheme {
        "gs" => open_in::<google::Google>(url, &variables)?,
        "abfss" => open_in::<azure::Azure>(url, &variables)?,
        _ => open_in::<amazon::Amazon>(url, &variables)?,
    };

    Ok(match folder.trim_matches('/') {
        "" => storage,
        folder => storage.below(folder),
    })
}

fn open_in<C: Cloud>(url: String, variables: &Variables) -> Result<ObjectStorage, CheckpointError> {
    let failed = |reason| CheckpointError::Failed {
        action: "open",
        path: url.clone(),
        reason,
        advice: C::ADVICE,
    };
    let cloud = C::configure(&url, variables).map_err(failed)?;
    let requests = client(&cloud, variables, Purpose::Requests).map_err(failed)?;
    let uploads = client(&cloud, variables, Purpose::Uploads).map_err(failed)?;

    let hints = Hints { credentials: cloud.credentials(), advice: C::ADVICE };
    ObjectStorage::with_uploads(requests, uploads, url, hints)
}

fn client<C: Cloud>(
    cloud: &C,
    variables: &Variables,
    purpose: Purpose,
) -> Result<Arc<dyn ObjectStore>, String> {
    let endpoint = cloud.endpoint().unwrap_or_default();
    let mut options = ClientOptions::new().with_dns_resolver(Arc::new(CachingResolver));
    if is_local(&endpoint) {
        // An explicit proxy replaces HTTP_PROXY and HTTPS_PROXY, and requests to this machine are excluded from it.
        options = options
            .with_proxy_url("http://127.0.0.1")
            .with_proxy_excludes("localhost,127.0.0.0/8,::1");
    }

    // A total timeout would bound the size of the files that can be read. A read timeout includes the time in which a
    // request is sent, so it would bound the parts of large files.
    let (mut options, retry_timeout) = match purpose {
        Purpose::Requests => {
            (options.with_timeout_disabled().with_read_timeout(READ_TIMEOUT), RETRY_TIMEOUT)
        }
        Purpose::Uploads => (options.with_timeout(UPLOAD_TIMEOUT), UPLOAD_RETRY_TIMEOUT),
    };
    for (key, value) in variables.client_settings(C::PREFIX)? {
        if purpose == Purpose::Requests || key != ClientConfigKey::ReadTimeout {
            options = options.with_config(key, value);
        }
    }

    // By default, the client rejects an endpoint without TLS.
    if endpoint.starts_with("http://") {
        options = options.with_allow_http(true);
    }

    let retry = RetryConfig { backoff: BackoffConfig::default(), max_retries: 10, retry_timeout };
    cloud.client(options, retry).map_err(|error| error.to_string())
}
